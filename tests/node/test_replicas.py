"""test_replicas.py - where keys are stored: /replicas, /replica/{key}, --no-forward, gateways, differing rings."""
import contextlib
import json
import socket
import threading

from clusters.keys import list_keys
from kvtest import Claims, Cluster, Gateway, eq, soon, wait_until
from ports import free_ports

BASE = free_ports()
ORDERS = {
    "user:42": (1, 3, 2),
    "order:1": (3, 1, 2),
    "order:2": (3, 1, 2),
    "order:3": (3, 1, 2),
    "session:abc": (3, 1, 2),
    "cart:99": (2, 1, 3),
}


def expected(c, key, order):
    rows = ",".join(f'{{"id":"node-{i}","addr":"localhost:{c.port(i)}"}}' for i in order)
    return f'{{"key":"{key}","replicas":[{rows}]}}\n'.encode()


def everywhere(t, c):
    with t.claim("every node returns the expected /replicas of some keys, byte for byte"):
        for key, order in ORDERS.items():
            for node in c.nodes():
                a = c.http("GET", f"/replicas/{key}", node=node)
                eq((a.status, a.body), (200, expected(c, key, order)))
                eq(a.headers["Content-Type"], "application/json")

    with t.claim("/replica/{key} returns the copy of the node that is asked"):
        late = [r["node"] for r in c.http("PUT", "/kv/user:42", b"copy").json()["replications"] if r["status"] != "ok"]
        assert len(late) <= 1, late
        for node in c.nodes():
            if f"node-{node}" in late:  # a PUT waits only 100 ms for the replica beyond its quorum
                wait_until(lambda: c.replica(node, "user:42")[0] == 200, 30, f"node-{node} has it")
            a = c.http("GET", "/replica/user:42", node=node)
            eq((a.status, a.body), (200, b"copy"))
            eq(a.headers["ETag"], c.http("HEAD", "/kv/user:42").headers["ETag"])
        eq(c.http("GET", "/replica/nothing").status, 404)

    with t.claim("a request that names another ring is refused with 409, one with the right ring is served"):
        ring = c.status()["ring"]["fingerprint"]
        eq(c.http("GET", "/replica/user:42", headers={"Kvfs-Ring": ring}).status, 200)
        eq(c.http("GET", "/replica/user:42", headers={"Kvfs-Ring": "0123456789abcdef"}).status, 409)


def gateway(t, c):
    """A gateway serves the same requests as a node, but stores nothing."""
    with c.gateway() as g:
        g.wait_ready()
        wait_until(lambda: all(n["alive"] for n in g.nodes().values()), 20, "it sees all nodes alive")
        with t.claim("a gateway serves PUT, GET, listings and DELETE, and has no copy itself"):
            eq(g.http("PUT", "/kv/through", b"the gateway").status, 201)
            eq(g.http("GET", "/kv/through").body, b"the gateway")
            eq(g.http("GET", "/replicas/user:42").body, expected(c, "user:42", ORDERS["user:42"]))
            eq(list_keys(g, "prefix=thr"), ["through"])
            eq(g.http("GET", "/replica/through").status, 404)
            eq(g.http("DELETE", "/kv/through").status, 204)
        with t.claim("a gateway exits with 0 on SIGTERM"):
            eq(g.stop(15), 0)


