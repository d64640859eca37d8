"""A trial: one workload group on one freshly started system, in a sandbox."""
import itertools
import json
import os
import pickle
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from network import lift_limit, limit_rate, round_trip_ms, separate_clients, separate_servers
from sandbox import HOST, Machine, Sandbox, run
from systems import NODES, Feature

UNLIMITED_S = 86_400
REPEATS_MAX = 50
SHARE_OF_LINK = "% of link"
COUNT = "count"  # the unit of rows that count what went wrong: they are summed, since a median would hide it
READING = ("read", "stat")  # the operations of fsbench that change nothing

Row = tuple[str, str]  # the work, and its unit


@dataclass(frozen=True)
class Sizes:
    seconds: float  # the time box of a repeated operation
    files: int
    tree_files: int
    unpacked_files: tuple[int, int]
    large_mib: tuple[int, ...]
    copy_mib: int
    random_writes: int
    quiet_s: int
    keys: tuple[int, ...]
    pgbench_scale: int
    store_gib: tuple[int, int]
    is_alone: bool = False  # whether `small` and `tree` do without a second mount
    slices: int = 1  # how often a trial measures each row that can be repeated
    delay_ms: float = 0  # added to the round trip between clients and servers
    rate_mbit: int = 0  # of each machine's link; 0 is unlimited
    spinning: bool = False  # whether each replica has a simulated spinning disk


@dataclass(frozen=True)
class Load:
    """The output of fsbench or kvbench."""
    count: int
    rate: float
    rate_before_barrier: float
    p50_ms: float
    p99_ms: float
    max_ms: float


def await_turn() -> None:
    """See turns.py."""
    sys.stdin.buffer.readline()


