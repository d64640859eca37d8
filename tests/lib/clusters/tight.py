"""tight.py - machines with small disks, full of data that fits only because it is compressed. Needs root."""
import itertools
import json
import os
import shutil

from clusters.disks import SmallDiskCluster
from clusters.networked import NODES, NetworkedCluster

MIB = 1 << 20
DISK_MIB = 192


def half_shrinking(size):
    return os.urandom(size // 2).hex().encode()


class TightCluster(SmallDiskCluster, NetworkedCluster):
    """Three nodes, not started, and a machine for a fourth. A node that stops loses its disk."""

    def __init__(self, **how):
        super().__init__(DISK_MIB, nodes=(*NODES, "node-4"), clients=(), start=False, config={"hash": "fnv1a-mix"},
                         **how)
        self.n = 3
        del self.config["nodes"][3]
        self.config_path.write_text(json.dumps(self.config))
        self.machines.limit("node-1", 1000)  # over a faster link, it would send uploads plain

    def packs(self, i):
        return [path for path in self.inside(i, "values").glob("*/*") if path.is_file()]

    def packed(self, i):
        return sum(path.stat().st_size for path in self.packs(i))

    def load(self):
        """Fills the disks to 80 %, about where such small ones refuse data. Returns the values by key."""
        def used_part():
            return shutil.disk_usage(self.inside(1, "")).used / (DISK_MIB * MIB)

        values = {}
        for i, size in enumerate(itertools.chain([24 * MIB], itertools.cycle([4 * MIB + 100_000, 500_000]))):
            value = half_shrinking(size)
            if used_part() >= 0.8 or self.http("PUT", f"/kv/f{i}", value).status == 507:
                break
            values[f"f{i}"] = value
        assert used_part() > 0.75
        self.wait_same(values, 60, "all nodes have the values")
        assert sum(map(len, values.values())) > DISK_MIB * MIB, "they would fit without compression"
        return values

    def check_recovery(self, i, values):
        """Starts a node whose disk is new."""
        self.start(i, wait=False)
        self.wait_logged(i, " recovered ")
        assert "No space" not in self.log(i)
        assert self.packed(i) < 1.02 * max(self.packed(k) for k in self.nodes() if k != i)
        assert all(self.replica(i, key)[2] == value for key, value in values.items())
