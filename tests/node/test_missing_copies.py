"""Nodes that cannot store their copies: what status says about it, and what clients see."""
import os
import re
import time

import pytest

import kvtest
from clusters.disks import ShimCluster
from clusters.elastic import join
from clusters.keys import put_all
from kvctl import run
from kvtest import soon, wait_until
from clusters.networked import NetworkedCluster

VALUES = {"d/small": os.urandom(5000), "d/large": os.urandom(2 << 20)}


def status(cluster):
    return run(cluster, "status", code=None)


def may_stop(cluster):
    return [i for i, node in enumerate(status(cluster)["nodes"], 1) if node["may_stop"]]


def lacking(cluster):
    return {p["node"] for p in status(cluster)["problems"] if p["kind"] in ("missing_copies", "incomparable")}


def fill(cluster, *nodes):
    for i in nodes:
        cluster.fault(i, "room reserve 28\n")


def assert_readable(cluster, values, node):
    for key, value in values.items():
        assert cluster.http("GET", f"/kv/{key}", node=node).body == value, key


@pytest.fixture
def cluster(make_cluster):
    made = make_cluster(ShimCluster, n=3)
    made.start()
    return made


def test_status_follows_a_node_that_fills_and_empties(cluster):
    cluster.wait("stoppable")
    assert may_stop(cluster) == [1, 2, 3]
    fill(cluster, 3)
    put_all(cluster, VALUES)
    assert set(may_stop(cluster)) <= {3}
    soon(lambda: [node["missing"] for node in status(cluster)["nodes"]], [0, 0, len(VALUES)])
    assert (may_stop(cluster), lacking(cluster)) == ([3], {"node-3"})
    assert cluster.metric(3, "kvfs_missing_keys") == len(VALUES)
    metrics = cluster.http("GET", "/metrics", node=3).body.decode().splitlines()
    assert [line for line in metrics if line.startswith("kvfs_peer_needed")] == [
        f'kvfs_peer_needed{{node="node-{i}"}} 1' for i in (1, 2)]
    cluster.no_fault(3)
    soon(lambda: (may_stop(cluster), lacking(cluster)), ([1, 2, 3], set()), 60)
    fill(cluster, 3)  # so that no read can repair
    cluster.stop(1)
    assert_readable(cluster, VALUES, 2)


def test_a_call_that_needs_the_full_node_fails_and_names_it(cluster):
    fill(cluster, 3)
    put_all(cluster, VALUES)
    cluster.stop(1)
    paths = [*(f"/kv/{key}" for key in VALUES), "/kv?prefix=d/"]
    for response in kvtest.together(*(lambda p=p: cluster.http("GET", p, node=2, timeout=60) for p in paths)):
        assert response.status == 503
        assert re.search("node-3: [^;]*No space left", response.json()["detail"])


def test_a_mount_logs_the_full_node(cluster, make_mount):
    fill(cluster, 3)
    put_all(cluster, VALUES)
    cluster.stop(1)
    mount = make_mount(kvtest.SHORT_TIMEOUT)
    with pytest.raises(OSError, match="Host is down"):
        (mount.path / "d/large").read_bytes()
    assert re.search("warn failed .*node-3: [^;]*No space left", mount.log())


def test_a_node_can_be_added_when_every_disk_is_full_and_lacks_other_keys(make_cluster):
    cluster = make_cluster(ShimCluster, n=3, config={"hash": "fnv1a-mix"})
    cluster.start()
    values = {}
    for i in cluster.nodes():  # too quickly for the others to catch up
        fill(cluster, i)
        more = {f"{i}/{k}": os.urandom(size) for k, size in enumerate([5000, 200_000] * 4)}
        put_all(cluster, more)
        values |= more
        cluster.no_fault(i)
    fill(cluster, 1, 2, 3)
    refused = [f"refused/{k}" for k in range(8)]
    for k, key in enumerate(refused):
        cluster.no_fault(k % 3 + 1)
        assert cluster.http("PUT", f"/kv/{key}", b"x" * 5000).status == 507
        fill(cluster, k % 3 + 1)
    assert any(cluster.replica(i, key)[0] == 404 for key in values for i in cluster.nodes())
    run(cluster, "node", "add", *join(cluster, 4))
    assert_readable(cluster, values, 4)


def test_a_node_recovers_beside_a_full_one(cluster):
    fill(cluster, 3)
    put_all(cluster, VALUES)
    cluster.replace_disk(1)
    assert [cluster.replica(1, key)[2] for key in VALUES] == list(VALUES.values())
    assert_readable(cluster, VALUES, 1)


def test_nodes_may_stop_while_clients_write_all_the_time(cluster):
    with kvtest.meanwhile(4, lambda i, _: put_all(cluster, {f"k{i}": os.urandom(100)})):
        cluster.stop(3)
        put_all(cluster, VALUES)
        cluster.start(3)
        cluster.wait("stoppable")
        assert [cluster.replica(3, key)[2] for key in VALUES] == list(VALUES.values())


@pytest.mark.root
def test_a_node_that_gets_no_large_packets_is_no_copy(make_cluster):
    cluster = make_cluster(NetworkedCluster)
    cluster.wait("stoppable")
    cluster.machines.drop_large_packets("node-3")
    put_all(cluster, VALUES)
    assert set(may_stop(cluster)) <= {3}
    wait_until(lambda: "node-3" in lacking(cluster), 90, "status reports node-3", 0.5)
    soon(lambda: may_stop(cluster), [3])


@pytest.mark.root
def test_a_slow_node_is_no_copy_of_a_large_file_beside_a_writer(make_cluster):
    def copies():
        nodes = cluster.status(3)["nodes"]
        return [(node["copies"]["state"], node["copies"]["needed"]) for node in nodes[:2]]

    def write(_, n):
        put_all(cluster, {f"small/{n}": b"x"})
        time.sleep(0.02)

    cluster = make_cluster(NetworkedCluster)
    cluster.wait("repaired", "repair")
    assert copies() == [("complete", False)] * 2
    cluster.machines.limit("node-3", 5)
    put_all(cluster, {"large": os.urandom(96 << 20)})
    with kvtest.meanwhile(1, write):
        assert set(may_stop(cluster)) <= {3}
        wait_until(lambda: all(state != "complete" and needed for state, needed in copies()), 60,
                   "node-3 reports that it lacks a key", 0.2)
        assert set(may_stop(cluster)) <= {3}
        assert cluster.replica(3, "large")[0] == 404
        cluster.machines.unlimit("node-3")
        cluster.wait("stoppable")
        assert cluster.replica(3, "large")[0] == 200
