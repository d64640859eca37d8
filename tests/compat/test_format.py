"""How nodes agree on the format and the cluster id. Needs no released program."""
import json
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from features import wire
from kvtest import Claims, Cluster, Gateway, eq, soon, together
from mixed import formats, own_status, upgrade, wait_format, wait_logged

PORT = 27160
FORMAT_1 = ["--format", "1"]


def gateway(c):
    return Gateway(c.config_path, PORT + 9, c.dir / "gateway.log")


def restore(c, i):
    c.wipe(i)
    (c.dir / f"volume-{i}").rename(c.data_dir(i))


def start_on_empty_directories(c):
    c.stop()
    for i in c.nodes():
        c.data_dir(i).rename(c.dir / f"volume-{i}")
    c.start()


def founding(t):
    with t.claim("a new cluster is in format 3 once healthy; a gateway follows when it is founded anew"):
        with Cluster(3, PORT, store="memory") as c, gateway(c) as g:
            eq(formats(c), [3, 3, 3])
            first = wait_format(c)
            eq(g.wait_ready().http("PUT", "/kv/k", b"v").status, 201)
            c.kill9()
            c.start()
            second = wait_format(c)
            assert second != first
            eq(g.http("PUT", "/kv/k", b"v").status, 201)
            eq(g.http("GET", "/status").json()["cluster_id"], second)
    with t.claim("one founder with --format 2 decides"), Cluster(3, PORT, store="memory", start=False) as c:
        c.start(1, 2, wait=False)
        c.start(3, extra=["--format", "2"])
        cluster_id = wait_format(c, 2)
        eq((upgrade(c).json(), formats(c)), ({"format": 3, "cluster_id": cluster_id}, [3, 3, 3]))
    with t.claim("nodes that share no keys serve at once, and agree when all have started"):
        with Cluster(3, PORT, rf=1, store="memory", start=False) as c:
            c.start(1, 2)
            eq(formats(c), [1, 1])
            c.start(3)
            wait_format(c)
    with t.claim("empty nodes that first ran alone by mistake form one cluster"), Cluster(3, PORT, start=False) as c:
        for i in c.nodes():
            c.config_path.write_text(json.dumps({"nodes": [c.config["nodes"][i - 1]], "replication_factor": 1}))
            c.start(i)
            eq(formats(c), [3])
            c.stop(i)
        c.config_path.write_text(json.dumps(c.config))
        c.start()
        wait_format(c)


def upgrading(t, c):
    with t.claim("one founder with --format 1 decides, and the format outlives every disk"):
        c.start(1, 2, wait=False)
        c.start(3, extra=FORMAT_1)
        eq(c.http("PUT", "/kv/k", b"v").status, 201)
        for i in c.nodes():
            c.stop(i)
            c.wipe(i)
            c.start(i)
        eq(formats(c), [1, 1, 1])
        assert b"\nkvfs_cluster_format 1\n" in c.http("GET", "/metrics").body
    with t.claim("the upgrade takes a POST, and is refused by name while a node is away"):
        eq(c.http("GET", "/admin/upgrade").status, 405)
        c.stop(2, 3)
        c.start(2)
        refusal = upgrade(c)
        assert refusal.status == 503 and b"not upgraded: node-3" in refusal.body, refusal
        c.start(3)
        eq(formats(c), [1, 1, 1])
    with t.claim("concurrent and repeated upgrades give one cluster id"), gateway(c) as g:
        g.wait_ready()
        answers = together(lambda: upgrade(g), lambda: upgrade(c, node=2), lambda: upgrade(c, node=3))
        eq(formats(c), [3, 3, 3])
        cluster_id = wait_format(c)
        eq([a.json() for a in (*answers, upgrade(c))], [{"format": 3, "cluster_id": cluster_id}] * 4)
        assert b"\nkvfs_cluster_format 3\n" in g.http("GET", "/metrics").body
    with t.claim("a wiped node learns the id before it votes, whatever --format says"):
        for i, flags in ((1, []), (2, FORMAT_1)):
            c.stop(i)
            c.wipe(i)
            c.start(i, extra=flags)
            eq(formats(c), [3, 3, 3])
            eq((wait_format(c), c.replica(i, "k")[2]), (cluster_id, b"v"))


def interrupted_upgrade(t):
    with t.claim("an upgrade that reached only the first node before a crash completes by itself"):
        with Cluster(3, PORT, args=FORMAT_1) as c:
            eq(c.http("PUT", "/kv/k", b"v").status, 201)
            c.stop(2, 3)
            ring = int(c.http("GET", "/status").json()["ring"]["fingerprint"], 16)
            c.http("POST", "/replica", wire.message(ring, "HELLO", flag="UPGRADE"))
            cluster_id = own_status(c, 1)["cluster_id"]
            eq(formats(c), [2])
            c.kill9()
            c.start(2, 3)
            eq(formats(c), [1, 1])
            c.start(1)
            eq(c.http("POST", "/kv/k?append", b"+").status, 200)
            eq((wait_format(c, 2), c.http("GET", "/kv/k").body), (cluster_id, b"v+"))
            c.stop(2, 3)
            c.http("POST", "/replica", wire.message(ring, "HELLO", flag="UPGRADE", cluster=int(cluster_id, 16), form=3))
            eq(formats(c), [3])
            c.kill9()
            c.start()
            eq(c.http("POST", "/kv/k?append", b"+", node=2).status, 200)
            eq((wait_format(c), c.http("GET", "/kv/k").body), (cluster_id, b"v++"))


def mistaken_start(t):
    with t.claim("format 3: after a start on empty directories, the right ones work again; nothing mixes"):
        with Cluster(3, PORT) as c, gateway(c) as g:
            eq(g.wait_ready().http("PUT", "/kv/k", b"right").status, 201)
            cluster_id = wait_format(c)
            start_on_empty_directories(c)
            eq(g.http("PUT", "/kv/k", b"wrong").status, 201)
            for i, value in ((1, b"wrong"), (2, b"right"), (3, b"right")):
                c.stop(i)
                restore(c, i)
                c.start(i, wait=False)
                c.wait_ready(i)
                if i < 3:
                    wait_logged(c, i, "belongs to another cluster")
                eq(g.http("GET", "/kv/k").body, value)
            eq(wait_format(c), cluster_id)
            soon(lambda: [c.replica(i, "k")[2] for i in c.nodes()], [b"right"] * 3)
    with t.claim("format 1: a start on empty directories does not upgrade the right ones"):
        with Cluster(3, PORT, start=False) as c:
            c.start(extra=FORMAT_1)
            eq(c.http("PUT", "/kv/k", b"right").status, 201)
            c.wait_same(["k"], 60, "all nodes have it")
            start_on_empty_directories(c)
            eq(formats(c), [3, 3, 3])
            for i in c.nodes():
                c.stop(i)
                restore(c, i)
                c.start(i, wait=False)
                wait_logged(c, i, "--reinstate")
            c.stop()
            c.start(extra=["--reinstate"])
            eq((formats(c), c.http("GET", "/kv/k").body), ([1, 1, 1], b"right"))


with Claims() as t:
    founding(t)
    with Cluster(3, PORT, start=False) as c:
        upgrading(t, c)
    interrupted_upgrade(t)
    mistaken_start(t)
