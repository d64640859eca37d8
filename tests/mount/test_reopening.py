"""test_reopening.py - opening a file again downloads it only if it has changed."""
import os

import pytest

from kvtest import eq, metric, requests_sent

KIB = 1 << 10
N_OPENS = 10
SIZES = pytest.mark.parametrize("size", [48 * KIB, 500 * KIB])


@pytest.fixture
def cluster(make_cluster):
    """With one node, each round is one request."""
    return make_cluster(n=1, rf=1)


def put(cluster, size):
    data = os.urandom(size)
    assert cluster.http("PUT", "/kv/hot", data).status in (200, 201, 204)
    return data


def bytes_sent(cluster):
    return metric(cluster.http("GET", "/metrics").body.decode(), "kvfs_http_sent_bytes_total")


@SIZES
def test_an_unchanged_file_is_downloaded_once(cluster, mount, size):
    data = put(cluster, size)
    eq((mount.path / "hot").read_bytes(), data)
    before = bytes_sent(cluster)
    for _ in range(N_OPENS):
        eq((mount.path / "hot").read_bytes(), data)
    assert bytes_sent(cluster) - before < 2 * size  # the metrics themselves count


@SIZES
def test_a_changed_file_takes_no_more_rounds(cluster, make_mount, size):
    """Without cached attributes, the cost does not depend on when the change feed reports."""
    def rounds_to_read(data):
        before = requests_sent(path.parent)
        with open(path, "rb", buffering=0) as file:
            eq(file.read(size), data)
        return requests_sent(path.parent) - before

    path = make_mount("attr_timeout=0").path / "hot"
    data = put(cluster, size)
    rounds_to_read(data)
    unchanged = rounds_to_read(data)
    eq(rounds_to_read(put(cluster, size)), unchanged)


@SIZES
@pytest.mark.parametrize("change", ["overwrite", "delete"])
def test_a_reader_keeps_its_version_without_the_kernels_pages(cluster, mount, size, change):
    data = put(cluster, size)
    (mount.path / "hot").read_bytes()
    with open(mount.path / "hot", "rb", buffering=0) as file:
        if change == "overwrite":
            put(cluster, size)
        else:
            assert cluster.http("DELETE", "/kv/hot").status in (200, 204)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        eq(file.read(size), data)
