"""The `names` group: the mount's peak memory while programs scan a large tree."""
import os
from concurrent.futures import ThreadPoolExecutor

from sandbox import run
from trial import Trial

N_DIRECTORIES = 1000
N_READERS = 8


def scan_memory(t: Trial) -> None:
    """One mount does all the work, so each peak includes the rows before it."""
    n_files = t.sizes.keys[-1]
    os.environ["KVBENCH_DIRECTORIES"] = str(N_DIRECTORIES)
    t.fill(n_files)
    for row, test in ("find", ()), ("find with stat", ("-size", "100c")):
        n_found = len(run("find", t.box.mount, "-type", "f", *test, "-printf", "."))
        assert n_found == n_files, f"{row} saw {n_found} files"
        t.record(f"peak memory of the mount: {row}, {n_files:,} files", "MiB", t.peak_mib("mount"))

    n_flat = n_files // 5
    del os.environ["KVBENCH_DIRECTORIES"]
    t.fill(n_flat)
    with ThreadPoolExecutor(N_READERS) as pool:
        counts = list(pool.map(lambda _: len(os.listdir(t.box.mount)), range(N_READERS)))
    assert min(counts) >= n_flat, f"a listing had {min(counts)} names"
    t.record(f"peak memory of the mount: {N_READERS} listings of {n_flat:,} names", "MiB", t.peak_mib("mount"))
