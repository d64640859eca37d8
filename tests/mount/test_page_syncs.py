"""While the mount brings the kernel's pages and size up to date, reads stay whole and requests are served."""
import subprocess
import sys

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
