"""test_watch.py - GET /watch, which reports the changes that a node stores as they happen."""
import base64
import contextlib
import http.client
import json
import resource
import socket
import subprocess
import time

from kvtest import Claims, Cluster, Threads, connect, eq, request, unavailable, wait_until
from ports import free_ports

BASE = free_ports()
LIMIT_S = 20
MANY = 300
WATCHERS_MAX = 512


class Watch:
    """One watcher. greeting is the first line; line() returns the others, as dicts."""

    def __init__(self, port, query="", receive_buffer=0, headers=""):
        self.sock = socket.socket()
        if receive_buffer:
            self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        self.sock.settimeout(LIMIT_S)
        self.sock.connect(("127.0.0.1", port))
        self.sock.sendall(f"GET /watch{query} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n".encode())
        self.answer = http.client.HTTPResponse(self.sock)
        self.answer.begin()
        eq(self.answer.status, 200)
        self.greeting = self.line()
        self.position = self.greeting["position"]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.answer.close()
        self.sock.close()

    def line(self):
        """Returns the next line, or None at the end."""
        text = self.answer.readline()
        if text == b"":
            return None
        assert text.endswith(b"\n"), f"cut: {text}"
        got = json.loads(text)
        self.position = got["position"]
        return got

    def changes(self, n=None, until=None):
        """Returns the next n changes, or those up to the first for which until() is true. Skips heartbeats."""
        got = []
        while n is None or len(got) < n:
            line = self.line()
            assert line is not None, f"ended after {len(got)}"
            assert "gap" not in line, line
            if "key" in line or "key_base64" in line:
                got.append(line)
                if until is not None and until(line):
                    break
        return got


def version(answer):
    return json.loads(answer.body)["version"]


def number(position):
    return int(position.split("-")[1], 16)


# --- one cluster ----------------------------------------------------------------------------------


def order(t, c):
    with t.claim("every node reports versions of a key in order, each once; a majority reports each acknowledged write"):
        watches = [Watch(c.port(i)) for i in c.nodes()]
        acked = []

        def write(n):
            i = n + 1
            conn = connect(c.port(i))
            for k in range(40):
                a = c.http("PUT", f"/kv/order/{k % 4}", b"%d" % k, node=i, conn=conn)
                eq(a.status in (200, 201), True, repr(a))
                acked.append((f"order/{k % 4}", version(a)))  # None: another write had replaced it already
            conn.close()

        Threads(3, write).join()
        last = version(c.http("PUT", "/kv/order/last", b"x"))
        told = {}
        for i, w in zip(c.nodes(), watches):
            numbers = []
            # A node may miss the last write at first, and get it by repair.
            for line in w.changes(until=lambda line: line["version"] == last):
                numbers.append(number(line["position"]))
                told.setdefault((i, line["key"]), []).append(line["version"])
                eq(line["kind"], "put")
            eq(numbers, list(range(numbers[0], numbers[0] + len(numbers))))
            w.close()
        for versions in told.values():
            eq(versions, sorted(set(versions)))
        for key, v in (a for a in acked if a[1] is not None):
            n = sum(v in told.get((i, key), ()) for i in c.nodes())
            eq(n >= 2, True, f"{key} {v} was told by {n}")


