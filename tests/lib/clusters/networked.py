"""networked.py - a cluster whose nodes and clients each have a machine and a link of their own. Needs root."""
import contextlib

from kvtest import Cluster, Mount
from clusters.machines import Machines, enter_net

NODES = "node-1", "node-2", "node-3"
CLIENT = "client"


class NetworkedCluster(Cluster):
    """Until close(), the calling thread is on the machines' hub. wires: as for Machines."""

    def __init__(self, wires=None, clients=(CLIENT,), nodes=NODES, **how):
        self.cleanup = contextlib.ExitStack()
        home = self.cleanup.enter_context(open("/proc/thread-self/ns/net", "rb"))
        self.machines = Machines([*nodes, *clients], wires or {})
        self.cleanup.callback(self.machines.close)
        self.cleanup.callback(enter_net, f"/proc/self/fd/{home.fileno()}")
        hosts = {i: self.machines[name].address for i, name in enumerate(nodes, 1)}
        super().__init__(n=len(nodes), hosts=hosts, **how)

    def command(self, i, extra=()):
        return self.machines[f"node-{i}"].prefix() + super().command(i, extra)

    def mount_on_client(self, options=(), name="mnt", **how):
        self.mounts.append(Mount(self.config_path, self.dir / name, options, prefix=self.machines[CLIENT].prefix(),
                                 **how))
        return self.mounts[-1]

    def remove(self):
        self.cleanup.close()
        super().remove()
