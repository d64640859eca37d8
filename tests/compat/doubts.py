"""Stores in which a release has left a mark of doubt: fixtures/COMMIT-doubtful-MARK.tar.xz."""
import contextlib
import datetime
import time

import archive
import dataset
import mixed
from clusters.clocks import WallClocks
from failures.doubtful_logs import KEYS, assert_only_the_tail_is_lost, damage_last_write, fill
from kvtest import eq, soon

PORT = 32400
YEAR_S = 365 * 86400
TTL_S = 10 * YEAR_S  # the fixture must be written again by then


class Clocked(mixed.Mixed):
    """The wall clock of a node is off once the test has set it."""

    def __init__(self, old_build, **how):
        super().__init__(old_build, start=False, **how)
        self.clocks = WallClocks(self.dir)

    def command(self, i, extra=()):
        name = f"node-{i}"
        return (self.clocks.prefix(name) if name in self.clocks.off else []) + super().command(i, extra)


class OnlyCopy:
    """The file `in-doubt`. The release has dropped the flaw of the log, so only that file tells of it."""
    shape = {"n": 1, "rf": 1}

    def write(self, c):
        c.start()
        fill(c)
        damage_last_write(c, 1)
        c.start(wait=False)
        c.wait_health(1, 503, "--accept-data-loss")
        eq(c.stop(), [0])
        assert (c.data_dir(1) / "in-doubt").exists()

    def check(self, c):
        c.start(wait=False)
        c.wait_health(1, 503, "--accept-data-loss")
        eq(c.http("GET", f"/kv/{KEYS[0]}").status, 503)
        eq(c.stop(), [0])
        assert_only_the_tail_is_lost(c)


class Replica:
    """Node 1 has recorded that it must recover. Node 3 missed the write that it lost, so only node 2 has that."""
    shape = {"n": 3}

    def write(self, c):
        c.start()
        fill(c)
        c.kill9(3)
        damage_last_write(c, 1)
        c.start(1, 3, wait=False)
        c.wait_health(1, 503, "waits for node-2")
        c.kill9()

    def check(self, c):
        c.start(1, 3, wait=False)
        c.wait_health(1, 503, "waits for node-2")
        c.start(2)
        c.wait("started", nodes=[1])
        assert c.replica(1, KEYS[0])[2].startswith(b"new-value")
        eq([c.replica(1, key)[2] for key in KEYS[1:]], [b"old"] * len(KEYS[1:]))


class Expiry:
    """An expiry that was counted from a clock 20 years ahead, while the only other clock disagreed."""
    shape = {"n": 3}

    def write(self, c):
        c.start()
        c.stop()
        c.clocks.set("node-1", 20 * YEAR_S)
        c.start(1, 2)
        eq(c.http("PUT", f"/kv/marked?ttl={TTL_S}", b"v", node=2).status, 201)
        assert self.seconds_left(c) > 2 * TTL_S
        eq(c.stop(), [0, 0])

    def check(self, c):
        """The mark rounds the ttl up by 3 % at most."""
        c.start()
        soon(lambda: self.seconds_left(c) < 1.04 * TTL_S, True, 60)
        assert self.seconds_left(c) > TTL_S - 3600

    def seconds_left(self, c):
        expires = c.http("HEAD", "/kv/marked", node=2).headers["Kvfs-Expires"]
        return datetime.datetime.fromisoformat(expires[:19] + "+00:00").timestamp() - time.time()


MARKS = {"copy": OnlyCopy(), "replica": Replica(), "expiry": Expiry()}


@contextlib.contextmanager
def open_cluster(mark, old_build=None):
    with dataset.fixed_ports(PORT), Clocked(old_build, base_port=PORT, **MARKS[mark].shape) as c:
        yield c


def write(release):
    for mark in MARKS:
        with open_cluster(mark, release.build()) as c:
            MARKS[mark].write(c)
            archive.save(c, release.commit, f"doubtful-{mark}")


def check(release, mark):
    with open_cluster(mark) as c:
        archive.restore(c, release.commit, f"doubtful-{mark}")
        MARKS[mark].check(c)
        c.check_stores_kept()
