"""test_overload.py - a node with more requests than it can take stays healthy, refuses some, and leaks nothing."""
import collections
import concurrent.futures
import contextlib
import http.client
import os
import pathlib
import resource
import select
import socket
import threading

from clusters.keys import start_download
from kvtest import Claims, Cluster, Threads, connect, eq, read_all, request, wait_until
from ports import free_ports

BASE = free_ports()
HEAVY = 16 << 20
# transport_http.c: 32 channels, 32 transfers for requests that outgrow a channel, 16 bulk transfers, and a stream.
POOL_MAX = 32 + 32 + 16 + 1
HEAD = b"PUT /kv/slow HTTP/1.1\r\nHost: localhost\r\n"
CROWDS = (
    ("silent connections", b""),
    ("connections that stop in the middle of a header", HEAD + b"X-Slow: y"),
    ("connections that stop in the middle of a body", HEAD + b"Content-Length: 1000\r\n\r\nx"),
    ("uploads whose bodies never come", HEAD + b"Content-Length: 100000\r\n\r\n"),
)


# --- the resources of a process -------------------------------------------------------------------


def status_kb(pid, field):
    with open(f"/proc/{pid}/status", encoding="ascii", errors="replace") as f:
        return next(int(line.split()[1]) for line in f if line.startswith(field + ":"))


def descriptors(pid):
    targets = []
    for fd in os.listdir(f"/proc/{pid}/fd"):
        with contextlib.suppress(OSError):
            targets.append(os.readlink(f"/proc/{pid}/fd/{fd}"))
    return targets


def established():
    """Returns {socket: (its port, the peer's port)} for the TCP connections that neither end has closed."""
    rows = [line.split() for table in pathlib.Path("/proc/net").glob("tcp*") for line in table.read_text().splitlines()]
    return {f"socket:[{row[9]}]": (int(row[1][-4:], 16), int(row[2][-4:], 16)) for row in rows if row[3] == "01"}


def holdings(c):
    """
    Returns for each node (sockets outside the pools, open value files, threads), and the size of the largest pool. A pool
    is the connections that one node has opened to another.
    """
    ports = established()
    fds = {i: descriptors(c.pid(i)) for i in c.nodes()}
    owner = {ports[fd]: i for i in fds for fd in fds[i] if fd in ports}
    pooled = {end for end in owner if end[::-1] in owner}
    pools = collections.Counter((owner[end], end[1]) for end in pooled)
    got = {i: (sum(fd.startswith("socket:") and ports.get(fd) not in pooled for fd in fds[i]),
               sum("/values/" in fd for fd in fds[i]), status_kb(c.pid(i), "Threads")) for i in fds}
    return got, max(pools.values(), default=0)


# --- other clients --------------------------------------------------------------------------------


class Refused(AssertionError):
    """A node answered 503."""


class Others(threading.Thread):
    """Clients that must be served all the time: /health and /status of node 1, each on a new connection, and writes through
    node 2, which should reach node 1."""

    def __init__(self, c):
        super().__init__()
        self.c, self.stopped, self.n = c, threading.Event(), 0
        self.bad = []  # calls that failed
        self.reached = 0  # writes that no replica failed

    def run(self):
        while not self.stopped.is_set():
            for name, call in (("health", self.health), ("status", self.status), ("replica", self.replica)):
                try:
                    call()
                except Exception as e:
                    self.bad.append((name, e))
            self.n += 1
            self.stopped.wait(0.02)

    def bear(self, socks, most):
        """
        Waits until the node has closed all but `most` of socks, and ignores what was refused until then: while hundreds
        connect within milliseconds, a client that is slow to send its request may get a 503.
        """
        wait_until(lambda: n_open(socks) <= most, 20, f"the node keeps {most}")
        n = self.n
        wait_until(lambda: self.n > n, 20, "the round under way ends")
        self.bad = [(name, e) for name, e in self.bad if not isinstance(e, Refused)]

    def wait_served(self):
        before = self.reached
        wait_until(lambda: self.reached > before + 5, 20, "the other clients are served")

    def ask(self, *args, **kwargs):
        a = self.c.http(*args, timeout=30, **kwargs)
        if a.status == 503:
            raise Refused(a)
        assert a.status in (200, 201), a
        return a

    def health(self):
        self.ask("GET", "/health")

    def status(self):
        self.ask("GET", "/status")

    def replica(self):
        a = self.ask("PUT", "/kv/others", b"x", node=2).json()
        self.reached += all(r["status"] != "failed" for r in a["replications"])


