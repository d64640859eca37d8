"""test_writebehind_limits.py - write-behind after it has lost a delegation, on full disks, and when data is lost."""
import contextlib
import itertools
import os
import random
import shutil
import subprocess

import pytest

from clusters.disks import SmallDiskCluster
from host.files import append, replace
from kvctl import kvctl
from kvtest import KVFS, ROOT, SHORT_TIMEOUT, not_on, soon, wait_feed, wait_until
from host.users import failure
from features.writebehind import barrier, contents, hold, peek, unstored, workplace

pytestmark = pytest.mark.usefixtures("no_quiet_time")
MIB = 1 << 20
sizes = pytest.mark.parametrize("size", [10, 200_000, 3 * MIB])


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(n=1, rf=1)


@pytest.fixture
def there(make_mount):
    """The directory "top" on an ordinary mount."""
    (top := make_mount("attr_timeout=0").path / "top").mkdir(exist_ok=True)
    return top


@pytest.fixture
def mount(there, make_mount):
    """A write-behind mount of that directory, which only barriers and recalls flush."""
    return make_mount("writebehind", "writeback=600", "subdir=top")


@pytest.fixture
def here(mount):
    return hold(mount)


def sync(path):
    done = subprocess.run([KVFS, "--sync", path], capture_output=True, text=True, timeout=60)
    return done.returncode, done.stderr


def create(path, size):
    """Flushes a new file, and then begins a batch: a large file's changes would not begin one."""
    data = os.urandom(size)
    path.write_bytes(data)
    barrier(path.parent)
    path.with_suffix(".dir").mkdir()
    return data


def copy_of(path):
    (copy,) = path.parent.glob(f"{path.name}.conflict-*")
    return copy


class TestOtherWriters:
    """They get in because the mount is frozen."""

    def test_a_rename_that_conflicts_leaves_two_inode_numbers(self, mount, here, there):
        old = create(here / "a", 10)
        with open(here / "a", "ab", buffering=0) as f:
            f.write(b"ours")
            (here / "a").rename(here / "b")
            with mount.frozen():
                append(there / "a", b"theirs")
            assert failure(barrier, here) == "ESTALE"
            f.write(b"later")
        barrier(here)
        assert contents(there) == {"a": old + b"theirs", "b": old + b"ourslater"}
        assert not (there / "a").samefile(there / "b")

    @sizes
    def test_an_append_to_a_replaced_file_leaves_one_whole_copy(self, mount, here, there, size):
        old = create(here / "log", size)
        append(here / "log", b"ours")
        with mount.frozen():
            replace(there / "log", b"theirs")
        assert [failure(barrier, here), failure(barrier, here)] == ["ESTALE", None]
        copy = copy_of(there / "log")
        assert contents(there) == contents(here) == {"log": b"theirs", copy.name: old + b"ours"}
        assert not copy.samefile(there / "log")
        code, text = sync(here)
        assert (code, "conflicted" in text, sync(here)) == (32, True, (0, ""))

    def test_an_open_file_that_was_replaced_reports_its_lost_write(self, mount, here, there):
        create(here / "log", 10)
        log = open(here / "log", "ab", buffering=0)
        log.write(b"ours")
        with mount.frozen():
            replace(there / "log", b"theirs")
        assert failure(os.fsync, log) == "ESTALE"
        failure(log.close)
        assert (there / "log").read_bytes() == b"theirs"
        assert sync(here)[0] == 32


def test_reading_a_patched_file_flushes_nothing(mount, here):
    want, rng = bytearray(create(here / "f", 2 * MIB)), random.Random(1)
    n_batches = mount.metric("kvfs_batches_total")
    for i in range(20):
        with open(here / "f", "r+b", buffering=0) as f:
            at, data = rng.randrange(MIB, 2 * MIB), rng.randbytes(rng.randrange(50_000))
            want = want.ljust(at, b"\0")
            if i % 5 == 4:
                f.truncate(at)
                del want[at:]
            else:
                os.pwrite(f.fileno(), data, at)
                want[at:at + len(data)] = data
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        assert (here / "f").read_bytes() == want
    assert mount.metric("kvfs_batches_total") == n_batches


def test_the_kernel_keeps_the_pages_of_a_flushed_file(mount, here):
    def count_reads():
        return mount.metric('kvfs_call_seconds_count{call="read"}')

    with open(here / "f", "w+b", buffering=0) as f:
        f.write(os.urandom(2 * MIB))
        (here / "next").mkdir()
        barrier(here)
        f.write(b"more")
        os.fsync(f)
        _, first, before = count_reads(), count_reads(), count_reads()
        os.pread(f.fileno(), 2 * MIB, 0)
        assert count_reads() - before == before - first  # those of the metrics file


