"""A night of `kvctl offsite run` with 1 % of the files changed, beside restic on a local copy."""
import json
import os
import random
import re
import shutil
import time
from pathlib import Path

from sandbox import expect, run
from snapshots import kvctl
from trial import Trial

FILES_PER_DIRECTORY = 50
FILE_SIZES = (500, 2000, 8000)  # small, so that metadata counts
# The job's mount ends with the run, so its counters are read as restic exits.
COUNTING_RESTIC = """#!/bin/sh
{restic} "$@" || exit
case " $* " in *' backup '*) cat files/.kvfs/metrics >{metrics} ;; esac"""


def size_of(repository: Path) -> int:
    return sum(path.stat().st_size for path in repository.rglob("*") if path.is_file())


def seconds_and_growth(repository: Path, *command: object) -> tuple[float, int]:
    before, began = size_of(repository), time.perf_counter()
    run(*command)
    return time.perf_counter() - began, size_of(repository) - before


def night(t: Trial, n_files: int) -> None:
    tree, metrics = f"tree-{n_files}", t.box.dir / "job-metrics"
    names = [f"{tree}/directory-{n // FILES_PER_DIRECTORY}/file-{n}.dat" for n in range(n_files)]
    for n, name in enumerate(names):
        t.box.mkdir(os.path.dirname(name))
        (t.box.dir / name).write_bytes(os.urandom(FILE_SIZES[n % len(FILE_SIZES)]))
    run("sh", "-c", f'tar --format=posix -c {tree} | "$@"', "-", *kvctl(t, "restore", "-"), cwd=t.box.dir)
    path = f"PATH={t.box.mkdir('counting')}:{os.environ['PATH']}"
    t.box.write("counting/restic", COUNTING_RESTIC.format(restic=shutil.which("restic"), metrics=metrics)).chmod(0o755)

    ours, plain = t.box.dir / f"offsite-{n_files}", t.box.dir / f"plain-{n_files}"
    job = "env", path, *kvctl(t, "offsite", "run", ours, f"--prefix={tree}/", "--keep=all")
    local = "restic", "--repo", plain, "backup", t.box.dir / tree
    run(*kvctl(t, "offsite", "enable", ours, f"--prefix={tree}/", "--no-timer"))
    run("restic", "--repo", plain, "init")
    expect(json.loads(run(*job))["keys"] > n_files, "the first backup")
    run(*local)

    def measure(row: str, changed: list[str]) -> None:
        for name in changed:
            data = os.urandom((t.box.dir / name).stat().st_size)
            for top in t.box.dir, t.box.mount:
                (top / name).write_bytes(data)
        seconds, growth = seconds_and_growth(ours, *job)
        local_seconds, local_growth = seconds_and_growth(plain, *local)
        n_requests = sum(map(float, re.findall(r"^kvfs_peer_requests_total\S* (\S+)", metrics.read_text(), re.M)))
        run("sh", "-c", 'restic --repo "$0" dump latest "/files/$1" | cmp - "$1"', ours, changed[0], cwd=t.box.dir)
        t.record(row, "s", seconds)
        t.record(f"{row}: time", "x local", seconds / local_seconds)
        t.record(f"{row}: requests", "for each unchanged file", n_requests / (n_files - len(changed)))
        t.record(f"{row}: growth of the repository", "x local", growth / local_growth)

    rng = random.Random(1)
    measure(f"{n_files:,} files", rng.sample(names, n_files // 100))
    # This takes the device number that the job's mount has had, and restic stores that with each file.
    run("mount", "--no-mtab", "-t", "tmpfs", "other", t.box.mkdir(f"other-{n_files}"))
    measure(f"{n_files:,} files, another device number", rng.sample(names, n_files // 100))


def nightly(t: Trial) -> None:
    os.environ.update(RESTIC_PASSWORD="benchmark", RESTIC_CACHE_DIR=str(t.box.mkdir("cache")), TMPDIR=str(t.box.dir))
    for n_files in t.sizes.unpacked_files:
        night(t, n_files)
