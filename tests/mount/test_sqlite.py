"""test_sqlite.py - sqlite3 works in a mount, also when it or the mount is killed in the middle of a transaction."""
import sqlite3
import subprocess
import sys

from kvtest import Claims, Cluster, eq

N_ROWS, PER_TRANSACTION = 10000, 500

# Inserts 300 rows per transaction until it is killed. Prints after each commit how many rows are safe. argv: database, journal
# mode, cache size (if it is small, rows reach the file before their commit).
WRITER = r'''
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=60)
db.execute(f"pragma journal_mode={sys.argv[2]}"); db.execute(f"pragma cache_size={sys.argv[3]}")
n = db.execute("select coalesce(max(a), -1) + 1 from t").fetchone()[0]
while True:
    db.execute("begin immediate")
    db.executemany("insert into t values (?, ?)", ((i, "row %d " % i + "x" * 200) for i in range(n, n + 300)))
    print("inserted", flush=True)
    db.execute("commit")
    n += 300
    print(n, flush=True)
'''


def connect(path):
    return sqlite3.connect(path, isolation_level=None, timeout=60)


def check(path, at_least, step):
    """Checks that the database is sound, and has only whole transactions, and at_least rows or more. Returns their number."""
    db = connect(path)
    eq(db.execute("pragma integrity_check").fetchone(), ("ok",))
    (n, top) = db.execute("select count(*), coalesce(max(a), -1) + 1 from t").fetchone()
    db.close()
    eq((n == top, n % step, n >= at_least), (True, 0, True), f"{n} rows, {at_least} acknowledged")
    return n


def run(*args, **options):
    r = subprocess.run(["sqlite3", "-batch", *args], capture_output=True, text=True, timeout=100, check=True, **options)
    return r.stdout


def create(path, journal):
    db = connect(path)
    eq(db.execute(f"pragma journal_mode={journal}").fetchone(), (journal,))
    db.execute("create table t (a integer primary key, b text)")
    db.close()


class Writer:
    """Runs WRITER in a process."""

    def __init__(self, path, journal, cache):
        command = [sys.executable, "-c", WRITER, str(path), journal, str(cache)]
        self.proc = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        self.acknowledged = 0

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.proc.kill()
        self.proc.wait()
        self.proc.stdout.close()

    def run_into_transaction(self, n):
        """Returns when n transactions are committed, and it is in the middle of the next one."""
        for line in self.proc.stdout:
            if line.strip().isdigit():
                self.acknowledged, n = int(line), n - 1
            elif n == 0:
                return
        raise AssertionError("the writer ended")

    def kill(self):
        self.proc.kill()
        self.proc.wait()
        for line in self.proc.stdout:
            if line.strip().isdigit():
                self.acknowledged = int(line)


with Claims() as t, Cluster() as c:
    m = c.mount()
    mnt = m.path

    for journal in ("delete", "truncate", "persist", "wal"):
        with t.claim(f"with journal_mode={journal}, a database is sound and complete after 10,000 inserts in transactions"):
            create(mnt / f"{journal}.db", journal)
            db = connect(mnt / f"{journal}.db")
            for n in range(0, N_ROWS, PER_TRANSACTION):
                db.execute("begin")
                db.executemany("insert into t values (?, ?)", ((i, f"row {i}") for i in range(n, n + PER_TRANSACTION)))
                db.execute("commit")
            db.execute("begin")
            db.execute("delete from t where a % 2 = 0")
            db.execute("rollback")
            db.execute("vacuum")
            db.close()
            eq(check(mnt / f"{journal}.db", N_ROWS, PER_TRANSACTION), N_ROWS)

    with t.claim("the sqlite3 program can dump a database, restore it and back it up"):
        sql = "create table x (a, b); with recursive n(i) as (select 1 union all select i + 1 from n where i < 5000) " \
              "insert into x select i, 'v' || i from n; create index xa on x (a);"
        run(str(mnt / "p.db"), sql)
        dump = run(str(mnt / "p.db"), ".dump")
        run(str(mnt / "q.db"), input=dump)
        eq(run(str(mnt / "q.db"), "select count(*), sum(a) from x; pragma integrity_check;"), "5000|12502500\nok\n")
        run(str(mnt / "q.db"), f".backup '{mnt / 'r.db'}'")
        eq(run(str(mnt / "r.db"), ".dump"), dump)

    for journal in ("delete", "wal"):
        with t.claim(f"with journal_mode={journal}, kill -9 of the writer within a transaction leaves whole transactions"):
            path = mnt / f"killed-{journal}.db"
            create(path, journal)
            for n in range(3):
                with Writer(path, journal, 10 if n else -2000) as w:
                    w.run_into_transaction(n + 1)
                    w.kill()
                    check(path, w.acknowledged, 300)

    with t.claim("kill -9 of the mount within a transaction leaves whole transactions, and all acknowledged ones"):
        path = mnt / "mount-killed.db"
        create(path, "delete")
        for cache in (-2000, 10):
            with Writer(path, "delete", cache) as w:
                w.run_into_transaction(3)
                m.kill9()
                w.proc.wait(60)
                w.kill()
                m.start()
                check(path, w.acknowledged, 300)
