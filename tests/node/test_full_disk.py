"""test_full_disk.py - a node whose disk is full refuses values but still deletes, and needs no restart afterwards."""
import contextlib
import http.client
import os
import random
import re
import signal
import threading
import time

from clusters.disks import SmallDiskCluster, sizes
from kvtest import Claims, Threads, connect, eq, need_root, wait_until

SIZE = 60_000  # of a value: about the largest that is stored in the database's tables
FLUSHED = 18 << 20  # a larger table comes from a compaction, not from a flush
MUCH = 150 << 20  # bytes of values, so that a compaction rewrites more than ROOM
ROOM = 100 << 20  # more than the node's reserve


def name_of(i):
    """Consecutive names are far apart in key order, so each new table has to be merged with all others."""
    return f"/kv/k{i * 7919 % 10007:05}"


def value_of(i):
    """Incompressible, so that it takes its size on the disk."""
    return random.Random(i).randbytes(SIZE)


def fill(path):
    """Extends the file until the disk is full. Returns the file's size."""
    with open(path, "ab", buffering=0) as f:
        for size in (65536, 512):
            with contextlib.suppress(OSError):
                while f.write(b"x" * size):
                    pass
        return f.tell()


def keep_full_for_a_probe(c):
    """Takes all space that comes free, until the node has begun and ended a probe on the full disk."""
    def n_probes():
        fill(c.inside(1, "filler"))
        return c.task(1, "store-watch")["done"]

    before = n_probes()
    wait_until(lambda: n_probes() >= before + 2, 60, "two probes end", interval_s=0.1)


def delete(c, i, limit):
    """Repeats a DELETE until it succeeds. Returns how long that took: RocksDB may notice free space seconds late."""
    def deleted():
        with contextlib.suppress(OSError, http.client.HTTPException):
            return c.http("DELETE", name_of(i)).status in (204, 404)
        return False

    begun = time.monotonic()
    wait_until(deleted, limit, "a delete")
    return time.monotonic() - begun


def full_disk(t):
    with SmallDiskCluster(320, n=1, rf=1) as c:
        n, slowest = 0, 0
        with t.claim("a node whose disk is full refuses values with 507, but still reads and deletes"):
            with contextlib.closing(connect(c.port(1))) as conn:
                while (a := c.http("PUT", name_of(n), value_of(n), conn=conn)).status == 201:
                    n += 1
            eq(a.status, 507)
            assert n > 1000, n
            eq(c.http("GET", name_of(7)).body, value_of(7))
            eq(c.http("DELETE", name_of(0)).status, 204)
        with t.claim("the log names the disk, what is free there, and what a value would need"):
            free, needed = re.search(rf"disk-full dir={c.data_dir(1)} free=(\d+) needed=(\d+) ", c.log(1)).groups()
            assert 0 < int(free) < int(needed) < 320 << 20, (free, needed)
        with t.claim("it still reads and deletes when other files have taken the last byte of the disk"):
            keep_full_for_a_probe(c)
            assert c.inside(1, "reserve").stat().st_size > 1 << 20, "the reserve was released, and the filler took it"
            for i in range(1, 500):
                slowest = max(slowest, delete(c, i, 20))
            for i in (0, 300):
                eq(c.http("GET", name_of(i)).status, 404)
            for i in (500, n - 1):
                eq(c.http("GET", name_of(i)).body, value_of(i))

            def refused():
                """Fills the disk again first, since a compaction may have released some space."""
                fill(c.inside(1, "filler"))
                return c.http("PUT", "/kv/new", b"x" * 1000).status == 507

            wait_until(refused, 20, "no room for a value")
        with t.claim("once there is room it stores values again, without a restart"):
            c.inside(1, "filler").unlink()
            for i in range(500, n):  # and all of its own data
                slowest = max(slowest, delete(c, i, 20))
            wait_until(lambda: c.http("PUT", "/kv/new", b"x" * 1000).status in (200, 201), 20, "a value is stored")
            c.wait_health(1, 200)
            print(f"# {n} values; the slowest delete took {slowest:.1f} s", flush=True)


def full_of_blocks(t):
    for size, where in ((3 << 20, "packs"), (200_000, "the database")):
        with t.claim(f"deleting values frees a disk that is full of blocks in {where}"), \
                SmallDiskCluster(128, n=1, rf=1) as c:
            value, n = os.urandom(size), 0
            while (a := c.http("PUT", name_of(n), value)).status == 201:
                n += 1
            eq(a.status, 507)
            assert n * size > 16 << 20, n
            for i in range(1, n):
                delete(c, i, 20)
            for i in range(n, n + n // 2):
                wait_until(lambda: c.http("PUT", name_of(i), value).status == 201, 40, "a value is stored")
            assert c.http("GET", name_of(0)).body == value


def tables(c):
    """Sizes of the database's tables, by name."""
    return sizes(c.inside(1, "db").glob("*.sst"))


def full_during_compaction(t):
    """RocksDB by itself would then refuse all writes until there is room for all that it was compacting."""
    with SmallDiskCluster(832, n=1, rf=1) as c:
        filler, pid, over, n = c.inside(1, "filler"), c.pid(1), threading.Event(), [0]

        def put(_):
            with contextlib.closing(connect(c.port(1))) as conn:
                while not over.is_set():
                    n[0] += c.http("PUT", name_of(n[0]), value_of(n[0]), conn=conn).status == 201

        def rewriting_began():
            """If it returns True, the node is suspended early in a compaction of all its tables."""
            seen = set()
            while not over.is_set():
                large = {name for name, size in tables(c).items() if size > FLUSHED}
                if large - seen and n[0] * SIZE > MUCH:
                    os.kill(pid, signal.SIGSTOP)
                    if sum(tables(c).values()) < n[0] * SIZE + MUCH / 3:
                        return True
                    os.kill(pid, signal.SIGCONT)
                seen = large
            return False

        writer = Threads(1, put)
        limit = threading.Timer(60, over.set)
        limit.start()
        try:
            assert rewriting_began(), tables(c)
            over.set()
            os.truncate(filler, fill(filler) - (1 << 20))  # so that the log is not the first to run out of space
        finally:
            limit.cancel()
            over.set()
            os.kill(pid, signal.SIGCONT)
            writer.join()
        k = iter(range(1, n[0]))

        def noticed():
            """Fills the disk again each time, since the failed compaction releases what it had written."""
            os.truncate(filler, fill(filler) - (1 << 20))
            c.http("PUT", "/kv/new", b"x" * 1000)
            deleted = c.http("DELETE", name_of(next(k))).status
            return deleted == 507 or "tables are not rewritten" in c.log(1)

        wait_until(noticed, 20, "the node notices that the compaction failed")
        os.truncate(filler, fill(filler) - ROOM)
        with t.claim("if the disk fills up during a compaction, deletes work as soon as there is some room"):
            took = delete(c, 0, 40)
            for i in range(1, 200):
                delete(c, i, 20)
            eq(c.pid(1), pid)
            print(f"# after {took:.1f} s; {n[0]} values", flush=True)
        with t.claim("with more room, values are stored again after the failed compaction, too"):
            filler.unlink()
            wait_until(lambda: c.http("PUT", "/kv/new", b"x" * 1000).status in (200, 201), 30, "a value is stored")
            for i in (900, n[0] - 1):
                eq(c.http("GET", name_of(i)).body, value_of(i))


with Claims() as t:
    need_root()
    full_disk(t)
    full_of_blocks(t)
    full_during_compaction(t)
