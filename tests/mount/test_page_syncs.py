"""While the mount brings the kernel's pages and size up to date, reads stay whole and requests are served."""
import os
import subprocess
import sys

from failures.outages import opened
from kvtest import soon

LIMIT_S = 120
UNLOCKER = """
import fcntl, mmap, os, sys
fd = os.open(sys.argv[1], os.O_RDWR)
lock = os.open(sys.argv[2], os.O_RDWR | os.O_CREAT)
pages = mmap.mmap(fd, 0)
for i in range(100):
    fcntl.flock(lock, fcntl.LOCK_EX)
    pages[0] = i
    fcntl.flock(lock, fcntl.LOCK_UN)
"""
WRITER = """
import os, select, sys
fd = os.open(sys.argv[1], os.O_RDWR)
while not select.select([0], [], [], 0)[0]:
    os.pwrite(fd, b"w", 5000)
"""


def test_a_read_is_whole_after_a_short_read_has_lowered_the_kernels_size(make_mount, stack):
    here, there = make_mount().path, make_mount().path
    names = [f"f{i}" for i in range(5)]

    def overwrite(size):
        """Waits for the change feed without asking for the files' attributes."""
        for name in names:
            (there / name).write_bytes(b"x" * size)
        os.utime(there / "clock", ns=(size, size))
        soon(lambda: os.fstat(clock.fileno()).st_mtime_ns, size)

    (there / "clock").touch()
    clock = opened(stack, here / "clock", "rb")
    overwrite(50000)
    files = [opened(stack, here / name) for name in names]
    overwrite(24)
    for f in files:
        soon(lambda: len(os.pread(f.fileno(), 4096, 0)), 24)
    overwrite(9000)
    overwrite(1200)
    for f in files:
        lengths = []
        soon(lambda: lengths.append(len(os.pread(f.fileno(), 4096, 0))) or lengths[-1] < 4096, True)
        assert lengths[-1] == 1200


def test_unlocks_leave_a_thread_for_the_writes_whose_pages_they_await(make_mount, stack):
    top = make_mount("max_threads=2").path

    def start(code, *names):
        p = stack.enter_context(subprocess.Popen([sys.executable, "-c", code, *names], cwd=top, stdin=subprocess.PIPE))
        stack.callback(p.kill)
        return p

    for name in "abc":
        (top / name).write_bytes(bytes(8192))
    writers = [start(WRITER, name) for name in "abc"]
    unlockers = [start(UNLOCKER, name, f"{name}.lock") for name in "abc"]
    assert [p.wait(LIMIT_S) for p in unlockers] == [0] * 3
    for p in writers:
        p.stdin.close()
    assert [p.wait(LIMIT_S) for p in writers] == [0] * 3
    assert [(top / name).read_bytes()[0] for name in "abc"] == [99] * 3
