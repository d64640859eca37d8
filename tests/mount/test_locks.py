"""test_locks.py - flock and fcntl locks within one mount, and sqlite, which uses them. test_two_mounts.py has O_EXCL and mkdir."""
import contextlib
import errno
import fcntl
import sqlite3
import subprocess
import sys

from host.files import fails
from kvtest import Claims, Cluster, eq

LIMIT_S = 60


def holds(path, code):
    """Starts a process that takes a lock, and holds it until end()."""
    program = f"import fcntl, os, sys; fd = os.open({str(path)!r}, os.O_RDWR); {code}; print('held', flush=True); sys.stdin.read()"
    p = subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    eq(p.stdout.readline(), b"held\n")
    return p


def end(p):
    p.stdin.close()
    p.wait(LIMIT_S)
    p.stdout.close()


INSERTER = """
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=60)
for i in range(40):
    with db:
        db.execute("update counter set n = n + 1")
        db.execute("insert into t values (?, ?)", (sys.argv[2], i))
"""

with Claims() as t, Cluster(fsync="never") as c:
    m, other = c.mount("mnt"), c.mount("other")
    f = m.path / "f"
    f.write_text("0123456789")

    with t.claim("flock excludes other processes of the mount until its holder exits"):
        p = holds(f, "fcntl.flock(fd, fcntl.LOCK_EX)")
        with open(f, "rb") as mine:
            fails(errno.EAGAIN, fcntl.flock, mine, fcntl.LOCK_EX | fcntl.LOCK_NB)
            fails(errno.EAGAIN, fcntl.flock, mine, fcntl.LOCK_SH | fcntl.LOCK_NB)
            end(p)
            fcntl.flock(mine, fcntl.LOCK_EX)

    with t.claim("an fcntl lock excludes others only from its range"):
        p = holds(f, "fcntl.lockf(fd, fcntl.LOCK_EX, 5, 2)")
        with open(f, "r+b") as mine:
            fails(errno.EAGAIN, fcntl.lockf, mine, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 3)
            fcntl.lockf(mine, fcntl.LOCK_EX | fcntl.LOCK_NB, 2, 0)
            end(p)
            fcntl.lockf(mine, fcntl.LOCK_EX | fcntl.LOCK_NB)

    with t.claim("commands that are run with flock(1) take turns"):
        count = "n=$(cat count); echo $((n + 1)) > count"
        (m.path / "count").write_text("0\n")
        loop = f"for i in 1 2 3 4 5; do flock lock sh -c '{count}'; done"
        procs = [subprocess.Popen(["sh", "-c", loop], cwd=m.path) for _ in range(4)]
        for p in procs:
            eq(p.wait(LIMIT_S), 0)
        eq((m.path / "count").read_text(), "20\n")

    with t.claim("two processes share a sqlite database in its default journal mode"):
        path = m.path / "base.db"
        with contextlib.closing(sqlite3.connect(path)) as db, db:
            db.execute("create table counter (n integer)")
            db.execute("insert into counter values (0)")
            db.execute("create table t (who text, i integer)")
        procs = [subprocess.Popen([sys.executable, "-c", INSERTER, str(path), who]) for who in "ab"]
        eq([p.wait(LIMIT_S) for p in procs], [0, 0])
        for where in (m, other):  # another mount can read it, too, once nobody writes
            with contextlib.closing(sqlite3.connect(where.path / "base.db")) as db:
                eq(db.execute("select n from counter").fetchone()[0], 80)
                eq(db.execute("select count(distinct who || i) from t").fetchone()[0], 80)
                eq(db.execute("pragma integrity_check").fetchone()[0], "ok")
