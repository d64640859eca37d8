"""test_expiry.py - keys that expire: over HTTP, in backups and snapshots, amid faults, and on each store."""
import datetime
import json
import time

from clusters import elastic
from clusters.clocks import ClockedCluster
from clusters.keys import list_keys, watching
from kvctl import kvctl
from clusters.kvredis import RedisCluster
from kvtest import Claims, Cluster, eq, soon, wait_until
from ports import free_ports

BASE = free_ports()
LONG = 100000
DAY = 86400


def put(key, ttl=None, node=1):
    answer = c.http("PUT", f"/kv/{key}" + (f"?ttl={ttl}" if ttl else ""), b"v", node=node)
    assert answer.status in (200, 201), answer
    return answer.json().get("expires")


def expires(target):
    answer = c.http("HEAD", f"/kv/{target}")
    return answer.headers["Kvfs-Expires"] if answer.status == 200 else answer.status


def seconds(text):
    return datetime.datetime.fromisoformat(text[:26] + "+00:00").timestamp()


def await_expiry(prefix, not_before=0, node=1):
    """Fails if a key is missing before that time."""
    n = len(list_keys(c, f"prefix={prefix}", node=node))

    def all_gone():
        left = list_keys(c, f"prefix={prefix}", node=node)
        assert len(left) == n or time.time() >= not_before, f"{prefix} has expired early"
        return not left

    wait_until(all_gone, 30, f"{prefix} expires")


def check_restart():
    put("stays", LONG)
    for n in range(5):
        put(f"restart/{n}", 2)
    c.kill9(*c.nodes())
    c.start()
    await_expiry("restart/")
    eq(list_keys(c, "prefix=stays"), ["stays"])


with Claims() as t:
    with ClockedCluster(base_port=BASE) as c:
        c.start()
        with t.claim("responses and listings carry the expiry"):
            began, when = time.time(), put("a", LONG)
            assert began + LONG - 0.1 < seconds(when) < time.time() + LONG + 0.1
            eq((expires("a"), c.http("GET", "/kv?prefix=a").json()["keys"][0]["expires"]), (when, when))

        with t.claim("an append and a move keep it; a PUT and a copy have only their own"):
            eq(c.http("POST", "/kv/a?append", b"+").json()["expires"], when)
            eq(c.http("POST", "/kv/b?move_from=a").json()["expires"], when)
            eq((c.http("POST", "/kv/a?copy_from=b").status, expires("a")), (201, None))
            for query in "copy_from=b", "copy_from=a", "append":
                assert seconds(c.http("POST", f"/kv/a?{query}&ttl={2 * LONG}", b"").json()["expires"]) > seconds(when)
            eq((c.http("POST", "/kv/a?copy_from=a").status, expires("a")), (200, None))
            eq(c.http("GET", "/kv/a").body, b"v+")
            eq((put("b"), expires("b")), (None, None))

        with t.claim("a bad ttl is refused"):
            for ttl in "", "0", "-1", "1.5", "1s", "2147483648", "9" * 30:
                eq(c.http("PUT", f"/kv/bad?ttl={ttl}", b"").status, 400, ttl)
            eq((c.http("DELETE", "/kv/a?ttl=1").status, list_keys(c, "prefix=bad")), (400, []))
            assert put("far", 2147483647) > "2090"

        with t.claim("a key is deleted when it is due, and watchers hear of it; renewed keys stay"):
            for key in "renewed/cleared", "renewed/extended":
                put(key, 2)
            put("renewed/cleared")
            put("renewed/extended", LONG)
            with watching(c, "due/", node=2) as changes:
                when = put("due/k", 2)
                await_expiry("due/", seconds(when))
                eq(next(line for line in changes if line["kind"] == "delete")["key"], "due/k")
            eq(len(list_keys(c, "prefix=renewed/")), 2)
            soon(lambda: sum(c.metric(i, "kvfs_expired_keys_total") for i in c.nodes()), 1)

        with t.claim("backups and snapshots keep an expiry, and restoring leaves out what has expired since"):
            when, soon_when = put("saved/long", LONG), put("saved/short", 3)
            put("saved/never")
            kvctl(c, "snapshot", "create", "s", "--prefix", "saved/")
            archive = kvctl(c, "backup", "--snapshot", "s", "-").stdout
            await_expiry("saved/short")
            eq(expires("saved/short?snapshot=s"), soon_when)
            for restore in ["restore", "--overwrite", "--json", "-"], ["snapshot", "restore", "s", "--yes"]:
                put("saved/long")
                put("saved/never", LONG)
                output = kvctl(c, *restore, input=archive).stdout
                eq([expires(f"saved/{name}") for name in ("long", "never", "short")], [when, None, 404])
                assert "--json" not in restore or json.loads(output)["expired"] == 1
            eq(c.http("GET", "/kv/saved/short?snapshot=s").body, b"v")

        for off in DAY, -DAY:
            with t.claim(f"a clock that is off by {off} s neither hastens nor delays an expiry"):
                put("hour", 3600, node=2)
                c.clocks.set("node-1", off)
                soon(lambda: abs(c.status()["clock_skew_s"] - off) < 1, True)
                began = time.time()
                for n in range(9):
                    put(f"skewed/{n}", 2, node=1 + n % 3)
                await_expiry("skewed/", began + 2)
                eq(list_keys(c, "prefix=hour"), ["hour"])
        c.clocks.set("node-1", 0)

        with t.claim("keys expire with one node down"):
            c.kill9(3)
            for n in range(9):
                put(f"down/{n}", 1)
            await_expiry("down/")
            c.start(3)

        for off in DAY, -DAY:
            with t.claim(f"of two clocks that are {off} s apart neither is believed, until the third is back"):
                c.stop()
                c.clocks.set("node-1", off)
                c.start(1, 2)
                began = time.time()
                for n in 1, 2:
                    put(f"doubt/{n}", 2, node=n)
                    put(f"doubt-hour/{n}", 3600, node=n)
                c.start(3)
                await_expiry("doubt/", began + 2)
                for n in 1, 2:
                    soon(lambda: began + 3600 <= seconds(expires(f"doubt-hour/{n}")) < time.time() + 3720, True)
        c.clocks.set("node-1", 0)

        with t.claim("keys expire after all nodes were killed"):
            check_restart()

    with t.claim("keys expire on a node that got them by a ring change"), Cluster(1, BASE, rf=1, store="memory") as c:
        when = [put(f"moved/{n}", 4) for n in range(20)]
        kvctl(c, "node", "add", *elastic.join(c, 2))
        await_expiry("moved/", seconds(when[0]), node=2)
        soon(lambda: c.metric(2, "kvfs_expired_keys_total") > 0, True)

    with t.claim("keys in Redis expire after a restart"), RedisCluster(n=1, rf=1, base_port=BASE) as c:
        check_restart()
