"""The same work in a mount of 3, 12 and 24 nodes with three copies, as ratios to 3 nodes."""
import json
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from sandbox import run
from source_tree import GIT_COMMIT, UNTAR, pack_tree
from systems import fetch
from trial import Trial

SIZES = (3, 12, 24)
N_REREADS = 15  # one pass takes a fraction of a second


@dataclass(frozen=True)
class Figures:
    rereads_per_s: float
    git_s: float
    git_messages: float


def metric(mount: Path, name: str) -> float:
    text = (mount / ".kvfs/metrics").read_text()
    return sum(map(float, re.findall(rf"^{name}\S* (\S+)", text, re.MULTILINE)))


def program(t: Trial, daemon: str) -> str:
    command = t.box.daemons[daemon].args
    assert isinstance(command, list)
    return str(command[0])


def first_port(size: int) -> int:
    return 9000 + 100 * size


@contextmanager
def mounted_cluster(t: Trial, size: int, n_replicas: int = 3) -> Iterator[Path]:
    ports = {f"ring-{size}-{n}": first_port(size) + n for n in range(size)}
    config = t.box.write(f"ring-{size}.json", json.dumps({
        "nodes": [{"id": name, "addr": f"127.0.0.1:{port}"} for name, port in ports.items()],
        "replication_factor": n_replicas,
        "hash": "fnv1a-mix",
    }))
    mount = t.box.mkdir(f"ring-{size}")
    for name in ports:
        t.box.spawn(name, program(t, "node-1"), "--config", config, "--id", name, "--data", t.box.dir / name)
    t.box.wait_for("connected nodes", lambda: all(
        node["alive"] and "cluster_id" in node for port in ports.values() for node in fetch(port, "/status")["nodes"]))
    t.box.spawn(mount.name, program(t, "mount"), config, mount, "-f")
    t.box.wait_for("the change feed", lambda: metric(mount, "kvfs_feed_nodes") == size)
    run("sync", "--file-system", t.box.dir)
    yield mount
    for name in (mount.name, *ports):
        t.box.daemons[name].terminate()
        t.box.daemons.pop(name).wait()


def measure(t: Trial, mount: Path) -> Figures:
    (mount / "small").mkdir()
    count = t.sizes.files
    for operation in ("create", "overwrite", "read"):
        count = t.load("fsbench", mount / "small", operation, 1, count).count
    rate = median(t.load("fsbench", mount / "small", "read", 1, count).rate for _ in range(N_REREADS))
    run("sh", "-c", UNTAR, cwd=mount)
    sent, began = metric(mount, "kvfs_peer_requests_total"), time.perf_counter()
    run("sh", "-c", GIT_COMMIT, cwd=mount)
    return Figures(rate, time.perf_counter() - began, metric(mount, "kvfs_peer_requests_total") - sent)


def ring_size(t: Trial) -> None:
    pack_tree(t)
    figures = {}
    for size in SIZES:
        with mounted_cluster(t, size) as mount:
            figures[size] = measure(t, mount)
    base = figures.pop(SIZES[0])
    t.record("read again, 3 nodes", "ops/s", base.rereads_per_s)
    t.record("git add + commit, 3 nodes", "ms", 1000 * base.git_s)
    for size, f in figures.items():
        t.record(f"read again, {size} nodes: rate", "x 3 nodes", f.rereads_per_s / base.rereads_per_s)
        t.record(f"git add + commit, {size} nodes: time", "x 3 nodes", f.git_s / base.git_s)
        t.record(f"git add + commit, {size} nodes: messages", "x 3 nodes", f.git_messages / base.git_messages)
