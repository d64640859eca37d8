"""Large files of real text and programs, and of random bytes, through the mount."""
import os
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from network import BYTES_PER_MBIT
from sandbox import Failure, expect
from systems import NODES
from trial import Trial

MIB = 1 << 20
TIME_BOXES = 4  # that the link needs for a file's bytes
FILE_MIB_MAX = 256
SAMPLE_MIN = 128 << 10  # four blocks, so repeating a sample does not help compression
SETTLED_S = 3
# Each is made of this machine's own files.
KINDS = {
    "logs": ("/var/log", "**/*.log"),
    "JSON": ("/usr", "**/*.json"),
    "sources": ("/usr/include", "**/*.h"),
    "Perl manuals": ("/usr/share/perl", "**/*.pod"),
    "programs": ("/usr/bin", "*"),
}


def contents(paths: Iterable[Path]) -> Iterator[bytes]:
    for path in paths:
        with suppress(OSError):
            if not path.is_symlink():
                yield path.read_bytes()


def sample(t: Trial, kind: str, size: int) -> bytes:
    """All trials of a run share it."""
    saved = t.shared / f"text-{kind}-{size}"
    if not saved.exists():
        top, pattern = KINDS[kind]
        data = bytearray()
        for part in contents(sorted(Path(top).glob(pattern))):
            data += part
            if len(data) >= size:
                break
        if len(data) < SAMPLE_MIN:
            raise Failure(f"too few {kind} in {top}")
        saved.write_bytes(data[:size])
    found = saved.read_bytes()
    return (found * (size // len(found) + 1))[:size]


def settled_disk_use(t: Trial) -> float:
    """The packs of one node, on average, once the nodes have stopped compressing them."""
    def measure() -> int:
        total = 0
        for path in t.box.dir.glob("node-*/values/*/*"):
            with suppress(FileNotFoundError):
                total += path.stat().st_blocks * 512
        return total

    before, now = -1, measure()
    while now != before:
        time.sleep(SETTLED_S)
        before, now = now, measure()
    return now / len(NODES)


def transfer(t: Trial, kind: str, data: bytes) -> None:
    back = bytearray(b"x") * len(data)
    is_kvfs = (t.box.dir / "kvctl").exists()
    used = settled_disk_use(t) if is_kvfs else 0
    t.box.remount()
    os.sync()
    t.end_turn()
    began = time.perf_counter()
    with open(t.box.mount / kind, "wb") as output:
        output.writelines(memoryview(data)[at:at + MIB] for at in range(0, len(data), MIB))
        output.flush()
        os.fsync(output)
    speed = len(data) / MIB / (time.perf_counter() - began)
    used = settled_disk_use(t) - used if is_kvfs else 0
    t.record(f"{kind}: write", "MiB/s", speed)
    if is_kvfs:
        t.record(f"{kind}: disk for each copy", "x its size", used / len(data))
    t.box.remount()
    os.sync()
    t.end_turn()
    began = time.perf_counter()
    with open(t.box.mount / kind, "rb") as source:
        n_read = sum(source.readinto(memoryview(back)[at:at + MIB]) for at in range(0, len(data), MIB))
    speed = len(data) / MIB / (time.perf_counter() - began)
    expect(n_read == len(data) and back == data, f"the file of {kind}")
    t.record(f"{kind}: read", "MiB/s", speed)


def text(t: Trial) -> None:
    mib = min(FILE_MIB_MAX, max(t.sizes.large_mib))
    if t.sizes.rate_mbit:
        mib = min(mib, max(1, round(t.sizes.rate_mbit * BYTES_PER_MBIT * t.sizes.seconds * TIME_BOXES / MIB)))
    for kind in KINDS:
        transfer(t, kind, sample(t, kind, mib * MIB))
    transfer(t, "random bytes", os.urandom(mib * MIB))
