"""The `terabytes` group: what one node needs for a generated store, by its size."""
import json
import os
import random
import shutil
import signal
import time
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from statistics import median

from sandbox import Failure, expect, run
from systems import fetch
from trial import UNLIMITED_S, Trial

ROOT = Path(__file__).resolve().parent.parent
INFLATE_SOURCES = ["bench/inflate.c", "node/store/disk/block_rows.c", "common/base/buf.c", "common/base/hash.c",
                   *(f"common/proto/{name}.c" for name in
                     ("record", "block", "links", "ballot", "rename_note", "effect", "keypath", "key_class"))]
PORT = 8090
NAME = "large-node"
N_STARTS = 9
N_READS = 200
PAGE = 4096
MIB = 1 << 20
FILE_MIB = 128
NEVER_S = 86_400


class Node:
    """A cluster of one node, on a generated store."""

    def __init__(self, t: Trial, gib: int, n_files: int) -> None:
        self.t, self.gib = t, gib
        self.label = f"{gib:,} GiB" if gib else f"{n_files:,} small files"
        self.build = (t.box.dir / "kvctl").resolve().parents[1]
        self.data = t.box.dir / f"store-{gib}"
        self.config = t.box.write("large.json", json.dumps({
            "nodes": [{"id": NAME, "addr": f"127.0.0.1:{PORT}"}], "replication_factor": 1}))
        self.start()
        self.stop()
        run(t.box.dir / "inflate", self.data, gib, n_files)
        run("sync", "--file-system", self.data)

    def start(self, lease_s: int = NEVER_S) -> float:
        """Returns the seconds until it is healthy. The first collection begins after the lease time."""
        began = time.perf_counter()
        self.t.box.spawn(NAME, self.build / "node/kvnode", "--config", self.config, "--id", NAME, "--data", self.data,
                         "--block-lease", lease_s)
        while self.t.box.daemons[NAME].poll() is None:
            with suppress(OSError):
                fetch(PORT, "/health")
                return time.perf_counter() - began
            time.sleep(0.002)
        raise Failure(f"the node exited: {(self.t.box.dir / f'{NAME}.log').read_text()[-300:]}")

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        node = self.t.box.daemons.pop(NAME)
        node.send_signal(how)
        node.wait()

    def bytes_read(self, is_counted: Callable[[str], bool]) -> int:
        """Sums over the threads with such a name. Reads from the page cache count too, and those of sockets do not."""
        return sum(int((thread / "io").read_text().split()[1])
                   for thread in Path(f"/proc/{self.t.box.daemons[NAME].pid}/task").iterdir()
                   if is_counted((thread / "comm").read_text().strip()))

    def record(self, row: str, unit: str, value: float) -> None:
        self.t.record(f"{self.label}: {row}", unit, value)


def metric(name: str) -> float:
    with urllib.request.urlopen(f"http://127.0.0.1:{PORT}/metrics", timeout=20) as response:
        return next(float(line.split()[1]) for line in response if line.startswith(f"{name} ".encode()))


def has_settled() -> bool:
    status = fetch(PORT, "/status")
    return "live_keys" in status and metric("kvnode_collections_total") > 0 and all(
        task["state"] == "idle" for task in status["tasks"] if task["name"] == "sweep")


def first_run(node: Node) -> None:
    node.record("database", "MiB", sum(table.stat().st_size for table in node.data.glob("db/*.sst")) / MIB)
    node.start(lease_s=1)
    node.t.box.wait_for("a collection", has_settled, UNLIMITED_S)
    expect(metric("kvnode_blocks_collected_total") == 0, "the collection")
    node.record("peak memory", "MiB", node.t.peak_mib(NAME))
    if node.gib:
        node.record("read by a collection", "MiB", node.bytes_read(lambda name: name == "kv-collect") / MIB)
        node.record("read by a sweep", "MiB", node.bytes_read(lambda name: name == "kv-sweep") / MIB)
    node.stop()


def random_reads(node: Node) -> None:
    def overhead() -> float:
        return node.bytes_read(lambda name: name != "kv-scrub") - metric("kvnode_block_bytes_served_total")

    box, rng = node.t.box, random.Random(1)
    node.start()
    box.start_mount(lambda path: (node.build / "fs/kvfs", node.config, path, "-f"))
    for _ in "warm up", "measure":
        before = overhead()
        for _read in range(N_READS):
            with open(box.mount / f"big/{rng.randrange(node.gib * 1024 // FILE_MIB):06}", "rb") as file:
                page = os.pread(file.fileno(), PAGE, rng.randrange(0, FILE_MIB * MIB, PAGE))
            expect(page == b"x" * PAGE, "a generated file")
    node.record("tables loaded by an open and a random read", "KiB", (overhead() - before) / N_READS / 1024)
    stop_all(node.t)


def restart(node: Node, how: signal.Signals) -> tuple[float, int]:
    took_s, n_bytes = node.start(), node.bytes_read(lambda name: name == "kvnode")
    node.stop(how)
    return took_s, n_bytes


def starts(nodes: list[Node], event: str, how: signal.Signals) -> None:
    """The stores take turns. The first turn only brings about the event."""
    turns = [[restart(node, how) for node in nodes] for _ in range(N_STARTS + 1)][1:]
    for i, node in enumerate(nodes):
        node.record(f"read before it serves, after {event}", "MiB", median(turn[i][1] for turn in turns) / MIB)
    nodes[1].record(f"time to serve after {event}", f"x {nodes[0].label}",
                    median(large[0] / small[0] for small, large in turns))


def stop_all(t: Trial) -> None:
    while t.box.daemons:
        _, daemon = t.box.daemons.popitem()  # the mount first
        daemon.terminate()
        daemon.wait()


def terabytes(t: Trial) -> None:
    stop_all(t)
    run("cc", "-std=gnu23", "-O2", "-D_GNU_SOURCE", "-I.", "-ffunction-sections", "-Wl,--gc-sections",
        "-o", t.box.dir / "inflate", *INFLATE_SOURCES, "-lrocksdb", "-lxxhash", cwd=ROOT)
    small_files = Node(t, 0, t.sizes.keys[-1])
    first_run(small_files)
    shutil.rmtree(small_files.data)
    nodes = [Node(t, gib, 0) for gib in t.sizes.store_gib]
    for node in nodes:
        first_run(node)
        random_reads(node)
    starts(nodes, "a stop", signal.SIGTERM)
    starts(nodes, "a crash", signal.SIGKILL)
