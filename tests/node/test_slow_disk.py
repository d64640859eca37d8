"""test_slow_disk.py - a node whose disk is slow with large values still answers small requests."""
import contextlib
import http.client

from clusters.disks import ShimCluster
from kvtest import Claims, Gateway, Threads, connect, eq, wait_until

FILE = 300_000  # bytes of a value that is stored in a file of its own
STAGED = 9 << 20  # bytes of a value that is staged in several batches
N_CONNECTIONS = 24  # so that each of a node's threads has some
N_GATEWAYS = 4  # a process holds its further uploads back while one hangs, so it takes several to occupy the node


class Held:
    """While the block runs, some disk calls of the node hang, and n large requests that need them are under way. answers has
    what each got in the end: a status, or the exception if there was no answer."""

    def __init__(self, c, fault, ask, n):
        self.c, self.fault, self.ask, self.answers, self.n = c, fault, ask, [], n

    def one(self, i):
        try:
            return self.ask(i)
        except (OSError, http.client.HTTPException) as e:
            return e

    def __enter__(self):
        self.c.fault(1, self.fault + " -1\n")
        self.threads = Threads(self.n, self.one)
        return self

    def __exit__(self, *_):
        self.c.no_fault(1)
        self.answers = self.threads.join()


def small_ones(c, what):
    """Asks for /health, a write and a read over many connections at once."""
    conns = [connect(c.port(1), timeout=15) for _ in range(N_CONNECTIONS)]
    try:
        for conn in conns:
            conn.request("GET", "/health")
        for conn in conns:
            r = conn.getresponse()
            r.read()
            eq(r.status, 200, f"health, {what}")
        for i, conn in enumerate(conns):
            conn.request("PUT", f"/kv/small-{i}", b"small")
        for conn in conns:
            r = conn.getresponse()
            r.read()
            assert r.status in (200, 201), (what, r.status)
        for i, conn in enumerate(conns):
            conn.request("GET", f"/kv/small-{i}")
        for conn in conns:
            eq(conn.getresponse().read(), b"small", what)
    finally:
        for conn in conns:
            conn.close()


def n_values(c):
    return sum(1 for _ in c.data_dir(1).glob("values/*/*"))


def body(i, size):
    return (b"%d;" % i * (size // 2 + 1))[:size]


def put(c, i, size):
    return c.http("PUT", f"/kv/large-{i}", body(i, size), timeout=60).status


def put_from_many(c, i, size):
    return put(gateways[i] if i < N_GATEWAYS else c, i, size)


def whole(c, i, size):
    a = c.http("GET", f"/kv/large-{i}", timeout=60)
    eq((a.status, a.body == body(i, size)), (200, True), f"large-{i}, of {len(a.body)} bytes")


def check(c, held, size):
    """Values that were acknowledged must be there. The other writes got 503, for lack of time, and must succeed now."""
    for i, answer in enumerate(held.answers):
        if answer not in (200, 201):
            eq(answer, 503)
            wait_until(lambda i=i: put(c, i, size) in (200, 201), 30, "it is stored")
        whole(c, i, size)


def syncs(t, c):
    before = n_values(c)
    with t.claim("small requests are answered while the disk is slow to sync large values"), \
            Held(c, "sync values/", lambda i: put_from_many(c, i, FILE), 24) as held:
        wait_until(lambda: n_values(c) - before >= 4, 20, "large values are being synced")
        small_ones(c, "syncs")
    with t.claim("what was acknowledged after slow syncs is stored, and other values can be written again"):
        check(c, held, FILE)


def writes(t, c):
    before = n_values(c)
    with t.claim("small requests are answered while the disk is slow to write large values"), \
            Held(c, "write values/", lambda i: put_from_many(c, i, 3 * FILE), 24) as held:
        wait_until(lambda: n_values(c) - before >= 4, 20, "large values are being written")
        small_ones(c, "writes")
    with t.claim("what was acknowledged after slow writes is stored, and other values can be written again"):
        check(c, held, 3 * FILE)


def bodies(t, c):
    before = n_values(c)
    with t.claim("small requests are answered while the disk is slow to take uploads too large for memory"), \
            Held(c, "write values/", lambda i: put_from_many(c, i, STAGED), 10) as held:
        wait_until(lambda: n_values(c) - before >= 4, 20, "the uploads arrive")
        small_ones(c, "bodies")
    with t.claim("what was acknowledged of these uploads is stored, and others work again"):
        check(c, held, STAGED)


def reads(t, c):
    def get(i):
        a = c.http("GET", f"/kv/large-{i}", timeout=60)
        return a.status, a.status == 503 or a.body == body(i, STAGED)

    with t.claim("small requests are answered while the disk is slow to read large values"), \
            Held(c, "read values/", get, 10) as held:
        small_ones(c, "reads")
    with t.claim("the slow reads returned whole values or 503, and large values can be read again afterwards"):
        eq([a for a in held.answers if a not in ((200, True), (503, True))], [])
        for i in range(held.n):
            whole(c, i, STAGED)


def appends(t, c):
    def append(i):
        return c.http("POST", f"/kv/large-{i}?append", body(i, FILE), timeout=60).status

    before = n_values(c)
    with t.claim("small requests are answered while the disk is slow to take large appends"), \
            Held(c, "write values/", append, 4) as held:
        wait_until(lambda: n_values(c) > before, 20, "the appends are being written")
        small_ones(c, "appends")
    with t.claim("acknowledged appends are there once, and others not at all"):
        for i, answer in enumerate(held.answers):
            assert answer in (200, 503), answer
            want = body(i, STAGED) + body(i, FILE) * (answer == 200)
            assert c.http("GET", f"/kv/large-{i}", timeout=60).body == want, i


def stop(t, c):
    with t.claim("a node that is stopped while disk calls hang exits with 0 when they end"):
        with Held(c, "sync values/", lambda i: put(c, i, FILE), 24) as held:
            c.wait_metric(1, 'kvfs_http_in_flight{route="kv"}', 24)
            stopper = Threads(1, lambda _: c.stop())
            c.wait_logged(1, "stopping")
        eq(stopper.join(), [[0]])
    with t.claim("after a restart the node has what it acknowledged while it stopped, and each value has a single file"):
        c.start()
        check(c, held, FILE)
        c.restart(extra=["--block-lease", "1"])
        wait_until(lambda: n_values(c) == 24, 60, "one file each")


with Claims() as t, ShimCluster(n=1, rf=1, trash=False) as c:
    c.start(extra=["--block-lease", "600"])  # no file is collected while files are counted
    with contextlib.ExitStack() as stack:
        gateways = [stack.enter_context(Gateway(c.config_path, c.port(2 + i), c.dir / f"gateway-{i}.log")).wait_ready()
                    for i in range(N_GATEWAYS)]
        syncs(t, c)
        writes(t, c)
        bodies(t, c)
    reads(t, c)
    appends(t, c)
    stop(t, c)
