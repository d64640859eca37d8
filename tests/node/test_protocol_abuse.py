"""test_protocol_abuse.py - requests that are malformed, stop in the middle, or never end."""
import contextlib
import os
import re
import resource
import select
import socket

from kvtest import Claims, Cluster, Threads, connect, eq, raw, request, wait_until

HOST = b"Host: localhost\r\n"


def refused(c, data, silence_will_do=False):
    """Sends a malformed request, perhaps with another one after it. The node must answer 400 and close the connection
    without serving the other one. silence_will_do: it may also close it without an answer."""
    got = raw(c.port(1), data)
    if silence_will_do and got == b"":
        return
    assert got.startswith(b"HTTP/1.1 400 "), (data[:80], got[:200])
    eq(set(re.findall(rb"HTTP/1.1 (\d+)", got)), {b"400"}, f"answers to {data[:80]!r}")


def framing(t, c):
    put = b"PUT /kv/victim HTTP/1.1\r\n" + HOST
    second = b"GET /kv/victim HTTP/1.1\r\n" + HOST + b"\r\n"
    with t.claim("two Content-Lengths are refused, even if they are equal"):
        refused(c, put + b"Content-Length: 3\r\nContent-Length: 5\r\n\r\nabcde" + second)
        refused(c, put + b"Content-Length: 3\r\nContent-Length: 3\r\n\r\nabc" + second)
        refused(c, put + b"Content-Length: 3, 3\r\n\r\nabc" + second)

    with t.claim("Content-Length together with Transfer-Encoding is refused, in either order"):
        refused(c, put + b"Content-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n" + second)
        refused(c, put + b"Transfer-Encoding: chunked\r\nContent-Length: 3\r\n\r\n0\r\n\r\n" + second)

    with t.claim("any Transfer-Encoding other than chunked is refused"):
        for te in (b"gzip, chunked", b"chunked, gzip", b"gzip", b"identity", b"xchunked", b"chunked, chunked", b""):
            refused(c, put + b"Transfer-Encoding: " + te + b"\r\n\r\n0\r\n\r\n")
        refused(c, put + b"Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n")

    with t.claim("a Content-Length that is not a plain number is refused"):
        for n in (b"-1", b"+3", b"0x3", b"3 3", b"", b"three", b"3.0"):
            refused(c, put + b"Content-Length: " + n + b"\r\n\r\nabc")
        got = raw(c.port(1), put + b"Content-Length: 99999999999999999999999\r\n\r\nabc")
        assert got[:13] in (b"HTTP/1.1 400 ", b"HTTP/1.1 413 "), got[:100]

    with t.claim("misplaced spaces, malformed lines, NULs and control characters in the header are refused"):
        refused(c, b"PUT /kv/vic tim HTTP/1.1\r\n" + HOST + b"Content-Length: 3\r\n\r\nabc", silence_will_do=True)
        refused(c, b"PUT /kv/victim\x01 HTTP/1.1\r\n" + HOST + b"Content-Length: 3\r\n\r\nabc")
        refused(c, put + b"Content-Length : 3\r\n\r\nabc")
        for line in (b"no colon", b"x", b": no name", b"A B: c"):
            refused(c, put + line + b"\r\nContent-Length: 3\r\n\r\nabc")
            refused(c, put + b"Content-Length: 3\r\n" + line + b"\r\n\r\nabc")
        refused(c, put + b"Content-Length: 3\x004\r\n\r\nabc")
        refused(c, b"PUT /kv/victim\0x HTTP/1.1\r\n" + HOST + b"Content-Length: 3\r\n\r\nabc", silence_will_do=True)
        refused(c, b"PUT /kv/victim HTTP/1.1\0\r\n" + HOST + b"Content-Length: 3\r\n\r\nabc", silence_will_do=True)

    with t.claim("a NUL or a fold in a value is refused or read as spaces (RFC 9110), and hides nothing"):
        start, length = b"PUT /kv/spaces HTTP/1.1\r\nConnection: close\r\n" + HOST, b"Content-Length: 3\r\n"
        for value in (b"a\r\n b", b"a\0b", b"a b\0", b"a b\0\0\0"):
            line = b"Content-Type: " + value + b"\r\n"
            for lines in (line + length, length + line):
                if not raw(c.port(1), start + lines + b"\r\nabc").startswith(b"HTTP/1.1 400 "):
                    a = c.http("GET", "/kv/spaces")
                    eq((a.headers["Content-Type"].split(), a.body), (["a", "b"], b"abc"))
                    eq(c.http("DELETE", "/kv/spaces").status, 204)

    with t.claim("an HTTP/1.1 request without a Host, or with two, is refused; HTTP/1.0 needs none"):
        refused(c, b"GET /kv/victim HTTP/1.1\r\n\r\n")
        refused(c, b"GET /kv/victim HTTP/1.1\r\n" + HOST + HOST + b"\r\n")
        assert raw(c.port(1), b"GET /kv/victim HTTP/1.0\r\n\r\n").startswith(b"HTTP/1.1 200 ")

    with t.claim("a chunked body with an invalid chunk size is refused"):
        for size in (b"zz", b"-3", b"3x", b"fffffffffffffffff"):
            got = raw(c.port(1), put + b"Transfer-Encoding: chunked\r\n\r\n" + size + b"\r\nabc\r\n0\r\n\r\n")
            assert got[:13] in (b"HTTP/1.1 400 ", b"HTTP/1.1 413 "), (size, got[:100])

    with t.claim("a header line of 12 KB is accepted, one of 100 KB is refused with 431"):
        get = b"GET /kv/victim HTTP/1.1\r\nConnection: close\r\n" + HOST
        got = raw(c.port(1), get + b"X: " + b"y" * 12000 + b"\r\n\r\n")
        assert got.startswith(b"HTTP/1.1 200 "), got[:100]
        got = raw(c.port(1), get + b"X: " + b"y" * 100000 + b"\r\n\r\n")
        assert got.startswith(b"HTTP/1.1 431 "), got[:100]

    with t.claim("a request with a header of any length is answered, be it with 431"):
        for line in (40, 1000, 34000):
            for size in range(15000 if line == 40 else 30000, 20500 if line == 40 else 34000, 90):
                lines, rest = divmod(size, line)
                more = (b"X: " + b"y" * (line - 5) + b"\r\n") * lines + b"X: " + b"y" * rest + b"\r\n"
                got = raw(c.port(1), get + more + b"\r\n")
                assert got[:13] in (b"HTTP/1.1 200 ", b"HTTP/1.1 431 "), (line, size, got[:100])

    with t.claim("a request with any number of query parameters is answered exactly once"):
        for n in (400, 480, 500, 550, 1000, 5000):
            for part in (b"&", b"&a", b"&a=b") * 10:  # the sanitizers' build tells at its end if it leaks memory
                got = raw(c.port(1), b"GET /kv?prefix=x" + part * n + b" HTTP/1.1\r\n" + HOST + b"\r\n", half_close=True)
                assert got[:13] in (b"HTTP/1.1 200 ", b"HTTP/1.1 400 ", b"HTTP/1.1 431 "), (part, n, got[:100])
                eq(got.count(b"HTTP/1.1 "), 1, "answers")

    with t.claim("garbage is not answered with 200"):
        for data in (
            b"\0\0\0\0\r\n\r\n",
            b"GET\r\n\r\n",
            b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n",  # TLS
            b"GET /kv/victim HTTP/9.9\r\n\r\n",
        ):
            got = raw(c.port(1), data, half_close=True)
            assert not got.startswith(b"HTTP/1.1 200"), got[:100]

    with t.claim("none of these requests changed the value, and the node is healthy"):
        eq(c.http("GET", "/kv/victim").body, b"old value")
        eq(c.http("GET", "/health").status, 200)


