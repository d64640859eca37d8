"""bank.py DATABASE NAME - makes sqlite transfers until its input ends, and prints the id of each that was committed."""
import contextlib
import itertools
import random
import select
import sqlite3
import subprocess
import sys

N_ACCOUNTS, BALANCE = 100, 1000
LIMIT_S = 120


def connect(path, mode="rw", timeout=60):
    return contextlib.closing(sqlite3.connect(f"file:{path}?mode={mode}", timeout, isolation_level=None, uri=True))


def create(path):
    with connect(path, "rwc") as db:
        db.executescript("begin; create table account(id integer primary key, balance, padding);"
                         "create table transfer(id primary key, source, target, amount)")
        db.executemany("insert into account values(?, ?, randomblob(1000))", [(i, BALANCE) for i in range(N_ACCOUNTS)])
        db.execute("commit")


def transfer(db, name, rng):
    (source, target), amount = rng.sample(range(N_ACCOUNTS), 2), rng.randrange(1, 100)
    db.execute("begin immediate")
    total, = db.execute("select sum(balance) from account").fetchone()
    db.executemany("update account set balance = balance + ? where id = ?", [(-amount, source), (amount, target)])
    db.execute("insert into transfer values(?, ?, ?, ?)", (name, source, target, amount))
    db.execute("commit")
    assert total == N_ACCOUNTS * BALANCE, f"transfer {name} saw a total of {total}"


def audit(path, committed):
    with connect(path) as db:
        assert db.execute("pragma integrity_check").fetchall() == [("ok",)], "integrity_check fails"
        balances, missing = [BALANCE] * N_ACCOUNTS, set(committed)
        for name, source, target, amount in db.execute("select * from transfer"):
            balances[source] -= amount
            balances[target] += amount
            missing.discard(name)
        assert not missing, f"committed transfers are missing: {sorted(missing)}"
        assert [b for b, in db.execute("select balance from account order by id")] == balances, "wrong balances"


class Tellers:
    """Runs this script on the database `name` in some mounts. ledger: a file for the ids of committed transfers."""

    def __init__(self, name, ledger):
        self.name, self.ledger, self.serial, self.procs = name, ledger, itertools.count(), {}

    def hire(self, mountpoint):
        with open(self.ledger, "a") as out:
            command = [sys.executable, __file__, mountpoint / self.name, str(next(self.serial))]
            self.procs[mountpoint] = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out)

    def dismiss(self, mountpoint):
        self.procs[mountpoint].stdin.close()
        code = self.procs[mountpoint].wait(LIMIT_S)
        assert code == 0, f"a teller's exit code is {code}"

    def close(self):
        for teller in self.procs.values():
            teller.kill()

    def committed(self):
        return self.ledger.read_text().split("\n")[:-1]


def main(path, teller):
    rng, names = random.Random(teller), (f"{teller}.{i}" for i in itertools.count())

    def goes_on():
        return not select.select([sys.stdin], [], [], rng.uniform(0, 0.03))[0]

    while goes_on():
        # sqlite reports EIO from a read, as after a lost lock, as a malformed database.
        with contextlib.suppress(sqlite3.DatabaseError), connect(path, timeout=0.5) as db:
            db.execute(f"pragma journal_mode={rng.choice(('delete', 'truncate', 'persist'))}")
            while goes_on():
                transfer(db, name := next(names), rng)
                print(name, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
