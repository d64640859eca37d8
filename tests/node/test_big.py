"""test_big.py - large values (132 MiB, or 1 GiB with KVTEST_BIG=1) are streamed through nodes."""
import hashlib
import os

from kvtest import Claims, Cluster, Gateway, Threads, connect, eq, wait_until

SIZE = 1 << 30 if os.environ.get("KVTEST_BIG") else 132 << 20  # staged parts are joined every 128 MiB
MIB = 1 << 20
PIECE = os.urandom(MIB)


def piece(i):
    """MiB number i of a value. All are different, and cheap to make."""
    return i.to_bytes(8, "little") + PIECE[8:]


def digest(first, last):
    h = hashlib.sha1()
    for i in range(first, last):
        h.update(piece(i))
    return h.hexdigest()


def put(c, node, key, size=SIZE):
    conn = connect(c.port(node), timeout=120)
    try:
        conn.putrequest("PUT", f"/kv/{key}")
        conn.putheader("Content-Length", str(size))
        conn.endheaders()
        for i in range(size // MIB):
            conn.send(piece(i))
        r = conn.getresponse()
        r.read()
        return r.status
    finally:
        conn.close()


def get(c, node, path, headers=None):
    """Returns the status and a digest of the body."""
    conn = connect(c.port(node), timeout=120)
    h = hashlib.sha1()
    try:
        conn.request("GET", path, headers=headers or {})
        r = conn.getresponse()
        while part := r.read(MIB):
            h.update(part)
        return r.status, h.hexdigest()
    finally:
        conn.close()


def round_trip(t, c):
    n = SIZE // MIB
    with t.claim("a large value is stored and read back"):
        eq(put(c, 1, "big"), 201)
        eq(get(c, 2, "/kv/big"), (200, digest(0, n)))
    with t.claim("a long range from the middle of one chunk to the middle of another has the right bytes"):
        a, b = 3 * MIB + 5, SIZE - 2 * MIB - 9
        want = hashlib.sha1()
        for i in range(3, n - 2):
            p = piece(i)
            want.update(p[5:] if i == 3 else p[:-8] if i == n - 3 else p)
        eq(get(c, 3, "/kv/big", {"Range": f"bytes={a}-{b}"}), (206, want.hexdigest()))
    with t.claim("a range of the last 20 MiB has the right bytes"):
        eq(get(c, 3, "/kv/big", {"Range": f"bytes=-{20 * MIB}"}), (206, digest(n - 20, n)))


def once(t):
    """Uses a single replica, so that no hedged request adds to the count."""
    sent = 'kvfs_http_sent_bytes_total{route="replica"}'
    with Cluster(n=1, rf=1, fsync="never") as c, Gateway(c.config_path, c.port(2), c.dir / "gw.log") as gw:
        gw.wait_ready()
        eq(put(c, 1, "big", 24 * MIB), 201)
        for first, last in ((0, 5 * MIB - 1), (5, 2 * MIB), (MIB // 2, 10 * MIB)):
            with t.claim(f"a read of bytes {first} to {last} fetches each chunk only once from the replicas"):
                chunks = range(first // MIB, last // MIB + 1)
                want = b"".join(map(piece, chunks))[first:last + 1]
                before = c.metric(1, sent)
                a = gw.http("GET", "/kv/big", headers={"Range": f"bytes={first}-{last}"}, timeout=30)
                eq((a.status, a.body == want), (206, True))
                wait_until(lambda: c.metric(1, sent) - before >= len(want), 30, "the responses are counted")
                assert round((c.metric(1, sent) - before) / MIB) <= len(chunks), "chunks were sent twice"


def unread(t, c):
    with t.claim("clients that never read a large value have only a part of it buffered, and none once they leave"):
        conns = [connect(c.port(1)) for _ in range(4)]
        for conn in conns:
            conn.request("GET", "/kv/big")
            eq(conn.getresponse().status, 200)
        assert 0 < c.metric(1, "kvfs_memory_bytes") < SIZE, "whole values are buffered"
        for conn in conns:
            conn.close()
        c.wait_metric(1, "kvfs_memory_bytes", 0, 30)


def small_ones(t, c):
    with t.claim("small requests are answered while a large value is written and read"):
        large, n = Threads(1, lambda _: (put(c, 1, "big2"), get(c, 1, "/kv/big2"))), 0
        while large.running():
            assert c.http("PUT", f"/kv/small{n % 20}", b"x", timeout=30).status in (200, 201)
            eq(c.http("GET", f"/kv/small{n % 20}", timeout=30).body, b"x")
            n += 1
        eq(large.join(), [(201, (200, digest(0, SIZE // MIB)))])


def append(t, c):
    with t.claim("an append to a large value adds to its end"):
        eq(c.http("POST", "/kv/big?append", b"the end", node=2, timeout=120).status, 200)
        want = hashlib.sha1()
        for i in range(SIZE // MIB):
            want.update(piece(i))
        want.update(b"the end")
        eq(get(c, 1, "/kv/big"), (200, want.hexdigest()))


def cut_short(t, c):
    with t.claim("concurrent writes of a large value to one key through different nodes all succeed"):
        told = Threads(3, lambda i: [put(c, i + 1, "contended", 16 * MIB) for _ in range(3)]).join()
        assert set(sum(told, [])) <= {200, 201}, told

    with t.claim("a large upload that is cut short stores nothing, and its memory is released"):
        def received():
            return sum(c.metric(i, 'kvfs_http_received_bytes_total{route="replica"}') for i in c.nodes())

        before = received()
        conn = connect(c.port(1))
        conn.putrequest("PUT", "/kv/cut")
        conn.putheader("Content-Length", str(SIZE))
        conn.endheaders()
        for i in range(12):
            conn.send(piece(i))
        wait_until(lambda: received() - before >= 2 * 10 * MIB, 30, "a majority stages the upload while it arrives")
        eq(c.metric(1, "kvfs_spool_bytes"), 0)
        conn.close()
        c.wait_metric(1, "kvfs_memory_bytes", 0, 30)
        eq(c.http("GET", "/kv/cut").status, 404)


def away(t, c):
    with t.claim("a node that lost its disk recovers large values, also one that was written while it was down"):
        c.stop(3)
        eq(put(c, 1, "missed"), 201)
        c.wipe(3)
        c.start(3)
        eq(get(c, 3, "/replica/missed"), (200, digest(0, SIZE // MIB)))


with Claims() as t, Cluster(fsync="never") as c:
    round_trip(t, c)
    once(t)
    unread(t, c)
    cut_short(t, c)
    small_ones(t, c)
    append(t, c)
    away(t, c)
    with t.claim("every node exits with 0 on SIGTERM"):
        eq(c.stop(), [0, 0, 0])
