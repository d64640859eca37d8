"""users.py - lets a test that runs as root act as ordinary users, and compare the errors of calls."""
import contextlib
import ctypes
import errno
import os

ROOT, ALICE, BOB = 0, 61001, 61002  # each is also the id of that user's group; they need no accounts
libc = ctypes.CDLL(None)


@contextlib.contextmanager
def acting_as(uid, groups=()):
    before = os.getgroups()
    os.setgroups(list(groups))
    os.setegid(uid)
    os.seteuid(uid)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)
        os.setgroups(before)


@contextlib.contextmanager
def as_file_user(uid):
    """Like acting_as(), but only for this thread, and only for calls on files."""
    libc.setfsgid(uid)
    libc.setfsuid(uid)
    try:
        yield
    finally:
        libc.setfsuid(ROOT)
        libc.setfsgid(ROOT)


def failure(call, *args):
    """Returns the name of the call's errno, or None if it succeeds."""
    try:
        call(*args)
    except OSError as e:
        return errno.errorcode[e.errno]
    return None
