"""power.py - a cluster whose nodes can all lose power at once. Needs root.

Each node has a file system on a loop device. Their images are on an outer XFS, which a cut shuts down without flushing
its cache or journal. So the devices lose what was not flushed, and fail all further writes and flushes.
Shutting down a node's own file system would not do: on ext4, an fdatasync can then succeed without its data."""
import fcntl
import os
import struct
import subprocess

from kvtest import Cluster, is_mounted, wait_until

FS_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2


def mount_image(image, size, filesystem, mountpoint):
    if not image.exists():
        subprocess.run(["truncate", "-s", size, image], check=True)
        subprocess.run([f"mkfs.{filesystem}", "-q", image], check=True)
    subprocess.run(["mount", "--mkdir", "-o", "loop", image, mountpoint], check=True)


def unmount(mountpoint):
    def is_gone():
        subprocess.run(["umount", "--quiet", mountpoint], check=False)
        return not is_mounted(mountpoint)

    wait_until(is_gone, 60, f"{mountpoint} is unmounted")  # an inner loop device may not be detached yet


class LoopCluster(Cluster):
    def mountpoints(self):
        return [self.data_dir(i) for i in self.nodes()]

    def plug_in(self, filesystem):
        mount_image(self.dir / "outer", "10G", "xfs", self.dir / "disks")
        for i, mountpoint in enumerate(self.mountpoints()):
            mount_image(self.dir / f"disks/{i}", "3G", filesystem, mountpoint)

    def cut_power(self, freeze):
        """Without freeze, the nodes outlive their disks for a moment."""
        for i in self.nodes() if freeze else ():
            self.sigstop(i)
        fd = os.open(self.dir / "disks", os.O_RDONLY)
        assert os.fstat(fd).st_dev != self.dir.stat().st_dev, "this would shut down the machine's own disk"
        fcntl.ioctl(fd, FS_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        os.close(fd)
        self.kill9()
        while self.mounts:
            self.mounts.pop().kill9()
        self.unplug()

    def unplug(self):
        for mountpoint in *self.mountpoints(), self.dir / "disks":
            unmount(mountpoint)

    def remove(self):
        self.unplug()
        super().remove()
