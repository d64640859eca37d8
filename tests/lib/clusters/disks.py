"""disks.py - clusters whose disks are small, or fail or hang when a test says so (with disk_shim.c)."""
import contextlib
import os
import pathlib
import shutil

from kvtest import KVNODE, Cluster

BUILD = pathlib.Path(KVNODE).resolve().parents[1]
SHIM = BUILD / "tests/libkvdisk.so"


def sizes(paths):
    """Returns the size of each file by its name, unless the node has deleted it meanwhile."""
    found = {}
    for path in paths:
        with contextlib.suppress(FileNotFoundError):
            found[path.name] = path.stat().st_size
    return found


class ShimCluster(Cluster):
    """Calls of its nodes on their data directories can fail or wait (fault) and be recorded (trace)."""

    def __init__(self, trace=False, **kw):
        self.trace = trace
        super().__init__(**{**kw, "start": False})

    def trace_path(self, i):
        return self.dir / f"trace-{i}"

    def fault_path(self, i):
        return self.dir / f"fault-{i}"

    def command(self, i, extra=()):
        env = [f"LD_PRELOAD={SHIM}", f"DISK_DIR={self.data_dir(i)}", f"DISK_FAULT={self.fault_path(i)}"]
        if self.trace:
            self.data_dir(i).mkdir(exist_ok=True)
            env.append(f"DISK_TRACE={self.trace_path(i)}")
        return ["env", *env, *super().command(i, extra)]

    def fault(self, i, lines):
        """Replaces the list of faults atomically, since the shim reads it at every call."""
        temporary = self.dir / "fault.new"
        temporary.write_text(lines)
        temporary.rename(self.fault_path(i))

    def no_fault(self, i):
        self.fault_path(i).unlink()


class SmallDiskCluster(Cluster):
    """Each node's data is on a small disk that only the node sees, and that disappears when it ends.

    size: in MiB; a list gives one for each node."""

    def __init__(self, size, **kw):
        self.size = size
        super().__init__(**kw)

    def command(self, i, extra=()):
        self.data_dir(i).mkdir(exist_ok=True)
        size = self.size[i - 1] if isinstance(self.size, list) else self.size
        mount = f'mount -t tmpfs -o size={size}m none "$0" && exec "$@"'
        return ["unshare", "--mount", "sh", "-c", mount, str(self.data_dir(i)), *super().command(i, extra)]

    def inside(self, i, name):
        """The path of a file on that disk, as seen from here."""
        return pathlib.Path(f"/proc/{self.pid(i)}/root{self.data_dir(i)}/{name}")

    def fill(self, i, leaving):
        """Lets the file "filler" take all but so many bytes of the node's disk."""
        with open(self.inside(i, "filler"), "ab") as filler:
            os.posix_fallocate(filler.fileno(), filler.tell(), max(1, shutil.disk_usage(filler.name).free - leaving))
