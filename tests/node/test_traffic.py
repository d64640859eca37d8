"""test_traffic.py - a request moves only the bytes that it needs."""
import random
import re

import pytest

from clusters.kvredis import RedisCluster
from kvtest import soon

KIB = 1 << 10
VALUE = random.Random(1).randbytes(3000 * KIB)


@pytest.fixture
def gateway(cluster):
    assert cluster.http("PUT", "/kv/large", VALUE).status == 201
    cluster.wait_same(["large"], 30, "all replicas have the value")
    with cluster.gateway() as g:
        g.wait_ready()
        soon(lambda: all("store" in node for node in g.nodes().values()), True)  # it knows their releases
        yield g


def served(cluster):
    return sum(cluster.metric(i, 'kvfs_http_sent_bytes_total{route="replica"}') for i in cluster.procs)


def test_a_range_moves_only_its_blocks(cluster, gateway):
    firsts = [0, 30 * KIB, 500 * KIB + 1, 1022 * KIB, 2048 * KIB, 2996 * KIB]
    before = served(cluster)
    for first in firsts:
        got = gateway.http("GET", "/kv/large", headers={"Range": f"bytes={first}-{first + 4 * KIB - 1}"})
        assert (got.status, got.body) == (206, VALUE[first:first + 4 * KIB])
    assert served(cluster) - before < len(firsts) * 256 * KIB  # a chunk has 1,024 KiB


@pytest.mark.parametrize("validator, condition", [("ETag", "If-None-Match"), ("Last-Modified", "If-Modified-Since")])
def test_a_revalidation_moves_the_value_only_if_it_has_changed(cluster, gateway, validator, condition):
    present = gateway.http("HEAD", "/kv/large").headers[validator]
    before = served(cluster)
    assert gateway.http("GET", "/kv/large", headers={condition: present}).status == 304
    assert served(cluster) - before < 256 * KIB
    outdated = '"other"' if validator == "ETag" else "Thu, 01 Jan 1998 00:00:00 GMT"
    assert gateway.http("GET", "/kv/large", headers={condition: outdated}).body == VALUE


def test_redis_sends_few_keys_of_the_subdirectories_that_a_listing_skips(make_cluster):
    def sent():
        return int(re.search(rb"total_net_output_bytes:(\d+)", cluster.redis[1].ask("INFO", "stats"))[1])

    def cost(prefix, n_files):
        for key in (f"{prefix}/{d}/{i}" for d in range(8) for i in range(n_files)):
            assert cluster.http("PUT", f"/kv/{key}", b"").status == 201
        before = sent()
        for _ in range(10):
            assert len(cluster.http("GET", f"/kv?prefix={prefix}/&delimiter=/").json()["prefixes"]) == 8
        return sent() - before

    cluster = make_cluster(RedisCluster, n=1, rf=1)
    assert cost("large", 300) < 2 * cost("small", 20)
