"""The cost of locks that hold across mounts."""
import os
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from fcntl import LOCK_EX, LOCK_UN, flock
from pathlib import Path
from statistics import median
from typing import BinaryIO

from trial import REPEATS_MAX, Trial

QUEUEING_S = 0.03  # for a waiter to enter the queue


def hand_over(t: Trial, other: Path) -> None:
    def take(file: BinaryIO) -> float:
        flock(file, LOCK_EX)
        return time.perf_counter()

    writes, hand_overs = [], []
    with (open(t.box.mount / "lock", "w+b") as first, open(other / "lock", "w+b") as second,
          ThreadPoolExecutor(1) as pool):
        holder, waiter = first, second
        take(holder)
        for i in range(REPEATS_MAX):
            taken = pool.submit(take, waiter)
            time.sleep(QUEUEING_S)
            began = time.perf_counter()
            os.pwrite(holder.fileno(), b"%8d" % i, 0)
            os.fsync(holder)
            written = time.perf_counter()
            flock(holder, LOCK_UN)
            writes.append(written - began)
            hand_overs.append(taken.result() - written)
            holder, waiter = waiter, holder
    t.record("lock hand-over", "x small write", median(hand_overs) / median(writes))


def transactions(t: Trial, local: Path) -> None:
    def timed(db: sqlite3.Connection, statement: str) -> float:
        began = time.perf_counter()
        db.execute(statement).fetchall()
        return time.perf_counter() - began

    with (closing(sqlite3.connect(t.box.mount / "a.db", isolation_level=None)) as shared_db,
          closing(sqlite3.connect(local / "b.db", isolation_level=None)) as local_db):
        for db in (shared_db, local_db):
            db.execute("create table t(x)")
        for row, sql in (("commit", "insert into t values(1)"), ("query", "select max(x) from t")):
            ratios = [timed(shared_db, sql) / timed(local_db, sql) for _ in range(t.sizes.files)]
            t.record(f"sqlite {row}", "x local_lock", median(ratios))


def locks(t: Trial) -> None:
    transactions(t, t.box.add_mount("local", "-o", "local_lock"))
    hand_over(t, t.box.add_mount("other"))
