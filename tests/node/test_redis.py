"""test_redis.py - nodes that each keep their data in a Redis: what works while a Redis is down, and afterwards."""
import http.client
import os
import signal
import subprocess
import threading

from features.backups import check_one_instant
from clusters.kvredis import RedisCluster
from kvtest import STOP_LIMIT_S, Claims, Threads, eq, wait_until
from ports import free_ports

BASE = free_ports()
VALUE_MAX = 4 << 20


def value_of(i, size=300):
    return (b"%d;" % i * size)[:size]


class Load:
    """Clients that write and read through the given nodes until they are told to stop."""

    def __init__(self, c, nodes):
        self.c, self.nodes, self.stop = c, list(nodes), threading.Event()
        self.acked, self.failed, self.done = {}, [], 0

    def __enter__(self):
        self.threads = Threads(3, self.run)
        return self

    def __exit__(self, *_):
        self.stop.set()
        self.threads.join()

    def run(self, who):
        i = 0
        while not self.stop.is_set():
            node, key = self.nodes[i % len(self.nodes)], f"load-{who}-{i % 20}"
            value = value_of(i, 200 if i % 10 else 100_000)
            try:
                a = self.c.http("PUT", f"/kv/{key}", value, node=node)
                if a.status in (200, 201):
                    self.acked[key] = value
                else:
                    self.failed.append((node, a))
                a = self.c.http("GET", f"/kv/{key}", node=node)
                if (a.status, a.body) != (200, value):
                    self.failed.append((node, "GET", a.status, len(a.body)))
            except (OSError, http.client.HTTPException) as e:
                self.failed.append((node, e))
            i += 1
            self.done += 1
            self.stop.wait(0.01)  # a moderate load

    def goes_on(self, n=6):
        want = self.done + n
        wait_until(lambda: self.done >= want or self.failed, 60, "clients make progress")
        eq(self.failed, [], "failed")


def everything(t, c):
    with t.claim("PUT, GET, ranges, conditions, appends, listings and DELETE work as with any store"):
        big = os.urandom(2_500_000)
        eq(c.http("PUT", "/kv/a/small", b"one").status, 201)
        eq(c.http("PUT", "/kv/a/big", big, node=2).status, 201)
        a = c.http("GET", "/kv/a/big", node=3)
        assert a.body == big, len(a.body)
        eq(c.http("GET", "/kv/a/big", None, {"Range": "bytes=1048570-2100000"}, node=1).body, big[1048570:2100001])
        c.wait_same(["a/small"], 30, "no repair can change its ETag")
        a = c.http("GET", "/kv/a/small", node=3)
        eq(a.body, b"one")
        eq(c.http("PUT", "/kv/a/small", b"x", {"If-None-Match": "*"}, node=2).status, 412)
        eq(c.http("PUT", "/kv/a/small", b"two", {"If-Match": a.headers["ETag"]}, node=2).status, 200)
        eq(c.http("PUT", "/kv/a/small", b"three", {"If-Match": a.headers["ETag"]}, node=3).status, 412)
        eq(c.http("POST", "/kv/a/small?append", b"+", node=1).status, 200)
        eq(c.http("GET", "/kv/a/small", node=2).body, b"two+")
        odd = "/kv/a/%FF%0D%0A%2500%22"
        eq(c.http("PUT", odd, b"odd").status, 201)
        c.wait_repaired(["a/big", odd.removeprefix("/kv/")])
        eq(c.http("GET", odd, node=2).body, b"odd")
        listed = c.http("GET", "/kv?prefix=a/", node=2).json()["keys"]
        eq([k.get("key") for k in listed], ["a/big", "a/small", None])
        eq(c.http("GET", "/kv?delimiter=/", node=3).json()["prefixes"], ["a/"])
        eq(c.http("DELETE", odd, node=3).status, 204)
        eq(c.http("GET", odd, node=1).status, 404)
    with t.claim("a backup shows the keys as they were when it began"):
        check_one_instant(c)
    with t.claim("the node's records are in its Redis under the expected names, and /status shows their number"):
        c.wait("repaired")
        eq(c.redis[1].ask("EXISTS", "kvfs:r:a/small"), 1)
        eq(c.redis[1].ask("HGET", "kvfs:owner", "node"), b"node-1")
        assert b"a/big" in c.redis[1].ask("ZRANGE", "kvfs:keys", 0, -1)
        me = next(n for n in c.status()["nodes"] if n.get("self"))
        eq(me["keys"], c.redis[1].ask("ZCARD", "kvfs:keys"))
        assert 0 < me["disk_free"] <= me["disk_total"]


