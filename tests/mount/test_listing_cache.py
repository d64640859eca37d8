"""A mount's one listing cache, which with nocto is the key cache, saves requests and hides no change."""
import errno
import os

import pytest

from clusters.costs import listing_cost
from features.late_feed import await_reports, late_mount
from host.files import fails
from kvtest import connect, requests_sent, with_steady_feed

MODES = pytest.mark.parametrize("mode", ["rw", "nocto", "writebehind"])


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(n=1, rf=1, store="memory")


def change(cluster, method, *keys):
    conn = connect(cluster.port(1))
    for key in keys:
        assert cluster.http(method, f"/kv/{key}", b"x" if method == "PUT" else None, conn=conn).status < 300
    conn.close()


def names(directory):
    return sorted(os.listdir(directory))


@MODES
def test_subdirectories_without_markers_are_cached_until_their_last_key_goes(cluster, make_mount, mode):
    change(cluster, "PUT", "top/deep/a/b/1", "top/deep/a/b/2", "top/flat/1")
    mount = make_mount(mode)
    top = mount.path / "top"
    for removed, left in ("deep/a/b/1", ["deep", "flat"]), ("deep/a/b/2", ["flat"]):
        assert with_steady_feed(mount.path, 1, lambda: listing_cost(mount.path, top, 20)) < 1
        change(cluster, "DELETE", f"top/{removed}")
        await_reports(cluster, mount.path)
        assert names(top) == left


@MODES
def test_a_subdirectory_without_a_marker_goes_at_once_with_the_mounts_own_move(cluster, stack, mode):
    change(cluster, "PUT", "top/old/a/1", "top/other")
    top = late_mount(cluster, stack, mode).path / "top"
    assert names(top) == ["old", "other"]
    (top / "old").rename(top / "new")
    assert names(top) == ["new", "other"]


@MODES
def test_a_lookup_of_a_linked_file_leaves_its_listing_cached(cluster, make_mount, stack, mode):
    def cost_after_lookups():
        fd = os.open(store, os.O_DIRECTORY)  # takes a round of its own
        stack.callback(os.close, fd)
        names(fd)
        spent = 0
        for _ in range(20):
            assert (store / "file").read_text() == "data"
            before = requests_sent(mount.path)
            assert names(fd) == ["file"]
            spent += requests_sent(mount.path) - before
        return spent / 20

    maker = make_mount()
    (maker.path / "store").mkdir()
    (maker.path / "first").write_text("data")
    os.link(maker.path / "first", maker.path / "store/file")  # the new name gets the file's record
    mount = make_mount(mode)
    store = mount.path / "store"
    assert with_steady_feed(mount.path, 1, cost_after_lookups) < 1
    (mount.path / "first").unlink()
    assert [entry.stat().st_nlink for entry in os.scandir(store)] == [1]
    (store / "file").unlink()
    assert names(store) == []


@MODES
def test_a_listing_keeps_a_name_that_was_read_before_its_report(cluster, stack, mode):
    change(cluster, "PUT", *(f"many/{i:05}" for i in range(2500)))
    mount = late_mount(cluster, stack, mode)
    many = mount.path / "many"
    with os.scandir(many) as reader:
        next(reader)
        change(cluster, "PUT", "many/00000-theirs")
        assert (many / "00000-theirs").read_text() == "x"
        await_reports(cluster, mount.path)
        list(reader)
    assert "00000-theirs" in names(many)


@pytest.mark.parametrize("mode", ["rw", "nocto"])
def test_a_listing_shows_the_name_that_rmdir_has_found(cluster, stack, mode):
    directory = late_mount(cluster, stack, mode).path / "dir"
    directory.mkdir()
    assert names(directory) == []
    change(cluster, "PUT", "dir/new")
    fails(errno.ENOTEMPTY, directory.rmdir)
    assert names(directory) == ["new"]
