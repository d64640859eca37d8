"""What parity saves and costs, as ratios to whole copies of the same run."""
import json
import os
import random
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

from ring_size import mounted_cluster
from sandbox import expect, run
from snapshots import kvctl
from trial import Trial

MIB, PAGE, BLOCK = 1 << 20, 4096, 32768
N_TURNS = 5
FULL_PART = 0.85

Work = Callable[[Trial, Path], None]


def settle(t: Trial, config: str = "cluster.json") -> None:
    """Shards all that is stored, and keeps what follows whole."""
    run(*kvctl(t, "parity", "on", "--after", "0s", config=config))
    run(*kvctl(t, "wait", "repaired", "parity", config=config))
    run(*kvctl(t, "parity", "on", "--after", "1d", config=config))


def write(path: Path, mib: int) -> None:
    data = os.urandom(MIB)
    with open(path, "wb") as output:
        output.writelines(data for _ in range(mib))


def processor_s(t: Trial) -> float:
    """Of the nodes and the mount, by their own clocks."""
    return sum(time.clock_gettime(~daemon.pid << 3 | 2) for name, daemon in t.box.daemons.items()
               if name.startswith(("node-", "mount")))


def measure(t: Trial, work: Work, name: str) -> tuple[float, float]:
    t.box.remount()
    began, used = time.perf_counter(), processor_s(t)
    work(t, t.box.mount / name)
    return time.perf_counter() - began, processor_s(t) - used


def compare(t: Trial, row: str, work: Work) -> None:
    turns = [{name: measure(t, work, name) for name in ("sharded", "whole")[::1 if n % 2 else -1]}
             for n in range(N_TURNS)]
    for i, what in enumerate(("time", "processor time")):
        t.record(f"{row}: {what}", "x whole", median(turn["sharded"][i] / turn["whole"][i] for turn in turns))


def stream(_: Trial, path: Path) -> None:
    with open(path, "rb", buffering=0) as source:
        first = source.read(MIB)
        while part := source.read(MIB):
            expect(part == first, "the stream")


def offsets(t: Trial, path: Path) -> list[int]:
    return random.sample(range(0, path.stat().st_size, BLOCK), 2 * t.sizes.files)


def read_pages(t: Trial, path: Path) -> None:
    with open(path, "rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        for at in offsets(t, path):
            expect(len(os.pread(file.fileno(), PAGE, at)) == PAGE, "a page")


def write_pages(t: Trial, path: Path) -> None:
    with open(path, "r+b", buffering=0) as file:
        for at in offsets(t, path)[:t.sizes.files // 2]:
            os.pwrite(file.fileno(), os.urandom(2 * PAGE), at)
            os.fdatasync(file.fileno())


def make_pair(t: Trial, mib: int) -> None:
    with t.unlimited():
        write(t.box.mount / "sharded", mib)
        settle(t)
        write(t.box.mount / "whole", mib)
        run(*kvctl(t, "wait", "repaired"))


def parity_streams(t: Trial) -> None:
    make_pair(t, min(128, max(t.sizes.large_mib)))
    compare(t, "stream", stream)
    t.box.daemons.pop("node-3").kill()
    compare(t, "stream, a node dead", stream)


def disk_use(t: Trial, nodes: str) -> int:
    """Of the packs and the database's tables. Its log and the reserve do not grow with the data."""
    return sum(path.stat().st_blocks * 512 for pattern in ("values/*/*", "db/*.sst")
               for path in t.box.dir.glob(f"{nodes}?/{pattern}"))


def parity(t: Trial) -> None:
    mib = 256
    with mounted_cluster(t, 4, n_replicas=4) as mount:
        write(mount / "file", mib)
        settle(t, "ring-4.json")
    t.record("disk, four nodes", "x its size", disk_use(t, "ring-4-") / (mib * MIB))
    make_pair(t, mib)
    t.record("disk, three nodes", "x its size", disk_use(t, "node-") / (mib * MIB) - 3)
    compare(t, "stream", stream)
    compare(t, "random 4 KiB read", read_pages)
    compare(t, "8 KiB write, synced", write_pages)


def replace_disk(t: Trial, needed: int) -> float:
    """The new disk is in memory, and as small as FULL_PART allows."""
    node = t.box.daemons.pop("node-3")
    assert isinstance(node.args, list)
    node.kill()
    node.wait()
    run("mount", "--no-mtab", "-t", "tmpfs", "-o", f"size={round(needed / FULL_PART)}", "none", t.box.dir / "node-3")
    began = time.perf_counter()
    t.box.spawn("node-3", *node.args)
    run(*kvctl(t, "wait", "repaired"))
    return time.perf_counter() - began


def sharding_s(t: Trial, name: str, mib: int) -> float:
    write(t.box.mount / name, mib)
    run(*kvctl(t, "wait", "repaired"))
    used = processor_s(t)
    settle(t)
    return processor_s(t) - used


def parity_repair(t: Trial) -> None:
    unit = max(t.sizes.large_mib) // 8
    sharding_s(t, "first", unit)
    small_s = median(sharding_s(t, f"early-{n}", unit // 4) for n in range(3))
    sharding_s(t, "bulk", 14 * unit)
    large_s = median(sharding_s(t, f"late-{n}", unit // 4) for n in range(3))
    t.record("sharding new data in ten times the store: processor time", "x", large_s / small_s)
    shard_bytes = json.loads(run(*kvctl(t, "parity")))["shard_bytes"] // 3
    sharded_s = replace_disk(t, shard_bytes)
    run("mount", "--no-mtab", "-o", f"remount,size={4 * shard_bytes}", t.box.dir / "node-3")
    run(*kvctl(t, "parity", "off"))
    run(*kvctl(t, "wait", "parity"))
    t.record("replacing a disk: time", "x whole", sharded_s / replace_disk(t, 2 * shard_bytes))
