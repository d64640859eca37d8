"""test_other_ring.py - processes with different rings in cluster.json: which refuse to start, and what others report."""
import json
import os
import re
import subprocess

from host.users import failure
from kvtest import KVFS, KVNODE, Claims, Cluster, Gateway, Threads, eq, soon, wait_until
from ports import free_ports

BASE = free_ports()
GATEWAY = BASE + 9

NODES = [{"id": f"node-{i}", "addr": f"localhost:{BASE + i}"} for i in (1, 2, 3)]
OTHERS = (
    ({"replication_factor": 2}, "replication_factor: 3 there, 2 in other.json"),
    ({"virtual_nodes": 50}, "virtual_nodes: 100 there, 50 in other.json"),
    ({"hash": "fnv1a-mix"}, "hash: fnv1a there, fnv1a-mix in other.json"),
    ({"nodes": NODES[:2] + [{**NODES[2], "id": "node-c"}]}, "nodes: node-3 only there, node-c only in other.json"),
)


def other_config(c, fields):
    path = c.dir / "other.json"
    path.write_text(json.dumps({**c.config, **fields}))
    return path


def start(c, fields, args):
    """Runs a command that must end, with these fields changed in CONFIG. Returns exit code and stderr."""
    path = str(other_config(c, fields))
    p = subprocess.run([a.replace("CONFIG", path) for a in args], capture_output=True, text=True, timeout=20, cwd=c.dir)
    return p.returncode, p.stderr


def refused(t, c):
    (c.dir / "mnt").mkdir()
    for who, args, code in (
        ("a mount", [KVFS, "CONFIG", str(c.dir / "mnt")], 32),
        ("a gateway", [KVNODE, "--config", "CONFIG", "--gateway", f"localhost:{GATEWAY}"], 1),
    ):
        with t.claim(f"{who} with another ring does not start, and says which field differs"):
            for fields, sentence in OTHERS:
                got, text = start(c, fields, args)
                eq(got, code, text)
                name = re.escape(str(c.dir / "other.json"))
                assert re.search(rf"^kv\w+: {name}: node-\d at localhost:\d+( and \d more)?: "
                                 rf"another ring: {re.escape(sentence)}$", text, re.M), text


def minority(t, c):
    c.stop(3)
    c.start(3, extra=["--config", str(other_config(c, {"virtual_nodes": 50}))], wait=False)
    c.wait_ready(3)
    with t.claim("if one of three nodes has another ring, a mount and a gateway start, and report which node it is"):
        sentence = "another ring: virtual_nodes: 50 there, 100 in cluster.json"
        m = c.mount(options=["timeout=600"])  # a call that waits for its timeout hangs
        (m.path / "f").write_text("two of three")
        eq((m.path / "f").read_text(), "two of three")
        m.wait_logged(f"ring-differs node=node-3 addr=localhost:{BASE + 3} reason=\"{sentence}\"")
        with Gateway(c.config_path, GATEWAY, c.dir / "gateway.log") as gateway:
            gateway.wait_ready()
            soon(lambda: gateway.nodes()["node-3"].get("ring_agrees"), False)
            eq(gateway.nodes()["node-3"]["last_error"], sentence)
            eq(gateway.http("GET", "/kv/f").body, b"two of three")
            eq(gateway.stop(), 0)
    with t.claim("the node with the other ring also reports what differs, and refuses requests"):
        soon(lambda: c.http("GET", "/status", node=3).json()["nodes"][0].get("last_error"),
             "another ring: virtual_nodes: 100 there, 50 in other.json")
        a = c.http("GET", "/kv/f", node=3)
        eq(a.status, 409)
        assert re.search("node-[12]: it holds another ring", a.json()["detail"]), a  # the first peer to respond decides
    with t.claim("once the node has the right cluster.json, the mount's log says so"):
        c.stop(3)
        c.start(3)
        m.wait_logged("ring-agrees node=node-3")
    return m


def changed_under_a_mount(t, c, m):
    before = len(m.log())

    def logged(event):
        for i in (1, 2, 3):
            wait_until(lambda i=i: f"{event} node=node-{i} " in m.log()[before:], 30, f"the log says {event} for node-{i}")

    with t.claim("if all nodes get another ring, a mount's calls fail at once, and work again when the ring is corrected"):
        c.stop()
        c.start(extra=["--config", str(other_config(c, {"virtual_nodes": 50}))], wait=False)
        for i in c.nodes():
            c.wait_ready(i)
        for what in (lambda: (m.path / "f").read_text(), lambda: (m.path / "g").write_text("x"),
                     lambda: os.listdir(m.path)):
            assert failure(Threads(1, lambda _: what()).join, 30) in ("EIO", "EHOSTDOWN")
        logged("ring-differs")
        c.stop()
        c.start()
        logged("ring-agrees")
        eq((m.path / "f").read_text(), "two of three")
        (m.path / "g").write_text("x")
        eq(sorted(os.listdir(m.path)), ["f", "g"])


def changed_everywhere(t, c):
    with t.claim("all nodes restarted with the same other ring refuse requests, because another ring placed their data"):
        for fields, sentence in OTHERS[:3]:
            c.stop()
            c.start(extra=["--config", str(other_config(c, fields))], wait=False)
            for i in (1, 2, 3):
                c.wait_ready(i)
            for i in (1, 2, 3):
                for method, path in (("GET", "/kv/f"), ("PUT", "/kv/f"), ("GET", "/kv"), ("GET", "/replica/f")):
                    a = c.http(method, path, b"new" if method == "PUT" else None, node=i)
                    eq(a.status, 409, f"{method} {path} of {a}")
                assert re.search(f'ring-changed .*reason="another ring: {re.escape(sentence)}"', c.log(i)), c.log(i)[-500:]
            (c.dir / "other").mkdir(exist_ok=True)  # the old mount is still at "mnt"
            got, text = start(c, fields, [KVFS, "CONFIG", str(c.dir / "other")])
            eq(got, 32, text)
            assert f"another ring: {sentence}" in text, text
    with t.claim("with the right cluster.json again, the nodes have their data"):
        c.stop()
        c.start()
        eq(c.http("GET", "/kv/f").body, b"two of three")


def first_start(t):
    with t.claim("a new node that was first started with a wrong cluster.json accepts the right one"), \
            Cluster(base_port=BASE + 4, start=False) as c:
        c.start(3, extra=["--config", str(other_config(c, {"virtual_nodes": 50}))], wait=False)
        c.wait_logged(3, " listening ")
        c.stop(3)
        c.start()
        assert c.http("PUT", "/kv/f", b"x", node=3).status in (200, 201)


with Claims() as t, Cluster(base_port=BASE) as c:
    refused(t, c)
    m = minority(t, c)
    changed_under_a_mount(t, c, m)
    changed_everywhere(t, c)
    first_start(t)
    with t.claim("the mount and all nodes end with exit code 0"):
        eq(m.stop(), 0)
        eq(c.stop(), [0, 0, 0])
