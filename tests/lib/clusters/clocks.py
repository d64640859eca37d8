"""clocks.py - processes whose wall clocks a test can set (with wall_clock.c)."""
import os
import pathlib
import struct

from kvtest import KVNODE, Cluster

WALL_CLOCK = pathlib.Path(KVNODE).resolve().parents[1] / "tests/libwall_clock.so"
ERA_US = 1 << 53  # BALLOT_ERA_LEN
LEAD_MAX_S = 300  # BALLOT_LEAD_MAX_US


class WallClocks:
    """For each process a file that says how far its wall clock is off."""

    def __init__(self, folder):
        self.folder = folder
        self.off = {}  # name: seconds

    def prefix(self, name):
        """Words to put before a command so that it has this clock."""
        if name not in self.off:
            self.set(name, 0)
        return ["env", f"LD_PRELOAD={WALL_CLOCK}", f"KVTEST_WALL_CLOCK={self.folder / name}.clock"]

    def set(self, name, seconds):
        """Takes effect at once, also in a running process."""
        fd = os.open(f"{self.folder / name}.clock", os.O_RDWR | os.O_CREAT, 0o600)
        try:
            os.pwrite(fd, struct.pack("<q", int(seconds * 1e9)), 0)
        finally:
            os.close(fd)
        self.off[name] = seconds


class ClockedCluster(Cluster):
    """Not started. Each node has the clock that clock_of() names in self.clocks."""

    def __init__(self, **how):
        super().__init__(**{**how, "start": False})
        self.clocks = WallClocks(self.dir)

    def clock_of(self, i):
        return f"node-{i}"

    def command(self, i, extra=()):
        return self.clocks.prefix(self.clock_of(i)) + super().command(i, extra)
