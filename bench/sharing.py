"""The groups `sharing` and `delegations`: two machines on one tree, and what delegations cost others."""
import json
import os
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

from projects import write_c_project
from sandbox import Failure, expect, run
from source_tree import GIT_COMMIT, UNTAR, pack_tree
from trial import Trial

N_RECALLS = 21
N_BUSY_RECALLS = 5
N_TURNS = 9
N_DELEGATIONS = 32
WARMING_FILES = 30
POLL_S = 0.005


def n_held(mount: Path) -> int:
    return len(json.loads((mount / ".kvfs/status").read_text())["write_behind"]["delegations"])


def n_recalls(mount: Path) -> int:
    return int(re.findall(r"^kvfs_delegations_recalled_total (\d+)", (mount / ".kvfs/metrics").read_text(), re.M)[0])


def work_in(directory: Path) -> Path:
    """Fills a new directory until a write-behind mount would hold it. Returns the last file."""
    directory.mkdir()
    for n in range(WARMING_FILES):
        (directory / str(n)).write_text(directory.name)
    return directory / str(n)


def two_machines(t: Trial, second: Path) -> None:
    def work(own: Path, other: Path) -> None:
        own.mkdir()
        run("git", "clone", "-q", t.box.dir / "origin/linux", own / "project")
        run("make", "-C", own / "project/program")
        t.barrier(own.parent)

    def read(own: Path, other: Path) -> None:
        run("diff", "-r", "-x", ".git", own / "project", other / "project")

    def remove(own: Path, other: Path) -> None:
        run("rm", "-r", own)
        t.barrier(own.parent)

    pack_tree(t)
    run("sh", "-c", UNTAR, cwd=t.box.mkdir("origin"))
    write_c_project(t, "origin/linux/program")
    run("sh", "-c", GIT_COMMIT, cwd=t.box.dir / "origin")
    sides = (t.box.mount / "a", second / "b"), (t.box.mount / "b", second / "a")
    for _ in range(t.sizes.slices):
        took_ms = {}
        for name, step in (("clone and build", work), ("read each other's", read), ("remove", remove)):
            began = time.perf_counter()
            with ThreadPoolExecutor(2) as pool:
                list(pool.map(step, *sides))
            took_ms[name] = (time.perf_counter() - began) * 1000
        for name, ms in {**took_ms, "in all": sum(took_ms.values())}.items():
            t.record(f"two machines: {name}", "ms", ms)


def recall_ms(t: Trial, second: Path, file: Path, contents: str) -> float:
    """The time of the other mount's read of a file that the first has closed."""
    before, began = n_recalls(t.box.mount), time.perf_counter()
    found = (second / file.relative_to(t.box.mount)).read_text()
    took_ms = (time.perf_counter() - began) * 1000
    expect(found == contents, "the read of another mount's file")
    if n_recalls(t.box.mount) == before:
        raise Failure("the read recalled nothing")
    return took_ms


def recall_during_untar_ms(t: Trial, second: Path, directory: Path) -> float:
    file = work_in(directory)
    with subprocess.Popen(["sh", "-c", f"for n in a b c; do mkdir $n && (cd $n && {UNTAR}) || exit; done"],
                          cwd=directory) as untar:
        while not (directory / "b").exists() and untar.poll() is None:
            time.sleep(POLL_S)
        took_ms = recall_ms(t, second, file, directory.name)
    expect(untar.returncode == 0, "the untar")
    return took_ms


def recalls(t: Trial, second: Path) -> None:
    names = [f"recalled-{n}" for n in range(N_RECALLS)]
    t.record("a read that recalls", "ms",
             median(recall_ms(t, second, work_in(t.box.mount / name), name) for name in names))
    t.record("a read that recalls, during an untar", "ms",
             median(recall_during_untar_ms(t, second, t.box.mount / f"busy-{n}") for n in range(N_BUSY_RECALLS)))


def sharing(t: Trial) -> None:
    second = t.box.add_mount("second")
    two_machines(t, second)
    if t.box.writes_behind:
        recalls(t, second)


def delegations(t: Trial) -> None:
    """One cluster, with and without them in turns. The idle write-behind mount stays, and follows the feed."""
    def rates(turn: int, with_delegations: bool) -> dict[str, float]:
        names = [f"held-{turn}-{n}" for n in range(N_DELEGATIONS if with_delegations else 0)]
        for name in names:
            work_in(holder / name)
        run((t.box.dir / "kvctl").resolve().parent.parent / "fs/kvfs", "--sync", holder)  # with directories' times
        t.box.wait_for("the delegations", lambda: n_held(holder) == len(names))
        found = {method: t.kvbench(method, 8, t.sizes.files).rate for method in ("PUT", "GET")}
        count = t.sizes.files
        for operation in ("create", "overwrite", "read"):
            load = t.fsbench(f"ordinary-{turn}-{with_delegations}", operation, 1, count)
            found[operation], count = load.rate, load.count
        for name in names:
            os.listdir(t.box.mount / name)
        return found

    holder = t.box.add_mount("holder", "-o", "writebehind")
    t.fill(t.sizes.files)
    turns = [{side: rates(n, side) for side in (bool(n % 2), not n % 2)} for n in range(N_TURNS * t.sizes.slices)]
    for work in turns[0][True]:
        t.record(f"{N_DELEGATIONS} delegations elsewhere: {work}, rate", "x none",
                 median(turn[True][work] / turn[False][work] for turn in turns))
