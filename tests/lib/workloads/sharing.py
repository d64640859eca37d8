"""sharing.py - many mounts that use one log or one lock at the same time, as shell scripts do."""
import contextlib
import fcntl
import os

from host.files import opened
from kvtest import Threads, requests_sent

LIMIT_S = 300


def on_each(mounts, work):
    """Runs work(i, mount point) on all mounts at once. Returns the messages that they have sent meanwhile."""
    before = sum(requests_sent(m.path) for m in mounts)
    Threads(len(mounts), lambda i: work(i, mounts[i].path)).join(LIMIT_S)
    return sum(requests_sent(m.path) for m in mounts) - before


def append(path, line):
    """As `echo >>`, but an error of close counts too."""
    with opened(path, os.O_WRONLY | os.O_APPEND) as fd:
        os.write(fd, line.encode() + b"\n")


def append_lines(mounts, name_of, n_lines):
    """Mount i appends to the file name_of(i). Returns the messages for each append."""
    def work(i, top):
        for k in range(n_lines):
            append(top / name_of(i), f"{i}-{k}")

    return on_each(mounts, work) / (len(mounts) * n_lines)


def check_lines(text, n_mounts, n_lines):
    """Each line is there once, and those of one mount are in order."""
    lines = text.splitlines()
    assert len(lines) == n_mounts * n_lines
    for i in range(n_mounts):
        assert [line for line in lines if line.startswith(f"{i}-")] == [f"{i}-{k}" for k in range(n_lines)]


@contextlib.contextmanager
def locked(path):
    with open(path) as f:
        fcntl.flock(f, fcntl.LOCK_EX)
        yield


def make_counter(top, name):
    (top / f"{name}.lock").touch()
    (top / f"{name}.count").write_text("0")


def add_one(top, name):
    with locked(top / f"{name}.lock"):
        count = top / f"{name}.count"
        count.write_text(str(int(count.read_text()) + 1))


def count_up(mounts, name_of):
    """Mount i adds one to the counter name_of(i), under its lock. Returns the messages for each mount."""
    return on_each(mounts, lambda i, top: add_one(top, name_of(i))) / len(mounts)
