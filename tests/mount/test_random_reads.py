"""Short reads within a large file, which the mount fetches on their own threads, while nodes fail."""
import os
import random

import pytest

import platforms
from clusters.elastic import replicated
from clusters.secured import SecuredCluster
from failures.outages import await_calls, outage, proceed, program
from kvtest import Cluster, Threads

MIB, PAGE = 1 << 20, 4096
IMAGE = random.Random(1).randbytes(16 * MIB)
N_READERS = 12  # more than the mount has loops to lend


@pytest.fixture(params=[Cluster, SecuredCluster])
def cluster(make_cluster, request):
    made = make_cluster(request.param)
    assert made.http("PUT", "/kv/vm/image", IMAGE).status == 201
    replicated(made, "vm/image")
    return made


@pytest.fixture
def mount(make_mount):
    return make_mount("exclusive", "subdir=vm", "hard=60", "lock_lease=60")


@pytest.fixture
def read_pages(mount, stack):
    def read(n):
        for _ in range(n):
            offset = draw.randrange(0, len(IMAGE), PAGE)
            assert os.pread(fd, PAGE, offset) == IMAGE[offset:offset + PAGE]

    draw = random.Random(2)
    fd = os.open(mount.path / "image", os.O_RDONLY | os.O_DIRECT)
    stack.callback(os.close, fd)
    return read


def test_reads_outlast_a_frozen_a_restarted_and_a_damaged_replica(cluster, mount, read_pages):
    def read_together():
        Threads(N_READERS, lambda _: read_pages(15)).join()

    read_together()
    with outage(cluster, [1]):
        read_together()
    cluster.kill9(2)
    read_together()
    cluster.start(2)
    mount.wait_alive(1, 2)
    packs = [path for path in (cluster.data_dir(3) / "values").rglob("*") if path.is_file()]
    assert packs
    for pack in packs:
        with open(pack, "r+b") as f:
            f.write(bytes(pack.stat().st_size))
    read_together()


@pytest.mark.skipif(platforms.BLIND, reason="only /proc shows the signal")
def test_a_read_that_waits_can_be_killed_and_does_not_keep_the_mount(cluster, make_mount, stack):
    mount = make_mount("hard")
    reader = program(stack, mount, "fd = os.open('vm/image', os.O_DIRECT)", f"os.pread(fd, {PAGE}, {9 * MIB})")
    with outage(cluster, list(cluster.nodes())):
        proceed(reader)
        await_calls(mount, 1, 200)
        reader.kill()
        assert reader.wait(30) == -9
        assert mount.stop() == 0
