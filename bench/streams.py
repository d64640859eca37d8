"""Sequential transfers on the links of --rate."""
import os
import time
import zlib
from collections.abc import Iterator
from contextlib import contextmanager

from network import BYTES_PER_MBIT, bytes_carried, limit_rate
from sandbox import expect
from trial import SHARE_OF_LINK, Trial

MIB = 1 << 20
TIME_BOXES = 10  # that the link needs for a stream's bytes
SLOW_REPLICA_MBIT = 20
IDLE_SAMPLE_S = 0.5
IDLE_SHARE = 0.02


def bytes_carried_until_idle(t: Trial) -> int:
    """A mount may still send to the last replica after a majority has acknowledged."""
    while True:
        before = bytes_carried(t.box.client)
        time.sleep(IDLE_SAMPLE_S)
        if bytes_carried(t.box.client) - before < t.sizes.rate_mbit * BYTES_PER_MBIT * IDLE_SAMPLE_S * IDLE_SHARE:
            return before


@contextmanager
def measuring(t: Trial, row: str, size: int) -> Iterator[None]:
    carried, began = bytes_carried(t.box.client), time.perf_counter()
    yield
    mbit_per_s = size / BYTES_PER_MBIT / (time.perf_counter() - began)
    t.record(row, SHARE_OF_LINK, 100 * mbit_per_s / t.sizes.rate_mbit)
    t.record(f"{row}, traffic on the mount's link", "x its size", (bytes_carried_until_idle(t) - carried) / size)


def streams(t: Trial) -> None:
    mib = max(1, round(t.sizes.rate_mbit * BYTES_PER_MBIT * t.sizes.seconds * TIME_BOXES / MIB))
    blocks, path = [os.urandom(MIB) for _ in range(mib)], t.box.mount / "stream"
    expected = list(map(zlib.crc32, blocks))
    with measuring(t, "stream write", mib * MIB), open(path, "wb") as output:
        output.writelines(blocks)
        output.flush()
        os.fsync(output)
    t.box.remount()
    with measuring(t, "stream read", mib * MIB), open(path, "rb") as source:
        checksums = [zlib.crc32(block) for block in iter(lambda: source.read(MIB), b"")]
        expect(checksums == expected, "the stream")


def slow_replica(t: Trial) -> None:
    limit_rate(t.box.server(3), min(SLOW_REPLICA_MBIT, t.sizes.rate_mbit))
    streams(t)
