"""test_listen.py - which address a node binds, and what it says about it."""
from kvtest import Claims, Cluster, eq, need_root, request, wait_until
from ports import free_ports

BASE = free_ports()


def logged(c, event):
    return wait_until(lambda: next((s for s in c.log(1).splitlines() if f" {event} " in s), None), 60, event)


with Claims() as t:
    with t.claim("a node serves at --listen, although it cannot reach its own addr"), \
            Cluster(1, BASE, rf=1, start=False) as c:
        c.start(wait=False, extra=["--listen", f"127.0.0.1:{BASE + 5}"])
        assert f"addr=localhost:{BASE + 1} bound=127.0.0.1:{BASE + 5}" in logged(c, "listening"), c.log(1)
        wait_until(lambda: request(BASE + 5, "GET", "/health").status == 200, 30, "it is healthy")
        eq(request(BASE + 5, "PUT", "/kv/k", b"v" * 3_000_000).status, 201)
        eq(request(BASE + 5, "GET", "/kv/k").body, b"v" * 3_000_000)

    with Cluster(2, BASE, rf=2, start=False) as c:
        with t.claim("a malformed --listen is refused by name"):
            assert "--listen 8081" in c.refused_start(1, "--listen", "8081")
        with t.claim("a node that waits for a peer names --listen, and does not warn of localhost"):
            c.start(1, wait=False)
            assert "--listen" in logged(c, "recovery-waits"), c.log(1)
            assert "loopback-only" not in c.log(1)

    with t.claim("a node whose name resolves to 127.0.1.1 names the cause and the remedy"), \
            Cluster(1, BASE, rf=1, start=False, hosts={1: "kv1"}) as c:
        need_root()
        (c.dir / "hosts").write_text("127.0.1.1 kv1\n")
        command = ["unshare", "--mount", "sh", "-c", 'mount --bind hosts /etc/hosts && exec "$@"', "-", *c.command(1)]
        c.command = lambda *_: command
        c.start(wait=False)
        line = logged(c, "loopback-only")
        assert f"bound=127.0.1.1:{BASE + 1}" in line and f"--listen 0.0.0.0:{BASE + 1}" in line, line