@dataclass(frozen=True)
class Trial:
    """What a workload works with."""
    box: Sandbox
    sizes: Sizes
    shared: Path  # the load generators, and input files that all trials use
    strict_rate: bool = False  # for limit_rate(), from the end of unlimited() on
    directory: str = "mnt"  # where shell() and fsbench() work, from the sandbox's directory

    def record(self, row: str, unit: str, value: float, before_barrier: float | None = None) -> None:
        """Reports a figure, and ends the turn. More is better only if the unit ends in /s or is SHARE_OF_LINK.

        A value of NaN shows as failed."""
        print(json.dumps([row, unit, value, before_barrier if self.box.writes_behind else None]), flush=True)
        await_turn()

    def end_turn(self) -> None:
        """Lets the other systems of a paired run catch up, so that no set-up lies between two paired slices."""
        print(json.dumps(None), flush=True)
        await_turn()

    @contextmanager
    def unlimited(self) -> Iterator[None]:
        """Lifts the limits of links and disks, for work that is not measured. The delay stays."""
        machines = (self.box.client, *self.box.servers.values()) if self.sizes.rate_mbit else ()
        for machine in machines:
            lift_limit(machine)
        self.box.slow_disks(False)
        try:
            yield
        finally:
            self.box.slow_disks(True)
            for machine in machines:
                limit_rate(machine, self.sizes.rate_mbit, strict=self.strict_rate)

    @contextmanager
    def nearby_mount(self) -> Iterator[None]:
        """Replaces the mount with one that has no delay, and then with a new one that has cached and timed nothing."""
        client = self.box.client
        self.barrier()
        self.box.client = Machine(HOST)
        try:
            self.box.remount()
            yield
            self.barrier()
        finally:
            self.box.client = client
        self.box.remount()
        run("sync", "--file-system", self.box.dir)

    def note(self, text: str) -> None:
        """Adds a line to the failures below the table, for something that a row has counted."""
        print(json.dumps({"note": text}), flush=True)

    def barrier(self, mount: Path | None = None) -> float:
        """Has a write-behind mount store all its changes. Returns the seconds that this took."""
        if not self.box.writes_behind:
            return 0
        began = time.perf_counter()
        fd = os.open(mount or self.box.mount, os.O_RDONLY)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)
        return time.perf_counter() - began

    def time(self, row: str, action: Callable[[int], object], repeats: int = REPEATS_MAX, *,
             writes: bool = False, until_return: bool = False) -> None:
        """Records the median time of action(0), action(1) ... within the time box, for each slice if repeats > 1.

        writes: a barrier follows, and the actions share its time. until_return: a second row leaves that out."""
        numbers = itertools.count()
        with reporting_failure(row):
            for _ in range(self.sizes.slices if repeats > 1 else 1):
                took: list[float] = []
                while len(took) < repeats and sum(took) < self.sizes.seconds:
                    began = time.perf_counter()
                    action(next(numbers))
                    took.append(time.perf_counter() - began)
                barrier_ms = self.barrier() * 1000 / len(took) if writes else 0
                median_ms = statistics.median(took) * 1000
                self.record(row, "ms", median_ms + barrier_ms, median_ms if writes else None)
                if until_return:
                    self.record(f"{row}, until it returns", "ms", median_ms)

    def shell(self, row: str, command: str, *, writes: bool, until_return: bool = False) -> None:
        """Times one run of a command in the mount."""
        self.time(row, lambda _: run("sh", "-c", command, cwd=self.box.dir / self.directory), 1,
                  writes=writes, until_return=until_return)

    def fsbench(self, directory: str, operation: str, threads: int, count: int) -> Load:
        flags = ["--barrier"] if self.box.writes_behind and operation not in READING else []
        return self.load("fsbench", *flags, self.box.mkdir(f"{self.directory}/{directory}"),
                         operation, threads, count)

    def kvbench(self, method: str, connections: int, keys: int) -> Load:
        assert self.box.endpoint
        return self.load("kvbench", *self.box.endpoint, method, keys, connections, 10_000_000)

    def fill(self, keys: int, method: str = "PUT") -> None:
        """Stores or deletes the keys that kvbench uses, however long that takes."""
        assert self.box.endpoint
        self.load("kvbench", *self.box.endpoint, method, keys, 96, keys, seconds=UNLIMITED_S)

    def peak_mib(self, prefix: str) -> float:
        """The highest peak resident memory among the daemons whose names start with prefix."""
        statuses = (Path(f"/proc/{daemon.pid}/status").read_text()
                    for name, daemon in self.box.daemons.items() if name.startswith(prefix))
        return max(int(status.split("VmHWM:")[1].split()[0]) for status in statuses) / 1024

    def load(self, program: str, *args: object, seconds: float | None = None) -> Load:
        limit_ms = round((seconds or self.sizes.seconds) * 1000)
        return Load(**json.loads(run(*self.box.client.enter, self.shared / program, *args, limit_ms)))


@dataclass(frozen=True)
class Group:
    work: Callable[[Trial], None]
    needs: Feature
    rounds: int = 1
    timeout_s: int = 180
    default: bool = True
    delayable: bool = False  # whether all its clients run on the clients' machine
    needs_rate: bool = False


@contextmanager
def reporting_failure(what: str) -> Iterator[None]:
    """Reports an exception as a failure of `what`, and continues after the block."""
    try:
        yield
    except Exception as error:
        print(json.dumps(f"{what}: {error}"), flush=True)


def main() -> None:
    system, group, sizes, shared = pickle.load(sys.stdin.buffer)
    await_turn()
    with reporting_failure("start"):
        box = Sandbox()
        trial = Trial(box, sizes, shared)
        if sizes.delay_ms or sizes.rate_mbit:
            separate_clients(box, shared / "wire", sizes.delay_ms, sizes.rate_mbit)
        if sizes.rate_mbit:
            separate_servers(box, NODES, sizes.rate_mbit)
        if sizes.delay_ms:
            trial.record("round trip of the network", "ms", round_trip_ms(box))
        box.spindle = shared / "spindle" if sizes.spinning else None
        system.start(box)
        if Feature.MOUNT in system.features:
            box.write("mnt/warm-up", "Some systems allocate storage at the first write.").unlink()
            trial.barrier()
        run("sync", "--file-system", box.dir)  # or this trial pays for the last one's writes
        box.slow_disks(True)
        with reporting_failure("workload"):
            group.work(trial)


if __name__ == "__main__":
    main()
