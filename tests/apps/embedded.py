"""embedded.py - databases that run inside the application, with locks and mapped files: SQLite and LMDB."""
import sqlite3

from application import Application, record


class Sqlite(Application):
    name = "sqlite_journal"
    lock_file = "db"
    journal_mode = "delete"

    def start(self):
        self.db = sqlite3.connect(self.directory / "db", isolation_level=None)
        self.db.executescript(f"""pragma journal_mode = {self.journal_mode}; pragma synchronous = extra;
                                  pragma wal_autocheckpoint = 50;
                                  create table if not exists records (n unique, body)""")

    def write(self, n):
        self.db.execute("insert into records values (?, ?)", (n, record(n)))

    def read_back(self):
        verdict = self.db.execute("pragma integrity_check").fetchall()
        assert verdict == [("ok",)], verdict
        return [body for body, in self.db.execute("select body from records")]

    def stop(self):
        self.db.close()


class SqliteWal(Sqlite):
    name = "sqlite_wal"
    journal_mode = "wal"


class IdleSqliteWal(SqliteWal):
    """No call of its own can fail, so only the kernel's write-back of its mapped index meets the event."""

    name = "sqlite_wal_idle"
    idles = True


class Lmdb(Application):
    name = "lmdb"
    needs = "python3-lmdb",
    lock_file = "lock.mdb"
    writemap = False

    def start(self):
        import lmdb
        self.db = lmdb.open(str(self.directory), map_size=64 << 20, writemap=self.writemap)

    def write(self, n):
        with self.db.begin(write=True) as transaction:
            transaction.put(b"%08d" % n, record(n).encode())

    def read_back(self):
        self.db.copy(str(self.scratch), compact=True)  # walks every page, and fails if one has leaked
        with self.db.begin() as transaction:
            stored = {int(key): body.decode() for key, body in transaction.cursor()}
        assert len(stored) == self.db.stat()["entries"], "the tree does not have the entries that its root counts"
        assert all(body == record(n) for n, body in stored.items()), "a record is damaged"
        return stored.values()

    def stop(self):
        self.db.close()


class MappedLmdb(Lmdb):
    name = "lmdb_mapped"
    writemap = True


class IdleLmdb(Lmdb):
    name = "lmdb_idle"
    idles = True
