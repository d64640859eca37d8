"""test_dead_holders.py - the locks of a mount that has died, or that returns after its lease was revoked."""
import errno
import fcntl
import os

from kvtest import is_frozen, soon, wait_until
from failures.outages import error_of, opened, program

TRY_LOCK = fcntl.LOCK_EX | fcntl.LOCK_NB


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


def test_a_lost_lock_guards_ftruncate_of_an_appending_descriptor(cluster, mount, make_mount, stack):
    old = make_mount("lock_lease=3")
    for key in "lock", "journal":
        cluster.http("PUT", f"/kv/{key}", b"kept")
    lock, journal = opened(stack, old.path / "lock"), opened(stack, old.path / "journal", "ab")
    fcntl.flock(lock, fcntl.LOCK_EX)
    old.sigstop()
    stack.callback(old.sigcont)
    wait_until(lambda: is_frozen(old.proc.pid), 30, "the mount is frozen")
    fcntl.flock(opened(stack, mount.path / "lock"), fcntl.LOCK_EX)
    old.sigcont()
    soon(lambda: error_of(lock.write, b"x"), errno.EIO)
    assert error_of(os.ftruncate, journal.fileno(), 0) == errno.EIO
    journal.close()
    assert cluster.http("GET", "/kv/journal").body == b"kept"
