"""compressed.py - a store with compressed blocks and tables. As a program, it writes that fixture anew.

The cluster has one node, so no repair can hide what its store has lost."""
import contextlib
import os
import pathlib
import random
import socket
import sys

if __name__ == "__main__":
    sys.dont_write_bytecode = True
    sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import archive
import platforms
from dataset import MIB, fixed_ports, pattern
from features.compression import saved
from kvtest import eq, wait_until
from mixed import Mixed

NAME = "0.11.0", "compressed"
PORT = 32450
CLONE_NEWUTS = 0x4000000
VALUES = {
    "flat": pattern(60_000),
    "inline-blocks": pattern(200_000),
    "packed": pattern(5 * MIB + 17),
    "mixed": pattern(MIB) + random.Random(1).randbytes(40_000) + pattern(MIB + 1),
}
STILL_PLAIN = {"still-plain": pattern(MIB + 2)}  # the node is killed before it compresses these


@contextlib.contextmanager
def fixture_cluster():
    with fixed_ports(PORT), Mixed(n=1, rf=1, base_port=PORT, start=False) as c:
        yield c


def put(c, values):
    for key, value in values.items():
        eq(c.http("PUT", f"/kv/{key}", value).status, 201, key)


def write():
    with fixture_cluster() as c:
        c.start()
        put(c, VALUES)
        wait_until(lambda: saved(c, 1) > 6.5 * MIB, 60, "the packs are compressed")
        for _ in range(40):  # fills a write buffer, which becomes a table
            c.http("PUT", "/kv/filler", pattern(MIB // 5))
            for i in range(10):
                c.http("PUT", f"/kv/filler{i}", pattern(60_000))
        put(c, STILL_PLAIN)
        c.kill9()
        archive.save(c, *NAME)


if __name__ == "__main__":
    assert os.geteuid() == 0, "it needs root"
    platforms.unshare(CLONE_NEWUTS)
    socket.sethostname("fixture")  # RocksDB's tables record it
    write()
