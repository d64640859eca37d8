"""test_slow_clients.py - transfers time out on inactivity; slow ones are shed only under pressure.

All clients run at once, so that the 60 s inactivity limit is waited for only once.
"""
import concurrent.futures
import select
import socket
import threading
import time

from kvtest import Claims, Cluster, eq, read_all

VALUE = bytes(range(256)) * (5 << 12)  # 5 MiB
N_HOGS = 448  # a node has room for so many uploads
HANG_S = 120
past_limit = threading.Event()  # the slow clients have outlasted the inactivity limit


def begin(c, request, rest="\r\n", node=1):
    s = socket.socket()
    s.settimeout(HANG_S)
    s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
    s.connect(("127.0.0.1", c.port(node)))
    s.sendall(f"{request} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{rest}".encode())
    return s


def status(s):
    with s:
        return int(read_all(s)[9:12])


def slow_upload(c):
    s = begin(c, "PUT /kv/slow", f"Content-Length: {len(VALUE)}\r\n\r\n")
    for at in range(0, len(VALUE), 16384):
        s.sendall(VALUE[at:at + 16384])
        past_limit.wait(0.5)
    return status(s)


def slow_download(c):
    with begin(c, "GET /kv/value") as s:
        got = b""
        while not past_limit.wait(0.5):
            got += s.recv(8192)
        return (got + read_all(s)).partition(b"\r\n\r\n")[2]


def paused_upload(c):
    s = begin(c, "PUT /kv/paused", "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n")
    time.sleep(25)
    s.sendall(b"1\r\nb\r\n0\r\n\r\n")
    return status(s)


def run(t, c, pool):
    for key in ("value", "unread"):
        c.http("PUT", f"/kv/{key}", VALUE)
    hogs = [begin(c, "PUT /kv/hog", f"Content-Length: {len(VALUE)}\r\n\r\n", node=2) for _ in range(N_HOGS)]
    for s in hogs:
        s.sendall(VALUE[:70000])
    upload, download, paused = (pool.submit(client, c) for client in (slow_upload, slow_download, paused_upload))
    unread = begin(c, "GET /kv/unread")
    stalled = begin(c, "PUT /kv/stalled", "Content-Length: 10\r\n\r\nx")
    begin(c, "PUT /kv/cut", "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n").close()

    with t.claim("an unfinished header gets 408, and a silent connection is closed"):
        with socket.create_connection(("127.0.0.1", c.port(1)), timeout=HANG_S) as silent:
            eq(status(begin(c, "GET /kv/value", "X-Slow: ")), 408)
            eq(read_all(silent), b"")
    with t.claim("an upload may pause for 25 s"):
        eq(paused.result(), 201)
        eq(c.http("GET", "/kv/paused").body, b"ab")
    with t.claim("a slow upload is shed with 408 once another has waited for its room, and the rest go on"):
        eq(select.select(hogs, [], [], 0)[0], [])
        eq(c.http("PUT", "/kv/fast", VALUE * 2, node=2, timeout=HANG_S).status, 201)
        shed = select.select(hogs, [], [], 0)[0]
        assert 1 <= len(shed) < N_HOGS // 16, len(shed)
        eq({status(s) for s in shed}, {408})
        for s in hogs:
            s.close()
        c.wait_metric(2, "kvfs_memory_bytes", 0, HANG_S)
        eq(c.log(2).count("overloaded"), len(shed))
    with t.claim("a stalled upload gets 408 and stores nothing"):
        eq(status(stalled), 408)
        eq(c.http("GET", "/kv/stalled").status, 404)
    with t.claim("stalled uploads and downloads are logged"), unread:
        for line in ("request-timeout method=PUT path=/kv/stalled", "request-timeout method=GET path=/kv/unread"):
            c.wait_logged(1, line)
    time.sleep(1)
    past_limit.set()
    with t.claim("a slow upload completes"):
        eq(upload.result(), 201)
        eq(c.http("GET", "/kv/slow").body, VALUE)
    with t.claim("a slow download completes"):
        eq(download.result(), VALUE)
    with t.claim("the memory of all transfers is released"):
        c.wait_metric(1, "kvfs_memory_bytes", 0, HANG_S)
        eq(c.stop(), [0, 0])


with Claims() as t, concurrent.futures.ThreadPoolExecutor(3) as pool:
    with Cluster(2, rf=1, store="memory") as c:
        try:
            run(t, c, pool)
        finally:
            past_limit.set()
