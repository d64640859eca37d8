"""test_rolling.py - every node is restarted in turn while files and keys are read and written: no operation fails."""
import contextlib
import http.client
import os
import select
import threading

from kvtest import Claims, Cluster, Gateway, connect, eq, request, wait_until
from ports import free_ports

BASE = free_ports()
GATEWAY = BASE + 9
ROUNDS = int(os.environ.get("KVTEST_ROLLING_ROUNDS", "2"))


class Worker(threading.Thread):
    """Repeats once(n) until stopped. An exception counts as a failed operation."""

    def __init__(self, stopped):
        super().__init__()
        self.stopped, self.n, self.failed = stopped, 0, []

    def run(self):
        while not self.stopped.is_set():
            try:
                self.once(self.n)
            except Exception as e:
                self.failed.append(f"{type(self).__name__} number {self.n}: {type(e).__name__}: {e}")
            self.n += 1
            self.stopped.wait(0.01)  # so that the workers do not use up the whole machine


class Files(Worker):
    """Writes, reads back, lists and removes in a mount."""

    def __init__(self, stopped, path, name):
        super().__init__(stopped)
        self.path, self.name = path, name
        (path / name).mkdir()

    def once(self, n):
        f = self.path / self.name / f"f{n % 7}"
        text = f"{self.name} {n} " * (20_000 if n % 20 == 0 else 3)
        f.write_text(text)
        eq(f.read_text(), text)
        assert f.name in os.listdir(f.parent)
        if n % 3 == 0:
            f.unlink()


class Keys(Worker):
    """Writes and reads over HTTP, through the port that choose() returns. keep: connections are used again."""

    def __init__(self, stopped, name, choose, keep):
        super().__init__(stopped)
        self.name, self.choose, self.keep, self.conns = name, choose, keep, {}

    def call(self, method, path, body=None, headers=None):
        port = self.choose()
        if not self.keep:
            return request(port, method, path, body, headers)
        conn = self.conns.pop(port, None)
        if conn is None or select.select([conn.sock], [], [], 0)[0]:  # closed meanwhile; connection pools check that, too
            conn = connect(port)
        a = request(port, method, path, body, headers, conn=conn)
        if a.headers.get("Connection") == "close":
            conn.close()
        else:
            self.conns[port] = conn
        return a

    def once(self, n):
        value = f"{self.name} {n} ".encode() * (20_000 if n % 20 == 0 else 3)
        a = self.call("PUT", f"/kv/{self.name}/{n % 5}", value)
        assert a.status in (200, 201), a
        a = self.call("GET", f"/kv/{self.name}/{n % 5}")
        eq((a.status, a.body), (200, value))
        a = self.call("GET", f"/kv?prefix={self.name}/")
        eq(a.status, 200, "the listing")
        a = self.call("POST", f"/kv/{self.name}.log?append", f"{n};".encode())
        assert a.status in (200, 201), a
        a = self.call("PUT", f"/kv/{self.name}.once/{n}", b"", {"If-None-Match": "*"})
        eq(a.status, 201, "a key that nobody else makes")
        a = self.call("DELETE", f"/kv/{self.name}.once/{n}")
        eq(a.status, 204, "a key that nobody else removes")


class Direct(Worker):
    """
    Talks to all nodes in turn, also to the one that is being restarted. Each request must be answered in full, or its
    connection refused or closed before any byte of the answer: then a client can safely ask another node.
    """

    def __init__(self, stopped, c):
        super().__init__(stopped)
        self.c, self.conns, self.moved = c, {}, 0

    def once(self, n):
        node = 1 + n % 3
        conn = self.conns.pop(node, None)
        try:
            if conn is None:
                conn = connect(self.c.port(node))
            a = request(0, "GET" if n % 2 else "PUT", "/kv/direct", None if n % 2 else b"direct" * 1000, conn=conn)
        except (ConnectionRefusedError, ConnectionResetError, BrokenPipeError, http.client.RemoteDisconnected):
            self.moved += 1
            return
        assert a.status in (200, 201), a
        if n % 2:
            eq(a.body, b"direct" * 1000)
        if a.headers.get("Connection") != "close":
            self.conns[node] = conn


