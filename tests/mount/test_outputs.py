"""What a write has accepted is stored, even if its program never closes the file or ignores the result."""
import contextlib
import errno
import fcntl
import os
import subprocess

import pytest

from clusters.keys import get
from kvtest import KVFS, Mount, soon, wait_until
from failures.outages import error_of, opened, program
from failures.restarts import LIMIT_S, crash
from failures.tripwire import Tripwire

NO_WRITEBACK = "writeback=3600"


def sync(mount):
    return subprocess.run([KVFS, "--sync", mount.path], capture_output=True, text=True, check=True).stderr


def test_an_overwrite_that_stays_open_is_published(cluster, mount, stack):
    (mount.path / "log").write_text("yesterday")
    log = opened(stack, mount.path / "log", "wb")
    log.write(b"today")
    wait_until(lambda: get(cluster, "log") == b"today", LIMIT_S, "the overwrite is published")
    log.write(b" and later")
    soon(lambda: get(cluster, "log"), b"today and later")


def test_sync_publishes_an_overwrite(cluster, mount, stack):
    (mount.path / "f").write_text("old")
    program(stack, mount, "f = open('f', 'wb', 0); f.write(b'new')", "f.close()")
    assert (sync(mount), get(cluster, "f")) == ("", b"new")


def test_sync_names_an_overwrite_that_lacks_a_write(cluster, mount, stack):
    (mount.path / "f").write_text("old")
    program(stack, mount, "import os; f = open('f', 'wb', 0); f.write(b'new')\n"
                          "try: os.pwrite(f.fileno(), b'x', 1 << 50)\nexcept OSError: pass", "os._exit(0)")
    assert sync(mount).endswith("unfinished overwrites were not flushed (1): f\n")
    assert get(cluster, "f") == b"old"


@pytest.mark.parametrize("awaits_feed", [False, True])
def test_a_new_file_brings_its_removed_directories_back(cluster, make_mount, awaits_feed):
    job, cleaner = make_mount(NO_WRITEBACK).path, make_mount().path
    os.mkdir(job / "a", 0o700)
    os.mkdir(job / "a/b", 0o700)
    with open(job / "a/b/result", "wb", 0) as f:
        os.rmdir(cleaner / "a/b")
        if error_of(os.rmdir, cleaner / "a") == 0 and awaits_feed:
            soon(lambda: cluster.http("GET", "/kv/a/b/").status, 200)
        f.write(b"result")
    assert (cleaner / "a/b/result").read_bytes() == b"result"
    soon(lambda: [(cleaner / name).stat().st_mode & 0o777 for name in ("a", "a/b")], [0o700] * 2)


@pytest.mark.parametrize("mode", [0o700, 0o755])
def test_a_new_file_goes_only_to_a_new_directory_with_the_same_rights(cluster, make_mount, stack, mode):
    job, cleaner = make_mount(NO_WRITEBACK), make_mount()
    os.mkdir(job.path / "d", 0o700)
    f = opened(stack, job.path / "d/result", "wb")
    with job.frozen():
        os.rmdir(cleaner.path / "d")
        os.mkdir(cleaner.path / "d", mode)
    soon(lambda: (job.path / "d").stat().st_ino, (cleaner.path / "d").stat().st_ino)
    if mode == 0o700:
        f.write(b"result")
        f.close()
        assert get(cluster, "d/result") == b"result"
    else:
        assert error_of(f.write, b"result") == errno.ESTALE
        assert os.listdir(cleaner.path / "d") == []


def test_a_writer_that_has_lost_track_of_its_log_fails_at_write(make_mount, stack):
    writer, rotator = make_mount(), make_mount()
    for name in "log", "deleted":
        (writer.path / name).touch()
    log, deleted = (opened(stack, writer.path / name, "ab") for name in ("log", "deleted"))
    with writer.frozen():
        os.unlink(rotator.path / "deleted")
        for i in range(20):
            os.rename(rotator.path / "log", rotator.path / f"log.{i}")
            os.close(os.open(rotator.path / "log", os.O_CREAT | os.O_EXCL))
    soon(lambda: [os.fstat(f.fileno()).st_nlink for f in (log, deleted)], [0, 0])
    assert error_of(log.write, b"line") == errno.ESTALE
    assert deleted.write(b"line") == 4  # as on a local disk
    assert error_of(deleted.close) == errno.ESTALE


@pytest.mark.parametrize("publish", [lambda m: os.rename(m / "stage", m / "live"),
                                     lambda m: os.link(m / "stage/in/result", m / "live")], ids=["rename", "link"])
def test_a_file_that_lost_data_in_a_crash_is_not_published_without_an_error(make_mount, stack, publish):
    mount = make_mount("restart", NO_WRITEBACK)
    for name in "stage/in", "other":
        os.makedirs(mount.path / name)
    f = opened(stack, mount.path / "stage/in/result", "wb")
    f.write(b"first half")
    os.fsync(f.fileno())
    f.write(b"second half")
    assert crash(mount)
    error_of(f.close)
    os.rename(mount.path / "other", mount.path / "moved")
    assert [error_of(publish, mount.path) for _ in range(2)] == [errno.EIO, 0]


def test_a_lock_does_not_publish_an_overwrite_behind_a_queued_close(cluster, stack):
    wire = stack.enter_context(contextlib.closing(Tripwire(cluster)))
    m = stack.enter_context(Mount(wire.config_path, cluster.dir / "wired", ["timeout=1", "attr_timeout=0"]))
    (m.path / "f").write_text("old")
    lock = opened(stack, m.path / "lock", "wb")
    os.fsync(lock.fileno())
    with wire.holding(b"queued contents"):
        assert error_of((m.path / "f").write_text, "queued contents") == errno.EHOSTDOWN
        f = opened(stack, m.path / "f", "wb")
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert os.fstat(f.fileno()).st_size == 0
    soon(lambda: get(cluster, "f"), b"queued contents")
    f.write(b"new")
    f.close()
    assert get(cluster, "f") == b"new"
