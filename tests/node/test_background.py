"""Background work keeps up with the clients, and leaves them their room: tombstones, and snapshots on small disks."""
import random

from features.backups import tar_of
from clusters.disks import SmallDiskCluster
from clusters.elastic import owners, refusal, status
from kvctl import kvctl, run
from kvtest import Claims, Cluster, eq, need_root, soon
from ports import free_ports

BASE = free_ports()
N_KEYS = 3000


def n_tombstones(c):
    return [status(c, i).get("tombstones") for i in sorted(c.procs)]


def n_requests(c):
    return sum(c.metric(i, "kvfs_peer_requests_total") for i in c.procs)


def store_and_delete(c, keys):
    kvctl(c, "restore", "-", input=tar_of(*((key, b"") for key in keys)))
    while c.http("DELETE", "/kv?key_prefix=k&limit=10000").json()["cursor"]:
        pass


def tombstones(t, c):
    with t.claim("old tombstones go in bulk, and so do those of renamed keys; a key that is stored again stays"):
        for n in range(20):
            eq(c.http("PUT", f"/kv/new{n}", b"").status, 201)
            eq(c.http("POST", f"/kv/km{n}?move_from=new{n}", b"").status, 201)
        store_and_delete(c, [f"k{n}" for n in range(N_KEYS)])
        left, before = sum(n_tombstones(c)) / 3, n_requests(c)
        for n in range(0, N_KEYS, 100):
            eq(c.http("PUT", f"/kv/k{n}", b"back").status, 201)
        soon(lambda: n_tombstones(c), [0] * 4, 60)
        sent = n_requests(c) - before
        assert sent < 2 * left, f"{sent} requests for {left} tombstones; one at a time takes nine each"
        eq(len(c.http("GET", "/kv").json()["keys"]), N_KEYS // 100)
        eq(c.http("DELETE", "/kv?key_prefix=k").status, 200)
        soon(lambda: n_tombstones(c), [0] * 4, 60)
    with t.claim("those that a replica has missed stay while it is away, and go once it is back"):
        c.kill9(4)
        replicas = {f"k{n}": owners(c, f"k{n}") for n in range(100)}
        store_and_delete(c, replicas)
        soon(lambda: n_tombstones(c), [sum({i, 4} <= nodes for nodes in replicas.values()) for i in (1, 2, 3)], 60)
        c.start(4)
        soon(lambda: n_tombstones(c), [0] * 4, 60)


def snapshots(t, c):
    rng = random.Random(1)
    n = 0
    while c.metric(1, "kvfs_store_disk_room_bytes") > 12 << 20:
        n += 1
        eq(c.http("PUT", f"/kv/{n}", rng.randbytes(60_000)).status, 201)
    with t.claim("a scheduled snapshot that does not fit fails before the disk is full"):
        run(c, "snapshot", "schedule", "hourly=2")
        c.wait_logged(1, "snapshot-failed")
        assert "disk-full" not in c.log(1)
        eq(c.http("PUT", "/kv/more", rng.randbytes(60_000)).status, 201)
    with t.claim("so does one that is taken by hand, and nothing is left of either"):
        assert "for clients" in refusal(c, "snapshot", "create", "late")
        assert "disk-full" not in c.log(1)
        soon(lambda: run(c, "snapshot", "list")["snapshots"], [])


with Claims() as claims:
    with Cluster(4, BASE, fsync="never", config={"hash": "fnv1a-mix"}, args=["--tombstone-age", "1"],
                 trash=False) as cluster:
        tombstones(claims, cluster)
    need_root()
    with SmallDiskCluster(96, n=1, rf=1, base_port=BASE, fsync="never") as cluster:
        snapshots(claims, cluster)
