"""test_shared_hosts.py - kvctl keeps a key's replicas on different hosts, or warns."""
import json

import pytest

from clusters.elastic import join
from kvctl import kvctl, run
from kvtest import Cluster

WARNING = b"several replicas on the same host"


@pytest.mark.parametrize("nodes, zones, warns", [
    ("a:1 A:2 b:1 b:2 c:1", "a a b b -", False),
    ("a:1 a:2,zone=rack b:1 c:1", "rack rack - -", False),
    ("a:1 a:2 a:3 a:4", "- - - -", False),
    ("localhost:1 localhost:2 127.0.0.2:1 [::1]:3", "- - - -", False),
    ("localhost:1 x.localhost:2 127.0.0.1:3 [::ffff:127.0.0.2]:4", "- - - -", False),
    ("a:1 a:2 b:1 b:2", "a a b b", True),
    ("a:1,zone=x a:2,zone=y b:1 c:1", "x y - -", True),
])
def test_init_gives_the_nodes_of_a_host_one_zone(tmp_path, nodes, zones, warns):
    done = kvctl(None, "init", tmp_path, *(f"n{i}={node}" for i, node in enumerate(nodes.split())))
    config = json.loads((tmp_path / "cluster.json").read_text())
    assert [node.get("zone", "-") for node in config["nodes"]] == zones.split()
    assert (WARNING in done.stderr) == warns


def test_node_add_and_status_warn_until_the_host_is_a_zone(make_cluster):
    # kvctl does not resolve names, so it takes these spellings of loopback addresses for other hosts.
    hosts = {2: "0x7f000002", 3: "0x7f000003"}

    class Spread(Cluster):
        def host(self, i):
            return f"127.0.0.{i if i in hosts else 1}"

        def command(self, i, extra=()):
            return super().command(i, ["--listen", f"{self.host(i)}:{self.port(i)}", *extra])

    cluster = make_cluster(Spread, hosts=hosts, config={"hash": "fnv1a-mix"})
    assert run(cluster, "status")["problems"] == []
    assert WARNING in kvctl(cluster, "node", "add", *join(cluster, 4)).stderr
    cluster.wait("started")
    problem, = run(cluster, "status", code=5)["problems"]
    assert problem["kind"] == "shared_host" and problem["cause"].endswith("without localhost")
    assert WARNING not in kvctl(cluster, "node", "set", "node-1,zone=a", "node-4,zone=a").stderr
    assert run(cluster, "status")["problems"] == []