def kinds_and_keys(t, c):
    with t.claim("a DELETE is reported as a delete"):
        with Watch(c.port(1), "?prefix=kinds/") as w:
            v = version(c.http("PUT", "/kv/kinds/a", b"x"))
            eq(c.http("DELETE", "/kv/kinds/a").status, 204)
            put, gone = w.changes(2)
            eq((put["key"], put["kind"], put["version"]), ("kinds/a", "put", v))
            eq((gone["key"], gone["kind"], gone["version"] > v), ("kinds/a", "delete", True))

    with t.claim("a key that is not UTF-8 is reported in base64, and a prefix can be given in base64"):
        prefix = base64.b64encode(b"\xff/").decode().replace("/", "%2F")
        with Watch(c.port(2), f"?prefix_base64={prefix}") as w:
            c.http("PUT", "/kv/utf8", b"x")
            c.http("PUT", "/kv/%FF/%01%0a", b"x")
            (line,) = w.changes(1)
            eq("key" in line, False)
            eq(base64.b64decode(line["key_base64"]), b"\xff/\x01\n")

    with t.claim("a key of the maximum length is reported whole, whatever its bytes"):
        for i, byte in enumerate(("%01", "%C3%BC", "%FE")):
            key = "long" + byte * ((4096 - 4) // byte.count("%"))
            with Watch(c.port(1), "?prefix=long") as w:
                eq(c.http("PUT", f"/kv/{key}", b"x").status in (200, 201), True)
                (line,) = w.changes(1)
                got = line["key"].encode() if "key" in line else base64.b64decode(line["key_base64"])
                eq(len(got), 4096, f"key {i}")

    with t.claim("with a prefix only its keys are reported, while heartbeats advance the position past others"):
        with Watch(c.port(1), "?prefix=mine/") as w:
            before = number(w.position)
            for i in range(5):
                c.http("PUT", f"/kv/others/{i}", b"x")
            while number(w.position) < before + 5:
                line = w.line()
                eq("key" in line, False)
            c.http("PUT", "/kv/mine/1", b"x")
            eq(w.changes(1)[0]["key"], "mine/1")

    with t.claim("heartbeats are sent while nothing changes"):
        opened = time.monotonic()
        with Watch(c.port(2)) as w:
            for _ in range(12):
                eq(set(w.line()), {"position"})
            assert time.monotonic() - opened > 1.5, "heartbeats are not paced"  # load only makes it longer


def positions(t, c):
    with t.claim("after= continues right after a position: no change is missed or reported twice"):
        with Watch(c.port(1), "?prefix=resume/") as w:
            for i in range(4):
                c.http("PUT", f"/kv/resume/{i}", b"x")
            lines = w.changes(4)
        for i in range(4, 8):
            c.http("PUT", f"/kv/resume/{i}", b"x")
        for k in (0, 2, 3):
            with Watch(c.port(1), f"?prefix=resume/&after={lines[k]['position']}") as w:
                eq(w.greeting["position"], lines[k]["position"])
                eq(number(w.greeting["latest"]) >= number(w.greeting["position"]) + 4, True)
                eq([line["key"] for line in w.changes(7 - k)], [f"resume/{i}" for i in range(k + 1, 8)])

    with t.claim("a position of another run of the node, or one not reached yet, gives a gap, and then new changes"):
        with Watch(c.port(1)) as w:
            here = w.position
        life = here.split("-")[0]
        for bad in (f"{'0' * 16}-{here.split('-')[1]}", f"{life}-{'f' * 16}"):
            with Watch(c.port(1), f"?prefix=gap&after={bad}") as w:
                eq("gap" in w.line(), True)
                v = version(c.http("PUT", "/kv/gap", b"x"))
                eq(w.changes(1)[0]["version"], v)

    with t.claim("an invalid position, an unknown parameter or a POST is refused; HEAD is answered"):
        for query in ("?after=", "?after=7", "?after=x", "?other=1", "?prefix=%zz", "?prefix=a&prefix_base64=YQ=="):
            eq(c.http("GET", f"/watch{query}").status, 400, query)
        a = c.http("POST", "/watch", b"")
        eq((a.status, a.headers["Allow"]), (405, "GET, HEAD"))
        a = c.http("HEAD", "/watch")
        eq((a.status, a.headers["Content-Type"]), (200, "application/x-ndjson"))

    with t.claim("an HTTP/1.0 client gets the lines without chunked encoding"):
        with socket.create_connection(("127.0.0.1", c.port(1)), timeout=LIMIT_S) as s:
            s.sendall(b"GET /watch HTTP/1.0\r\n\r\n")
            got = b""
            while got.count(b'{"position"') < 3:
                part = s.recv(4096)
                assert part, got
                got += part
            eq(b"chunked" in got.lower(), False)


def one_by_one(t, c):
    with t.claim("each change is reported without waiting for a later one"):
        with Watch(c.port(2), "?prefix=single/") as w:
            for i in range(50):
                eq(c.http("PUT", f"/kv/single/{i}", b"x").status, 201)
                w.changes(until=lambda line: line["key"] == f"single/{i}")


def crowd(t, c):
    with t.claim(f"{MANY} watchers all get every change, and are forgotten when they leave"), contextlib.ExitStack() as stack:
        c.wait_metric(1, "kvfs_watchers", 0, LIMIT_S)
        watches = [stack.enter_context(Watch(c.port(1), "?prefix=crowd/")) for _ in range(MANY)]
        eq(c.metric(1, "kvfs_watchers"), MANY)
        conn = connect(c.port(2))
        for i in range(20):
            eq(c.http("PUT", f"/kv/crowd/{i}", b"x", node=2, conn=conn).status, 201)
        conn.close()
        for w in watches:
            eq([line["key"] for line in w.changes(20)], [f"crowd/{i}" for i in range(20)])
        stack.close()
        c.wait_metric(1, "kvfs_watchers", 0, LIMIT_S)

    with t.claim("only a quarter of the connections may watch: the next one gets 503, other requests still work"), \
            contextlib.ExitStack() as stack:
        for _ in range(WATCHERS_MAX):
            stack.enter_context(Watch(c.port(1)))
        a = request(c.port(1), "GET", "/watch")
        eq((a.status, "Retry-After" in a.headers), (503, True))
        eq(c.http("PUT", "/kv/crowd", b"x").status, 201)
        stack.close()
        c.wait_metric(1, "kvfs_watchers", 0, LIMIT_S)

    with t.claim("a mount's stream takes the place of the newest watcher, but never of another mount's"), \
            contextlib.ExitStack() as stack:
        watches = [stack.enter_context(Watch(c.port(1))) for _ in range(2)]
        for _ in range(WATCHERS_MAX - 1):
            stack.enter_context(Watch(c.port(1), headers="Kvfs-Mount: 1\r\n"))
        wait_until(lambda: watches[1].line() is None, LIMIT_S, "the newest watcher's stream ends")
        eq(c.http("PUT", "/kv/crowd", b"y").status, 200)
        eq(watches[0].changes(1)[0]["key"], "crowd")
        stack.enter_context(Watch(c.port(1), headers="Kvfs-Mount: 1\r\n"))
        eq(request(c.port(1), "GET", "/watch", headers={"Kvfs-Mount": "1"}).status, 503)
        eq(c.metric(1, "kvfs_watchers"), WATCHERS_MAX)
        stack.close()
        c.wait_metric(1, "kvfs_watchers", 0, LIMIT_S)


def away(t, c):
    with t.claim("a node that was frozen reports the changes that it gets by repair to earlier watchers"):
        with Watch(c.port(3), "?prefix=away/") as w:
            c.sigstop(3)
            v = version(c.http("PUT", "/kv/away/1", b"x"))
            c.sigcont(3)
            end = time.monotonic() + 3 * LIMIT_S
            while "key" not in (line := w.line()):
                eq(time.monotonic() < end, True, "nothing came")
                c.http("GET", "/kv/away/1")  # a read mends replicas that are behind
            eq((line["key"], line["version"] >= v), ("away/1", True))


def ends(t, c):
    with t.claim("SIGTERM ends all streams properly, and the node exits even if a watcher does not read"):
        watches = [Watch(c.port(1)) for _ in range(50)]
        stuck = Watch(c.port(1), receive_buffer=2048)
        eq(c.stop(1), [0])
        assert "drain-timeout" not in c.log(1)
        for w in watches:
            while w.line() is not None:
                pass
            eq(w.answer.isclosed(), True)
            w.close()
        stuck.close()

    with t.claim("a position from before a restart gives a gap"):
        old = watches[0].position
        c.start(1)
        with Watch(c.port(1), f"?prefix=restarted&after={old}") as w:
            eq("gap" in w.line(), True)
            v = version(c.http("PUT", "/kv/restarted", b"x", node=2))
            eq(w.changes(1)[0]["version"] >= v, True)  # higher if node-1 missed the write and was repaired

    with t.claim("a gateway answers /watch with 404, because it stores nothing"), c.gateway() as gateway:
        a = gateway.wait_ready().http("GET", "/watch")
        eq((a.status, b"a gateway stores nothing" in a.body), (404, True))


# --- one node, many long keys ---------------------------------------------------------------------


def slow(t, c):
    def write(writer):
        with contextlib.closing(connect(c.port(1))) as conn:
            for i in range(100):
                eq(c.http("PUT", f"/kv/{writer}/{i}/{'k' * 4000}", b"x", conn=conn).status, 201)

    with t.claim("a watcher that does not read for a while gets a gap, and then the changes that follow"):
        with Watch(c.port(1), receive_buffer=4096) as w:
            Threads(25, write).join()  # in parallel: the node drops a watcher that stalls for a minute
            counts = [0] * 25
            while "gap" not in (line := w.line()):
                if "key" in line:
                    writer, i = map(int, line["key"].split("/")[:2])
                    eq(i, counts[writer])
                    counts[writer] += 1
            seen = sum(counts)
            eq(seen < 2490, True, f"{seen}")
            print(f"# the gap came after {seen} of 2500 changes")
            eq(number(line["position"]) <= 2500, True)
            v = version(c.http("PUT", "/kv/last", b"x"))
            eq(w.changes(until=lambda line: line["version"] == v)[-1]["key"], "last")


# --- one node, on a machine that was suspended -----------------------------------------------------


SUSPENDED = ["unshare", "--time", "--boottime", "3600"]


class Resumed(Cluster):
    def command(self, i, extra=()):
        return [*SUSPENDED, *super().command(i, extra)]


def resumed(t):
    if subprocess.run([*SUSPENDED, "true"], stderr=subprocess.DEVNULL, check=False).returncode != 0:
        with t.claim("heartbeats after a suspend"):
            unavailable("a time namespace")
        return
    with t.claim("heartbeats still come after the machine was suspended for an hour"), \
            Resumed(n=1, rf=1, base_port=BASE + 40, store="memory") as c, Watch(c.port(1)) as w:
        for _ in range(4):
            eq(set(w.line()), {"position"})


def main():
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, max(soft, 8192)), hard))
    with Claims() as t:
        with Cluster(base_port=BASE) as c:
            for part in (order, one_by_one, away, ends):
                part(t, c)
        # Each write waits for both replicas. A third one could get them late, or in another order.
        with Cluster(n=2, rf=2, base_port=BASE + 10) as c:
            for part in (kinds_and_keys, positions, crowd):
                part(t, c)
        with Cluster(n=1, rf=1, base_port=BASE + 20, store="memory") as c:
            slow(t, c)
        resumed(t)


main()
