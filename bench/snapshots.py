"""What snapshots cost: the pause of a cut, the time and space of a snapshot, and keeping thirty."""
import json
import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median

from ring_size import first_port, mounted_cluster
from sandbox import Failure, run
from systems import NODES
from trial import Trial

N_KEPT = 30
N_TURNS = 7
FILE_SIZES = (0, 20, 1000, 10_000, 60_000, 200_000)


def kvctl(t: Trial, *args: object, config: str = "cluster.json") -> tuple[object, ...]:
    return t.box.dir / "kvctl", "--config", t.box.dir / config, "--json", *args


def store_bytes(t: Trial) -> int:
    """The files' lengths, so that the log counts in full and nothing is compressed yet."""
    return sum(path.stat().st_size for n in NODES for path in (t.box.dir / f"node-{n}").rglob("*"))


def space(t: Trial) -> None:
    for n in range(t.sizes.tree_files):
        path = t.box.mkdir(f"tree/directory-{n // 50}") / f"file-{n}.dat"
        path.write_bytes(os.urandom(FILE_SIZES[n % len(FILE_SIZES)]))
    run("cp", "-a", t.box.dir / "tree", t.box.mount)
    run(*kvctl(t, "snapshot", "create", "first-tree", "--prefix=tree/"))
    before = store_bytes(t)
    n_keys = json.loads(run(*kvctl(t, "snapshot", "create", "second-tree", "--prefix=tree/")))["keys"]
    t.record("second snapshot of a tree: space", "B a key and replica",
             (store_bytes(t) - before) / n_keys / len(NODES))


def keeping(t: Trial) -> None:
    """Compares with a second cluster, in turns, so that both see the same machine."""
    def rates(port: int, mount: Path) -> dict[str, float]:
        return {**{method: t.load("kvbench", "kvnode", port, method, n_keys, 8, 10_000_000).rate
                   for method in ("PUT", "GET")},
                **{name: t.load("fsbench", mount / "files", name, 8, t.sizes.files).rate
                   for name in ("overwrite", "read")}}

    n_keys = t.sizes.keys[0]
    with mounted_cluster(t, 3) as mount:
        assert t.box.endpoint
        sides = (t.box.endpoint[1], t.box.mount), (first_port(3), mount)
        for port, root in sides:
            (root / "files").mkdir()
            t.load("fsbench", root / "files", "overwrite", 8, t.sizes.files, seconds=60)
            t.load("kvbench", "kvnode", port, "PUT", n_keys, 96, n_keys, seconds=60)
        for n in range(N_KEPT):
            run(*kvctl(t, "snapshot", "create", f"kept-{n}", config="ring-3.json"))
        time.sleep(t.sizes.quiet_s / 18)  # for compaction to end
        turns = [{side: rates(*side) for side in sides[::1 if n % 2 else -1]} for n in range(N_TURNS)]
    for name in turns[0][sides[0]]:
        t.record(f"{N_KEPT} snapshots of {n_keys:,} keys: {name}, time", "x none",
                 median(turn[sides[0]][name] / turn[sides[1]][name] for turn in turns))


def slowest_write_ms(t: Trial, meanwhile: Callable[[], object]) -> float:
    """kvbench fails if a write does."""
    assert t.box.endpoint
    with ThreadPoolExecutor(1) as pool:
        writes = pool.submit(t.load, "kvbench", *t.box.endpoint, "PUT", t.sizes.keys[0], 8, 10_000_000,
                             seconds=2 * t.sizes.seconds)
        while not writes.done():
            time.sleep(0.1)
            meanwhile()
    return writes.result().max_ms


def pausing(t: Trial) -> None:
    cut = partial(run, *kvctl(t, "backup", "--prefix=nothing/", t.box.dir / "empty.tar"))
    usual, cutting = zip(*((slowest_write_ms(t, lambda: None), slowest_write_ms(t, cut)) for _ in range(3)))
    t.record("slowest write", "ms", max(usual))
    t.record("slowest write, with up to 10 cuts a second", "ms", max(cutting))


def timed(t: Trial, n_keys: int, *args: object) -> tuple[float, int]:
    """Returns the seconds and the peak memory of a kvctl command on kvbench's keys."""
    run("sync", "--file-system", t.box.dir)
    began = time.perf_counter()
    report = run("time", "-f", "%M", "-o", t.box.dir / "peak", *kvctl(t, *args, "--prefix=0"))
    seconds = time.perf_counter() - began
    if json.loads(report)["keys"] != n_keys:
        raise Failure(f"wrong number of keys in {report}")
    return seconds, int((t.box.dir / "peak").read_text())


def taking(t: Trial) -> None:
    few, many = t.sizes.keys[0], 10 * t.sizes.keys[0]
    _, peak_of_few = timed(t, few, "snapshot", "create", "few")
    t.fill(many)
    for which in "first", "second":
        backup_s, _ = timed(t, many, "backup", t.box.dir / "keys.tar")
        seconds, peak = timed(t, many, "snapshot", "create", which)
        row = f"{which} snapshot of {many:,} keys"
        t.record(row, "s", seconds)
        t.record(f"{row}: time", "x backup", seconds / backup_s)
        t.record(f"{row}: peak memory", f"x {few:,} keys", peak / peak_of_few)


def snapshots(t: Trial) -> None:
    keeping(t)
    pausing(t)
    space(t)
    taking(t)
