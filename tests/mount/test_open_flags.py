"""test_open_flags.py - synchronous writes are stored when they return, and O_APPEND can change after the open."""
import fcntl
import os

from clusters.keys import get
from kvtest import Claims, Cluster, eq


def opened(path, flags):
    return open(os.open(path, os.O_CREAT | os.O_WRONLY | flags), "wb", buffering=0)


with Claims() as t, Cluster(n=1, rf=1, fsync="never") as c:
    plain, sync = c.mount("plain", ["writeback=600"]).path, c.mount("sync", ["sync", "writeback=600"]).path
    (plain / "source").write_bytes(b"copy")

    for name, mnt, flag in (("O_SYNC", plain, os.O_SYNC), ("O_DSYNC", plain, os.O_DSYNC), ("sync", sync, 0)):
        for kind, append in (("append", os.O_APPEND), ("write", 0)):
            key = f"{name}-{kind}"
            with t.claim(f"{name}: each {kind} is stored when it returns"), opened(mnt / key, flag | append) as f:
                for n in range(1, 11):
                    f.write(b"x")
                    eq(get(c, key), b"x" * n)

        with t.claim(f"{name}: copy_file_range, fallocate and ftruncate are stored when they return"):
            with opened(mnt / name, flag) as f, open(mnt / "source", "rb") as source:
                os.copy_file_range(source.fileno(), f.fileno(), 4)
                eq(get(c, name), b"copy")
                os.posix_fallocate(f.fileno(), 0, 5)
                eq(get(c, name), b"copy\0")
                f.truncate(2)
                eq(get(c, name), b"co")

    with t.claim("RWF_DSYNC stores one append, and later ones stay buffered"), opened(plain / "one", os.O_APPEND) as f:
        os.pwritev(f.fileno(), [b"a"], 0, os.RWF_DSYNC)
        f.write(b"b")
        eq(get(c, "one"), b"a")

    with t.claim("after fcntl clears O_APPEND, writes go to their offset"):
        (plain / "cleared").write_bytes(b"AAAA")
        with opened(plain / "cleared", os.O_APPEND) as f:
            fcntl.fcntl(f, fcntl.F_SETFL, 0)
            os.pwrite(f.fileno(), b"b", 0)
        eq((get(c, "cleared"), (plain / "cleared").read_bytes()), (b"bAAA", b"bAAA"))

    with t.claim("after fcntl sets O_APPEND, another client's append is not overwritten"):
        (plain / "set").write_bytes(b"A")
        with opened(plain / "set", 0) as f:
            fcntl.fcntl(f, fcntl.F_SETFL, os.O_APPEND)
            f.write(b"c")
            c.http("POST", "/kv/set?append", b"b")
        eq((get(c, "set"), (plain / "set").read_bytes()), (b"Abc", b"Abc"))

    with t.claim("after fcntl sets O_APPEND, an append to a file that has grown is not read at its old end"):
        page = os.sysconf("SC_PAGESIZE")
        (plain / "grown").write_bytes(b"A" * page)
        with open(plain / "grown", "r+b", buffering=0) as f:
            fcntl.fcntl(f, fcntl.F_SETFL, os.O_APPEND)
            f.write(b"A" * page)
            c.http("POST", "/kv/grown?append", b"A" * 4 * page)
            os.fsync(f.fileno())
            f.write(b"c" * (2 * page + 1))
            eq(set(os.pread(f.fileno(), 2 * page, 2 * page)), set(b"A"))
