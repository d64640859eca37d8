"""test_patches.py - a change to a large file costs what it changes, in bytes that each replica transfers and writes."""
import contextlib
import errno
import os
import pathlib
import re
import sqlite3

from clusters.elastic import replicated
from host.files import fails
from kvtest import Claims, Cluster, eq, wait_until

LIMIT_S = 60
MIB, TIB = 1 << 20, 1 << 40
SIZE = 12 * MIB
BLOCK = 32 << 10
COST_MAX = 256 << 10


def counters(node):
    """Bytes of replica requests and responses, and of write() calls, which a node does not use for sockets."""
    io = pathlib.Path(f"/proc/{c.pid(node)}/io").read_text()
    return {"received": c.metric(node, 'kvfs_http_received_bytes_total{route="replica"}'),
            "sent": c.metric(node, 'kvfs_http_sent_bytes_total{route="replica"}'),
            "written": int(re.search(r"wchar: (\d+)", io)[1])}


def wait_replicated(key):
    """The comparisons of `kvctl wait` would add to the bytes that are counted."""
    def versions():
        return {c.http("HEAD", f"/replica/{key}", node=i).headers["ETag"] for i in c.procs}

    wait_until(lambda: len(found := versions()) == 1 and None not in found, LIMIT_S, f"all replicas have {key}")


@contextlib.contextmanager
def cheap(key):
    """Checks what the block costs each node, up to the moment when all have the same version of key."""
    before = {i: counters(i) for i in c.procs}
    yield
    wait_replicated(key)
    costs = {(i, name): int(n - before[i][name]) for i in before for name, n in counters(i).items()}
    print("# most bytes:", {name: max(costs[i, name] for i in before) for name in before[1]}, flush=True)
    assert 0 < max(costs.values()) < COST_MAX, costs


def append():
    with open(m / "large", "ab") as f:
        f.write(b"one line\n")
    want.extend(b"one line\n")


def post():
    assert c.http("POST", "/kv/large?append", b"posted\n").status < 300
    want.extend(b"posted\n")


def pwrite():
    offset, data = SIZE // 2 - 100, os.urandom(4096)  # spans two blocks, which have different parents
    with open(m / "large", "r+b", buffering=0) as f:
        os.pwrite(f.fileno(), data, offset)
        os.fsync(f.fileno())
    want[offset:offset + len(data)] = data


def commit():
    db.execute("UPDATE t SET n = n + 1 WHERE id = 2000")


@contextlib.contextmanager
def missed(key):
    """Node 3 is down during the block. Checks what it costs to bring it up to date afterwards."""
    c.stop(3)
    try:
        yield
    finally:
        for i in 1, 2:  # keeps the repair apart from what node 3 writes when it opens its store
            c.sigstop(i)
        c.start(3, wait=False)
        c.wait("started", nodes=[3])
        before = counters(3)
        for i in 1, 2:
            c.sigcont(i)
    wait_replicated(key)
    costs = {name: int(n - before[name]) for name, n in counters(3).items()}
    print("# bytes:", costs, flush=True)
    assert 0 < max(costs.values()) < COST_MAX, costs
    c.wait("started")


with Claims() as t, Cluster() as c:
    m, n = (c.mount(name, [f"timeout={LIMIT_S}"]).path for name in "mn")
    want = bytearray(os.urandom(SIZE))
    for name in "large", "first":
        (m / name).write_bytes(want)
    db = sqlite3.connect(m / "db", isolation_level=None)
    db.executescript("""CREATE TABLE t(id INTEGER PRIMARY KEY, n, filler);
        WITH RECURSIVE ids(id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM ids LIMIT 3000)
        INSERT INTO t SELECT id, 0, randomblob(3000) FROM ids""")
    commit()
    replicated(c, "large", "first", "db")
    c.stop()  # so that no flush of what was just written is counted
    c.start()

    for what, key, change in (("an append", "large", append), ("POST ?append", "large", post),
                              ("a 4 KiB pwrite", "large", pwrite), ("an sqlite commit", "db", commit)):
        with t.claim(f"{what} costs each replica less than 256 KiB"), cheap(key):
            change()
        with t.claim(f"{what} costs no more for a replica that missed it"), missed(key):
            change()
    db.close()

    with t.claim("a rename costs each replica less than 256 KiB"), cheap("second"):
        (m / "first").rename(m / "second")
    with t.claim("a rename costs no more for a replica that missed it"), missed("third"):
        (m / "second").rename(m / "third")

    with t.claim("all replicas have the changed files"):
        large, third, _ = replicated(c, "large", "third", "db")
        eq(large, want)
        eq(len(third), SIZE)
        with contextlib.closing(sqlite3.connect(n / "db")) as db:
            eq(db.execute("PRAGMA integrity_check").fetchall(), [("ok",)])
            eq(db.execute("SELECT id, n FROM t WHERE n > 0").fetchall(), [(2000, 3)])

    marks = {0: b"start", (1 << 32) - 2: b"middle", TIB - 3: b"end"}
    with t.claim("a sparse file of 1 TiB costs only its data"), cheap("sparse"):
        with open(m / "sparse", "wb", buffering=0) as f:
            f.truncate(TIB)
            for offset, data in marks.items():
                os.pwrite(f.fileno(), data, offset)

    with t.claim("st_blocks leaves out holes, after a listing as after a lookup"):
        eq([e.stat().st_blocks * 512 for e in os.scandir(n) if e.name == "sparse"], [4 * BLOCK])
        eq((m / "sparse").stat().st_blocks * 512, 4 * BLOCK)
        eq((n / "third").stat().st_blocks * 512, SIZE)

    with t.claim("st_blocks covers data that is not stored yet"), open(m / "holes", "wb", buffering=0) as f:
        f.truncate(SIZE)
        os.fsync(f)
        eq(os.fstat(f.fileno()).st_blocks, 0)
        f.write(b"x" * BLOCK)
        eq(os.fstat(f.fileno()).st_blocks * 512, BLOCK)

    with t.claim("another mount reads the sparse file, and cannot make it larger"):
        with open(n / "sparse", "r+b", buffering=0) as f:
            eq(os.fstat(f.fileno()).st_size, TIB)
            eq({offset: os.pread(f.fileno(), len(data), offset) for offset, data in marks.items()}, marks)
            eq(os.pread(f.fileno(), MIB, TIB // 2), bytes(MIB))
            fails(errno.EFBIG, os.pwrite, f.fileno(), b"x", TIB)

    with t.claim("renaming and shrinking it are as cheap"), cheap("shrunk"):
        (m / "sparse").rename(m / "shrunk")
        os.truncate(m / "shrunk", 7)
        eq((n / "shrunk").read_bytes(), b"start\0\0")
