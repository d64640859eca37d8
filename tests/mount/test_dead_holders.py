"""test_dead_holders.py - the locks of a mount that has died, or that returns after its lease was revoked."""
import errno
import fcntl
import os

import platforms
from kvtest import soon
from failures.outages import error_of, opened, proceed, program

TRY_LOCK = fcntl.LOCK_EX | fcntl.LOCK_NB


def lose_lock(old, successor, stack):
    """The old mount sleeps until the other has taken the file `lock` from it."""
    with old.frozen():
        fcntl.flock(opened(stack, successor.path / "lock"), fcntl.LOCK_EX)


def test_fcntl_reports_no_conflict_with_a_dead_delegate(mount, make_mount, stack):
    """LMDB takes a conflict as proof that another process keeps its shared memory valid."""
    dead = make_mount("lock_lease=5")
    program(stack, dead, "f = open('f', 'w'); os.fsync(f); fcntl.lockf(f, fcntl.LOCK_EX)", "")
    dead.kill9()
    assert error_of(fcntl.lockf, opened(stack, mount.path / "f"), TRY_LOCK) == 0


def test_a_nonblocking_flock_does_not_wait_for_the_lease(mount, make_mount, stack):
    dead = make_mount("lock_lease=3600")
    program(stack, dead, "f = open('f', 'w'); os.fsync(f); fcntl.flock(f, fcntl.LOCK_EX)", "")
    dead.kill9()
    assert error_of(fcntl.flock, opened(stack, mount.path / "f"), TRY_LOCK) == errno.EAGAIN


def test_a_lost_lock_guards_an_appending_descriptor(cluster, mount, make_mount, stack):
    old = make_mount("lock_lease=3")
    for key in "lock", "journal":
        cluster.http("PUT", f"/kv/{key}", b"kept")
    lock, journal = opened(stack, old.path / "lock"), opened(stack, old.path / "journal", "ab")
    fcntl.flock(lock, fcntl.LOCK_EX)
    lose_lock(old, mount, stack)
    soon(lambda: error_of(lock.write, b"x"), errno.EIO)
    assert error_of(os.ftruncate, journal.fileno(), 0) == errno.EIO
    assert error_of(journal.write, b"late") == errno.EIO
    journal.close()
    assert cluster.http("GET", "/kv/journal").body == b"kept"


def test_a_lost_lock_discards_no_line_of_another_appender(cluster, mount, make_mount, stack):
    old = make_mount("lock_lease=3", "writeback=600")
    for key in "lock", "log":
        cluster.http("PUT", f"/kv/{key}", b"")
    log = opened(stack, old.path / "log", "ab")
    log.write(b"before,")
    program(stack, old, "lock = open('lock'); fcntl.flock(lock, fcntl.LOCK_EX)\n"
                        "os.write(os.open('log', os.O_WRONLY | os.O_APPEND), b'holder,')", "")
    log.write(b"after")
    lose_lock(old, mount, stack)
    error_of(log.close)
    kept = b"holder," if platforms.NAME == "container" else b""  # where the mount cannot tell the two apart
    assert cluster.http("GET", "/kv/log").body == b"before," + kept + b"after"


def test_a_lost_lock_guards_descendants_at_any_depth(cluster, mount, make_mount, stack):
    old = make_mount("lock_lease=3")
    for key in "lock", "result":
        cluster.http("PUT", f"/kv/{key}", b"kept")
    job = program(stack, old, "lock = open('lock', 'r+b', 0); fcntl.flock(lock, fcntl.LOCK_EX)", """
for _ in range(40):
    if os.fork():
        os._exit(os.waitstatus_to_exitcode(os.wait()[1]))
try:
    with open('result', 'w') as f:
        f.write('stale')
except OSError as e:
    os._exit(e.errno)
os._exit(0)""")
    lose_lock(old, mount, stack)
    proceed(job)
    assert job.wait() == errno.EIO
    assert cluster.http("GET", "/kv/result").body == b"kept"
