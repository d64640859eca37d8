"""What the cases share.

M and N name two mounts of one cluster, or both one local directory, which gives the right results.
M_PID is the kvfs process of M. A case prints one line, with its figure last, and exits with
0 (right), 1 (the fault), 2 (an error that it did not expect) or 77 (it cannot run here).
"""
import contextlib
import ctypes
import errno
import os
import platform
import struct
import sys
import tempfile
import time
import traceback
from pathlib import Path

MIB = 1 << 20
ALICE, BOB = 61001, 61002  # user and group ids; they need no accounts
FEED_S = 1.5  # stat may lag another mount's change by a second (docs/guide/caching.md)
M_PID = int(os.environ.get("M_PID") or 0)

libc = ctypes.CDLL(None, use_errno=True)
_checks = []


def fresh():
    """Makes an empty directory that anybody may write. Returns its paths on M and on N."""
    os.umask(0o022)
    m = Path(tempfile.mkdtemp(prefix=Path(sys.argv[0]).stem + ".", dir=os.environ["M"])).absolute()
    m.chmod(0o777)
    return m, Path(os.environ["N"]).absolute() / m.name


def end(code, line):
    print(line, flush=True)
    os._exit(code)  # without waiting for threads


def needs(what, present):
    if not present:
        end(77, f"needs {what}")


def report(what, wrong, total):
    end(1 if wrong else 0, f"{what}: {wrong} of {total}")


def check(fault, right):
    """Notes one result for finish(). `fault` says what has happened if it is not right."""
    _checks.append((fault, bool(right)))


def finish():
    faults = [fault for fault, right in _checks if not right]
    report("; ".join(dict.fromkeys(faults)) or "wrong", len(faults), len(_checks))


def error_of(call, *args, **kwargs):
    """Returns the name of the call's errno, or None if it succeeds."""
    try:
        call(*args, **kwargs)
    except OSError as e:
        return errno.errorcode.get(e.errno, f"errno {e.errno}")
    return None


def contents(path):
    """Returns a file's bytes, or None if there is no such file."""
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return None


def put(path, data, mode=0o644, flags=os.O_TRUNC):
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | flags, mode), "wb") as f:
        f.write(data)


def soon(condition):
    """True if the condition holds within FEED_S."""
    deadline = time.monotonic() + FEED_S
    while time.monotonic() < deadline:
        if condition():
            return True
        time.sleep(0.05)
    return condition()


@contextlib.contextmanager
def user(uid):
    """Acts as an ordinary user, whose only group has the same number."""
    needs("root", os.getuid() == 0)
    os.setgroups([])
    os.setegid(uid)
    os.seteuid(uid)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)


def checked(result):
    """Turns the -1 of a call into libc into an OSError."""
    if result == -1:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def address_of(buffer):
    return ctypes.addressof(ctypes.c_char.from_buffer(buffer))


def aio_write(fd, address, length, offset=0):
    """Writes by io_submit(2) and waits for the result, which is a length or an OSError."""
    numbers = {"x86_64": (206, 207, 209, 208), "aarch64": (0, 1, 2, 4)}.get(platform.machine())
    needs("x86-64 or arm64", numbers)
    setup, destroy, submit, getevents = numbers

    def syscall(*args):
        return checked(libc.syscall(*(ctypes.c_long(a) if isinstance(a, int) else a for a in args)))

    context, event = ctypes.c_long(), (ctypes.c_int64 * 4)()
    iocb = bytearray(struct.pack("=16xHhIQQq16x", 1, 0, fd, address, length, offset))  # 1: PWRITE
    syscall(setup, 1, ctypes.byref(context))
    try:
        syscall(submit, context, 1, ctypes.byref(ctypes.c_void_p(address_of(iocb))))
        syscall(getevents, context, 1, 1, event, 0)
    finally:
        syscall(destroy, context)
    if event[2] < 0:
        raise OSError(-event[2], os.strerror(-event[2]))
    return event[2]


def _unexpected(kind, error, trace):
    end(2, f"line {traceback.extract_tb(trace)[0].lineno}: unexpected {kind.__name__}: {error}")


sys.excepthook = _unexpected
