"""cgroups.py - limits the memory of programs, in new cgroups below the test's own."""
import contextlib
import pathlib
import re
import tempfile

from kvtest import wait_until

TOP = pathlib.Path("/sys/fs/cgroup")


class MemoryGroup:
    """Raises OSError where the test may not make one, as in a cgroup of version 2 that has processes."""

    def __init__(self, mib):
        own = pathlib.Path("/proc/self/cgroup").read_text()
        self.is_version_1 = ":memory:" in own
        parent = re.search(r":memory:/(.*)" if self.is_version_1 else r"^0::/(.*)", own, re.M)[1]
        self.path = pathlib.Path(tempfile.mkdtemp("", "kvtest-", TOP / ("memory" * self.is_version_1) / parent))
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
