"""test_tls.py - the HTTP server and the transport over TLS."""
import contextlib
import os
import pathlib
import socket
import ssl
import subprocess

from kvctl import kvctl
from kvtest import Claims, Gateway, Threads, eq, read_all, request, wait_until
from ports import free_ports
from clusters.secured import SecuredCluster

PORT = free_ports()


def head(c, line, *headers):
    lines = [f"{line} HTTP/1.1", "Host: x", f"Authorization: Bearer {c.admin_token}", *headers]
    return "\r\n".join([*lines, "", ""]).encode()


def exchange(c, data):
    with c.connect().sock as s:
        s.sendall(data)
        return read_all(s)


def begin_handshake(c):
    """Sends a ClientHello, waits for the reply, and goes no further."""
    outgoing = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        c.context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost").do_handshake()
    s = socket.create_connection(("127.0.0.1", c.port(1)), timeout=60)
    s.sendall(outgoing.read())
    eq(s.recv(1), b"\x16")
    return s


def is_asleep(pid):
    return all(t.read_text().rsplit(") ", 1)[1][0] != "R" for t in pathlib.Path(f"/proc/{pid}/task").glob("*/stat"))


def round_trips(c):
    for size in 0, 1, 8192, 8193, 16384, 65000, 70000, 20 << 20:
        value = os.urandom(size)
        assert c.http("PUT", "/kv/value", value).status < 300
        eq(c.http("GET", "/kv/value", node=2).body, value, f"{size} bytes")


with Claims() as t, SecuredCluster(3, PORT, store="memory", hosts={3: "127.0.0.1"}) as c:
    late = c.connect(timeout=60).sock
    late.sendall(b"GET /health HTTP/1.1\r\n")
    stalled = begin_handshake(c)

    with t.claim("a node sleeps while a handshake is incomplete"):
        wait_until(lambda: is_asleep(c.pid(1)), 8, "no thread runs")  # any speed: one look in 400 is enough

    with t.claim("values of all sizes round-trip"):
        round_trips(c)

    with t.claim("TLS 1.2 and 1.3 are accepted, and 1.1 is not"):
        for version, accepted in ("-tls1_1", False), ("-tls1_2", True), ("-tls1_3", True):
            args = ["openssl", "s_client", "-connect", f"127.0.0.1:{c.port(1)}", "-cipher", "ALL:@SECLEVEL=0", version]
            eq(subprocess.run(args, input=b"", capture_output=True, timeout=60).returncode == 0, accepted, version)

    with t.claim("plain HTTP is told to use https, and stores nothing"):
        a = request(c.port(1), "PUT", "/kv/plain", bytes(1 << 20), {"Authorization": f"Bearer {c.admin_token}"})
        eq((a.status, a.json()["detail"]), (426, "this port requires TLS: use https://"))
        eq(c.http("GET", "/kv/plain").status, 404)

    with t.claim("a short response is one record, also if it closes the connection"):
        c.http("PUT", "/kv/short", b"s" * 4095 + b"!")
        for connection in "keep-alive", "close":
            with c.connect().sock as s:
                s.sendall(head(c, "GET /kv/short", f"Connection: {connection}"))
                assert s.recv(16384).endswith(b"s!")

    with t.claim("pipelined responses that fill the socket all arrive"):
        with c.connect().sock as s:
            c.http("PUT", "/kv/p", b"s" * 7999 + b"!")
            s.sendall(head(c, "GET /kv/p") * 399 + head(c, "GET /kv/p", "Connection: close"))
            wait_until(lambda: all(is_asleep(c.pid(i)) for i in c.nodes()), 30, "the node waits for the client")
            eq(read_all(s).count(b"s!"), 400)

    with t.claim("an upload is whole although the client closes its side at once"):
        with c.connect().sock as s:
            s.sendall(head(c, "PUT /kv/half", "Content-Length: 1000"))
            for _ in range(10):
                s.sendall(bytes(100))
            socket.socket.shutdown(s, socket.SHUT_WR)
            eq(read_all(s)[:11], b"HTTP/1.1 20")
        eq(c.http("GET", "/kv/half").body, bytes(1000))

    with t.claim("a response that bypasses libmicrohttpd is encrypted"):
        eq(exchange(c, head(c, "GET /health", "X: " + "x" * 30700))[:12], b"HTTP/1.1 431")

    with t.claim("many clients shake hands at once"):
        eq(set(Threads(100, lambda _: c.http("GET", "/health").status).join()), {200})

    with t.claim("a gateway serves with a certificate of its own"):
        kvctl(c, "cert", "gateway", "localhost")
        with Gateway(c.config_path, c.port(4), c.dir / "gateway.log"):
            wait_until(lambda: c.health(4).status, 30, "the gateway answers")
            eq(c.http("GET", "/kv/half", node=4).body, bytes(1000))

    with t.claim("a node with --listen verifies itself under its advertised name"):
        with SecuredCluster(1, PORT + 20, store="memory", args=["--listen", f"127.0.0.1:{PORT + 21}"]) as one:
            assert one.http("PUT", "/kv/a", b"1").status < 300

    with t.claim("a node that waits for its store says so over TLS"), socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with SecuredCluster(1, PORT + 20, store=f"redis://127.0.0.1:{closed.getsockname()[1]}/0", start=False) as one:
            one.start(wait=False)
            assert "waits for its store" in one.wait_health(1, 503)

    with t.claim("an idle connection that makes room for others gets an encrypted 503"):
        with SecuredCluster(1, PORT + 20, store="memory", start=False) as one:
            command = one.command
            one.command = lambda *args: ["prlimit", "--nofile=256", *command(*args)]
            one.start()
            idle = [one.connect() for _ in range(60)]
            eq(read_all(idle[0].sock)[:12], b"HTTP/1.1 503")

    with t.claim("a late header gets an encrypted 408, and a stalled handshake is closed"):
        eq(read_all(late)[:12], b"HTTP/1.1 408")
        assert b"HTTP/1.1" not in read_all(stalled)

    with t.claim("a node stops cleanly with a silent client and an incomplete handshake"):
        with socket.create_connection(("127.0.0.1", c.port(1))), begin_handshake(c):
            eq(c.stop(), [0, 0, 0])
