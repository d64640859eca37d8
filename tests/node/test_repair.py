"""test_repair.py - replicas that differ become the same again, even if nobody reads the keys."""
import os

from clusters.keys import put
from kvtest import Claims, Cluster, eq, meanwhile, wait_until
from ports import free_ports

BASE = free_ports()
LARGE = os.urandom(3 << 20)
PACKED = LARGE[:3 << 19]  # its blocks are stored in a single file


def behind(t, c):
    """Node 3 misses creations, overwrites, deletions and large values."""
    for key, value in {"over": b"1", "gone": b"1", "large/over": LARGE, "again": b"1"}.items():
        put(c, key, value)
    c.kill9(3)
    put(c, "new", b"new")
    put(c, "over", b"2")
    put(c, "large/over", LARGE[1:])
    put(c, "large/new", LARGE[2:])
    eq(c.http("DELETE", "/kv/gone").status, 204)
    eq(c.http("DELETE", "/kv/again").status, 204)
    put(c, "again", b"2")
    for i in range(300):
        put(c, f"many/{i}", b"%d" % i)
    c.start(3)
    keys = ["new", "over", "gone", "again", "large/over", "large/new"]
    with t.claim("a node that was down during writes soon holds the same as the others, although nobody reads"):
        found = c.wait_same(keys + [f"many/{i}" for i in range(300)], 20, "node-3 has caught up")
        eq(found["over"][2], b"2")
        eq(found["again"][2], b"2")
        eq(found["gone"][0], 404)
        assert found["large/over"][2] == LARGE[1:] and found["large/new"][2] == LARGE[2:]
        eq({found[f"many/{i}"][2] for i in range(300)}, {b"%d" % i for i in range(300)})
    with t.claim("/status counts the mended keys, and says when all nodes last held the same"):
        c.wait("repaired", "repair")
        assert c.repair(3).get("last_same")
        n = sum(c.repair(i)["mended"] for i in c.nodes())
        assert 300 <= n <= 700, n  # every key once, or by two nodes that found it at the same time
        assert c.repair(1).get("last_same") and c.repair(1)["behind"] == 0


def damaged(t, c):
    """A bit of a large value flips on the disk of one node, and nobody reads the value."""
    put(c, "large/flips", PACKED + b"12345")
    c.wait_same(["large/flips"], 10, "all have it")
    version = c.replica(1, "large/flips")[1]
    c.damage(2, len(PACKED) + 5)
    with t.claim("a flipped bit in a value is found by the scrub, and the copy is healed from the others"):
        wait_until(lambda: c.repair(2)["healed"] >= 1, 20, "node-2 has healed it")
        found = c.wait_same(["large/flips"], 10, "all hold the same again")
        assert found["large/flips"][2] == PACKED + b"12345"
        eq(c.repair(2)["damaged"], 0)
        eq(found["large/flips"][1], version, "repairing a block needs no new version")
    put(c, "large/twice", PACKED + b"1234567")
    c.wait_same(["large/twice"], 10, "all have it")
    for i in (1, 3):
        c.damage(i, len(PACKED) + 7)
    with t.claim("with two of three copies damaged, reads return the third one, and the others are healed from it"):
        a = wait_until(lambda: (a := c.http("GET", "/kv/large/twice")).status != 503 and a, 30, "it is read")
        eq((a.status, a.body == PACKED + b"1234567"), (200, True))
        found = c.wait_same(["large/twice"], 20, "all hold the same again")
        assert found["large/twice"][2] == PACKED + b"1234567"
    with t.claim("a value that is damaged on all nodes is an error, until it is deleted or replaced"):
        for key, value in ("large/deleted", PACKED + b"123456789"), ("large/replaced", PACKED + b"1"):
            put(c, key, value)
            c.wait_same([key], 10, "all have it")
            c.damage_all(len(value))
            eq(c.http("GET", f"/kv/{key}").status, 500)
            eq(c.http("POST", f"/kv/{key}?append", b"x").status, 200, "an append does not touch the damaged block")
            eq(c.http("GET", f"/kv/{key}").status, 500)
            eq(c.http("HEAD", f"/kv/{key}").status, 200)
            if key == "large/deleted":
                eq(c.http("DELETE", f"/kv/{key}").status, 204)
                eq(c.http("GET", f"/kv/{key}").status, 404)
            else:
                put(c, key, b"new")
                eq(c.http("GET", f"/kv/{key}").body, b"new")
    with t.claim("after the healing, a comparison of the nodes finds no difference"):
        before = c.repair(1).get("last_same", "")
        c.wait("repaired", "repair")
        assert c.repair(1)["last_same"] > before


def tombstones(t, c):
    """With --tombstone-age 1, tombstones are dropped within seconds."""
    for i in range(20):
        put(c, f"forget/{i}", b"x")
    for i in range(20):
        eq(c.http("DELETE", f"/kv/forget/{i}").status, 204)

    with t.claim("old tombstones are dropped by all replicas"):
        wait_until(lambda: sum(c.repair(i)["tombstones_dropped"] for i in c.nodes()) >= 20, 20, "20 are dropped")
        for i in range(20):
            eq({c.replica(k, f"forget/{i}")[0] for k in c.nodes()}, {404})
    with t.claim("a key that is created again after its tombstone was dropped stays"):
        put(c, "forget/7", b"back")
        eq(c.wait_repaired(["forget/7"])["forget/7"][2], b"back")
        c.wait("repair", "reap")
        eq(c.http("GET", "/kv/forget/7").body, b"back")


def under_load(t, c):
    """Clients go on writing while a node that missed some writes is brought up to date."""
    def write(n, k):
        put(c, f"load/{n}/{k % 50}", b"%d" % k, node=1 + n % 2)

    def there(i):
        return all(c.replica(i, f"load/{n}/{k}")[0] == 200 for n in range(2) for k in range(50))

    c.kill9(3)
    with t.claim("a node catches up while clients write, and no write fails"), meanwhile(2, write):
        wait_until(lambda: there(1), 30, "all keys are written")
        c.start(3)
        wait_until(lambda: there(3), 20, "node-3 has all keys")
    with t.claim("when the writes have ended, all nodes hold the same"):
        c.wait_same([f"load/{n}/{k}" for n in range(2) for k in range(50)], 20, "no difference is left")


with Claims() as t:
    with Cluster(3, BASE, args=["--tombstone-age", "1", "--scrub-period", "1"], trash=False) as c:
        # Tombstones come first, before any restart: versions written after one are ahead of the clock.
        for part in (tombstones, behind, damaged, under_load):
            part(t, c)
        with t.claim("every node exits with 0 on SIGTERM"):
            eq(c.stop(), [0, 0, 0])
