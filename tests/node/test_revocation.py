"""test_revocation.py - kvctl token revoke succeeds only if no node will accept the token again."""
import json

import pytest

from kvctl import kvctl, run
from kvtest import soon
from clusters.disks import ShimCluster
from clusters.s3 import Client, ServesS3
from clusters.tokens import TokenCluster, bearer

GATEWAY = 9


class Nodes(ServesS3, TokenCluster, ShimCluster):
    def reads(self, node):
        return self.call("leaver", "GET", "/kv/box/secret?read=one", node=node).status


@pytest.fixture
def cluster(make_cluster):
    c = make_cluster(Nodes, fsync="always")
    c.start()
    c.create("leaver", "--role", "read-only")
    assert c.call("admin", "PUT", "/kv/box/secret", b"x", node=3).status == 201
    c.wait("repaired")
    assert [c.reads(i) for i in c.nodes()] == [200] * 3
    return c


def test_a_node_that_has_confirmed_refuses_even_alone_and_after_a_crash(cluster):
    assert b"Gateways cannot confirm" in kvctl(cluster, "token", "revoke", "leaver").stdout
    cluster.kill9()
    cluster.start(3)
    assert cluster.reads(3) == 503
    assert cluster.call("admin", "GET", "/kv/box/secret?read=one", node=3).status == 200


def test_s3_and_a_gateway_refuse_at_once(cluster):
    created = run(cluster, "token", "create", "s3", "--s3")
    clients = [Client(cluster.s3_port(i), created["access_key"], created["secret_key"]) for i in (1, 2, 3, GATEWAY)]
    with cluster.gateway("--s3", f"localhost:{cluster.s3_port(GATEWAY)}") as gateway:
        gateway.wait_ready()
        soon(lambda: [client.get("box/secret").status for client in clients], [200] * 4)
        for name in "s3", "leaver":
            assert run(cluster, "token", "revoke", name)["unconfirmed"] == []
        assert [client.get("box/secret").status for client in clients] == [403] * 4
        assert gateway.http("GET", "/kv/box/secret", headers=bearer(cluster.tokens["leaver"])).status == 401


@pytest.mark.parametrize("trouble", ["frozen", "dead", "cannot store"])
def test_a_node_that_has_not_confirmed_is_named(cluster, trouble):
    if trouble == "cannot store":
        cluster.fault(3, "sync db/ -1\nwrite db/ -1\n")
    else:
        (cluster.sigstop if trouble == "frozen" else cluster.kill9)(3)
    done = kvctl(cluster, "--json", "token", "revoke", "leaver", code=5)
    assert json.loads(done.stdout)["unconfirmed"] == ["node-3"]
    assert [b"node-%d has not confirmed" % i in done.stderr for i in cluster.nodes()] == [False, False, True]
    assert [cluster.reads(1), cluster.reads(2)] == [401, 401]


def test_a_node_that_responds_but_is_cut_off_is_named(cluster):
    """Node 3 looks for its peers at ports where nobody listens."""
    cluster.stop(3)
    nodes = [{**node, "addr": f"localhost:{cluster.port(20 + i)}"} if i < 3 else node
             for i, node in enumerate(cluster.config["nodes"], 1)]
    (astray := cluster.dir / "astray.json").write_text(json.dumps({**cluster.config, "nodes": nodes}))
    cluster.start(3, wait=False, extra=["--config", astray])
    cluster.wait_logged(3, " listening ")
    done = kvctl(cluster, "token", "revoke", "leaver", code=5)
    assert b"node-3 has not confirmed" in done.stderr and b"token table cannot be read" in done.stderr
