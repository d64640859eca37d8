"""compressed.py - a store with compressed blocks and tables.

The cluster has one node, so no repair can hide what its store has lost."""
import random

import archive
from clusters.keys import create_all
from dataset import MIB, pattern, single_node
from features.compression import saved
from kvtest import wait_until

STORE, PORT = "compressed", 32450
VALUES = {
    "flat": pattern(60_000),
    "inline-blocks": pattern(200_000),
    "packed": pattern(5 * MIB + 17),
    "mixed": pattern(MIB) + random.Random(1).randbytes(40_000) + pattern(MIB + 1),
}
STILL_PLAIN = {"still-plain": pattern(MIB + 2)}  # the node is killed before it compresses these


def write(release):
    with single_node(PORT, release.build()) as c:
        c.start()
        create_all(c, VALUES)
        wait_until(lambda: saved(c, 1) > 6.5 * MIB, 60, "the packs are compressed")
        for _ in range(40):  # fills a write buffer, which becomes a table
            c.http("PUT", "/kv/filler", pattern(MIB // 5))
            for i in range(10):
                c.http("PUT", f"/kv/filler{i}", pattern(60_000))
        create_all(c, STILL_PLAIN)
        c.kill9()
        archive.save(c, release.commit, STORE)
