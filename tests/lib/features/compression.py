"""compression.py - text to store, and what it takes on the nodes."""
import contextlib
import random

from kvtest import wait_until

MIB = 1 << 20


def text(size, seed=0):
    """Lines of a log, which compress to about a tenth. No two blocks are equal."""
    draw = random.Random(seed)
    lines = b"".join(b"2027-01-05T12:%02d:%02d host%d GET /api/v1/items/%d status=200 agent=curl/7.88.1\n"
                     % (i // 60 % 60, i % 60, draw.randrange(4), draw.randrange(10_000)) for i in range(13_001))
    return (lines * (size // len(lines) + 1))[:size]


def packs(c, i):
    return [path for path in c.data_dir(i).glob("values/*/*") if path.is_file()]


def pack_bytes(c, i):
    total = 0
    for path in packs(c, i):
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


def saved(c, i):
    return c.metric(i, "kvfs_store_saved_bytes")


def wait_compressed(c, size, nodes=None, beside=0):
    """Waits until each node keeps so many bytes of text in 0.3 times that, beside so many other bytes."""
    for i in nodes or c.nodes():
        wait_until(lambda: saved(c, i) >= 0.7 * size and pack_bytes(c, i) <= beside + 0.3 * size, 60,
                   f"node-{i} compresses")