@contextlib.contextmanager
def others(c):
    o = Others(c)
    o.start()
    try:
        wait_until(lambda: o.n > 2, 20, "the other clients are served before")
        yield o
    finally:
        o.stopped.set()
        o.join()
    eq(o.bad[:3], [], f"{len(o.bad)} of {3 * o.n} calls")


def n_open(socks):
    poll = select.poll()
    for s in socks:
        poll.register(s, select.POLLIN)
    return len(socks) - len(poll.poll(0))


def crowd(c, n, data, stack):
    """Opens n connections, and sends data on each. The node may close some of them at once."""
    socks = []
    for _ in range(n):
        s = stack.enter_context(socket.create_connection(("127.0.0.1", c.port(1)), timeout=10))
        socks.append(s)
        with contextlib.suppress(ConnectionResetError, BrokenPipeError):
            if data:
                s.sendall(data)
    return socks


# --- claims ---------------------------------------------------------------------------------------


def connections(t, c):
    for what, data in CROWDS:
        with t.claim(f"with 2000 {what}, health, status, other nodes and new clients are still answered"):
            with others(c) as o, contextlib.ExitStack() as socks:
                o.bear(crowd(c, 2000, data, socks), 1536)
                o.wait_served()
                a = request(c.port(1), "PUT", "/kv/new", b"new")
                assert a.status in (200, 201, 503), a
            wait_until(lambda: c.metric(1, "kvfs_http_connections") < 100, 20, "the connections are closed")


def of_mounts(t, c):
    """Many mounts that were busy a moment ago. A connection counts as theirs once it has brought a message."""
    with t.claim("with 2100 idle connections of nodes and mounts, health, status, other nodes and clients are still answered"):
        with others(c) as o, contextlib.ExitStack() as stack:
            message = b"POST /replica HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx"
            oldest = crowd(c, 1, message, stack)[0]
            for _ in range(21):
                socks = crowd(c, 100, message, stack)
                wait_until(lambda: n_open(socks) == 0, 20, "they are answered")  # noqa: B023
            o.wait_served()
            eq(request(c.port(1), "PUT", "/kv/others", b"x").status, 200)
            eq(read_all(oldest).count(b"HTTP/1.1"), 1, "closed without an answer, it is replaced and the request sent again")


