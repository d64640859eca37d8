"""Only the replica that readers will ask keeps a stripe of a streamed file in its page cache."""
import os
import random
import subprocess

import pytest

from clusters.costs import PausableMount
from kvtest import wait_feed

MIB = 1 << 20
STRIPE = 4 * MIB
DATA = random.Random(1).randbytes(7 * STRIPE + 1)  # the last bytes travel with the commit
CACHED_MAX = 4 * STRIPE  # both replicas cache the first stripe, and each half of the others


@pytest.fixture
def cluster(make_cluster):
    """Each write waits for both nodes, so that no repair copies blocks."""
    return make_cluster(n=2, rf=2, fsync="always")


def cached_len(cluster, node):
    packs = [path for path in (cluster.data_dir(node) / "values").rglob("*") if path.is_file()]
    assert sum(pack.stat().st_size for pack in packs) >= len(DATA) - 1
    return sum(map(int, subprocess.check_output(["fincore", "--bytes", "--noheadings", "-o", "RES", *packs]).split()))


def write_in_odd_pieces(cluster):
    mount = cluster.mount("writer", ["writeback=3600", "timeout=60"])
    wait_feed(mount.path, cluster.n)
    with open(mount.path / "large", "wb", buffering=0) as f:
        for at in range(0, len(DATA), 100_000):
            f.write(DATA[at:at + 100_000])


def upload(cluster):
    assert cluster.http("PUT", "/kv/large", DATA, timeout=100).status == 201


@pytest.mark.parametrize("write", [write_in_odd_pieces, upload])
def test_a_stream_and_its_reader_fill_one_cache(cluster, write):
    write(cluster)
    assert max(cached_len(cluster, node) for node in cluster.nodes()) <= CACHED_MAX
    reader = PausableMount(cluster, "reader")
    wait_feed(reader.path, cluster.n)
    with open(reader.path / "large", "rb") as f, reader.clock_stopped():
        assert f.read() == DATA
    assert max(cached_len(cluster, node) for node in cluster.nodes()) <= CACHED_MAX


def test_a_renamed_file_is_read_from_the_same_caches(cluster):
    upload(cluster)
    reader = PausableMount(cluster, "reader")
    wait_feed(reader.path, cluster.n)
    path = reader.path / "large"
    for name in "a", "large.part", "film", "z" * 20:  # between them, these have both orders of the replicas
        path = path.rename(reader.path / name)
        with open(path, "rb") as f, reader.clock_stopped():
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            assert f.read() == DATA
        assert max(cached_len(cluster, node) for node in cluster.nodes()) <= CACHED_MAX, name
