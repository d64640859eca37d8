"""A mount that 0.4.0 started is upgraded by `kvfs --reload`. Its supervisor stays, and serves the new workers."""
import errno
import fcntl
import mmap
import os
import shutil
import subprocess

import pytest

import kvtest
import release
import restarts
from outages import await_calls, error_of, opened, proceed, program

LARGE = os.urandom(3 << 20)
N_ENTRIES = 20


def version_of(path):
    return subprocess.check_output([path, "--version"], text=True).split()[1]


@pytest.fixture(params=["hard,overwrite=follow", "writebehind"])
def old_mount(request, cluster, make_mount, monkeypatch):
    """The new program is installed at its path already."""
    installed = cluster.dir / "kvfs"
    shutil.copy(release.build(release.FIFTH) / "fs/kvfs", installed)
    with monkeypatch.context() as patch:
        patch.setattr(kvtest, "KVFS", str(installed))
        mount = make_mount("restart", "writeback=3600", request.param)
    installed.unlink()
    shutil.copy(kvtest.KVFS, installed)
    return mount


def upgrade(mount):
    assert mount.status()["version"] == "0.4.0"
    restarts.reload(mount)
    assert mount.status()["version"] == version_of(kvtest.KVFS)


def test_open_files_mappings_and_listings_continue(cluster, old_mount, stack):
    top = old_mount.path
    (top / "dir").mkdir()
    for i in range(N_ENTRIES):
        (top / f"dir/{i}").touch()
    for name in "read", "deleted", "mapped":
        (top / name).write_bytes(LARGE)
    readers = [opened(stack, top / name, "rb") for name in ("read", "deleted")]
    (top / "deleted").unlink()
    log = opened(stack, top / "log", "ab")
    log.write(b"old;")
    pages = stack.enter_context(mmap.mmap(opened(stack, top / "mapped").fileno(), 0))
    pages[:4] = b"old;"
    listing = stack.enter_context(os.scandir(top / "dir"))
    first = next(listing)

    upgrade(old_mount)
    for reader in readers:
        os.posix_fadvise(reader.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        kvtest.eq(reader.read(), LARGE)
    assert sorted(int(entry.name) for entry in (first, *listing)) == list(range(N_ENTRIES))
    log.write(b"new")
    os.fsync(log)
    pages[4:7] = b"new"
    pages.flush()
    assert cluster.http("GET", "/kv/log").body == b"old;new"
    kvtest.eq(cluster.http("GET", "/kv/mapped").body, b"old;new" + LARGE[7:])


def test_a_lock_stays_held_and_its_waiter_gets_it_next(old_mount, make_mount, stack):
    holder = opened(stack, old_mount.path / "lock", "ab")
    os.fsync(holder)
    fcntl.flock(holder, fcntl.LOCK_EX)
    waiter = program(stack, old_mount, "f = open('lock')", "fcntl.flock(f, fcntl.LOCK_EX)")
    proceed(waiter)
    await_calls(old_mount, 1, 50)

    upgrade(old_mount)
    contender = opened(stack, make_mount().path / "lock")
    assert error_of(fcntl.flock, contender, fcntl.LOCK_EX | fcntl.LOCK_NB) == errno.EAGAIN
    assert waiter.poll() is None
    fcntl.flock(holder, fcntl.LOCK_UN)
    assert waiter.wait(restarts.LIMIT_S) == 0


def test_the_old_supervisor_replaces_and_stops_new_workers(cluster, old_mount, stack):
    log = opened(stack, old_mount.path / "log", "ab")
    upgrade(old_mount)
    for replace_worker in restarts.crash, restarts.reload:
        assert replace_worker(old_mount)
        log.write(b"+")
        os.fsync(log)
    assert cluster.http("GET", "/kv/log").body == b"++"
    assert old_mount.status()["version"] == version_of(kvtest.KVFS)
    assert old_mount.stop() == 0
    assert not kvtest.is_mounted(old_mount.path)
