"""test_batches.py - batches of replica messages at real nodes and stores."""
import struct

from features import wire
from clusters.disks import ShimCluster
from kvtest import Claims, eq
from ports import free_ports
from clusters.tokens import TokenCluster

BASE = free_ports()
MAGIC = b"BKV\1"


def frame(messages):
    return MAGIC + b"".join(map(wire.sized, messages))


def items(body):
    eq(body[:4], MAGIC)
    at = 4
    while at < len(body):
        end = at + 4 + struct.unpack_from("<I", body, at)[0]
        yield body[at + 4:end]
        at = end


def accepts(ring, keys):
    return frame(wire.message(ring, "ACCEPT", key.encode(), value=key.encode(), ahead_s=60) for key in keys)


with Claims() as t:
    with ShimCluster(n=1, rf=1, base_port=BASE) as c:
        c.start()
        ring = c.fingerprint()

        with t.claim("a node reaches its own replica without HTTP"):
            before = c.metric(1, "kvfs_peer_http_requests_total")
            for i in range(50):
                eq(c.http("PUT", f"/kv/own{i}", b"x").status, 201)
            assert c.metric(1, "kvfs_peer_http_requests_total") - before < 50  # repair may send some

        with t.claim("a malformed or oversized batch is refused as a whole"):
            for body in (b"B", MAGIC, accepts(ring, "ab")[:-1], accepts(ring, "a" * 129)):
                eq(c.http("POST", "/replica", body).status, 400)
            eq(c.http("POST", "/replica", accepts(ring, "a") + wire.sized(bytes(128 << 10))).status, 413)
            eq(c.http("GET", "/kv/a").status, 404)

        with t.claim("messages that may take long are declined"):
            body = frame([wire.message(ring, "LIST"), wire.message(ring, "READ", b"a", "SETTLE")])
            eq(list(items(c.http("POST", "/replica", body).body)), [b"", b""])

        keys = [f"k{i}" for i in range(128)]
        with t.claim("no ACCEPT of a batch is acknowledged or visible if the sync fails"):
            eq(c.http("POST", "/replica", accepts(ring, keys)).status, 200)
            c.fault(1, "sync .log 5\n")
            responses = items(c.http("POST", "/replica", accepts(ring, "xyz")).body)
            eq([b"cannot store" in response for response in responses], [True] * 3)
            eq([c.http("GET", f"/replica/{key}").status for key in "xyz"], [404] * 3)

        with t.claim("an acknowledged batch survives a crash"):
            c.kill9(1)
            c.no_fault(1)
            c.start()
            eq([c.http("GET", f"/kv/{key}").body.decode() for key in keys], keys)

    with t.claim("a token's scope applies to each message of a batch"):
        with TokenCluster(n=1, rf=1, base_port=BASE + 10, store="memory") as c:
            c.start()
            c.create("team", "--prefix", "team/")
            keys = ["team/a", "other", "team/b"]
            eq(c.call("team", "POST", "/replica", accepts(c.ring, keys)).status, 403)
            eq([c.call("admin", "GET", f"/kv/{key}").status for key in keys], [200, 404, 200])
