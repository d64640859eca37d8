"""test_clocks.py - wrong clocks neither spoil dates nor lock a client out, and are reported."""
import email.utils
import json
import time

from clusters.clocks import ERA_US, WallClocks
from kvctl import kvctl
from kvtest import Claims, Mount, eq, soon, wait_until
from clusters.tokens import TokenCluster, bearer

HOUR, DAY, YEAR = 3600, 86400, 365 * 86400


class ClockCluster(TokenCluster):
    def __init__(self):
        super().__init__(fsync="never", args=["--tombstone-age", "2"], trash=False)
        self.clocks = WallClocks(self.dir)

    def command(self, i, extra=()):
        return self.clocks.prefix(f"node-{i}") + super().command(i, extra)

    def http(self, method, path, body=None, headers=None, *rest, **how):
        return super().http(method, path, body, {**bearer(self.tokens["admin"]), **(headers or {})}, *rest, **how)

    def set_all(self, seconds):
        for i in self.nodes():
            self.clocks.set(f"node-{i}", seconds)
        for i in self.nodes():
            soon(lambda: abs(self.http("GET", "/status", node=i).json().get("clock_skew_s", 1)) < 0.5, True)


def version(key):
    """Returns the era and the time in seconds of the key's version."""
    era, us = divmod(int(c.http("HEAD", f"/kv/{key}").headers["ETag"].strip('"').split("-")[0], 16), ERA_US)
    return era, us / 1e6


def is_dated_right(key, write, slack_s=0.6):
    before = time.time()
    write()
    after = time.time()
    return before - slack_s <= version(key)[1] <= after + slack_s


def put(key, node=1):
    assert c.http("PUT", f"/kv/{key}", b"value", node=node).status in (200, 201)


def wait_validates(key, node):
    """Waits until the key has a Last-Modified that is in the past, and satisfies both date conditions."""
    def validates():
        date = c.http("HEAD", f"/kv/{key}", node=node).headers["Last-Modified"]
        return (0 < time.time() - email.utils.parsedate_to_datetime(date).timestamp() < 600 and
                [c.http("GET", f"/kv/{key}", headers={name: date}, node=node).status
                 for name in ("If-Modified-Since", "If-Unmodified-Since")] == [304, 200])

    wait_until(validates, 60, f"the date of {key} validates at node-{node}")


def problems():
    status = json.loads(kvctl(c, "--json", "status", code=5).stdout)
    return [(p.get("node"), p["kind"], p["cause"]) for p in status["problems"]]


with Claims() as t, ClockCluster() as c:
    c.start()

    with t.claim("a node whose clock is a year off writes and judges dates by the others' clocks"):
        for key, off in ("ahead", YEAR), ("behind", -YEAR):
            c.clocks.set("node-1", off)
            assert is_dated_right(key, lambda: put(key)), key
            wait_validates(key, 1)
            assert is_dated_right("other", lambda: put("other", node=2))

    with t.claim("status, the metrics and the node's log name the wrong clock, until it is corrected"):
        eq(problems(), [("node-1", "clock_skew", "its clock is 365 days behind the majority of the nodes")])
        eq([round(c.metric(i, "kvfs_clock_skew_seconds") / 10) for i in c.nodes()], [-YEAR / 10, 0, 0])
        assert "clock-skew" in c.log(1) and "clock-skew" not in c.log(2)
        c.clocks.set("node-1", 0)
        kvctl(c, "status")
        assert "clock-agrees" in c.log(1)

    with t.claim("a mount without an admin token writes while its clock is two hours ahead, and afterwards"):
        c.create("writer", "--role", "read-write")
        m = Mount(c.config_path, c.dir / "mnt", [f"token_file={c.file('writer')}"], prefix=c.clocks.prefix("mnt"))
        c.mounts.append(m)
        for off in 2 * HOUR, 0:
            c.clocks.set("mnt", off)
            assert is_dated_right("file", lambda: (m.path / "file").write_bytes(b"%d" % off)), off
            eq(round(m.metric("kvfs_clock_skew_seconds") / 10), off / 10)
        assert "clock is ahead of" in m.log() and "clock-agrees" in m.log(), m.log()

    with t.claim("writes right after a restart of all nodes are dated exactly"):
        put("restarted")
        c.stop()
        c.start()
        assert is_dated_right("restarted", lambda: put("restarted"), slack_s=0.001)
        eq(version("restarted")[0], 0)

    with t.claim("a start in the past lets no stale writer overwrite, and its correction expires no key early"):
        stale = {"If-Unmodified-Since": email.utils.formatdate(time.time() - 60, usegmt=True)}
        c.kill9()
        for i in c.nodes():
            c.clocks.set(f"node-{i}", -YEAR)
        c.start()
        c.set_all(-YEAR)
        eq(c.http("PUT", "/kv/restarted", b"lost", stale).status, 412)
        first = c.http("PUT", f"/kv/session?ttl={HOUR}", b"value").headers["ETag"]
        c.set_all(0)
        wait_until(lambda: c.http("HEAD", "/kv/session").headers.get("ETag") != first, 30, "the key seems due")
        eq(c.http("GET", "/kv/session").body, b"value")
        eq(c.http("PUT", "/kv/restarted", b"lost", stale).status, 412)
        eq(version("session")[0], 0)

    with t.claim("status notices that all clocks are behind a snapshot, even after a newer one, until they are right"):
        def days_ahead():
            return {round(c.http("GET", "/status", node=i).json()["snapshots"]["ahead_s"] / DAY) for i in c.nodes()}

        kvctl(c, "snapshot", "create", "right", "--prefix", "session")
        c.set_all(-30 * DAY)
        kvctl(c, "snapshot", "create", "early", "--prefix", "session")
        c.wait("snapshots")
        eq([c.metric(i, "kvfs_snapshots") for i in c.nodes()], [2, 2, 2])
        soon(days_ahead, {30})
        assert (None, "clocks_behind", "the nodes' clocks are 30 days behind a snapshot's date") in problems()
        c.set_all(0)
        soon(days_ahead, {0})
        for name in "right", "early":
            kvctl(c, "snapshot", "delete", name)

    with t.claim("after all clocks were a year ahead, new writes get present dates, also from the running mount"):
        c.set_all(YEAR)
        for key in "postdated", "deleted":
            put(key)
        eq(c.http("DELETE", "/kv/deleted").status, 204)
        m.wait_alive(*c.nodes())
        wait_until(lambda: (m.path / "file").write_bytes(b"ahead") and version("file")[1] > time.time() + HOUR, 30,
                   "the mount follows the nodes")
        c.kill9()
        for i in c.nodes():
            c.clocks.set(f"node-{i}", 0)
        c.start(extra=["--clock-wait", "1"])
        m.wait_alive(*c.nodes())
        wait_until(lambda: is_dated_right("new", lambda: put("new")), 30, "a PUT is dated right")
        wait_until(lambda: is_dated_right("file", lambda: (m.path / "file").write_bytes(b"back")), 60, "a file too")
        assert any("versions-ahead" in c.log(i) for i in c.nodes())

    with t.claim("the keys written meanwhile get present dates too, and their tombstones are dropped"):
        wait_validates("postdated", 2)
        eq(c.http("GET", "/kv/postdated").body, b"value")
        wait_until(lambda: all(c.metric(i, "kvfs_tombstones") == 0 for i in c.nodes()), 90, "no tombstone is left")

    with t.claim("that lasts across a restart"):
        era = version("new")[0]
        c.stop()
        c.start()
        assert is_dated_right("new", lambda: put("new"))
        eq(version("new")[0], era)