@contextlib.contextmanager
def working(workers, stopped):
    """The workers run during the block, and none of their operations may fail."""
    for w in workers:
        w.start()
    try:
        yield
    finally:
        stopped.set()
        for w in workers:
            w.join()
    failed = [f for w in workers for f in w.failed]
    eq(failed[:3], [], f"{len(failed)} failed operations")


def await_work(workers, n_operations):
    goals = [w.n + n_operations for w in workers]
    wait_until(lambda: all(w.n >= goal for w, goal in zip(workers, goals)), 30, "all work on")


def rolling(c):
    stopped, away = threading.Event(), set()

    def someone_else():
        return c.port(next(i for i in (2, 3, 1) if i not in away))

    m = c.mount()
    c.http("PUT", "/kv/direct", b"direct" * 1000)
    workers = [Files(stopped, m.path, "a"), Files(stopped, m.path, "b"),
               Keys(stopped, "gw", lambda: GATEWAY, keep=False), Keys(stopped, "gwk", lambda: GATEWAY, keep=True),
               Keys(stopped, "other", someone_else, keep=False), Keys(stopped, "otherk", someone_else, keep=True),
               Direct(stopped, c)]
    with working(workers, stopped):
        for _ in range(ROUNDS):
            for i in c.nodes():
                away.add(i)
                await_work(workers, 2)
                eq(c.stop(i), [0], f"node-{i}'s exit code")
                await_work(workers, 2)
                c.start(i)
                away.discard(i)
    for w in workers[2:6]:
        eq(c.http("GET", f"/kv/{w.name}.log").body, b"".join(b"%d;" % n for n in range(w.n)), "each append, once")
    eq([i for i in c.nodes() if "drain-timeout" in c.log(i)], [], "nodes that gave up waiting for requests")
    assert workers[-1].moved > 0, "no request ever met the node that was being restarted"


class Last(Worker):
    """Writes to a node that is restarted. Each request must be answered with 2xx, or not at all."""

    def __init__(self, stopped, c, name, keep):
        super().__init__(stopped)
        self.c, self.name, self.keep, self.conn = c, name, keep, None

    def once(self, n):
        try:
            if self.conn is None:
                self.conn = connect(self.c.port(1))
            a = request(0, "PUT", f"/kv/{self.name}", b"x" * (100 if n % 5 else 200_000), conn=self.conn)
        except (ConnectionRefusedError, ConnectionResetError, BrokenPipeError, http.client.RemoteDisconnected):
            self.conn = None
            self.stopped.wait(0.01)
            return
        assert a.status in (200, 201), a
        if a.headers.get("Connection") == "close" or not self.keep:
            self.conn = None


def last_words(t):
    with t.claim("a node that is a quorum by itself answers the requests that it has begun before it stops"), \
            Cluster(n=1, rf=1, base_port=BASE + 3) as c:
        stopped = threading.Event()
        workers = [Last(stopped, c, f"w{k}", k % 2) for k in range(12)]
        with working(workers, stopped):
            for _ in range(4):
                await_work(workers, 4)
                eq(c.stop(1), [0])
                assert "drain-timeout" not in c.log(1)
                c.start(1)
        print(f"# {sum(w.n for w in workers)} requests", flush=True)


with Claims() as t:
    with Cluster(base_port=BASE) as c, Gateway(c.config_path, GATEWAY, c.dir / "gateway.log") as gateway:
        gateway.wait_ready()
        with t.claim("no operation of a mount, a gateway or another node fails while all nodes are restarted in turn"):
            rolling(c)
        eq(gateway.stop(), 0, "the gateway's exit code")
    last_words(t)