def one_redis_dies(t, c):
    with Load(c, [1, 2, 3]) as load:
        with t.claim("no operation fails when a Redis is killed under load, not even through its own node"):
            load.goes_on()
            c.redis[2].kill9()
            load.goes_on(30)
        with t.claim("the node of a Redis that is down keeps running, and its /health is 503 with the reason"):
            c.wait_health(2, 503, "refused", f"127.0.0.1:{c.redis[2].port}")
            eq(c.procs[2].poll(), None)
            eq(c.health(1).status, 200)
        with t.claim("when the Redis is back, its node becomes healthy by itself"):
            load.goes_on()
            c.redis[2].start()
            c.wait("started", nodes=[2])
            load.goes_on()
    with t.claim("afterwards all three nodes hold the same, and no Redis has unused pieces of values"):
        c.wait_same(list(load.acked), 90, "all three hold what was written")
        for key, value in load.acked.items():
            eq(c.http("GET", f"/kv/{key}", node=2).body, value, key)
        for i in c.nodes():
            wait_until(lambda i=i: c.redis[i].ask("SCARD", "kvfs:loose") == 0, 30, f"the Redis of node-{i} has no unused pieces")
    with t.claim("no operation through other nodes fails while a Redis is frozen, and its node recovers afterwards"):
        with Load(c, [1, 3]) as load:
            c.redis[2].sigstop()
            load.goes_on(20)
            c.wait_health(2, 503)
            # If /status asked Redis, 100 timeouts would outlast the join.
            asker = Threads(1, lambda _: {c.http("GET", "/status", node=2).status for _ in range(100)})
            eq(asker.join(), [{200}])
            c.redis[2].sigcont()
            c.wait("started", nodes=[2])
            load.goes_on()
        eq(load.failed, [], "failed")


def all_die(t, c):
    with t.claim("if all three Redis are killed under load and started again, no acknowledged write is lost"):
        with Load(c, [1, 2, 3]) as load:
            load.goes_on(20)
            for i in c.nodes():
                c.redis[i].proc.send_signal(signal.SIGKILL)
            load.stop.set()
            for i in c.nodes():
                c.redis[i].kill9()
                c.redis[i].start()
        c.wait("started")
        for key, value in load.acked.items():
            a = wait_until(lambda key=key: (a := c.http("GET", f"/kv/{key}")).status != 503 and a, 30, key)
            eq(a.status, 200, key)
            if a.body != value:  # it must be a later one of the same client, which was not acknowledged
                assert int(a.body.split(b";")[0]) > int(value.split(b";")[0]), (key, a.body[:10], value[:10])
    with t.claim("restarted nodes use the data in their Redis, without a recovery"):
        eq(c.stop(), [0, 0, 0])
        c.start()
        a = c.http("GET", "/kv/a/small", node=2)
        eq(a.body, b"two+")
        assert "recovering" not in c.last_log(1)
    with t.claim("nodes killed with -9 can use their Redis again without waiting"):
        c.crash()
        eq(c.http("GET", "/kv/a/small", node=3).body, b"two+")
        assert "redis-waits" not in c.last_log(1)


def lost_data(t, c):
    with t.claim("a node whose Redis was emptied gets a new incarnation and recovers from the others"):
        pid, before = c.pid(3), c.status(3)["nodes"][2]["incarnation"]
        c.redis[3].ask("FLUSHALL")
        c.wait_logged(3, "lost what it had acknowledged")
        c.wait("started")
        assert c.status(3)["nodes"][2]["incarnation"] != before
        eq(c.pid(3), pid)
        eq(c.procs[3].poll(), None)
        status, _, body = c.replica(3, "a/small")
        eq((status, body), (200, b"two+"))


def last_words(c, *options, **how):
    return c.refused_start(1, *options, **how).splitlines()[-1]


