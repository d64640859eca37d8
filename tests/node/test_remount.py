"""test_remount.py - a file system that shuts down and is mounted again loses unsynced writes without a reboot."""
import contextlib
import fcntl
import os
import struct
import subprocess

from kvtest import Claims, Cluster, eq, need_programs, need_root, unavailable

FS_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
KEYS = [f"k{i}" for i in range(20)]


class Disk:
    """An ext4 image on a loop device."""

    def __init__(self, folder):
        self.image, self.path = folder / "disk.img", folder / "disk"
        self.path.mkdir()
        with open(self.image, "wb") as f:
            f.truncate(600 << 20)
        need_programs("mkfs.ext4")
        subprocess.run(["mkfs.ext4", "-q", self.image], check=True)

    @contextlib.contextmanager
    def mounted(self):
        if subprocess.run(["mount", "-o", "loop", self.image, self.path], capture_output=True).returncode != 0:
            unavailable("loop devices")
        try:
            yield
        finally:
            subprocess.run(["umount", "--lazy", self.path], check=True)

    def shut_down(self):
        fd = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(fd, FS_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        finally:
            os.close(fd)


class OneOnDisk(Cluster):
    """Each start of node-1 has a new mount namespace, as under systemd."""

    def data_dir(self, i):
        return self.dir / "disk/data" if i == 1 else super().data_dir(i)

    def command(self, i, extra=()):
        return ["unshare", "--mount"] * (i == 1) + super().command(i, extra)


with Claims() as t, t.claim("with --fsync never, a node recovers after a remount, but not after a mere kill -9"):
    need_root()
    with OneOnDisk(3, fsync="never", start=False) as c:
        disk = Disk(c.dir)
        with disk.mounted():
            c.start()
            c.crash(1)
            assert "power-loss" not in c.log(1)
            c.stop(3)
            for key in KEYS:
                eq(c.http("PUT", f"/kv/{key}", b"v").status, 201)
            disk.shut_down()
            c.kill9(1, 2)
        with disk.mounted():
            c.start(1, 3, wait=False)
            c.wait("started", nodes=[3])
            eq(c.http("GET", f"/kv/{KEYS[-1]}", node=3).status, 503)
            assert "power-loss" in c.log(1)
            c.start(2)
            eq([c.replica(1, key)[2] for key in KEYS], [b"v"] * len(KEYS))
            c.stop(1)
