"""test_lock_refresh.py - a lock refreshes every open file of its mount, and admits one mount to shared memory."""
import concurrent.futures
import errno
import fcntl
import itertools
import os

import pytest

from failures.outages import error_of, opened
from kvtest import requests_sent, soon, with_steady_feed

FEEDS = pytest.mark.parametrize("options", [(), ("attr_timeout=0",)], ids=["feed", "no_feed"])


def opened_by_ended_thread(stack, path, mode):
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        return pool.submit(opened, stack, path, mode).result()


@FEEDS
def test_a_holder_reads_a_file_whose_opener_has_ended(cluster, make_mount, stack, options):
    cluster.http("PUT", "/kv/count", b"%8d" % 0)
    workers = [(opened(stack, m.path / "lock", "wb"), opened_by_ended_thread(stack, m.path / "count", "r+b").fileno())
               for m in (make_mount(*options), make_mount(*options))]
    for lock, fd in workers * 20:
        fcntl.flock(lock, fcntl.LOCK_EX)
        os.pwrite(fd, b"%8d" % (int(os.pread(fd, 8, 0)) + 1), 0)
        fcntl.flock(lock, fcntl.LOCK_UN)
    assert int(cluster.http("GET", "/kv/count").body) == 40


@FEEDS
def test_a_holder_finds_the_end_of_a_file_that_it_only_writes(cluster, make_mount, stack, options):
    cluster.http("PUT", "/kv/log", b"")
    workers = [(opened(stack, m.path / "lock", "wb"), os.open(m.path / "log", os.O_WRONLY))
               for m in (make_mount(*options), make_mount(*options))]
    for lock, fd in workers * 10:
        fcntl.flock(lock, fcntl.LOCK_EX)
        os.pwrite(fd, b"x", os.lseek(fd, 0, os.SEEK_END))
        fcntl.flock(lock, fcntl.LOCK_UN)
    for _, fd in workers:
        os.close(fd)
    assert cluster.http("GET", "/kv/log").body == b"x" * 20


def test_a_lock_reads_no_open_file_for_which_the_feed_vouches(cluster, mount, stack):
    def cost():
        for i in range(100):
            opened(stack, mount.path / str(i), "rb")
        lock = opened(stack, mount.path / "lock")
        before = requests_sent(mount.path)
        fcntl.flock(lock, fcntl.LOCK_SH)
        return requests_sent(mount.path) - before

    for key in ["lock", *range(100)]:
        cluster.http("PUT", f"/kv/{key}", b"x")
    assert with_steady_feed(mount.path, cluster.n, cost) < 50


@pytest.mark.parametrize("options", [(), ("hard",)], ids=["soft", "hard"])
def test_an_open_file_without_a_quorum_fails_its_read_and_not_the_lock(make_cluster, stack, options):
    def replicas(name):
        return {int(node["id"][-1]) for node in cluster.http("GET", f"/replicas/{name}").json()["replicas"]}

    cluster = make_cluster(n=5)
    mount = cluster.mount(options=["lock_lease=3600", *options])
    cluster.http("PUT", "/kv/lock", b"")
    for name in map(str, itertools.count()):
        cluster.http("PUT", f"/kv/{name}", b"data")
        if len(replicas(name) - replicas("lock")) == 2:
            break
    stopped = replicas(name) - replicas("lock")
    other, first, second = (opened(stack, mount.path / key) for key in (name, "lock", "lock"))
    assert os.pread(other.fileno(), 4, 0) == b"data"
    fcntl.flock(first, fcntl.LOCK_SH)  # from now on, the mount grants this file's locks from memory
    cluster.kill9(*stopped)
    soon(lambda: sum(not node["alive"] for node in mount.status()["nodes"]), 2)
    fcntl.flock(second, fcntl.LOCK_SH)
    if not options:
        assert error_of(os.pread, other.fileno(), 4, 0) == errno.EHOSTDOWN
    cluster.start(*stopped)
    mount.wait_alive(*stopped)
    soon(lambda: error_of(os.pread, other.fileno(), 4, 0), 0)
    assert os.pread(other.fileno(), 4, 0) == b"data"


@pytest.mark.parametrize("name", ["lock.mdb", "db/lock.mdb", "data.mdb-lock", "index.lmdb-lock", "features-lock",
                                  "db/mdbx.lck", "cache.db-lck"])
def test_lmdb_gets_one_mount_at_a_time(mount, make_mount, stack, name):
    """LMDB and libmdbx try for byte 0 of their lock file exclusively, and then share it."""
    other = make_mount()
    (mount.path / "db").mkdir()
    here = opened(stack, mount.path / name, "w+b")
    fcntl.lockf(here, fcntl.LOCK_EX | fcntl.LOCK_NB, 1)
    fcntl.lockf(here, fcntl.LOCK_SH | fcntl.LOCK_NB, 1)
    there = opened(stack, other.path / name)
    assert error_of(fcntl.lockf, there, fcntl.LOCK_EX | fcntl.LOCK_NB, 1) == errno.ENOLCK
    here.close()
    assert error_of(fcntl.lockf, there, fcntl.LOCK_EX | fcntl.LOCK_NB, 1) == 0


def test_other_files_share_their_first_byte(mount, make_mount, stack):
    fcntl.lockf(opened(stack, mount.path / "clock.mdb", "w+b"), fcntl.LOCK_SH, 1)
    assert error_of(fcntl.lockf, opened(stack, make_mount().path / "clock.mdb"), fcntl.LOCK_SH | fcntl.LOCK_NB, 1) == 0
