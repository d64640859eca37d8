"""testbed.py - three nodes and a client, each on a machine of its own, with disks that a test can fill."""
import shutil

from application import run
from clusters.networked import NetworkedCluster

DISK_SIZE = "1g"


class Testbed(NetworkedCluster):
    __test__ = False

    def __init__(self, **how):
        super().__init__(**how)
        self.dir.chmod(0o755)  # PostgreSQL does not run as root

    def command(self, i, extra=()):
        if not self.data_dir(i).exists():
            run("mount", "--mkdir", "-t", "tmpfs", "-o", f"size={DISK_SIZE}", "disk", self.data_dir(i))
            self.cleanup.callback(run, "umount", "--lazy", self.data_dir(i))
        return super().command(i, extra)

    def mount_on_client(self, options):
        return super().mount_on_client(["allow_other", *options], debug=True)

    def resize_disk(self, i, size=DISK_SIZE):
        run("mount", "-o", f"remount,size={size}", self.data_dir(i))

    def shrink_disk(self, i, n_free):
        """Leaves n_free bytes. tmpfs refuses a size that the running node has outgrown since it was measured."""
        size = shutil.disk_usage(self.data_dir(i)).used + n_free
        try:
            self.resize_disk(i, size)
        except RuntimeError:
            if shutil.disk_usage(self.data_dir(i)).used <= size:
                raise
            self.shrink_disk(i, n_free)
