"""Stored extended attributes are as fresh as stat, and cost as little. The computed ones are never cached."""
import errno
import fcntl
import os
import pathlib

import pytest

from clusters.tokens import TokenCluster
from features.late_feed import late_mount
from kvctl import kvctl
from kvtest import cost, soon, with_steady_feed

KINDS = pytest.mark.parametrize("make", [pathlib.Path.touch, pathlib.Path.mkdir], ids=["file", "directory"])
TIMES = 20


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(n=1, rf=1, store="memory")


@pytest.fixture
def late(cluster, stack):
    """The path of a mount whose change feed is 0.1 s late."""
    return late_mount(cluster, stack).path


def tag(path, name="user.tag"):
    """The value, or the error's number."""
    try:
        return os.getxattr(path, name)
    except OSError as error:
        return error.errno


def cost_of(mountpoint, path, name="user.tag"):
    return with_steady_feed(mountpoint, 1, lambda: cost(mountpoint, lambda: tag(path, name), TIMES))


def assert_cached(mountpoint, path, value):
    """A directory's place is checked once a second, which the average allows for."""
    assert cost_of(mountpoint, path) < 0.5
    assert tag(path) == value


@KINDS
@pytest.mark.parametrize("mode", ["rw", "nocto"])
def test_another_mounts_change_ends_the_cached_value(make_mount, make, mode):
    there = make_mount().path / "a"
    make(there)
    top = make_mount(mode).path
    assert_cached(top, top / "a", errno.ENODATA)
    for value in b"first", b"second":
        os.setxattr(there, "user.tag", value)
        soon(lambda: tag(top / "a"), value)
        assert_cached(top, top / "a", value)
    os.removexattr(there, "user.tag")
    soon(lambda: tag(top / "a"), errno.ENODATA)


@KINDS
def test_the_mounts_own_change_shows_at_once(late, make):
    make(late / "a")
    assert_cached(late, late / "a", errno.ENODATA)
    for value in b"first", b"second":
        os.setxattr(late / "a", "user.tag", value)
        assert tag(late / "a") == value
        assert_cached(late, late / "a", value)
    os.removexattr(late / "a", "user.tag")
    assert tag(late / "a") == errno.ENODATA


@KINDS
def test_a_value_is_no_older_than_what_stat_has_shown(mount, late, make):
    make(mount.path / "a")
    for n in range(1, 4):
        cost_of(late, late / "a")
        os.setxattr(mount.path / "a", "user.tag", b"%d" % n)
        os.utime(mount.path / "a", ns=(n, n))
        soon(lambda: (late / "a").stat().st_mtime_ns, n)
        assert tag(late / "a") == b"%d" % n


def test_an_open_or_a_lock_shows_the_latest_value(mount, late):
    for name in "a", "lock":
        (mount.path / name).touch()
    assert_cached(late, late / "a", errno.ENODATA)
    os.setxattr(mount.path / "a", "user.tag", b"opened")
    with open(late / "a", "rb") as file:
        assert tag(file.fileno()) == b"opened"
    assert_cached(late, late / "a", b"opened")
    with open(late / "lock", "rb") as lock:
        os.setxattr(mount.path / "a", "user.tag", b"locked")
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert tag(late / "a") == b"locked"


def test_a_change_shows_under_every_name_of_a_file(mount, make_mount):
    (mount.path / "a").touch()
    os.link(mount.path / "a", mount.path / "b")
    other = make_mount().path
    for name, value in ("a", b"first"), ("b", b"second"):
        for top in mount.path, other:
            cost_of(top, top / "a"), cost_of(top, top / "b")
        os.setxattr(mount.path / name, "user.tag", value)
        assert [tag(mount.path / n) for n in "ab"] == [value, value]
        soon(lambda: [tag(other / n) for n in "ab"], [value, value])


def test_the_version_is_never_cached(cluster, late):
    (late / "a").touch()
    assert_cached(late, late / "a", errno.ENODATA)
    assert cost_of(late, late / "a", "user.kvfs.version") >= 1
    etag = cluster.http("PUT", "/kv/a", b"new").headers["ETag"]
    assert tag(late / "a", "user.kvfs.version").decode() == etag.strip('"')


def test_nothing_is_cached_with_attr_timeout_0(mount, make_mount):
    (mount.path / "a").touch()
    top = make_mount("attr_timeout=0").path
    with open(top / "a", "rb") as file:
        assert cost(top, lambda: tag(file.fileno()), TIMES) >= 1


def test_a_prefix_token_caches_until_it_is_revoked(make_cluster):
    cluster = make_cluster(TokenCluster, n=1, rf=1, store="memory")
    cluster.start()
    there = cluster.mount().path / "team/a"
    there.parent.mkdir()
    there.touch()
    cluster.create("reader", "--prefix", "team/", "--role", "read-only")
    top = cluster.mount("reader", ["subdir=team", f"token_file={cluster.file('reader')}"]).path
    assert_cached(top, top / "a", errno.ENODATA)
    os.setxattr(there, "user.tag", b"set")
    soon(lambda: tag(top / "a"), b"set")
    assert_cached(top, top / "a", b"set")
    kvctl(cluster, "token", "revoke", "reader")
    soon(lambda: tag(top / "a"), errno.EACCES)
