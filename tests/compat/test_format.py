"""How nodes agree on the cluster id. Needs no released program."""
import json

from clusters.elastic import owners
from kvtest import Claims, Cluster, eq
from mixed import formats, own_status, wait_cluster_id

PORT = 27160
LARGE = bytes(range(256)) * 1000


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
        with Cluster(3, PORT, store="memory") as c, c.gateway() as g:
            eq(formats(c), [3, 3, 3])
            first = wait_cluster_id(c)
            eq(g.wait_ready().http("PUT", "/kv/k", b"v").status, 201)
            c.crash()
            second = wait_cluster_id(c)
            assert second != first
            eq(g.http("PUT", "/kv/k", b"v").status, 201)
            eq(g.http("GET", "/status").json()["cluster_id"], second)
    with t.claim("nodes that share no keys serve at once in format 3, and agree when all have started"):
        with Cluster(3, PORT, rf=1, store="memory", start=False) as c:
            c.start(1, 2)
            eq((formats(c), "cluster_id" in own_status(c, 1)), ([3, 3], False))
            stored = [key for key in map("k{}".format, range(6)) if 3 not in owners(c, key)]
            for key in stored:
                eq(c.http("PUT", f"/kv/{key}?ttl=3600", LARGE).status, 201)
            c.start(3)
            wait_cluster_id(c)
            eq({c.http("GET", f"/kv/{key}", node=3).body == LARGE for key in stored}, {True})
    with t.claim("empty nodes that first ran alone by mistake form one cluster"), Cluster(3, PORT, start=False) as c:
        for i in c.nodes():
            c.config_path.write_text(json.dumps({"nodes": [c.config["nodes"][i - 1]], "replication_factor": 1}))
            c.start(i)
            eq(formats(c), [3])
            c.stop(i)
        c.config_path.write_text(json.dumps(c.config))
        c.start()
        wait_cluster_id(c)


def replacing(t):
    with t.claim("a wiped node learns the id before it votes"), Cluster(3, PORT) as c:
        eq(c.http("PUT", "/kv/k", b"v").status, 201)
        cluster_id = wait_cluster_id(c)
        for i in 1, 2:
            c.replace_disk(i)
            eq((own_status(c, i)["cluster_id"], c.replica(i, "k")[2]), (cluster_id, b"v"))
        assert b"\nkvfs_cluster_format 3\n" in c.http("GET", "/metrics").body


def mistaken_start(t):
    with t.claim("after a start on empty directories, the right ones work again; nothing mixes"):
        with Cluster(3, PORT) as c, c.gateway() as g:
            eq(g.wait_ready().http("PUT", "/kv/k", b"right").status, 201)
            cluster_id = wait_cluster_id(c)
            start_on_empty_directories(c)
            eq(g.http("PUT", "/kv/k", b"wrong").status, 201)
            for i, value in ((1, b"wrong"), (2, b"right"), (3, b"right")):
                c.stop(i)
                restore(c, i)
                c.start(i, wait=False)
                c.wait_ready(i)
                if i < 3:
                    c.wait_logged(i, "belongs to another cluster")
                eq(g.http("GET", "/kv/k").body, value)
            eq(wait_cluster_id(c), cluster_id)
            eq(c.wait_repaired(["k"])["k"][2], b"right")


with Claims() as t:
    founding(t)
    replacing(t)
    mistaken_start(t)
