"""compressed.py - a store with compressed blocks and tables.

The cluster has one node, so no repair can hide what its store has lost."""
import contextlib
import random

import archive
from dataset import MIB, fixed_ports, pattern
from features.compression import saved
from kvtest import eq, wait_until
from mixed import Mixed

STORE, PORT = "compressed", 32450
VALUES = {
    "flat": pattern(60_000),
    "inline-blocks": pattern(200_000),
    "packed": pattern(5 * MIB + 17),
    "mixed": pattern(MIB) + random.Random(1).randbytes(40_000) + pattern(MIB + 1),
}
STILL_PLAIN = {"still-plain": pattern(MIB + 2)}  # the node is killed before it compresses these


@contextlib.contextmanager
def fixture_cluster(old_build=None):
    with fixed_ports(PORT), Mixed(old_build, n=1, rf=1, base_port=PORT, start=False) as c:
        yield c


def put(c, values):
    for key, value in values.items():
        eq(c.http("PUT", f"/kv/{key}", value).status, 201, key)


def write(release):
    with fixture_cluster(release.build()) as c:
        c.start()
        put(c, VALUES)
        wait_until(lambda: saved(c, 1) > 6.5 * MIB, 60, "the packs are compressed")
        for _ in range(40):  # fills a write buffer, which becomes a table
            c.http("PUT", "/kv/filler", pattern(MIB // 5))
            for i in range(10):
                c.http("PUT", f"/kv/filler{i}", pattern(60_000))
        put(c, STILL_PLAIN)
        c.kill9()
        archive.save(c, release.commit, STORE)