def what_is_refused(t, c):
    eq(c.stop(1), [0])
    url = f"127.0.0.1:{c.redis[1].port}"
    with t.claim("with a wrong password or none, a node exits with the error of Redis; the right one may come from a file or a variable"):
        c.redis[1].ask("CONFIG", "SET", "requirepass", "s3cret")
        try:
            text = last_words(c)
            assert url in text and "NOAUTH" in text, text
            text = last_words(c, env=os.environ | {"KVFS_REDIS_PASSWORD": "guess"})
            assert url in text and "WRONGPASS" in text, text
            text = last_words(c, "--redis-password-file", "/nowhere/password")
            assert "/nowhere/password" in text, text
            password = c.dir / "password"
            password.write_text("s3cret\n")
            password.chmod(0o600)
            c.start(1, extra=["--redis-password-file", str(password)])
            eq(c.http("GET", "/kv/a/small").body, b"two+")
            eq(c.stop(1), [0])
            os.environ["KVFS_REDIS_PASSWORD"] = "s3cret"
            try:
                c.start(1)
            finally:
                del os.environ["KVFS_REDIS_PASSWORD"]
            eq(c.http("GET", "/kv/a/small").body, b"two+")
            eq(c.stop(1), [0])
        finally:
            c.redis[1].ask("CONFIG", "SET", "requirepass", "", password="s3cret")
        text = c.refused_start(1, "--store", f"redis://:s3cret@{url}/0", code=2)
        assert "--redis-password-file" in text and "s3cret" not in text, text
    with t.claim("a node refuses a Redis that does not sync each write, and says what to set; --fsync everysec accepts it"):
        c.redis[1].ask("CONFIG", "SET", "appendfsync", "everysec")
        text = last_words(c)
        assert url in text and "appendfsync always" in text, text
        c.start(1, extra=["--fsync", "everysec"])
        eq(c.http("PUT", "/kv/everysec", b"1", node=1).status, 201)
        c.redis[1].ask("CONFIG", "SET", "appendfsync", "always")
        eq(c.stop(1), [0])
    with t.claim("a Redis user without INFO and CONFIG works, with a warning; its name may be percent-encoded"):
        c.redis[1].ask("ACL", "SETUSER", "kv@fs/1", "on", ">s3cret", "~kvfs:*", "+@all", "-@dangerous")
        c.start(1, extra=["--store", f"redis://kv%40fs%2F1@{url}/0", "--redis-password-file", str(c.dir / "password")])
        eq(c.http("PUT", "/kv/acl", b"1", node=1).status, 201)
        eq(c.http("GET", "/kv/a/small", node=1).body, b"two+")
        assert "INFO and CONFIG GET are refused" in c.last_log(1)
        assert c.redis[1].ask("CLIENT", "LIST").count(b"user=kv@fs/1") > 0
        eq(c.stop(1), [0])
        c.redis[1].ask("ACL", "DELUSER", "kv@fs/1")
    with t.claim("a node that waits for its Redis exits with 0 on SIGTERM, without waiting any longer"):
        with subprocess.Popen(c.command(1, ["--data", c.dir / "elsewhere-3"]), stderr=subprocess.PIPE, cwd=c.dir) as p:
            try:
                seen = b""
                while b"redis-waits" not in seen:
                    line = p.stderr.readline()
                    assert line, seen
                    seen += line
                p.terminate()
                text = p.stderr.read()
                eq(p.wait(STOP_LIMIT_S), 0)
                assert b"listening" not in text and b"stopped" in text, text
            finally:
                p.kill()
    with t.claim("a second process on the same Redis database is refused, whether it has the same node id or not"):
        c.start(1)
        elsewhere = "--config", moved(c, BASE + 30), "--data"
        assert "in use by another kvnode" in c.refused_start(1, *elsewhere, c.dir / "elsewhere")
        assert "the data of node node-1" in c.refused_start(1, "--id", "node-2", *elsewhere, c.dir / "elsewhere-2")
        eq(c.http("PUT", "/kv/after", b"1", node=1).status, 201)


def moved(c, base):
    """Writes a cluster.json with the same nodes on other ports."""
    path = c.dir / "moved.json"
    text = c.config_path.read_text()
    for i in c.nodes():
        text = text.replace(str(c.port(i)), str(base + i))
    path.write_text(text)
    return path


def not_there_yet(t, c):
    c.stop(2)
    c.redis[2].kill9()
    with t.claim("/health of a node that was started while its Redis is down is 503, and the node can be stopped"):
        c.start(2, wait=False)
        text = c.wait_health(2, 503)
        assert "waits for its store" in text and f"127.0.0.1:{c.redis[2].port}" in text and "refused" in text, text
        eq(c.http("GET", "/kv/a/small", node=2).status, 503)
        eq(c.http("PUT", "/kv/meanwhile", b"1").status, 201)
        eq(c.stop(2), [0])
    with t.claim("a node that was started before its Redis works as soon as the Redis is up"):
        c.start(2, wait=False)
        c.wait_health(2, 503)
        pid = c.pid(2)
        c.redis[2].start()
        c.wait("started", nodes=[2])
        eq(c.pid(2), pid)
        eq(c.http("GET", "/kv/meanwhile", node=2).body, b"1")
        c.wait("repaired")
        eq(c.redis[2].ask("EXISTS", "kvfs:r:meanwhile"), 1)


def full(t, c):
    with t.claim("if Redis is out of memory, values are refused with 507 but deletes work; with room, so do writes"):
        for i in c.nodes():
            used = int(next(line for line in c.redis[i].ask("INFO", "memory").decode().splitlines()
                            if line.startswith("used_memory:")).split(":")[1])
            c.redis[i].ask("CONFIG", "SET", "maxmemory", used + 300_000)
        # New keys, because a full node makes room by collecting the blocks of replaced values.
        answers = (c.http("PUT", f"/kv/fill{n}", os.urandom(500_000)) for n in range(1000))
        refused = next(a for a in answers if a.status != 201)
        eq(refused.status, 507, refused.body)
        eq(c.http("GET", "/kv/a/small").body, b"two+")
        eq(c.http("DELETE", "/kv/a/big").status, 204)
        for i in c.nodes():
            c.redis[i].ask("CONFIG", "SET", "maxmemory", 0)
        wait_until(lambda: c.http("PUT", "/kv/fill", b"x").status in (200, 201), 20, "stored")


with Claims() as t, RedisCluster(base_port=BASE, config={"max_value_size": VALUE_MAX}) as c:
    everything(t, c)
    one_redis_dies(t, c)
    all_die(t, c)
    lost_data(t, c)
    what_is_refused(t, c)
    not_there_yet(t, c)
    full(t, c)
