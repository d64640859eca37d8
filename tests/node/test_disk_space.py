"""test_disk_space.py - a full cluster says so and can be administered, and deleted values free their space."""
import contextlib
import os
import subprocess

from clusters.disks import SmallDiskCluster, sizes
from clusters.elastic import join, throttled
from features import wire
from kvctl import kvctl, run
from clusters.kvredis import RedisCluster
from kvtest import Claims, Cluster, connect, eq, soon, unavailable, wait_until
from ports import free_ports

BASE = free_ports()
MIB = 1 << 20
SMALL = os.urandom(30 << 10)
SIZES = len(SMALL), 1000, 1
LONG_PREFIX = "p" * 254 + "/"
TOKENS_IN_BLOCKS = 200  # with that prefix and long names, the table exceeds 64 KiB


def offer(c, key, value, nodes):
    """Sends a write to these replicas, past the gateway's check for room. Returns their statuses."""
    ring = c.fingerprint()
    accept = wire.message(ring, "ACCEPT", key.encode(), value=value, ahead_s=15)
    return [c.http("POST", "/replica", accept, node=i).status for i in nodes]


def fill(c):
    """Stores ever smaller values until even the smallest is refused."""
    for size in SIZES:
        with contextlib.closing(connect(c.port(1))) as conn:
            while (status := c.http("PUT", f"/kv/{os.urandom(8).hex()}", SMALL[:size], conn=conn).status) == 201:
                pass
        eq(status, 507)


def top_up(c):
    """After fill(), the two small disks still take the writes that a client has admitted earlier."""
    for size in SIZES:
        while 200 in (statuses := offer(c, os.urandom(8).hex(), SMALL[:size], (1, 2, 3))[:2]):
            pass
        eq(statuses, [507, 507])


def manage_tokens(c):
    for k in range(TOKENS_IN_BLOCKS):
        if k % 50 == 0:
            fill(c)
        kvctl(c, "token", "create", f"{k:064}", "--prefix", LONG_PREFIX)
    fill(c)
    kvctl(c, "token", "revoke", f"{0:064}")
    eq(len(run(c, "token", "list")["tokens"]), TOKENS_IN_BLOCKS - 1)


def used(c):
    return sum(sizes((c.data_dir(1) / "db").iterdir()).values())


def check_full_disks():
    with SmallDiskCluster(48, base_port=BASE, fsync="never", start=False) as c:
        c.start(1, 2, wait=False)
        c.size = 256  # so that this node alone stores the refused values
        c.start(3, wait=False)
        c.wait("started")
        with t.claim("a node that refuses values is low on space, although much of its disk is free"):
            kvctl(c, "status")
            fill(c)
            for k in range(30):
                eq(c.http("PUT", f"/kv/refused-{k}", SMALL).status, 507)
            status = run(c, "status", code=5)
            eq([(p["node"], p["kind"]) for p in status["problems"]], [(f"node-{i}", "low_space") for i in (1, 2)])
            for i, node in enumerate(status["nodes"][:2], 1):
                assert c.metric(i, "kvfs_store_disk_room_bytes") < node["disk_total"] / 10 < node["disk_free"], node

        with t.claim("values that only a minority had room for fail no read or listing"):
            top_up(c)
            for k in range(30):  # as writes leave them that meet the moment of filling
                eq(offer(c, f"refused-{k}", SMALL, [3]), [200])
            soon(lambda: c.replica(3, "refused-0")[0], 200)
            eq([c.http("GET", "/kv/refused-0", node=i).status for i in c.nodes()], [404] * 3)
            eq(c.http("GET", "/kv?prefix=refused", node=3).json()["keys"], [])

        with t.claim("tokens are created and revoked on full disks"):
            manage_tokens(c)

        with t.claim("on full disks a change of the ring is aborted, and a node is added"):
            with throttled(c):
                fill(c)
                run(c, "node", "add", *join(c, 4), "--no-wait")
                fill(c)
                run(c, "ring", "abort")
            c.kill9(4)
            fill(c)
            run(c, "node", "add", *join(c, 5))
            eq(c.status()["phase"], "stable")


with Claims() as t, Cluster(1, rf=1, base_port=BASE + 6, fsync="never") as idle:
    with contextlib.closing(connect(idle.port(1))) as conn:
        for k in range(2000):
            eq(idle.http("PUT", f"/kv/{k}", SMALL, conn=conn).status, 201)
        for k in range(100, 2000):
            eq(idle.http("DELETE", f"/kv/{k}", conn=conn).status, 204)
    assert used(idle) > 50 * MIB
    kvctl(idle, "trash", "empty")

    with t.claim("tokens are created and revoked while Redis is full"), \
            RedisCluster(n=1, rf=1, base_port=BASE + 7, fsync="never", redis_args=["--maxmemory", "4mb"]) as c:
        manage_tokens(c)

    if subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode == 0:
        check_full_disks()
    else:
        with t.claim("full disks"):
            unavailable("a mount namespace")

    with t.claim("the space of deleted small values returns on an idle node"):
        wait_until(lambda: used(idle) < 10 * MIB, 120, "the database has shrunk")
        assert idle.http("GET", "/kv/99").body == SMALL
