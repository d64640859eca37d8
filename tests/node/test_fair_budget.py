"""Downloads that hold most of a small node's memory neither stop an append, nor shorten the parts of an upload."""
import os

import pytest

from clusters.keys import start_download

MIB = 1 << 20
VIDEO = os.urandom(24 * MIB)


@pytest.fixture
def node(make_cluster):
    cluster = make_cluster(n=1, rf=1, args=["--memory", "256M"])
    assert cluster.http("PUT", "/kv/video", VIDEO).status == 201
    cluster.wait_metric(1, "kvfs_memory_bytes", 0, 30)
    return cluster


def start_viewers(node, stack, count):
    for _ in range(count):
        assert start_download(stack, node.port(1), "/kv/video").recv(12) == b"HTTP/1.1 200"


def test_piped_appends_succeed_beside_32_viewers(node, stack):
    start_viewers(node, stack, 32)
    bodies = VIDEO[:100 << 10], VIDEO[:9 * MIB]
    for body in bodies:
        assert node.http("POST", "/kv/log?append", [body], {"_chunked": True}, timeout=60).status in (200, 201)
    is_intact = node.http("GET", "/kv/log").body == b"".join(bodies)
    assert is_intact and "overloaded" not in node.log(1)


def test_viewers_do_not_shorten_the_parts_of_an_upload(node, stack):
    """Each part costs syncs. A short one leaves a lease behind, because the value cannot share its index block."""
    start_viewers(node, stack, 32)
    before = node.metric(1, "kvnode_leases")
    assert node.http("PUT", "/kv/other", os.urandom(len(VIDEO)), timeout=60).status == 201
    assert node.metric(1, "kvnode_leases") - before <= len(VIDEO) // (4 * MIB)
