"""test_quorum.py - kills, freezes and restarts nodes: what still works, what fails, and what is kept."""
import http.client
import os
import resource
import threading

from clusters.keys import list_keys
from kvtest import Claims, Cluster, Threads, connect, eq, request, wait_until


def works(c, node, tag):
    """Makes every kind of request once through this node."""
    eq(c.http("PUT", f"/kv/{tag}", tag.encode(), node=node).status, 201)
    eq(c.http("GET", f"/kv/{tag}", node=node).body, tag.encode())
    eq(c.http("POST", f"/kv/{tag}?append", b"+", node=node).status, 200)
    eq(c.http("PUT", f"/kv/{tag}", b"x", {"If-None-Match": "*"}, node=node).status, 412)
    assert tag in list_keys(c, f"prefix={tag}", node=node)
    eq(c.http("DELETE", f"/kv/{tag}", node=node).status, 204)
    eq(c.http("GET", f"/kv/{tag}", node=node).status, 404)


def refuses(c, node):
    """Checks that all requests that need a quorum get 503, and that the others still work. Returns True if it is
    certain that no write took effect."""
    certain = True
    for method, path, body in (
        ("GET", "/kv/kept", None),
        ("GET", "/kv/never", None),
        ("PUT", "/kv/kept", b"lost"),
        ("DELETE", "/kv/kept", None),
        ("POST", "/kv/kept?append", b"x"),
        ("GET", "/kv", None),
        ("HEAD", "/kv/kept", None),
    ):
        a = c.http(method, path, body, node=node)
        eq(a.status, 503, f"{method} {path}")
        eq(a.headers["Retry-After"], "1")
        if method == "HEAD":
            continue
        eq(a.headers["Content-Type"], "application/problem+json")
        detail = a.json()["detail"]
        assert all(f"; node-{i}: " in detail for i in c.nodes() if i != node), f"not all that are gone are named: {detail}"
        if method in ("PUT", "DELETE", "POST"):
            assert detail.startswith(("nothing was stored: ", "outcome unknown: ")), detail
            certain = certain and detail.startswith("nothing")
    for path in ("/health", "/status", "/replicas/kept", "/metrics"):
        eq(c.http("GET", path, node=node).status, 200, path)
    return certain


def one_missing(t, c):
    for how, away, back in (("killed", c.kill9, c.start), ("frozen", c.sigstop, c.sigcont)):
        for gone in c.nodes():
            with t.claim(f"with node-{gone} {how}, all requests still work through the other two"):
                away(gone)
                try:
                    for node in c.nodes():
                        if node != gone:
                            works(c, node, f"{how}-{gone}-{node}")
                finally:
                    back(gone)
                    c.wait("started")

    with t.claim("/status of another node shows when a node is down, and when it is back"):
        c.kill9(3)
        wait_until(lambda: not c.status()["nodes"][2]["alive"], 30, "node-3 is reported as down")
        c.start(3)
        assert c.status()["nodes"][2]["alive"]


def two_missing(t, c):
    c.http("PUT", "/kv/kept", b"kept")
    with t.claim("with two of three nodes killed, all that needs a quorum gets 503, never 404"):
        c.kill9(2, 3)
        certain = refuses(c, 1)
    with t.claim("when one of the killed nodes returns, all requests work again, and refused writes have stored nothing"):
        c.start(2)
        a = c.http("GET", "/kv/kept")
        assert a.status == 200 and (a.body == b"kept" or not certain), a
        works(c, 1, "again")
        c.start(3)
    with t.claim("with two of three nodes frozen, the same requests get 503, and all work once the nodes continue"):
        c.http("PUT", "/kv/kept", b"kept")
        c.sigstop(1)
        c.sigstop(2)
        try:
            eq(c.http("PUT", "/kv/huge", bytes(64 << 20), node=3).status, 503)
            certain = refuses(c, 3)
        finally:
            c.sigcont(1)
            c.sigcont(2)
        c.wait("started")
        a = c.http("GET", "/kv/kept", node=3)
        assert a.status == 200 and (a.body == b"kept" or not certain), a
        works(c, 3, "thawed")