def some_nodes(t):
    """With four nodes and two replicas, some nodes store a key and some do not."""
    with Cluster(n=4, base_port=BASE + 3, rf=2) as c:
        key, owners = "user:42", None
        with t.claim("every node serves a key, whether it stores a copy or not"):
            owners = [r["id"] for r in c.http("GET", f"/replicas/{key}").json()["replicas"]]
            eq(len(owners), 2)
            for node in c.nodes():
                eq(c.http("PUT", f"/kv/{key}", b"from %d" % node, node=node).status // 100, 2)
                eq(c.http("GET", f"/kv/{key}", node=node % 4 + 1).body, b"from %d" % node)

        with t.claim("/replica/{key} of a node that does not store the key is 421, with the body of /replicas"):
            for node in c.nodes():
                a = c.http("GET", f"/replica/{key}", node=node)
                if f"node-{node}" in owners:
                    eq((a.status, a.body), (200, b"from 4"))
                else:
                    eq((a.status, a.body), (421, c.http("GET", f"/replicas/{key}").body))

        with t.claim("with --no-forward, a node answers 421 for keys that it does not store, and serves others"):
            c.stop()
            c.args = ["--no-forward"]
            c.start()
            for node in c.nodes():
                for method, body in (("GET", None), ("PUT", b"x"), ("DELETE", None)):
                    a = c.http(method, f"/kv/{key}", body, node=node)
                    if f"node-{node}" in owners:
                        assert a.status in (200, 201, 204, 404), a
                    else:
                        eq((a.status, a.body), (421, c.http("GET", f"/replicas/{key}").body))


def full_report(c):
    """Returns what a write reports of its replicas, or None if it did not wait for one of them."""
    soon(lambda: all(n["alive"] for n in c.status()["nodes"]), True)
    rows = c.http("PUT", "/kv/report", b"1").json()["replications"]
    return None if any(r["status"] == "pending" for r in rows) else rows


def other_ring(t):
    with Cluster(n=3, base_port=BASE + 5) as c:
        with t.claim("a node with another ring is shown in /status and the logs of all, and the other nodes work on"):
            c.stop(3)
            path = c.dir / "other.json"
            path.write_text(json.dumps({**c.config, "virtual_nodes": 50}))
            right, c.config_path = c.config_path, path
            c.start(3, wait=False)
            c.config_path = right

            def differ(node):
                return [n.get("ring_agrees") is False for n in c.status(node)["nodes"]]

            c.wait_ready(3)
            wait_until(lambda: differ(1) == differ(2) == [False, False, True], 30, "node-3 is named by the others")
            wait_until(lambda: differ(3) == [True, True, False], 30, "the others are named by node-3")
            row = c.status()["nodes"][2]
            eq(row["last_error"], "another ring: virtual_nodes: 50 there, 100 in cluster.json")
            eq([c.log(i).count(" ring-differs ") for i in c.nodes()], [1, 1, 2])
            assert all(f" ring-differs node=node-{i} " in c.log(3) for i in (1, 2)), c.log(3)
            eq(c.http("PUT", "/kv/x", b"1").status, 201)
            failed = [r for r in wait_until(lambda: full_report(c), 30, "all replicas respond") if r["status"] != "ok"]
            eq(failed, [{"node": "node-3", "status": "failed", "error": "it holds another ring"}])
            eq(c.http("PUT", "/kv/x", b"2", node=3).status, 409)
            eq(c.http("GET", "/kv/x", node=2).body, b"1")
        with t.claim("a node that is restarted with the right ring agrees with the others again"):
            c.restart(3)
            eq(differ(1) + differ(3), [False] * 6)


class Door:
    """A port that leads to another one, and later elsewhere: what is connected by then stays where it is."""

    def __init__(self, port, to):
        self.to = to
        self.listener = socket.create_server(("127.0.0.1", port))
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self):
        while True:
            ends = self.listener.accept()[0], socket.create_connection(("127.0.0.1", self.to))
            for pair in ends, ends[::-1]:
                threading.Thread(target=self._pass_on, args=pair, daemon=True).start()

    @staticmethod
    def _pass_on(a, b):
        with contextlib.suppress(OSError):
            while part := a.recv(65536):
                b.sendall(part)
            b.shutdown(socket.SHUT_WR)


def wrong_addresses(t):
    """A cluster.json in which the address of one node leads to another."""
    with Cluster(n=3, base_port=BASE + 20) as c:
        eq(c.http("PUT", "/kv/x", b"1").status, 201)

        def config(addr_1, addr_2):
            path = c.dir / "wrong.json"
            nodes = [{"id": "node-1", "addr": addr_1}, {"id": "node-2", "addr": addr_2}, c.config["nodes"][2]]
            path.write_text(json.dumps({**c.config, "nodes": nodes}))
            return path

        with t.claim("a node that has two addresses swapped says so, and does no harm to the nodes at these addresses"):
            c.stop(3)
            swapped = config(f"localhost:{c.port(2)}", f"localhost:{c.port(1)}")
            c.sigstop(1)  # so that node-2 is first down for another reason
            c.start(3, wait=False, extra=["--config", str(swapped)])
            c.wait_logged(3, "node-down node=node-2")
            c.sigcont(1)
            for i in (1, 2):
                line = f'node-down node=node-{i} addr=localhost:{c.port(3 - i)} reason="another node answers at this address"'
                c.wait_logged(3, line)
            c.restart(3)  # until all see each other alive
            eq([c.http("GET", "/health", node=i).status for i in c.nodes()], [200] * 3)
        with t.claim("a node that has the addresses of two is no majority by itself"):
            for alive in (1, 2):
                others = [i for i in c.nodes() if i != alive]
                twice = config(f"127.0.0.1:{c.port(alive)}", f"localhost:{c.port(alive)}")
                c.stop(*others)
                with Gateway(twice, BASE + 29, c.dir / "gateway.log") as g:
                    eq(g.wait_ready().http("GET", "/kv/x").status, 503, f"only node-{alive} is up")
                c.start(*others)
        with t.claim("a node is back once new connections to its address lead to it again, and not to another one"):
            door = Door(BASE + 28, c.port(2))
            with Gateway(config(f"127.0.0.1:{BASE + 28}", f"localhost:{c.port(2)}"), BASE + 29, c.dir / "gateway.log") as g:
                g.wait_ready()
                g.wait_logged("another node answers")
                door.to = c.port(1)
                wait_until(lambda: g.nodes()["node-1"]["alive"], 20, "node-1 is back")


def few_nodes(t):
    with Cluster(n=1, base_port=BASE + 8, rf=3) as c:
        with t.claim("a replication_factor above the number of nodes gives a warning, and every node is a replica"):
            assert "too-few-nodes" in c.log(1), c.log(1)
            eq(len(json.loads(c.http("GET", "/replicas/x").body)["replicas"]), 1)
            eq(c.http("PUT", "/kv/x", b"1").status, 201)
            eq(c.http("GET", "/kv/x").body, b"1")


with Claims() as t:
    with Cluster(base_port=BASE) as c:
        everywhere(t, c)
        gateway(t, c)
    some_nodes(t)
    other_ring(t)
    wrong_addresses(t)
    few_nodes(t)
