"""Random I/O within one large file, as databases and disk images do it, measured with fio."""
import itertools
import json

from sandbox import run
from trial import Trial

# Each page carries its offset and a checksum, which every read verifies.
# Without verify_fatal, fio exits with 0 after a bad checksum in the middle of a request.
CHECKSUMS = ("--verify=crc32c", "--verify_interval=4k", "--verify_fatal=1", "--verify_state_save=0")
JOBS = {1: "1 job", 8: "8 jobs"}
SEEDS = itertools.count(1)  # or a run would revisit the pages of the one before


def file_mib(t: Trial) -> int:
    return max(t.sizes.large_mib) // 2


def rate(t: Trial, pattern: str, *options: str) -> float:
    """Returns operations a second. fio first drops the file from the mount's page cache."""
    direction = pattern.removeprefix("rand")
    report = t.box.dir / "fio.json"
    run("fio", "--name=job", "--filename=data", f"--size={file_mib(t)}M", "--fallocate=none",
        f"--rw={pattern}", f"--randseed={next(SEEDS)}", *CHECKSUMS, f"--do_verify={int(direction == 'read')}",
        "--group_reporting", "--output-format=json", f"--output={report}", *options, cwd=t.box.mount)
    text = report.read_text()  # warnings may precede the JSON
    return float(json.loads(text[text.index("{"):])["jobs"][0][direction]["iops"])


def record_rate(t: Trial, row: str, pattern: str, *options: str) -> None:
    time_box = "--time_based", f"--runtime={round(2000 * t.sizes.seconds)}ms"
    for _ in range(t.sizes.slices):
        t.record(row, "ops/s", rate(t, pattern, *options, *time_box))


def create_file(t: Trial) -> float:
    """Returns MiB a second."""
    (t.box.mount / "data").unlink(missing_ok=True)
    return rate(t, "write", "--bs=1M", "--end_fsync=1")


def verify_file(t: Trial) -> float:
    """Returns MiB a second, or raises Failure if a page is damaged or misplaced."""
    return rate(t, "read", "--bs=1M")


def record_synced_writes(t: Trial, jobs: int) -> None:
    record_rate(t, f"8 KiB random write + fdatasync, {JOBS[jobs]}", "randwrite",
                "--bs=8k", "--fdatasync=1", f"--numjobs={jobs}")


def synced_writes(t: Trial) -> None:
    """The one row of the group that resembles a database's commit."""
    create_file(t)
    record_synced_writes(t, 1)
    verify_file(t)


def record_queued_reads(t: Trial) -> None:
    record_rate(t, "4 KiB random read, 1 job at depth 16", "randread",
                "--bs=4k", "--direct=1", "--ioengine=libaio", "--iodepth=16")


def queued_reads(t: Trial) -> None:
    """The one row of the group that resembles a virtual machine's reads."""
    create_file(t)
    record_queued_reads(t)


def fio(t: Trial) -> None:
    for _ in range(t.sizes.slices):
        t.record("sequential write", "MiB/s", create_file(t))
    for _ in range(t.sizes.slices):
        t.record("sequential read", "MiB/s", verify_file(t))
    for jobs, name in JOBS.items():
        record_rate(t, f"4 KiB random read, {name}", "randread", "--bs=4k", "--direct=1", f"--numjobs={jobs}")
    record_queued_reads(t)
    record_rate(t, "4 KiB random read by mmap", "randread", "--bs=4k", "--ioengine=mmap")
    for jobs in JOBS:
        record_synced_writes(t, jobs)
    for _ in range(t.sizes.slices):
        # A fixed amount, since a time box would not limit the final fsync.
        t.record("4 KiB random write, one fsync", "ops/s",
                 rate(t, "randwrite", "--bs=4k", f"--io_size={file_mib(t) * 1024 // 32}k", "--end_fsync=1"))
    for _ in range(t.sizes.slices):
        t.record("sequential read after random writes", "MiB/s", verify_file(t))
