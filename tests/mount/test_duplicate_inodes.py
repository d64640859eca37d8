"""A file has one view on a mount, even if an O_PATH descriptor has kept the inode of an earlier name."""
import concurrent.futures
import errno
import os
import threading

import pytest

from failures.outages import error_of, opened
from host.files import contents
from kvtest import soon


def by_descriptor(stack, path):
    """Returns a path that leads to the present inode, as a bind mount would."""
    fd = os.open(path, os.O_PATH)
    stack.callback(os.close, fd)
    return f"/proc/self/fd/{fd}"


def rename_and_wait(here, there, old, new):
    """Until the mount has dropped the old name, an open of the old inode looks like one by that name."""
    (there / old).rename(there / new)
    soon((here / old).exists, False)


def assert_one_view(cluster, key, files):
    expected = b"start"
    for i, writer in enumerate(files * 2):
        os.pwrite(writer.fileno(), b"%d" % i, len(expected))
        expected += b"%d" % i
        assert [contents(f) for f in files] == [expected] * len(files)
    assert cluster.http("GET", f"/kv/{key}").body == b"start"
    os.fsync(files[0])
    assert cluster.http("GET", f"/kv/{key}").body == expected


@pytest.fixture
def here(make_mount):
    return make_mount("writeback=600").path


@pytest.fixture
def there(make_mount):
    return make_mount().path


@pytest.mark.parametrize("first", ["old inode", "new name"])
def test_an_inode_that_has_missed_a_rename_shares_the_view(cluster, here, there, stack, first):
    (there / "a").write_bytes(b"start")
    paths = [by_descriptor(stack, here / "a"), here / "b"]
    rename_and_wait(here, there, "a", "b")
    assert (here / "b").stat().st_size == 5
    assert_one_view(cluster, "b", [opened(stack, path) for path in paths[::1 if first == "old inode" else -1]])


def test_two_opens_at_once_share_the_view(cluster, here, there, stack):
    def open_together(path):
        barrier.wait()
        return open(path, "r+b", 0)

    barrier = threading.Barrier(2)
    pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(2))
    for old, new in (f"a{i} b{i}".split() for i in range(5)):
        (there / old).write_bytes(b"start")
        paths = by_descriptor(stack, here / old), here / new
        rename_and_wait(here, there, old, new)
        (here / new).stat()
        assert_one_view(cluster, new, [stack.enter_context(f) for f in pool.map(open_together, paths)])


def test_a_file_that_is_renamed_away_and_back_keeps_its_view(cluster, here, there, stack):
    (there / "a").write_bytes(b"start")
    earlier = opened(stack, here / "a")
    (there / "a").rename(there / "b")
    (there / "a").write_bytes(b"another file")
    assert (here / "a").read_bytes() == b"another file"
    (there / "b").rename(there / "a")
    assert_one_view(cluster, "a", [earlier, opened(stack, here / "a")])


def test_a_file_that_is_open_through_an_old_inode_survives_its_own_mounts_unlink(here, there, stack):
    (there / "a").write_bytes(b"start")
    old = by_descriptor(stack, here / "a")
    rename_and_wait(here, there, "a", "b")
    (here / "b").stat()
    f = opened(stack, old)
    (here / "b").unlink()
    f.write(b"S")
    os.fsync(f)
    assert contents(f) == b"Start"


def test_a_new_file_does_not_join_one_that_is_open_under_another_name(cluster, here, there, stack):
    (there / "a").write_bytes(b"start")
    earlier = opened(stack, here / "a")
    created = opened(stack, here / "b", "w+b")
    created.write(b"new")
    os.link(there / "a", there / "b")
    assert error_of(os.fsync, created) == errno.ESTALE
    assert contents(earlier) == cluster.http("GET", "/kv/b").body == b"start"
