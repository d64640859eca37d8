"""connections.py - aborts the FUSE connections that a job has mounted.

A process that waits for an answer from its mount can survive SIGKILL. Each kvfs keeps the file open that aborts its own
connection, so no other connection is touched."""
import contextlib
import os
import pathlib
import re

MARK = "KVTEST_JOB"  # a variable, which also reaches a kvfs that has left the job's session
ABORT_FILE = re.compile(r"(/sys/fs/fuse/connections)?/\d+/abort")  # the short path is in a private mount


def belongs(task, session, mark):
    return os.getsid(int(task.name)) == session or \
        f"{MARK}={mark}".encode() in (task / "environ").read_bytes().split(b"\0")


def abort(session, mark):
    """Looks at each thread, since the first may have ended, and others have descriptor tables of their own."""
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        for task in entries(process / "task"):
            with contextlib.suppress(OSError):  # it has ended, or belongs to another user
                if belongs(task, session, mark):
                    abort_open(task)


def abort_open(task):
    for descriptor in entries(task / "fd"):
        with contextlib.suppress(OSError):
            if ABORT_FILE.fullmatch(os.readlink(descriptor)):
                descriptor.write_text("1")


def entries(directory):
    try:
        return list(directory.iterdir())
    except OSError:
        return []
