"""long_wire.py DELAY_S LOSS FD FD - delays and drops frames between two TAP devices. Some kernels lack netem."""
import collections
import contextlib
import os
import random
import select
import sys
import time

FRAME_MAX = 1 << 17  # with segmentation offload


def carry(delay_s, loss, ends):
    chance = random.Random(1)
    on_the_way = collections.deque()  # (arrival, end, frame); all take equally long, so they are in order
    while True:
        wait_s = max(0, on_the_way[0][0] - time.monotonic()) if on_the_way else None
        for end in select.select(ends, [], [], wait_s)[0]:
            frame = os.read(end, FRAME_MAX)
            if chance.random() >= loss:
                on_the_way.append((time.monotonic() + delay_s, sum(ends) - end, frame))
        while on_the_way and on_the_way[0][0] <= time.monotonic():
            with contextlib.suppress(OSError):  # that end is unplugged
                os.write(*on_the_way.popleft()[1:])


if __name__ == "__main__":
    with contextlib.suppress(PermissionError):
        os.nice(-15)  # a wire does not get slower when the machines at its ends are busy
    carry(float(sys.argv[1]), float(sys.argv[2]), [int(fd) for fd in sys.argv[3:]])