@pytest.mark.parametrize("n_files", [1, 9])
def test_at_most_64_mib_are_unflushed(mount, here, there, n_files):
    piece, n_written = os.urandom(MIB), 0
    (here / "d").mkdir()
    for i in range(n_files):
        with open(here / f"d/{i}", "wb", buffering=0) as f:
            for _ in range(72 // n_files):
                n_written += f.write(piece)
    mount.kill9()
    assert n_written - sum(path.stat().st_size for path in there.glob("d/*")) <= 64 * MIB


class TestExpiredBlocks:
    @pytest.fixture
    def cluster(self, make_cluster):
        return make_cluster(n=1, rf=1, args=["--block-lease", "1"], trash=False)

    @contextlib.contextmanager
    def cut_off_until_blocks_expire(self, cluster, mount):
        with mount.frozen():
            yield
            cluster.stop(1)
            cluster.start(1)
            wait_until(lambda: cluster.metric(1, "kvnode_blocks_collected_total"), 30, "the blocks are collected")

    def test_a_lost_file_is_reported_and_spares_what_it_was_to_replace(self, cluster, mount, here, there):
        old = {name: create(here / name, 10) for name in ("source", "target")}
        (here / "before").write_bytes(b"1")
        replace(here / "target", os.urandom(4 * MIB + 10))  # nearly all is staged, so it forces no flush
        (here / "source").unlink()
        (here / "after").write_bytes(b"2")
        with self.cut_off_until_blocks_expire(cluster, mount):
            pass
        assert [failure(barrier, here), failure(barrier, here)] == ["EIO", None]
        assert contents(there) == contents(here) == {**old, "before": b"1", "after": b"2"}
        assert "not_stored key=top/target" in mount.log()
        assert [sync(here)[0], sync(here)[0]] == [32, 0]

    def test_a_copy_without_the_old_bytes_says_so_and_has_no_zeros(self, cluster, mount, here, there):
        create(here / "f", 3 * MIB)
        append(here / "f", b"more")
        with self.cut_off_until_blocks_expire(cluster, mount):
            cluster.http("PUT", "/kv/top/f", b"theirs")
        assert failure(barrier, here) == "ESTALE"
        copy = copy_of(there / "f")
        assert (copy.suffix, copy.read_bytes()) == (".incomplete", b"more")
        assert [conflict["copy"] for conflict in unstored(mount)["conflicts"]] == [f"top/{copy.name}"]


@pytest.mark.root
class TestFullDisks:
    @pytest.fixture
    def cluster(self, make_cluster):
        return make_cluster(SmallDiskCluster, size=128, n=1, rf=1)

    def test_a_mount_starts_and_deletes(self, cluster, make_mount, there):
        (there / "d").mkdir()
        for i in range(400):  # so many that the journal is a tree of blocks
            os.mknod(there / f"d/{i}")
        filler = cluster.inside(1, "filler")
        with open(filler, "wb") as f:
            os.posix_fallocate(f.fileno(), 0, shutil.disk_usage(filler).free - 12 * MIB)
        assert cluster.http("PUT", "/kv/refused", b"v").status == 507
        mount = make_mount("writebehind", "writeback=600", "subdir=top")
        wait_feed(mount.path, cluster.n)
        for file in list((mount.path / "d").iterdir()):
            file.unlink()
        assert unstored(mount)["n_keys"] > 0
        (mount.path / "d").rmdir()  # this flushes, unless the parent is delegated too
        assert (sync(mount.path), os.listdir(there)) == ((0, ""), [])

    def test_an_import_that_fills_them_can_be_backed_up_and_removed(self, cluster, here, there, tmp_path):
        (here / "d").mkdir()
        errors = (failure((here / f"d/{i}").write_bytes, os.urandom(50_000)) for i in itertools.count())
        assert next(filter(None, errors)) == "ENOSPC"
        assert sync(here) == (0, "")
        kvctl(cluster, "backup", tmp_path / "backup.tar", "--prefix", "top/d/0")
        shutil.rmtree(here / "d")
        assert (sync(here), os.listdir(there)) == ((0, ""), [])


def test_another_programs_failed_overwrite_holds_up_no_barrier(cluster, make_mount):
    """Files in the root are never delegated, so the overwrite is withheld."""
    here = make_mount("writebehind", "writeback=600").path
    (here / "f").write_text("old")
    kvctl(cluster, "quota", "set", "/", "--bytes=1000")
    os.statvfs(here)
    fd = os.open(here / "f", os.O_WRONLY | os.O_TRUNC)
    assert failure(os.write, fd, bytes(2000)) == "EDQUOT"
    with open(here / "g", "wb", buffering=0) as g:
        g.write(b"new")
        barrier(here)
        assert (peek(cluster, "f"), peek(cluster, "g")) == (b"old", b"new")
    assert failure(os.close, fd) == "EDQUOT"
    assert (here / "f").read_text() == "old"


class TestSync:
    @pytest.mark.parametrize("mode", ["rw", "writebehind"])
    def test_it_flushes_open_files_and_fails_without_a_quorum(self, cluster, make_mount, mode):
        mount = make_mount(mode, "writeback=600", "timeout=1")
        root = mount.path
        with open(workplace(mount, "d") / "f", "ab", buffering=0) as f:
            f.write(b"one")
            assert (sync(root), peek(cluster, "d/f")) == ((0, ""), b"one")
            f.write(b"two")
            cluster.stop(1)
            code, text = sync(root)
            cluster.start(1)
            assert (code, "cannot flush" in text) == (32, True)
            soon(lambda: sync(root), (0, ""))
            assert peek(cluster, "d/f") == b"onetwo"

    @pytest.mark.parametrize("mode", ["rw", "writebehind"])
    def test_it_stores_the_times_of_directories(self, cluster, make_mount, there, mode):
        mount = make_mount(mode, "writeback=600", "subdir=top")
        wait_feed(workplace(mount), cluster.n)
        names = [f"d{i}" for i in range(40)]  # more than are stored at once
        for name in names:
            (mount.path / name).mkdir()
        assert sync(mount.path) == (0, "")
        for name in names:
            (mount.path / name / "f").touch()
        times = [(mount.path / name).stat().st_mtime_ns for name in names]
        assert sync(mount.path) == (0, "")
        mount.kill9()
        assert [(there / name).stat().st_mtime_ns for name in names] == times

    def test_it_refuses_other_directories(self, tmp_path):
        assert sync(tmp_path) == (32, f"kvfs: {tmp_path}: no kvfs is mounted here\n")

    @pytest.mark.root
    def test_remounting_read_only_is_a_barrier(self, cluster, here):
        (here / "f").write_bytes(b"v")
        subprocess.run([KVFS, cluster.config_path, here, "-o", "remount,ro"], check=True)
        assert peek(cluster, "top/f") == b"v"

    def test_the_umount_helper_needs_no_sync_and_keeps_its_process_group(self, cluster, here, tmp_path):
        not_on("user", "the helper becomes that user, who may not reach the test's programs")
        note_group = f'cut -d" " -f5 /proc/$$/stat >>{tmp_path}/groups'
        for name, text in {"sync": "", "umount": "", "kvfs": f'{note_group}; exec {KVFS} "$@"',
                           "grep": f'{note_group}; exec {shutil.which("grep")} "$@"'}.items():
            (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
            (tmp_path / name).chmod(0o755)
        (here / "f").write_bytes(b"v")
        subprocess.run([ROOT / "packaging/umount.fuse.kvfs", here], check=True,
                       env={**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"})
        assert peek(cluster, "top/f") == b"v"
        assert set((tmp_path / "groups").read_text().split()) == {str(os.getpgrp())}


def test_without_a_quorum_barriers_and_changes_fail_and_what_was_accepted_is_stored_later(make_cluster):
    cluster = make_cluster(n=3)
    mount = cluster.mount("cut-off", ["writebehind", "writeback=600", SHORT_TIMEOUT])
    here = hold(mount, "top")
    for name in "ab":
        (here / name).write_bytes(b"v")
    fd = os.open(here, os.O_RDONLY)
    cluster.stop(2, 3)
    assert (failure(os.fsync, fd), failure((here / "d").mkdir)) == ("EHOSTDOWN", "EHOSTDOWN")
    assert unstored(mount)["n_keys"] >= 2 and unstored(mount)["last_error"], unstored(mount)
    cluster.start(2, 3)
    soon(lambda: failure(os.fsync, fd), None)
    os.close(fd)
    assert [peek(cluster, f"top/{name}") for name in "ab"] == [b"v", b"v"]