def cut_bodies(t, c):
    put = b"PUT /kv/victim HTTP/1.1\r\n" + HOST
    with t.claim("a PUT whose body is cut short, chunked or not, leaves the old value"):
        for data in (put + b"Content-Length: 10\r\n\r\nshort", put + b"Content-Length: 10\r\n\r\n",
                     put + b"Transfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n",
                     put + b"Transfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n",
                     put + b"Content-Length: 3000000\r\n\r\n" + b"x" * 2000000):
            with socket.create_connection(("127.0.0.1", c.port(1))) as s:
                s.sendall(data)
        eq(c.http("GET", "/kv/victim").body, b"old value")

    with t.claim("if a client shuts down its sending side within a body, the node closes the connection at once"):
        eq(raw(c.port(1), put + b"Content-Length: 10\r\n\r\nshort", timeout=30, half_close=True), b"")

    with t.claim("a PUT whose connection is reset in the middle of the body leaves the old value"):
        s = socket.create_connection(("127.0.0.1", c.port(1)))
        s.sendall(put + b"Content-Length: 1000000\r\n\r\n" + b"x" * 500000)
        s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
        s.close()
        eq(c.http("GET", "/kv/victim").body, b"old value")


def pipelines(t, c):
    with t.claim("pipelined requests are answered in order"):
        one = b"GET /kv/victim HTTP/1.1\r\n" + HOST + b"\r\n"
        last = b"GET /kv/none HTTP/1.1\r\n" + HOST + b"Connection: close\r\n\r\n"
        got = raw(c.port(1), one * 3 + last)
        eq(re.findall(rb"HTTP/1.1 (\d+)", got), [b"200", b"200", b"200", b"404"])
        eq(got.count(b"old value"), 3)


def ended_sides(t, c):
    """Like `printf ... | nc -N`: the client shuts down its sending side right after the request."""
    with t.claim("a client that shuts down its sending side after a whole request still gets its answer"):
        for method, path, head, body in (("GET", "/kv/victim", b"", b""), ("GET", "/health", b"", b""),
                                         ("PUT", "/kv/half", b"Content-Length: 3\r\n", b"abc"),
                                         ("POST", "/kv/half?append", b"Content-Length: 3\r\n", b"abc"),
                                         ("GET", "/replica/victim", b"", b""), ("GET", "/nowhere", b"", b"")):
            one = f"{method} {path} HTTP/1.1\r\n".encode() + HOST + head + b"\r\n" + body
            for n in [1, 2] * 10:
                eq(raw(c.port(1), one * n, timeout=30, half_close=True).count(b"HTTP/1.1 "), n, f"answers to {one!r}")


