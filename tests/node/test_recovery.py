"""test_recovery.py - a node that lost its data directory does not vote until it has recovered what the others hold."""
import contextlib
import http.client
import json
import os
import re

from clusters.elastic import numbers, owners
from clusters.keys import put
from kvctl import run
from kvtest import Claims, Cluster, Threads, connect, eq, meanwhile, wait_until
from ports import free_ports

BASE = free_ports()
LARGE = os.urandom(2 << 20)


def write_all(c, name, n, node):
    conn = connect(c.port(node))
    for i in range(n):
        put(c, f"{name}/{i}", b"%d" % i * 500, conn=conn)
    conn.close()
    return [f"{name}/{i}" for i in range(n)]


def fill(c, n):
    keys = sum(Threads(4, lambda k: write_all(c, f"k{k}", n // 4, 1 + k % 2)).join(), [])
    put(c, "large", LARGE)
    put(c, "gone", b"x")
    eq(c.http("DELETE", "/kv/gone").status, 204)
    return keys + ["large", "gone"]


def holds_all(c, i, keys):
    """Checks that node i has all that the other replicas of its keys have. Returns the number of its keys."""
    conns = {k: connect(c.port(k)) for k in c.nodes()}
    n = 0
    for key in keys:
        replicas = numbers(c.http("GET", f"/replicas/{key}", conn=conns[i]).json()["replicas"])
        if i not in replicas:
            continue
        n += 1
        copies = {k: c.http("GET", f"/replica/{key}", node=k, conn=conns[k]) for k in replicas}
        copies = {k: (a.headers["ETag"] or "", a.body if a.status == 200 else b"") for k, a in copies.items()}
        own = copies.pop(i)
        # A write that a replica missed may still be on its way to it, but what all others have must be here.
        assert own >= min(copies.values()), (key, own[0], [(k, v) for k, (v, _) in copies.items()])
    for conn in conns.values():
        conn.close()
    return n


def fresh(t):
    with Cluster(3, BASE, start=False) as c:
        c.start(1, 2, wait=False)
        with t.claim("a node of a new cluster is unhealthy while others are missing, and says which ones it waits for"):
            c.wait_health(1, 503, "recovering", "node-3", "node-2: recovering too")
            eq(c.http("PUT", "/kv/a", b"x", timeout=15).status, 503)
            eq(c.repair(1)["recovering"], True)
        c.start(3, wait=False)
        with t.claim("a new cluster starts to work by itself when its last node has started"):
            c.wait("started")
            put(c, "a", b"1")
            eq(c.http("GET", "/kv/a", node=3).body, b"1")
        c.stop()
        with t.claim("a cluster that was complete once also starts with two of its three nodes"):
            c.start(2, 3)
            put(c, "a", b"2", node=2)


def incarnation(c, i, of):
    nodes = c.status(i)["nodes"]
    return next(n.get("incarnation") for n in nodes if n["id"] == f"node-{of}")


def begun(c, i):
    """Waits until node i has recovered some keys, but not all."""

    def some():
        with contextlib.suppress(OSError, http.client.HTTPException):
            return c.repair(i) if c.repair(i)["keys_recovered"] > 0 else None

    p = wait_until(some, 20, f"node-{i} has begun to recover")
    assert p["recovering"], "it was done before the test could see it, which proves nothing"


def wiped(t, c, keys):
    """A wiped node recovers while a client writes. It is killed halfway, and later a node that it recovers from."""
    acked, conn = {}, connect(c.port(1))

    def write(_, k):
        key = f"load/{k % 100}"
        put(c, key, b"%d" % k, conn=conn)
        acked[key] = k

    run(c, "ring", "set", "copy_rate=1")  # a recovery stops after its first key
    lost = incarnation(c, 3, of=3)
    c.kill9(3)
    c.wipe(3)
    put(c, "k0/0", b"changed while it was away")
    with t.claim("no write fails while a wiped node recovers and is killed again"), meanwhile(1, write):
        c.start(3, wait=False)
        with t.claim("a wiped node gets a new incarnation, which it keeps if it is killed during its recovery"):
            begun(c, 3)
            own = incarnation(c, 3, of=3)
            assert own != lost
            c.kill9(3)
            c.start(3, wait=False)
            begun(c, 3)
            eq(incarnation(c, 3, of=3), own)
            wait_until(lambda: incarnation(c, 1, of=3) == own, 30, "node-1 knows the new incarnation")
        wait_until(lambda: len(acked) == 100, 20, "all these keys are written")
    conn.close()
    c.kill9(2)
    with t.claim("if a node that it recovers from dies, a recovering node waits, and says for which one"):
        c.wait_health(3, 503, "recovering", "node-2")
        c.wait_logged(3, "recovery-waits")
    with t.claim("a recovering node does not count for a quorum: writes store nothing, reads and listings fail"):
        requests = (("PUT", "/kv/k0/2", b"too early"), ("GET", "/kv/k0/3"), ("GET", "/kv?prefix=k"))
        a, get, listing = Threads(3, lambda i: c.http(*requests[i])).join()
        eq((a.status, get.status, listing.status), (503, 503, 503))
        assert b"nothing was stored" in a.body, a
        reasons = re.findall("recovery-waits (.*)", c.last_log(3))
        assert reasons and all(a != b for a, b in zip(reasons, reasons[1:])), reasons  # once per change
    c.start(2, wait=False)
    c.wait("started", nodes=[2])
    run(c, "ring", "set", "copy_rate=default")
    with t.claim("the recovery ends once that node is back; then the wiped node holds all that the others hold"):
        c.wait("started", nodes=[3])
        eq(holds_all(c, 3, keys), len(keys))
        eq(c.replica(3, "k0/0")[2], b"changed while it was away")
        eq(c.replica(3, "k0/2")[2], b"2" * 500)
        assert c.replica(3, "large")[2] == LARGE
    with t.claim("keys that were recovered before the node was killed are not copied again"):
        kept = re.search(r" recovered keys=\d+ kept=(\d+) ", c.log(3))
        assert int(kept[1]) > 0, kept[0]
    with t.claim("in the end all nodes hold the same, and every write acknowledged during the recovery"):
        found = c.wait_repaired(sorted(acked))
        eq([k for k in acked if int(found[k][2]) < acked[k]], [])
    with t.claim("the recovered node votes: with one other node it makes a quorum"):
        c.kill9(2)
        put(c, "k0/1", b"written by 1 and 3")
        c.start(2)
        eq(c.http("GET", "/kv/k0/1", node=2).body, b"written by 1 and 3")


def loss(t, c):
    """Two of three nodes lose their data: an operator has to decide."""
    c.kill9(2, 3)
    c.wipe(2)
    c.wipe(3)
    c.start(2, 3, wait=False)
    with t.claim("if two of three nodes lost their data, they wait for each other"):
        c.wait_health(2, 503, "recovering", "node-3: recovering too")
        c.wait_health(3, 503, "recovering", "node-2: recovering too")
    with t.claim("a recovering node exits with 0 on SIGTERM"):
        eq(c.stop(2), [0])
    c.start(2, wait=False, extra=["--accept-data-loss"])


def loss_accepted(t, c):
    with t.claim("with --accept-data-loss, one of these two nodes recovers from the third, and then so does the other"):
        c.wait_repaired(["k1/5", "large"])
        assert "data-loss-accepted" in c.log(2)
        eq(c.http("GET", "/kv/k1/5", node=2).body, b"5" * 500)
        eq(c.stop(), [0, 0, 0])


def pair(t):
    """With two replicas there is no majority of others to recover from, but the other one has everything."""
    with Cluster(2, BASE + 20, rf=2) as c:
        keys = fill(c, 20)
        c.replace_disk(1)
        with t.claim("with two replicas, a wiped node recovers from the other one"):
            for key in keys:
                c.same_copy(key)
            put(c, "k1/1", b"again")


def larger(t):
    """With more nodes than replicas, a node recovers only its own keys, from the nodes that store them, too."""
    with Cluster(5, BASE + 30, rf=3) as c:
        keys = fill(c, 100)
        c.replace_disk(4)
        with t.claim("a wiped node of five recovers exactly the keys of which it is a replica"):
            n = holds_all(c, 4, keys) + holds_all(c, 4, ["gone"])  # the second is its entry of the trash
            assert 20 < n < 100 and c.repair(4)["keys_recovered"] == n, (n, c.repair(4))
        c.kill9(4, 5)
        c.wipe(4)
        c.start(4, wait=False)
        with t.claim("the report of a write says of a recovering node that this is why it did not store it"):
            c.wait_health(4, 503, "recovering", "node-5")
            wait_until(lambda: c.status()["nodes"][3]["recovering"], 30, "node-1 has heard of it")
            key = next(k for k in keys if owners(c, k) & {4, 5} == {4})
            rows = c.http("PUT", f"/kv/{key}", b"new").json()["replications"]
            eq([r["error"] for r in rows if r["node"] == "node-4"], ["it is recovering"])


def outdated(t):
    """A node that recovered in an empty directory is started on its old one again."""
    with Cluster(2, BASE + 40, rf=2) as c:
        put(c, "k", b"old")
        c.kill9(1)
        aside = c.data_dir(1).with_name("aside")
        c.data_dir(1).rename(aside)
        c.start(1)
        put(c, "k", b"new")
        c.kill9(1)
        newer = c.data_dir(1).with_name("newer")
        c.data_dir(1).rename(newer)
        aside.rename(c.data_dir(1))
        c.start(1, wait=False)
        with t.claim("a node that is started on an outdated directory does not vote, and says that a newer one exists"):
            c.wait_health(1, 503, "superseded: a newer store of this node is known to node-2")
            assert "newer" in c.repair(1)["waits_for"], c.repair(1)
            eq(c.http("GET", "/replica/k", node=1).status, 503)
            eq(c.http("GET", "/kv/k", node=1).status, 503)
            eq(c.log(1).count(" superseded "), 1)
        c.kill9(1)
        c.wipe(1)
        newer.rename(c.data_dir(1))
        c.start(1)
        with t.claim("the same node works when it is started on the newer directory"):
            eq(c.http("GET", "/kv/k", node=1).body, b"new")


def lowered(t):
    """max_value_size is lowered, and only one node is left that has a larger value."""
    huge = LARGE * 28  # longer than any answer to a process with the lower limit would otherwise be
    with Cluster(3, BASE + 45) as c:
        c.kill9(2)
        put(c, "huge", huge)
        c.stop(1, 3)
        c.wipe(3)
        c.config_path.write_text(json.dumps({**c.config, "max_value_size": 1 << 20}))
        with t.claim("a value above a lowered max_value_size is still copied to a new disk, and to who missed it"):
            c.start()
            c.wait_repaired(["huge"])
            assert c.http("GET", "/kv/huge").body == huge
            eq(c.http("PUT", "/kv/huge", LARGE).status, 413)


with Claims() as t:
    fresh(t)
    with Cluster(3, BASE + 5) as c:
        wiped(t, c, fill(c, 2000))
        loss(t, c)
        # The node with --accept-data-loss first gives the others ten seconds to appear.
        pair(t)
        outdated(t)
        larger(t)
        lowered(t)
        loss_accepted(t, c)
