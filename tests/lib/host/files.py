"""files.py - calls on files that Python lacks, or that tests would repeat."""
import contextlib
import ctypes
import errno
import os
import stat

from kvtest import eq

KEEP_SIZE, PUNCH_HOLE, COLLAPSE_RANGE, ZERO_RANGE, INSERT_RANGE = 1, 2, 8, 16, 32
libc = ctypes.CDLL(None, use_errno=True)


def fails(code, call, *args, **kw):
    """The call must fail with exactly this errno."""
    try:
        call(*args, **kw)
    except OSError as e:
        eq(errno.errorcode.get(e.errno, e.errno), errno.errorcode[code])
    else:
        raise AssertionError(f"{call} did not fail with {errno.errorcode[code]}")


@contextlib.contextmanager
def opened(path, flags, mode=0o644):
    """Yields a descriptor. Unlike open(), this makes no further call, such as fstat."""
    fd = os.open(path, flags, mode)
    try:
        yield fd
    finally:
        os.close(fd)


def append(path, data):
    with open(path, "ab") as f:
        f.write(data)


def replace(path, data):
    draft = path.with_suffix(".new")
    draft.write_bytes(data)
    draft.rename(path)


def syscall(*args):
    if (result := libc.syscall(*(ctypes.c_long(arg) if isinstance(arg, int) else arg for arg in args))) < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def fallocate(fd, mode, offset, length):
    if libc.fallocate(fd, mode, ctypes.c_long(offset), ctypes.c_long(length)) != 0:
        raise OSError(ctypes.get_errno(), "fallocate")


def mode_of(path):
    return stat.S_IMODE(os.stat(path).st_mode)


def times(file):
    st = os.stat(file)
    return st.st_mtime_ns, st.st_ctime_ns


def contents(f):
    """Reads a short file through its descriptor, and checks that fstat agrees."""
    data = os.pread(f.fileno(), 100, 0)
    eq(os.fstat(f.fileno()).st_size, len(data))
    return data
