"""events.py - what happens to the applications. An event is a context manager and a row in EVENTS."""
import contextlib
import dataclasses
import fcntl
import itertools
import os
import random
import time

from failures import restarts
from contract import Kind
from kvctl import kvctl
from kvtest import Threads, eq, meanwhile, wait_until
from clusters.networked import CLIENT

# The mounts have the default timeout of 5 s and the default lock lease of 15 s.
SHORT_S = 7
LONG_S = float(os.environ.get("APPS_OUTAGE_SECONDS", 20))
N_RESTARTS = int(os.environ.get("APPS_RESTARTS", 10))
CRASH_PAUSES_S = 0, 0.1, 0.3, 1, 7  # some hit the applications' recovery, and some outlast the lock lease
UNFLUSHED_S = 0.5  # the work between a barrier and the next crash
REVIVE_INTERVAL_S = 0.1
MAJORITY = 1, 2
SIGNAL_INTERVAL_S = 0.02
SLOW_LINK_MBIT = 20
BULK_BYTES = 20 << 20  # more than the slow link carries within the timeout
FREE_WHEN_FULL = 24 << 20  # less than a node's reserve


@contextlib.contextmanager
def frozen_nodes(scenario):
    for i in MAJORITY:
        scenario.cluster.sigstop(i)
    yield
    for i in MAJORITY:
        scenario.cluster.sigcont(i)


@contextlib.contextmanager
def killed_nodes(scenario):
    scenario.cluster.kill9()
    yield
    scenario.cluster.start()


@contextlib.contextmanager
def isolated(scenario, names):
    pairs = [pair for pair in itertools.permutations(scenario.cluster.machines.all, 2) if set(pair) & set(names)]
    scenario.cluster.machines.lose(pairs)
    yield
    scenario.cluster.machines.restore(pairs)


def dropped_packets(scenario):
    return isolated(scenario, [f"node-{i}" for i in MAJORITY])


def partitioned_mount(scenario):
    return isolated(scenario, [CLIENT])


@contextlib.contextmanager
def locks_taken(scenario):
    def take(i):
        with open(paths[i], "r+b") as file:
            fcntl.lockf(file, fcntl.LOCK_EX)
            fcntl.flock(file, fcntl.LOCK_EX)

    other = scenario.cluster.mount("other")
    paths = [other.path / scenario.key_of(worker.application.directory / worker.application.lock_file)
             for worker in scenario.workers.values() if worker.application.lock_file]
    with partitioned_mount(scenario):
        if paths:
            Threads(len(paths), take).join()  # waits for the lease to end
        yield


@contextlib.contextmanager
def slow_link(scenario):
    """The applications share the mount's link with a large copy."""
    def copy(_):
        with open(scenario.mount.path / "bulk", "wb") as file:
            file.write(data)
            file.flush()
            os.fsync(file)

    data = os.urandom(BULK_BYTES)
    scenario.cluster.machines.limit(CLIENT, SLOW_LINK_MBIT)
    copying = Threads(1, copy)
    yield
    copying.join()
    scenario.cluster.machines.unlimit(CLIENT)
    eq(scenario.cluster.http("GET", "/kv/bulk").body, data)


def wait_refused(scenario, fill=lambda: None):
    def is_refused():
        fill()
        path = f"/kv/{scenario.key_of(scenario.root)}/probe-{time.time_ns()}"
        return scenario.cluster.http("PUT", path, os.urandom(4096)).status == 507

    wait_until(is_refused, 30, "the cluster refuses new data", interval_s=0.2)


@contextlib.contextmanager
def full_quota(scenario):
    prefix = f"{scenario.key_of(scenario.root)}/"
    kvctl(scenario.cluster, "quota", "set", prefix, "--bytes=1")
    wait_refused(scenario)
    yield
    kvctl(scenario.cluster, "quota", "set", prefix, "--bytes=1T")


@contextlib.contextmanager
def full_disks(scenario):
    def shrink():
        """It is repeated, since a node that runs out of space collects garbage and gives up its reserve file."""
        for i in cluster.nodes():
            cluster.shrink_disk(i, FREE_WHEN_FULL)

    cluster = scenario.cluster
    wait_refused(scenario, shrink)
    yield
    for i in cluster.nodes():
        cluster.resize_disk(i)


def handled_signals(scenario):
    def reload_all(*_):
        for worker in scenario.workers.values():
            worker.reload()
        time.sleep(SIGNAL_INTERVAL_S)

    return meanwhile(1, reload_all)


@contextlib.contextmanager
def signals_in_outage(scenario):
    with frozen_nodes(scenario), handled_signals(scenario):
        yield


@contextlib.contextmanager
def reloads(scenario, times=N_RESTARTS):
    """A reload may be refused while a long call is under way, but not for good."""
    def has_reloaded():
        done = restarts.try_reload(scenario.mount)
        print(done.stderr, end="")
        return done.returncode == 0

    for _ in range(times):
        wait_until(has_reloaded, restarts.LIMIT_S, "a reload succeeds")
        time.sleep(0.2)
    counts = scenario.mount.status()["restart"]
    assert (counts["n_reloads"], counts["n_crashes"]) == (times, 0)
    yield


@contextlib.contextmanager
def crashes(scenario):
    """Where recovery is ruled out, an operator mounts again."""
    def work_for(seconds):
        for _ in range(round(seconds / REVIVE_INTERVAL_S)):
            time.sleep(REVIVE_INTERVAL_S)
            for worker in scenario.workers.values():
                worker.revive()

    mount = scenario.mount
    scenario.flush()
    for pause_s in random.Random(1).choices(CRASH_PAUSES_S, k=N_RESTARTS):
        if not restarts.crash(mount):
            assert "writebehind" in mount.options, mount.log()[-500:]
            mount.kill9()
            mount.start()
        scenario.note_crash()
        if pause_s > UNFLUSHED_S:
            work_for(pause_s - UNFLUSHED_S)
            scenario.flush()
        work_for(min(pause_s, UNFLUSHED_S))
    yield


@dataclasses.dataclass(frozen=True)
class Event:
    happen: object  # takes the scenario, and returns the context manager
    kind: Kind
    seconds: float = SHORT_S
    options: tuple = ()  # of the mount, beside those of the mode


OUTAGES = {"frozen": frozen_nodes, "killed": killed_nodes, "dropped": dropped_packets, "partition": partitioned_mount}
EVENTS = {
    **{f"{name}_short": Event(outage, Kind.OUTAGE) for name, outage in OUTAGES.items()},
    **{f"{name}_long": Event(outage, Kind.OUTAGE, LONG_S) for name, outage in OUTAGES.items()},
    "locks_taken": Event(locks_taken, Kind.LOCKS_TAKEN),
    "slow_link": Event(slow_link, Kind.HARMLESS),
    "full_quota": Event(full_quota, Kind.NO_SPACE),
    "full_disks": Event(full_disks, Kind.NO_SPACE),
    "full_disks_long": Event(full_disks, Kind.NO_SPACE, LONG_S),
    "signals": Event(handled_signals, Kind.HARMLESS),
    "reload_in_outage": Event(signals_in_outage, Kind.OUTAGE),
    "worker_reloads": Event(reloads, Kind.HARMLESS, 0, ("restart",)),
    "worker_crashes": Event(crashes, Kind.CRASH, 0, ("restart", "lock_lease=4")),
}
