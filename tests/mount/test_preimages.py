"""Readers keep the version from before an upload, and other descriptors of their mount see each other's changes."""
import errno
import os

import pytest

from failures.outages import error_of, opened, outage
from failures.restarts import crash, reload
from host.files import contents, fails
from features.writebehind import workplace
from kvtest import eq, soon


@pytest.fixture
def path(cluster, make_mount):
    cluster.http("PUT", "/kv/f", b"the old contents")
    return make_mount("writeback=60").path / "f"


@pytest.fixture(params=["reader stays", "reader leaves"])
def earlier(request, cluster, path):
    """An idle writer that had opened an overwritten version, beside a reader."""
    with open(path, "rb", 0) as reader, open(path, "r+b", 0) as writer:
        assert reader.read(3) == b"the"
        cluster.http("PUT", "/kv/f", b"new contents")
        assert path.read_bytes() == b"new contents"
        if request.param == "reader leaves":
            reader.close()
        yield writer


def test_unflushed_changes_show_through_every_descriptor(cluster, path, earlier):
    with open(path, "r+b", 0) as later, open(path, "rb", 0) as reader:
        expected = b"new contents"
        for i, writer in enumerate([later, earlier] * 2):
            os.pwrite(writer.fileno(), b"%d" % i, i)
            expected = expected[:i] + b"%d" % i + expected[i + 1:]
            assert [contents(f) for f in (earlier, later, reader)] == [expected] * 3
            expected = expected[:-1]
            writer.truncate(len(expected))
            assert [contents(f) for f in (earlier, later, reader)] == [expected] * 3
    assert cluster.http("GET", "/kv/f").body == b"0123cont"


def test_lseek_finds_the_end_after_another_inode_has_cut_the_file_before_an_append(cluster, path):
    with open(path, "rb", 0) as reader, open(path, "ab", 0) as appender:
        assert reader.read(3) == b"the"
        cluster.http("PUT", "/kv/f", b"new contents")
        assert path.read_bytes() == b"new contents"
        os.truncate(path, 0)
        appender.write(b"end")
        assert os.lseek(appender.fileno(), 0, os.SEEK_END) == 3


def test_o_trunc_affects_the_earlier_writer_and_stays_atomic(cluster, path, earlier):
    with open(path, "w+b", 0) as later:
        assert contents(earlier) == b""
        later.write(b"one")
        assert contents(earlier) == b"one"
        os.pwrite(earlier.fileno(), b"E two", 2)
        assert contents(later) == b"onE two"
        assert cluster.http("GET", "/kv/f").body == b"new contents"
        os.fsync(earlier.fileno())
        assert cluster.http("GET", "/kv/f").body == b"onE two"


def test_the_name_shows_the_changes_of_the_earlier_writer(path, earlier):
    os.pwrite(earlier.fileno(), b"!", 12)
    assert path.stat().st_size == 13
    earlier.truncate(0)
    assert path.read_bytes() == b""


def test_a_file_that_its_own_mount_deletes_remains_usable(path, earlier):
    with open(path, "r+b", 0) as later:
        path.unlink()
        later.write(b"one")
        os.pwrite(earlier.fileno(), b"E", 2)
        os.fsync(earlier.fileno())
        assert contents(earlier) == contents(later) == b"onE contents"
    assert contents(earlier) == b"onE contents"


def test_a_write_beside_an_old_reader_continues_in_the_new_contents(earlier):
    earlier.write(b"N")
    soon(lambda: os.pread(earlier.fileno(), 7, 0), b"New con", 15)


def test_in_an_outage_a_later_writer_sees_the_write_and_its_close_fails(cluster, path, earlier):
    with open(path, "r+b", 0) as later:
        assert contents(later) == b"new contents"
        with outage(cluster, cluster.nodes()):
            earlier.write(b"N")
            assert os.pread(later.fileno(), 7, 0) == b"New con"
            fails(errno.EHOSTDOWN, later.close)
    os.fsync(earlier.fileno())
    assert cluster.http("GET", "/kv/f").body == b"New contents"


def test_a_new_descriptor_never_reads_what_was_overwritten_before_its_open(make_mount, stack):
    mounts = make_mount(), make_mount()
    for name in map(str, range(20)):  # each round races with the change feed
        here, there = (mount.path / name for mount in mounts)
        there.write_bytes(b"1" * 1000)
        writer = opened(stack, here, "r+b")
        assert opened(stack, here, "rb").read(10) == b"1" * 10
        there.write_bytes(b"2" * 1000)
        opened(stack, here, "rb")
        os.pwrite(writer.fileno(), b"x", 0)
        os.fsync(writer)
        there.write_bytes(b"3" * 100)
        latest = opened(stack, here, "rb")
        os.pwrite(writer.fileno(), b"y", 0)
        assert os.pread(latest.fileno(), 5000, 1) == b"3" * 99


@pytest.mark.parametrize("options", [(), ("writebehind",), ("restart",)], ids=" ".join)
def test_each_reader_keeps_its_own_version(no_quiet_time, cluster, make_mount, stack, options):
    mount = make_mount(*options)
    versions, readers = [os.urandom(size) for size in (70000, 100, 200000)], []
    for data in versions:
        cluster.http("PUT", "/kv/d/f", data)
        soon((mount.path / "d/f").read_bytes, data)
        readers.append(opened(stack, mount.path / "d/f", "rb"))
    writer = opened(stack, workplace(mount, "d") / "f")
    writer.write(b"w")
    versions[-1] = b"w" + versions[-1][1:]
    for _ in range(2 if "restart" in options else 0):
        reload(mount)
    for reader, data in zip(readers, versions):
        os.posix_fadvise(reader.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        eq(os.pread(reader.fileno(), 1 << 20, 0), data)
    os.fsync(writer)
    eq(cluster.http("GET", "/kv/d/f").body, versions[-1])


def test_after_a_crash_an_old_reader_never_gets_the_new_contents(cluster, make_mount, stack):
    mount = make_mount("restart")
    cluster.http("PUT", "/kv/f", b"old")
    old = opened(stack, mount.path / "f", "rb")
    cluster.http("PUT", "/kv/f", b"new contents")
    new = opened(stack, mount.path / "f", "rb")
    assert crash(mount)
    assert contents(new) == b"new contents"
    assert error_of(os.pread, old.fileno(), 100, 0) == errno.ESTALE


def test_a_reader_does_not_keep_a_version_that_an_unfinished_overwrite_has_hidden(cluster, path, stack):
    writer = opened(stack, path)
    opened(stack, path, "rb")
    cluster.http("PUT", "/kv/f", b"second")
    assert contents(opened(stack, path, "rb")) == b"second"
    writer.truncate(0)
    cluster.http("PUT", "/kv/f", b"third")
    reader = opened(stack, path, "rb")
    writer.truncate(0)
    writer.write(b"fourth version")
    assert contents(reader) == b"fourth version"
