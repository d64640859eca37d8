"""testbed.py - three nodes and a client, each on a machine of its own, with disks that a test can fill."""
import contextlib
import os

from application import run
from kvtest import Cluster, Mount
from machines import Machines, enter_net

NODES = "node-1", "node-2", "node-3"
CLIENT = "client"
DISK_SIZE = "1g"


class Testbed(Cluster):
    """Until close(), the calling thread is on the machines' network."""

    __test__ = False

    def __init__(self):
        self.cleanup = contextlib.ExitStack()
        home = self.cleanup.enter_context(open("/proc/thread-self/ns/net", "rb"))
        self.machines = Machines([*NODES, CLIENT], {})
        self.cleanup.callback(enter_net, f"/proc/self/fd/{home.fileno()}")
        for machine in self.machines.hub, *self.machines.all.values():
            self.cleanup.callback(os.close, machine.fd)
        super().__init__(len(NODES), hosts={i: self.machines[name].address for i, name in enumerate(NODES, 1)})
        self.dir.chmod(0o755)  # PostgreSQL does not run as root

    def command(self, i, extra=()):
        if not self.data_dir(i).exists():
            run("mount", "--mkdir", "-t", "tmpfs", "-o", f"size={DISK_SIZE}", "disk", self.data_dir(i))
            self.cleanup.callback(run, "umount", "--lazy", self.data_dir(i))
        return self.machines[f"node-{i}"].prefix() + super().command(i, extra)

    def mount_on_client(self, options):
        self.mounts.append(Mount(self.config_path, self.dir / "mnt", ["allow_other", *options],
                                 prefix=self.machines[CLIENT].prefix()))
        return self.mounts[-1]

    def resize_disk(self, i, size=DISK_SIZE):
        run("mount", "-o", f"remount,size={size}", self.data_dir(i))

    def remove(self):
        self.cleanup.close()
        super().remove()
