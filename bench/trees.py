"""Copying and removing a tree of small files: with kvctl, and with cp -a and rm -r on a mount."""
import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from sandbox import expect, run
from snapshots import kvctl
from trial import Trial
from unpack import FILES_PER_DIRECTORY, N_SAMPLES, archive_of, member

N_WRITERS = 16


def has_kvctl(t: Trial) -> bool:
    return (t.box.dir / "kvctl").exists()


def make_source(t: Trial, count: int) -> str:
    def write_directory(first: int) -> None:
        t.box.mkdir(f"mnt/{source}/{first // FILES_PER_DIRECTORY}")
        for name, data in map(member, range(first, first + FILES_PER_DIRECTORY)):
            (t.box.mount / source / name).write_bytes(data)

    source = f"source-{count}"
    t.box.mkdir(f"mnt/{source}")
    if has_kvctl(t):
        for n in range(count // FILES_PER_DIRECTORY):
            t.box.mkdir(f"mnt/{source}/{n}")
        run(*kvctl(t, "restore", archive_of(t, count), "--into", source))
    else:
        with ThreadPoolExecutor(N_WRITERS) as pool:
            list(pool.map(write_directory, range(0, count, FILES_PER_DIRECTORY)))
        t.barrier()
    return source


def rate(t: Trial, count: int, *command: object) -> tuple[float, str]:
    """Returns the files per second, and the output."""
    run("sync", "--file-system", t.box.dir)
    began = time.perf_counter()
    output = run(*command)
    t.barrier()
    return count / (time.perf_counter() - began), output


def check_copy(copy: Path, count: int) -> None:
    for name, data in map(member, range(0, count, count // N_SAMPLES)):
        expect((copy / name).read_bytes() == data, name)


def with_kvctl(t: Trial, source: str, count: int) -> None:
    def measure(verb: str, *args: str) -> None:
        peak = t.box.dir / "peak"
        files_per_s, report = rate(t, count, "time", "-f", "%M", "-o", peak, *kvctl(t, verb, *args))
        expect(json.loads(report)["keys"] == count + count // FILES_PER_DIRECTORY + 1, f"the keys of kvctl {verb}")
        t.record(f"{verb} {count:,} files, the fastest way", "files/s", files_per_s)
        t.record(f"kvctl {verb} of {count:,} files: peak memory", "MiB", int(peak.read_text()) / 1024)

    measure("copy", source, f"copy-{count}")
    check_copy(t.box.mount / f"copy-{count}", count)
    measure("remove", f"copy-{count}", "--yes")


def with_mount(t: Trial, source: str, count: int) -> None:
    def measure(verb: str, tool: str, *paths: Path) -> None:
        t.box.remount()
        files_per_s, _ = rate(t, count, *tool.split(), *paths)
        if not has_kvctl(t):
            t.record(f"{verb} {count:,} files, the fastest way", "files/s", files_per_s)
        t.record(f"{tool} of {count:,} files", "files/s", files_per_s)

    copy = t.box.mount / "copy"
    measure("copy", "cp -a", t.box.mount / source, copy)
    check_copy(copy, count)
    measure("remove", "rm -r", copy)


def compare(t: Trial, count: int) -> None:
    source = make_source(t, count)
    if has_kvctl(t):
        with_kvctl(t, source, count)
    with_mount(t, source, count)


def trees(t: Trial) -> None:
    compare(t, t.sizes.unpacked_files[0])


def trees_large(t: Trial) -> None:
    compare(t, t.sizes.unpacked_files[1])


def trees_kvctl(t: Trial) -> None:
    for count in t.sizes.unpacked_files:
        with_kvctl(t, make_source(t, count), count)