def of_busy_mounts(t, c):
    with t.claim("with 700 idle and 900 busy connections of nodes and mounts, whoever connects is still answered"):
        with contextlib.ExitStack() as stack:
            message = b"POST /replica HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\nx"
            for size, n in ((1, 700), (100, 900)):  # the longer ones are still arriving
                for _ in range(n // 100):
                    crowd(c, 100, message % size, stack)
            wait_until(lambda: c.metric(1, "kvfs_http_connections") > 1500, 20, "they are accepted")
            eq({request(c.port(1), "GET", "/health").status for _ in range(50)}, {200})


def never_read(t, c, size):
    c.http("PUT", "/kv/big", bytes(size))
    with t.claim(f"with 100 clients that never read their answers of {size >> 20} MiB, others are still served, and the "
                 "memory is released"):
        with others(c) as o, contextlib.ExitStack() as stack:
            socks = [start_download(stack, c.port(1), "/kv/big") for _ in range(100)]
            o.wait_served()
            wait_until(lambda: n_open(socks) == 0, 20, "all answers have begun")
            eq(c.http("PUT", "/kv/others", b"x").status, 200, "they leave room for bodies")
            for key, value in (("others", b"x"), ("big", bytes(size))):
                a = c.http("GET", f"/kv/{key}")
                assert a.status == 503 or a.body == value, a
        c.wait_metric(1, "kvfs_memory_bytes", 0, 30)


def unread_answers(t, c):
    Threads(10, lambda i: [c.http("PUT", f"/kv/long/{i}{k}" + 4000 * "x", b"") for k in range(50)]).join()
    c.http("PUT", "/kv/big", bytes(9 << 20))
    for what, path in (("a listing", "/kv?prefix=long/"), ("a node's own copy", "/replica/big")):
        with t.claim(f"{what} that its client does not read counts as memory in use"), contextlib.ExitStack() as stack:
            eq(start_download(stack, c.port(1), path).recv(15), b"HTTP/1.1 200 OK")
            assert c.metric(1, "kvfs_memory_bytes") >= 1 << 20
        c.wait_metric(1, "kvfs_memory_bytes", 0, 30)


def put_heavy(port, k):
    """Runs in a process of its own: 20 threads of one process would mostly wait for each other."""
    conn = connect(port, timeout=60)
    try:
        a = request(port, "PUT", f"/kv/heavy/{k}", b"z" * HEAVY, conn=conn)
        return a.json().get("detail", a.status)
    except (OSError, http.client.HTTPException) as e:
        return repr(e)
    finally:
        conn.close()


def heavy(t, c):
    with t.claim("20 concurrent uploads, which together exceed the memory for bodies, are all stored"):
        with concurrent.futures.ProcessPoolExecutor(20) as pool, others(c):
            calls = {k: pool.submit(put_heavy, c.port(1), k) for k in range(20)}
            out = {k: call.result(60) for k, call in calls.items()}
        eq(set(out.values()), {201})
        for k in range(20):
            a = c.http("HEAD", f"/kv/heavy/{k}", node=3)
            eq((a.status, a.headers.get("Content-Length")), (200, str(HEAVY)), f"heavy/{k}")
        c.wait_metric(1, "kvfs_memory_bytes", 0, 20)
        eq(put_heavy(c.port(1), 99), 201, "one more")


def slow_replica(t, c):
    with t.claim("a value counts as memory in use while it is still being sent to a frozen replica, and no longer"):
        c.wait("started")
        c.wait_metric(1, "kvfs_memory_bytes", 0, 30)
        c.sigstop(3)
        try:
            eq(c.http("PUT", "/kv/frozen", b"z" * (4 << 20)).status, 201, "acknowledged by the others")
            held = c.metric(1, "kvfs_memory_bytes")
            alive = c.status()["nodes"][2]["alive"]
        finally:
            c.sigcont(3)
        c.wait_metric(1, "kvfs_memory_bytes", 0, 30)
        assert held >= 2 << 20 or not alive, held  # a node that is considered down is sent nothing


class Poor(Cluster):
    """Nodes that are limited to 512 descriptors, of which their stores take about 30."""

    def command(self, i, extra=()):
        return ["prlimit", "--nofile=512:512", "--", *super().command(i, extra)]


def few_descriptors(t):
    with Poor(base_port=BASE + 5) as c:
        c.http("PUT", "/kv/others", b"x")
        before, _ = holdings(c)
        for what, data in CROWDS:
            with t.claim(f"with 512 descriptors and 800 {what}, everybody else is still answered"):
                with others(c) as o, contextlib.ExitStack() as socks:
                    o.bear(crowd(c, 800, data, socks), 144)
                    o.wait_served()
                wait_until(lambda: c.metric(1, "kvfs_http_connections") < 40, 20, "the connections are closed")
        with t.claim("with 512 descriptors, 200 concurrent writes each get 2xx or 503, and those that get 2xx are stored"):
            with others(c) as o:
                put = lambda k: c.http("PUT", f"/kv/storm/{k}", b"z" * 100_000, node=1 + k % 3, timeout=30)  # noqa: E731
                out = [a.status for a in Threads(200, put).join()]
                o.bear([], 0)
            print(f"# {collections.Counter(out)}", flush=True)
            assert set(out) <= {200, 201, 503}, out
            assert sum(status != 503 for status in out) >= 20, out
            for k, status in enumerate(out):
                for i in c.nodes():
                    a = c.http("HEAD", f"/kv/storm/{k}", node=i)
                    assert a.status == 200 or (a.status, status) == (404, 503), (k, status, a)
        nothing_is_left(t, c, before, "nodes with 512 descriptors")


def nothing_is_left(t, c, before, who):
    with t.claim(f"afterwards {who} have released their sockets, files, threads and memory"):
        def is_released():
            got, largest_pool = holdings(c)
            return largest_pool <= POOL_MAX and all(
                got[i][0] <= sockets and got[i][1:] == (files, threads) and c.metric(i, "kvfs_memory_bytes") == 0
                for i, (sockets, files, threads) in before.items())

        try:
            wait_until(is_released, 20, "everything is released")
        finally:
            memory = [c.metric(i, "kvfs_memory_bytes") for i in c.nodes()]
            print(f"# before {before}, after {holdings(c)}, memory {memory}", flush=True)


with Claims() as t:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, 8192), hard))
    with Cluster(base_port=BASE, config={"max_value_size": HEAVY}) as c:
        for i in c.nodes():
            c.http("PUT", "/kv/others", b"x", node=i)
        before, _ = holdings(c)
        connections(t, c)
        of_mounts(t, c)
        of_busy_mounts(t, c)
        never_read(t, c, 2 << 20)
        never_read(t, c, 9 << 20)
        unread_answers(t, c)
        heavy(t, c)
        slow_replica(t, c)
        nothing_is_left(t, c, before, "all nodes")
        with t.claim("every node exits with 0 on SIGTERM"):
            eq(c.stop(), [0, 0, 0])
    few_descriptors(t)