def too_many_bodies(t, c):
    """Seven eighths of 256 MiB admit 448 large uploads with 512 KiB each, so one of 449 does not fit."""
    senders = []
    with t.claim("an upload for which there is no room waits; health, status and other nodes are still served"):
        for i in range(449):
            conn = connect(c.port(1))
            senders.append(conn)
            conn.putrequest("PUT", f"/kv/heavy{i}", skip_accept_encoding=True)
            conn.putheader("Content-Length", str(64 << 20))
            conn.endheaders()
            conn.send(b"z" * 70000)
        c.wait_metric(1, "kvfs_memory_waiters", 1, 20)
        eq(select.select([conn.sock for conn in senders], [], [], 0)[0], [])
        for path in ("/health", "/status", "/metrics"):
            eq(c.http("GET", path).status, 200, path)
        eq(c.http("PUT", "/kv/light", b"x", node=2).status, 201)
        eq(c.http("PUT", "/kv/light", b"y", node=2).status, 200)
        eq(c.wait_same(["light"], 30, "all replicas have it")["light"][2], b"y")
    with t.claim("so is a small append"):
        eq(c.http("POST", "/kv/log?append", b"x").status, 201)
    for conn in senders:
        conn.close()
    c.wait_metric(1, "kvfs_memory_bytes", 0, 20)


def refused_senders(t, c):
    """After refusing an upload the node reads on to its end, while either side may close at any moment."""
    with t.claim("300 refused uploads, which their senders end in different ways, do not harm the node"):
        head = b"PUT /kv/victim HTTP/1.1\r\n" + HOST + b"Content-Length: 99999999\r\n\r\n"

        def some(n):
            """Returns how many of 50 uploads were answered."""
            answered = 0
            for i in range(50):
                with socket.create_connection(("127.0.0.1", c.port(1)), timeout=15) as s:
                    with contextlib.suppress(OSError):
                        s.sendall(head + b"x" * (i * 3000))
                    if (i + n) % 3 == 0:
                        continue
                    with contextlib.suppress(OSError):
                        eq(s.recv(12), b"HTTP/1.1 413", "the answer")
                        answered += 1
                        if (i + n) % 3 == 1:
                            s.sendall(b"x" * 100000)

            return answered

        assert sum(Threads(6, some).join()) > 100, "of the 200 senders that wait for an answer, most get it"
        eq(c.procs[1].poll(), None)
        eq(c.http("GET", "/kv/victim").body, b"old value")


def out_of_descriptors(t, c):
    with t.claim("a node that runs out of descriptors keeps its connections, and accepts new ones when some are free"):
        pid, kept = c.pid(1), connect(c.port(1))
        eq(c.http("GET", "/health", conn=kept).status, 200)
        _, hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)
        fds = [int(fd) for fd in os.listdir(f"/proc/{pid}/fd")]
        limit = max(fds) + 10
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (limit, hard))
        try:
            address = ("127.0.0.1", c.port(1))
            crowd = [socket.create_connection(address, timeout=30) for _ in range(limit)]
            c.wait_logged(1, "accept-failed")
            eq(c.http("GET", "/health", conn=kept).status, 200)
            late = connect(c.port(1))  # waits in the kernel's queue
            for s in crowd:
                s.close()
            eq(c.http("GET", "/health", conn=late).status, 200)
            late.close()
            eq(c.log(1).count("accept-failed"), 1)
        finally:
            resource.prlimit(pid, resource.RLIMIT_NOFILE, (hard, hard))
            kept.close()


def crowd(t, c):
    """Opens more idle connections than a node keeps. It closes those idle longest, and serves everybody else."""
    idle = []
    with t.claim("1700 idle connections keep neither clients nor other nodes out"):
        for _ in range(1700):
            idle.append(socket.create_connection(("127.0.0.1", c.port(1)), timeout=30))
        eq(c.http("PUT", "/kv/crowd", b"x").status, 201)
        eq(request(c.port(2), "PUT", "/kv/crowd", b"y").status, 200)
        eq(c.http("PUT", "/kv/crowd", b"z", node=2).status, 200)
        eq(c.wait_same(["crowd"], 30, "all replicas have it")["crowd"][2], b"z")
        wait_until(lambda: c.metric(1, "kvfs_http_connections") <= 1540, 30, "no more than 1536 connections are kept")
    for s in idle:
        s.close()


with Claims() as t, Cluster(config={"max_value_size": 64 << 20}) as c:
    too_many_bodies(t, c)  # first: a truncated upload may hold memory until it times out
    c.http("PUT", "/kv/victim", b"old value")
    framing(t, c)
    cut_bodies(t, c)
    pipelines(t, c)
    ended_sides(t, c)
    refused_senders(t, c)
    out_of_descriptors(t, c)
    crowd(t, c)
    with t.claim("after all this, every node still exits with 0 on SIGTERM"):
        eq(c.stop(), [0, 0, 0])
