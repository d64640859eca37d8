"""costs.py - mounts whose timers stand still (slow_clock.c), so that an operation's cost is the same on any machine.

No reservation expires there, no request is hedged, and nothing is written in the background. Such a mount's
ballots fall behind the present, so what it is to change must be stored before it starts."""
import contextlib
import ctypes
import itertools
import mmap
import os
import pathlib
import time

from kvtest import KVNODE, Cluster, Mount, cost, eq, wait_feed, wait_until

SLOW_CLOCK = pathlib.Path(KVNODE).resolve().parents[1] / "tests/libslow_clock.so"
NOTICE_NS = 200_000_000


class Pausable:
    """Processes whose clock the test can stop."""

    def make_clock(self, clock):
        """Returns the words to put before their commands."""
        clock.write_bytes(bytes(8))
        with open(clock, "r+b") as f:
            self.stop_ns = ctypes.c_int64.from_buffer(mmap.mmap(f.fileno(), 0))  # changes in one store
        return ["env", f"LD_PRELOAD={SLOW_CLOCK}", f"KVTEST_SLOW_CLOCK={clock}"]

    def stop_clock(self):
        """Not near the end of a second, since reservations end with it."""
        start_ns = time.monotonic_ns() + NOTICE_NS
        if (time.time_ns() + NOTICE_NS) % 10 ** 9 > 0.9e9:
            start_ns += NOTICE_NS
        self.stop_ns.value = start_ns
        wait_until(lambda: time.monotonic_ns() > start_ns, 10, "the clock stops")

    @contextlib.contextmanager
    def clock_stopped(self):
        """No deadline of the processes passes within the block. Their clock then jumps to the true time."""
        self.stop_clock()
        try:
            yield
        finally:
            self.stop_ns.value = 0


class PausableCluster(Pausable, Cluster):
    """Its nodes do not start by themselves."""

    def __init__(self, **arguments):
        super().__init__(start=False, **arguments)
        self.prefix = self.make_clock(self.dir / "nodes.clock")

    def command(self, i, extra=()):
        return [*self.prefix, *super().command(i, extra)]


class PausableMount(Pausable, Mount):
    """config_path: replaces that of the cluster, which closes the mount."""

    def __init__(self, cluster, name, options=(), config_path=None):
        super().__init__(config_path or cluster.config_path, cluster.dir / name, options,
                         prefix=self.make_clock(cluster.dir / f"{name}.clock"))
        cluster.mounts.append(self)


class TimelessMount(PausableMount):
    def __init__(self, cluster, name, options=()):
        super().__init__(cluster, name, options)
        wait_feed(self.path, len(cluster.procs))
        self.stop_clock()

    def close(self):
        """A shutdown needs timers."""
        if self.proc is not None:
            self.kill9()


@contextlib.contextmanager
def entered(directory):
    """Yields a path that starts in the directory. The kernel looks up its name once a second, by the true clock."""
    fd = os.open(directory, os.O_PATH)
    try:
        yield pathlib.Path(f"/proc/self/fd/{fd}")
    finally:
        os.close(fd)


def listing_cost(mountpoint, directory, times):
    """The requests of reading an open directory again. Opening it may take a round of its own."""
    fd = os.open(directory, os.O_DIRECTORY)
    try:
        return cost(mountpoint, lambda: os.listdir(fd), times)
    finally:
        os.close(fd)


def costs_of(counter, operation, arguments):
    """Returns by how much counter() rises in each call of the operation."""
    costs = []
    for argument in arguments:
        before = counter()
        operation(argument)
        costs.append(counter() - before)
    return costs


def check_costs(got, *want):
    """want: each run of equal costs, as (how many, cost)."""
    eq([(len(list(run)), each) for each, run in itertools.groupby(got)], list(want))


def check_waste(got, needed, n_checks=0):
    """For work with messages that are sent ahead. The caller may overtake one, and then sends it again.

    n_checks: of a directory's place. Each takes a message, unless the clock has stood still since the last one."""
    assert needed <= got <= 1.1 * needed + n_checks, f"{got} messages, for {needed} of work and {n_checks} checks"