def returning(t, c):
    with t.claim("a node that was down returns the newest state after its restart, without what was deleted"):
        for k in ("r1", "r2", "r3"):
            c.http("PUT", f"/kv/{k}", b"old")
        c.kill9(2)
        c.http("PUT", "/kv/r1", b"new")
        c.http("DELETE", "/kv/r2")
        c.http("PUT", "/kv/r4", b"fresh")
        c.start(2)
        eq(c.http("GET", "/kv/r1", node=2).body, b"new")
        eq(c.http("GET", "/kv/r2", node=2).status, 404)
        eq(c.http("GET", "/kv/r3", node=2).body, b"old")
        eq(list_keys(c, "prefix=r", node=2), ["r1", "r3", "r4"])
    with t.claim("if another node is killed then, the remaining two still return the newest state"):
        c.kill9(1)
        eq(c.http("GET", "/kv/r1", node=2).body, b"new")
        eq(c.http("GET", "/kv/r2", node=2).status, 404)
        eq(c.http("GET", "/kv/r4", node=3).body, b"fresh")
        c.start(1)


def failing_disk(t, c):
    with t.claim("/health of a node that cannot write to its disk becomes 503, and the others still work"):
        eq(c.http("GET", "/health", node=2).status, 200)
        resource.prlimit(c.pid(2), resource.RLIMIT_FSIZE, (0, resource.RLIM_INFINITY))
        c.wait_health(2, 503)
        problem = c.http("GET", "/health", node=2)
        eq(problem.headers["Content-Type"], "application/problem+json")
        eq(c.status(2)["nodes"][1]["alive"], False)
        for node in (1, 3):
            works(c, node, f"disk-{node}")
    with t.claim("the node works again after a restart with a working disk"):
        c.crash(2)
        works(c, 2, "mended")


def kill_all(t, c):
    """Kills all nodes at once while clients write. What was acknowledged must be there afterwards."""
    acked, unknown, stop = {}, {}, threading.Event()

    def write(w):
        i = 0
        conn = None
        while not stop.is_set():
            key, value = f"w{w}-{i}", os.urandom(100 if i % 7 else 100000)
            i += 1
            try:
                conn = conn or connect(c.port(w % 3 + 1))
                a = request(c.port(1), "PUT", f"/kv/{key}", value, conn=conn)
            except (OSError, http.client.HTTPException) as e:
                unknown[key] = value, e
                return
            if a.status == 201:
                acked[key] = value
            else:
                unknown[key] = value, a

    writers = Threads(6, write)
    try:
        wait_until(lambda: len(acked) > 200 or not writers.running(), 30, "200 writes")
        failed_before = [answer for _, answer in unknown.values()]
        c.kill9(*c.nodes())
    finally:
        stop.set()
    writers.join()
    with t.claim("after a kill -9 of all nodes during writes, every acknowledged value is there, whole"):
        eq(failed_before, [])
        c.start()
        conn = connect(c.port(2))
        for key, value in acked.items():
            a = request(c.port(2), "GET", f"/kv/{key}", conn=conn)
            eq(a.status, 200, key)
            assert a.body == value, key
        conn.close()
    with t.claim("a read of a value that was not acknowledged returns all of it or 404, not an error"):
        for key, (value, _) in unknown.items():
            a = c.http("GET", f"/kv/{key}", node=3)
            assert a.status == 404 or (a.status, a.body) == (200, value), (key, len(value), a)


def frozen_is_skipped(t, c):
    def write_and_read(_):
        for i in range(100):
            eq(c.http("PUT", f"/kv/skipped{i}", b"x").status, 201)
            eq(c.http("GET", f"/kv/skipped{i}").body, b"x")

    with t.claim("writes and reads do not wait for a frozen node to time out"):
        c.sigstop(3)
        try:
            Threads(1, write_and_read).join()  # 200 timeouts would take a quarter of an hour
        finally:
            c.sigcont(3)
            c.wait("started")


with Claims() as t, Cluster() as c:
    one_missing(t, c)
    two_missing(t, c)
    returning(t, c)
    frozen_is_skipped(t, c)
    failing_disk(t, c)
    kill_all(t, c)
