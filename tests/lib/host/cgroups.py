"""cgroups.py - limits the memory of programs, in new cgroups of version 1 or 2."""
import contextlib
import pathlib
import re
import tempfile

from kvtest import wait_until

TOP = pathlib.Path("/sys/fs/cgroup")


def parent_in_version_2(own):
    """Returns the nearest cgroup whose children have the memory controller.

    Only the root may have both processes and such children, so this is seldom the test's own cgroup."""
    for path in own, *own.parents:
        if "memory" in (TOP / path / "cgroup.subtree_control").read_text().split():
            return TOP / path
    (TOP / "cgroup.subtree_control").write_text("+memory")
    return TOP


class MemoryGroup:
    """Raises OSError where the test may not make one, as in a container or without the memory controller."""

    def __init__(self, mib):
        own = pathlib.Path("/proc/self/cgroup").read_text()
        self.is_version_1 = ":memory:" in own
        if self.is_version_1:
            parent = TOP / "memory" / re.search(r":memory:/(.*)", own)[1]
        else:
            parent = parent_in_version_2(pathlib.Path(re.search(r"^0::/(.*)", own, re.M)[1]))
        self.path = pathlib.Path(tempfile.mkdtemp("", "kvtest-", parent))
        try:
            (self.path / ("memory.limit_in_bytes" if self.is_version_1 else "memory.max")).write_text(f"{mib}M")
        except OSError:
            self.path.rmdir()
            raise
        with contextlib.suppress(OSError):
            (self.path / ("memory.swappiness" if self.is_version_1 else "memory.swap.max")).write_text("0")
        self.prefix = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(self.path / "cgroup.procs")]

    def close(self):
        wait_until(lambda: not (self.path / "cgroup.procs").read_text(), 30, "the cgroup is empty")
        self.path.rmdir()
