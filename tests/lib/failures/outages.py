"""outages.py - an outage, and programs whose calls a test can catch in the middle."""
import contextlib
import subprocess
import sys

from kvtest import soon


@contextlib.contextmanager
def outage(cluster, nodes=None):
    """Freezes these nodes, or all but the first."""
    frozen = nodes or list(cluster.nodes())[1:]
    for node in frozen:
        cluster.sigstop(node)
    try:
        yield
    finally:
        for node in frozen:
            cluster.sigcont(node)
    cluster.wait("started")


def error_of(call, *args):
    try:
        call(*args)
    except OSError as e:
        return e.errno
    return 0


def opened(stack, path, mode="r+b"):
    f = open(path, mode, buffering=0)
    stack.callback(error_of, f.close)
    return f


def program(stack, mount, before, after):
    """Runs `before` in a new process, which runs `after` once it is told to proceed()."""
    code = f"import fcntl, mmap, os, signal\n{before}\nprint(flush=True); input()\n{after}"
    p = stack.enter_context(subprocess.Popen([sys.executable, "-I", "-c", code], cwd=mount.path, bufsize=0,
                                             stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    stack.callback(p.kill)
    assert p.stdout.readline() == b"\n"
    return p


def proceed(*programs):
    for p in programs:
        p.stdin.write(b"\n")


def await_calls(mount, count, for_ms):
    """The calls named "none" are the mount's own."""
    soon(lambda: sum(c["call"] != "none" and c["for_ms"] >= for_ms for c in mount.status()["calls"]), count)
