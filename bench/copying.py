"""How fast a node copies keys in bulk: catching up, recovering from a lost disk, and joining."""
import os
import shutil
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import median
from typing import Any
from urllib.request import urlopen

from sandbox import Failure, run
from systems import NODES, fetch
from trial import Trial

MIB = 1 << 20
N_FILES = 4
N_SNAPSHOTS = 31
QUIET_S = 2.5  # until no node counts as busy


def repair(node: int) -> Any:
    return fetch(8080 + node, "/status")["repair"]


def wait_until(ready: Callable[[], object]) -> None:
    while True:
        with suppress(OSError):
            if ready():
                return
        time.sleep(0.05)


def cpu_seconds(t: Trial) -> float:
    stats = (Path(f"/proc/{daemon.pid}/stat").read_text().split()
             for name, daemon in t.box.daemons.items() if name.startswith("node"))
    return sum(int(stat[13]) + int(stat[14]) for stat in stats) / os.sysconf("SC_CLK_TCK")


@contextmanager
def timed(t: Trial, row: str, amount: int, unit: str) -> Iterator[None]:
    run("sync", "--file-system", t.box.dir)
    time.sleep(QUIET_S)
    cpu, began = cpu_seconds(t), time.perf_counter()
    yield
    t.record(f"{row}, {amount:,} {unit}", f"{unit}/s", amount / (time.perf_counter() - began))
    t.record(f"{row}, {amount:,} {unit}: CPU of all nodes", "µs each",
             (cpu_seconds(t) - cpu) * 1e6 / amount)


def kill_third(t: Trial, *, wipe: bool) -> None:
    daemon = t.box.daemons.pop("node-3")
    daemon.kill()
    daemon.wait()
    if wipe:
        shutil.rmtree(t.box.dir / "node-3")


def start(t: Trial, node: int, *options: str) -> None:
    command = t.box.daemons["node-1"].args
    assert isinstance(command, list)
    name = f"node-{node}"
    t.box.spawn(name, *(word.replace("node-1", name) for word in command), *options)


def recover(t: Trial) -> None:
    start(t, 3)
    wait_until(lambda: not repair(3)["recovering"])


def recover_under_load(t: Trial, what: str) -> None:
    def p99() -> float:
        return t.kvbench("PUT", 1, 100).p99_ms

    normal = median(p99() for _ in range(3))
    kill_third(t, wipe=True)
    with ThreadPoolExecutor(1) as pool:
        began, recovery = time.perf_counter(), pool.submit(recover, t)
        during = [p99()]
        while not recovery.done():
            during.append(p99())
    t.record(f"recovery of {what} under load: PUT p99", "x normal", median(during) / normal)
    t.record(f"recovery of {what} under load: time", "s", time.perf_counter() - began)


def measure(t: Trial, write: Callable[[], None], keys: int, amount: int, unit: str) -> None:
    kill_third(t, wipe=False)
    write()
    with timed(t, "catching up", amount, unit):
        start(t, 3)
        wait_until(lambda: sum(repair(n)["mended"] for n in NODES) >= keys)
    kill_third(t, wipe=True)
    with timed(t, "recovery", amount, unit):
        recover(t)
    recover_under_load(t, f"{amount:,} {unit}")
    if "keys_copied" not in repair(1):
        return  # this version cannot change its ring
    kvctl = t.box.dir / "kvctl", "--config", t.box.dir / "cluster.json"
    run(*kvctl, "ring", "set", "hash=fnv1a-mix")
    start(t, 4, "--join", "127.0.0.1:8084")
    t.box.wait_for_port(8084)
    with ThreadPoolExecutor(1) as pool, timed(t, "migration", amount, unit):
        # With this weight, the new node is a replica of practically every key.
        change = pool.submit(run, *kvctl, "node", "add", "node-4=127.0.0.1:8084,weight=100")
        wait_until(lambda: change.done() or " migrated " in (t.box.dir / "node-4.log").read_text())
    change.result()
    if repair(4)["keys_copied"] < 0.99 * keys:
        raise Failure("the new node lacks keys")


def copy_small(t: Trial) -> None:
    count = 100 * t.sizes.files
    measure(t, lambda: t.fill(count), count, count, "keys")


def copy_large(t: Trial) -> None:
    def write() -> None:
        for n in range(N_FILES):
            with open(t.box.mount / f"large-{n}", "wb") as file:
                file.writelines(os.urandom(MIB) for _ in range(mib))

    mib = t.sizes.large_mib[1]
    measure(t, write, N_FILES, N_FILES * mib, "MiB")


def recover_with_snapshots(t: Trial, n_files: int, size: int) -> None:
    def cost() -> tuple[float, float]:
        kill_third(t, wipe=True)
        run("sync", "--file-system", t.box.dir)
        time.sleep(QUIET_S)
        before, began = served(1) + served(2), time.perf_counter()
        recover(t)
        return time.perf_counter() - began, sum(map(served, NODES)) - before

    def served(node: int) -> float:
        with urlopen(f"http://127.0.0.1:{8080 + node}/metrics") as response:
            return sum(float(line.split()[-1]) for line in response
                       if line.startswith(b'kvfs_http_sent_bytes_total{route="replica"'))

    for n in range(n_files):
        (t.box.mount / f"file-{n}").write_bytes(os.urandom(size))
    plain_s, _ = cost()
    for n in range(N_SNAPSHOTS):
        run(t.box.dir / "kvctl", "--config", t.box.dir / "cluster.json", "snapshot", "create", f"s{n}")
    seconds, n_read = cost()
    row = f"recovery of {n_files:,} files of {size >> 10:,} KiB with {N_SNAPSHOTS} snapshots"
    t.record(f"{row}: time", "x without", seconds / plain_s)
    t.record(f"{row}: read", "x data", n_read / (n_files * size))


def snapshots_small(t: Trial) -> None:
    recover_with_snapshots(t, 4 * t.sizes.files, 32 << 10)


def snapshots_large(t: Trial) -> None:
    recover_with_snapshots(t, t.sizes.files // 4, 4 * MIB)
