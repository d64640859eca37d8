"""Small, scattered reads and writes in a large file: their rate, and their bytes on the mount's link."""
import itertools
import mmap
import os
import random
import time
from collections.abc import Callable
from dataclasses import replace

from network import QUEUE_MS, sent_and_received
from postgres import one_client
from sandbox import expect
from trial import Trial, reporting_failure

KIB = 1 << 10
MIB = 1 << 20
PAGE = 4 * KIB
REGION = 32 * KIB  # a block of kvfs
FILE_MIB = 256
BATCH = 64
TIME_BOXES = 3
WARM_UP_S = 1  # a mount may adapt to the times that it measures
WARM_UP_CALLS = 3


class Image:
    """An open file and its expected contents. Calls visit all regions before any again, so that no cache helps."""

    def __init__(self, t: Trial, contents: bytearray) -> None:
        self.contents = contents
        self.regions = itertools.cycle(random.sample(range(0, len(contents), REGION), len(contents) // REGION))
        self.fd = os.open(t.box.mount / "image", os.O_RDWR)
        self.direct_fd = os.open(t.box.mount / "image", os.O_RDONLY | os.O_DIRECT)
        self.page = mmap.mmap(-1, PAGE)  # aligned, for O_DIRECT

    def close(self) -> None:
        os.close(self.direct_fd)
        os.close(self.fd)

    def next_offset(self, length: int) -> int:
        return next(self.regions) + random.randrange(0, REGION, length)

    def write_and_sync(self, length: int, count: int) -> None:
        for _ in range(count):
            offset, data = self.next_offset(length), random.randbytes(length)
            os.pwrite(self.fd, data, offset)
            self.contents[offset:offset + length] = data
        os.fdatasync(self.fd)

    def read(self, offset: int) -> None:
        length = os.preadv(self.direct_fd, [self.page], offset)
        expect(self.page[:length] == self.contents[offset:offset + PAGE], "a page")


def repeat(call: Callable[[], None], seconds: float, at_least: int = 1) -> tuple[int, float]:
    """Returns the number of calls, and the seconds that they took."""
    calls, began = 0, time.perf_counter()
    while calls < at_least or time.perf_counter() - began < seconds:
        call()
        calls += 1
    return calls, time.perf_counter() - began


def settled_traffic(t: Trial) -> dict[str, int]:
    """The bytes on the mount's link, once the last replica has had its share. Empty without --rate."""
    if not t.sizes.rate_mbit:
        return {}
    time.sleep((QUEUE_MS + t.sizes.delay_ms) / 1000)
    return dict(zip(("sent", "received"), sent_and_received(t.box.client)))


def measure(t: Trial, row: str, call: Callable[[], None], operations: int = 1) -> None:
    """operations: of one call."""
    repeat(call, WARM_UP_S, WARM_UP_CALLS)
    t.end_turn()
    for _ in range(t.sizes.slices):
        before = settled_traffic(t)
        calls, seconds = repeat(call, TIME_BOXES * t.sizes.seconds)
        after = settled_traffic(t)
        t.record(row, "ops/s", calls * operations / seconds)
        for direction in before:
            t.record(f"{row}: {direction}", "KiB", (after[direction] - before[direction]) / KIB / (calls * operations))


def file_rows(t: Trial) -> None:
    t, mib = replace(t, strict_rate=True), min(FILE_MIB, 2 * max(t.sizes.large_mib))
    contents = bytearray(os.urandom(MIB + 1)) * mib  # the odd period makes all blocks differ
    del contents[mib * MIB:]
    with t.unlimited(), t.nearby_mount(), open(t.box.mount / "image", "wb") as file:
        file.write(contents)
        file.flush()
        os.fsync(file)
    image = Image(t, contents)
    try:
        for offset in range(PAGE, len(contents), 2 * MIB):  # loads the file's index, which a long run would have
            image.read(offset)
        t.end_turn()
        measure(t, "8 KiB write, synced", lambda: image.write_and_sync(2 * PAGE, 1))
        measure(t, f"{BATCH} writes of 4 KiB, one sync", lambda: image.write_and_sync(PAGE, BATCH), BATCH)
        measure(t, "4 KiB read", lambda: image.read(image.next_offset(PAGE)))
    finally:
        image.close()
    with t.unlimited(), t.nearby_mount():
        expect((t.box.mount / "image").read_bytes() == contents, "the file")


def small_writes(t: Trial) -> None:
    file_rows(t)
    with reporting_failure("postgres"):
        one_client(replace(t, strict_rate=True), WARM_UP_S)
