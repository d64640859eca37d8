"""The `clients` group: many clients change one log, one lock, one directory or one key."""
import math
import time
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median

from contended import KEYS, Calls, Directory, Files, Lock, Log, counter_error
from report import counted
from trial import COUNT, Trial, reporting_failure
from workers import End, Worker, call_all, run_workers

CLIENTS = (1, 2, 8, 32)
BUSY_PROCESSES = 4
QUIET_PAUSE_S = 0.05
SETTLE_S = 2  # how long a wrong result may be that of a cache, or of a write that is still on its way
RECHECK_S = 0.5
FAILED_RUNS_MAX = 2
CHECKER = 0  # the number of its mount
SWAP = "one key"


class Tally:
    """What has gone wrong with one shared thing, in all runs. NaN: a run could not be made or checked."""

    def __init__(self, title: str, faults: tuple[str, ...]) -> None:
        self.title, self.faults = title, faults
        self.counts = dict.fromkeys(("failed calls", "hung calls", *faults), 0.0)

    def run(self, t: Trial, row: str, prepare: Callable[[], object], workers: list[Worker],
            check: Callable[[Calls], list[int]]) -> tuple[Calls, bool]:
        """Returns the calls of each worker, or none if prepare() fails, and whether all steps and calls succeeded."""
        calls: Calls = []
        found: dict[str, float] = dict.fromkeys(self.counts, math.nan)
        with reporting_failure(row):
            prepare()
            calls = run_workers(t.box.client, workers, time_box_s(t))
            ends = Counter(call.end for own in calls for call in own)
            found |= {"failed calls": ends[End.FAILED], "hung calls": ends[End.HUNG]}
            for error, count in Counter(call.error for own in calls for call in own if call.error).most_common(3):
                t.note(f"{row}: {counted(count, 'call')}: {error}")
            found |= zip(self.faults, call_all(t.box.client, [partial(settled, partial(check, calls))])[0])
            for fault in filter(found.get, self.faults):
                t.note(f"{row}: {fault}: {found[fault]:,}, after {counted(ends[End.DONE], 'successful call')}")
        for name, count_found in found.items():
            self.counts[name] += count_found
        return calls, not (found["failed calls"] or found["hung calls"] or any(map(math.isnan, found.values())))

    def skip(self) -> None:
        self.counts = dict.fromkeys(self.counts, math.nan)

    def record(self, t: Trial) -> None:
        for name, count in self.counts.items():
            t.record(f"{self.title}: {name}", COUNT, count)


def time_box_s(t: Trial) -> float:
    """Long enough to include what mounts store a second after a call."""
    return max(1.5, 3 * t.sizes.seconds)


def settled(check: Callable[[], list[int]]) -> list[int]:
    deadline = time.monotonic() + SETTLE_S
    while any(faults := check()) and time.monotonic() < deadline:
        time.sleep(RECHECK_S)
    return faults


def record_rate(t: Trial, row: str, calls: Calls) -> None:
    n_done = sum(call.end is End.DONE and call.ended_s <= time_box_s(t) for own in calls for call in own)
    t.record(row, "ops/s", n_done / time_box_s(t) if calls else math.nan)


class Mounts:
    """The clients' mounts, and one more that only checks, and so has cached nothing of the files."""

    def __init__(self, t: Trial) -> None:
        self.t, self.n_runs = t, 0
        self.running: dict[int, Path] = {}
        self.n_failed = 0  # runs in a row that could not begin
        self.tallies = {files: Tally(files.title, files.faults) for files in (Log(), Lock(), Directory())}

    def path(self, n: int) -> Path:
        """Starts that mount unless it runs."""
        if n not in self.running:
            self.running[n] = self.t.box.spawn_mount(f"mount-{self.n_runs}-{n}")
        return self.running[n]

    def are_mounted(self) -> bool:
        """The table of mounts can be read even if one of them hangs."""
        return set(map(str, self.running.values())) <= set(Path("/proc/mounts").read_text().split())

    def kill(self) -> None:
        for path in self.running.values():
            self.t.box.daemons.pop(path.name).kill()
        self.running.clear()

    def run(self, files: Files, row: str, clients: list[tuple[int, float]]) -> Calls:
        """clients: the number of each one's mount, and its pause between calls."""
        def prepare() -> None:
            box.wait_for("the mounts", self.are_mounted)
            call_all(box.client, [partial(files.create, used[0] / name)])
            call_all(box.client, (partial(files.await_creation, path / name) for path in used))

        def check(calls: Calls) -> list[int]:
            files.await_creation(checker / name)
            return files.check(checker / name, calls)

        if self.n_failed == FAILED_RUNS_MAX:
            self.tallies[files].skip()
            return []
        self.n_runs += 1
        box, name, checker = self.t.box, f"run-{self.n_runs}", self.path(CHECKER)
        used = list(dict.fromkeys(self.path(n) for n, _ in clients))
        workers = [Worker(partial(files.change, self.path(n) / name, client), pause_s)
                   for client, (n, pause_s) in enumerate(clients)]
        calls, is_clean = self.tallies[files].run(self.t, row, prepare, workers, check)
        self.n_failed = 0 if calls else self.n_failed + 1
        if not is_clean:  # a mount that hangs or has died would spoil the later runs
            self.kill()
        return calls

    def busy_beside_quiet(self, files: Files) -> None:
        row = f"{files.title}, a quiet mount beside a busy one"
        calls = self.run(files, row, [(2, QUIET_PAUSE_S), *[(1, 0.0)] * BUSY_PROCESSES])
        took_ms = [(call.ended_s - call.began_s) * 1000 for call in calls[0]] if calls else [math.nan]
        self.t.record(f"{row}: p50", "ms", median(took_ms))
        self.t.record(f"{row}: slowest call", "ms", max(took_ms))

    def measure(self) -> None:
        """Mounts are added as they are needed, since even idle ones may cost the servers something."""
        for count in CLIENTS:
            for files in self.tallies:
                row = f"{files.title}, {counted(count, 'mount')}"
                record_rate(self.t, row, self.run(files, row, [(n, 0) for n in range(1, count + 1)]))
            for files in self.tallies if count == 1 else []:
                if not isinstance(files, Directory):
                    self.busy_beside_quiet(files)
        for tally in self.tallies.values():
            tally.record(self.t)


def compare_and_swap(t: Trial, protocol: str) -> None:
    def measure(count: int) -> None:
        # Each process that uses a Key opens a connection of its own.
        keys = [KEYS[protocol](t.box.ports[n % len(t.box.ports)], f"counter-{count}") for n in range(count)]
        row = f"{SWAP}, compare-and-swap, {counted(count, 'connection')}"
        calls, _ = tally.run(t, row, partial(call_all, t.box.client, [partial(keys[0].swap, None, 0)]),
                             [Worker(key.increment) for key in keys],
                             lambda made: [counter_error(keys[0].read()[0], made)])
        record_rate(t, row, calls)

    tally = Tally(SWAP, Lock.faults)
    for count in CLIENTS:
        measure(count)
    tally.record(t)


def clients(t: Trial) -> None:
    """The key comes first, while only one mount follows its changes."""
    if t.box.endpoint:
        compare_and_swap(t, t.box.endpoint[0])
    if t.box.mount_command:
        Mounts(t).measure()
