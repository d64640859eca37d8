"""What the trash costs: work that destroys, with the trash on and off; kvctl undo; a node's memory."""
import json
import math
import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from postgres import copy_tree, install, pgbench, start_server, stop_server
from ring_size import first_port, mounted_cluster
from sandbox import expect, run
from snapshots import kvctl
from systems import fetch
from trees import check_copy, make_source, rate
from trial import UNLIMITED_S, Trial
from unpack import FILES_PER_DIRECTORY

N_TURNS = 7
N_THREADS = 8
COLD_SIZE = 60 << 10

Rates = dict[str, float]


@dataclass(frozen=True)
class Side:
    """One of two clusters."""
    port: int
    mount: Path
    config: str
    nodes: str  # how the names of their daemons and directories begin


def is_copying(side: Side) -> bool:
    return any(task["name"] == "trash-copy" and task["state"] != "idle"
               for port in range(side.port, side.port + 3) for task in fetch(port, "/status")["tasks"])


def take_turn(t: Trial, side: Side, work: Callable[[Trial, Side, int], Rates], n: int) -> Rates:
    """The nodes' later copying must not fall into the other side's turn."""
    rates = work(t, side, n)
    while is_copying(side):
        time.sleep(0.1)
    return rates


def compare(t: Trial, on: Side, off: Side, work: Callable[[Trial, Side, int], Rates]) -> None:
    """Takes turns, so that both see the same machine."""
    turns = [{side: take_turn(t, side, work, n) for side in (on, off)[::1 if n % 2 else -1]} for n in range(N_TURNS)]
    for row in turns[0][on]:
        t.record(f"{row}: time", "x trash off", median(turn[off][row] / turn[on][row] for turn in turns))


def files(t: Trial, side: Side, turn: int) -> Rates:
    """Each turn has new names, since the trash skips the removals of a busy one."""
    (directory := side.mount / f"files-{turn}").mkdir()
    rates = {name: t.load("fsbench", directory, name, 1, t.sizes.files, seconds=UNLIMITED_S).rate
             for name in ("create", "overwrite", "rename", "unlink")}
    return {name: rates[name] for name in ("overwrite", "unlink")}


def put(t: Trial, side: Side, _: int) -> Rates:
    """Deleting the keys in between keeps them from counting as busy."""
    def load(method: str) -> float:
        count = t.sizes.keys[0] // 2
        return t.load("kvbench", "kvnode", side.port, method, count, N_THREADS, count, seconds=UNLIMITED_S).rate

    load("PUT")
    return {"PUT over a key": load("PUT"), "DELETE": load("DELETE")}


def make_tree(t: Trial, top: Path, size: int) -> None:
    def write(n: int) -> None:
        (top / f"{n // FILES_PER_DIRECTORY}/{n}").write_bytes(os.urandom(size))

    for n in range(math.ceil(t.sizes.tree_files / FILES_PER_DIRECTORY)):
        (top / str(n)).mkdir(parents=True)
    with ThreadPoolExecutor(N_THREADS) as pool:
        list(pool.map(write, range(t.sizes.tree_files)))


def remove_small(t: Trial, side: Side, turn: int) -> Rates:
    make_tree(t, side.mount / f"small-{turn}", 1000)
    return {"rm -r": rate(t, t.sizes.tree_files, "rm", "-r", side.mount / f"small-{turn}")[0]}


def make_cold(t: Trial, side: Side) -> None:
    """Leaves the values neither in the nodes' memory nor in the page cache."""
    for turn in range(N_TURNS):
        make_tree(t, side.mount / f"cold-{turn}", COLD_SIZE)
    for name in [name for name in t.box.daemons if name.startswith(side.nodes)]:
        daemon = t.box.daemons.pop(name)
        daemon.terminate()
        daemon.wait()
        assert isinstance(daemon.args, list)
        t.box.spawn(name, *daemon.args)
        run(*kvctl(t, "wait", "started", config=side.config))
    run(*kvctl(t, "wait", "repaired", config=side.config))


def remove_cold(t: Trial, side: Side, turn: int) -> Rates:
    run("sync", "--file-system", t.box.dir)
    for path in t.box.dir.glob(f"{side.nodes}*/**/*"):
        with suppress(FileNotFoundError, IsADirectoryError), open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return {"rm -r of cold 60 KiB files": rate(t, t.sizes.tree_files, "rm", "-r", side.mount / f"cold-{turn}")[0]}


def transactions(t: Trial, side: Side, _: int) -> Rates:
    start_server(t, side.mount / "pg")
    per_s, _ = pgbench(1, math.ceil(3 * t.sizes.seconds))
    stop_server(t)
    return {"pgbench -N, 1 client": per_s}


def trash(t: Trial) -> None:
    assert t.box.endpoint
    on = Side(t.box.endpoint[1], t.box.mount, "cluster.json", "node-")
    with mounted_cluster(t, 3) as mount:
        off = Side(first_port(3), mount, "ring-3.json", "ring-3-")
        run(*kvctl(t, "trash", "off", config=off.config))
        for work in files, put, remove_small:
            compare(t, on, off, work)
        make_cold(t, on)
        make_cold(t, off)
        compare(t, on, off, remove_cold)
        copy_tree(install(t, with_tables=True), off.mount / "pg")
        compare(t, on, off, transactions)


def trash_undo(t: Trial) -> None:
    count, peak = t.sizes.unpacked_files[1], t.box.dir / "peak"
    copied_per_s, report = rate(t, count, *kvctl(t, "copy", make_source(t, count), "copy"))
    run(*kvctl(t, "remove", "copy", "--yes"))
    undone_per_s, undone = rate(t, count, "time", "-f", "%M", "-o", peak, *kvctl(t, "undo", "copy"))
    expect(json.loads(undone)["created"] == json.loads(report)["keys"], "the keys of kvctl undo")
    check_copy(t.box.mount / "copy", count)
    t.record(f"undo of {count:,} files", "files/s", undone_per_s)
    t.record(f"undo of {count:,} files: time", "x kvctl copy", copied_per_s / undone_per_s)
    t.record(f"undo of {count:,} files: peak memory", "MiB", int(peak.read_text()) / 1024)


def trash_memory(t: Trial) -> None:
    count = t.sizes.keys[-1]
    t.fill(count)
    without = t.peak_mib("node")
    t.fill(count)
    t.record(f"peak memory of a node with {count:,} keys", "MiB", without)
    t.record(f"peak memory of a node with {count:,} keys and as many entries", "MiB", t.peak_mib("node"))
