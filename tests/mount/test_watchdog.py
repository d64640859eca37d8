"""test_watchdog.py - a killed mount ends its FUSE connection, even if that is still held open."""
import ctypes
import os
import pathlib
import select
import subprocess

from kvtest import Claims, Cluster, eq, need_root, not_on, unavailable, wait_until

CLONE_NEWNS = 0x20000
SYS_PIDFD_GETFD = 438
FUSECTL = "/sys/fs/fuse/connections"
libc = ctypes.CDLL(None, use_errno=True)


def need_fusectl():
    need_root()
    script = f"mount --make-rprivate / && mount -t fusectl none {FUSECTL}"
    if not os.path.ismount(FUSECTL) and (libc.unshare(CLONE_NEWNS) or subprocess.call(script, shell=True)):
        unavailable("fusectl")


def hold_connection(pid):
    """Keeps the mount's /dev/fuse open, as a thread does that is stuck in the kernel."""
    number = min(int(p.name) for p in pathlib.Path(f"/proc/{pid}/fd").iterdir() if os.path.realpath(p) == "/dev/fuse")
    fd = libc.syscall(SYS_PIDFD_GETFD, os.pidfd_open(pid), number, 0)
    if fd < 0:
        unavailable("pidfd_getfd")
    return open(fd, "rb", buffering=0)


def child_names(pid):
    children = pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return [pathlib.Path(f"/proc/{child}/comm").read_text().strip() for child in children]


with Claims() as t, t.claim("SIGKILL aborts the connection while its descriptor is still open"):
    need_fusectl()
    with Cluster(n=1, rf=1, fsync="never") as c:
        m = c.mount()
        m.status()  # while the mount answers INIT, its descriptor has another number
        wait_until(lambda: "fuse-watchdog" in child_names(m.proc.pid), 30, "the watchdog runs")
        with hold_connection(m.proc.pid) as device:
            aborted = select.poll()
            aborted.register(device, select.POLLERR)
            eq(aborted.poll(0), [])
            not_on("container", "Linux kills the watchdog together with pid 1, before or after it has acted")
            m.proc.kill()
            eq(aborted.poll(30_000), [(device.fileno(), select.POLLERR)])
        m.kill9()
