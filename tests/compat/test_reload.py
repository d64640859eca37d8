"""A mount that a release started is upgraded by `kvfs --reload`. Its supervisor stays, and serves the new workers."""
import base64
import errno
import fcntl
import mmap
import os
import pathlib
import shutil
import signal
import struct
import subprocess

import pytest

import kvtest
from failures import restarts
from features import wire
from cases import with_previous_release
from data_tenancies import describe_trees
from failures.outages import await_calls, error_of, opened, proceed, program
from features.standby import stand_by
from features.writebehind import contents, hold

LARGE = os.urandom(3 << 20)
N_ENTRIES = 20
TENANCY = b"\0tenancy/holder"  # of the root; see docs/internals/formats.md


def version_of(path):
    return subprocess.check_output([path, "--version"], text=True).split()[1]


@pytest.fixture
def make_old_mount(release, cluster, make_mount, monkeypatch):
    """The new program is installed at the path of each mount already."""
    def make(*options, permissions="default_permissions"):
        installed = cluster.dir / "kvfs"
        shutil.copy(release.build() / "fs/kvfs", installed)
        with monkeypatch.context() as patch:
            patch.setattr(kvtest, "KVFS", str(installed))
            mount = make_mount("restart", "writeback=3600", permissions, *options)
        assert mount.status()["version"] == release.name
        installed.unlink()
        shutil.copy(kvtest.KVFS, installed)
        return mount

    return make


@pytest.fixture(params=["hard,overwrite=follow", "writebehind"])
def old_mount(request, make_old_mount):
    return make_old_mount(request.param)


def runs_new_program(mount):
    """The version does not tell: until the next release, the new program reports that of the latest."""
    return pathlib.Path(f"/proc/{restarts.worker_of(mount)}/exe").samefile(mount.path.parent / "kvfs")


def upgrade(mount):
    assert not runs_new_program(mount)
    restarts.reload(mount)
    kvtest.soon(lambda: runs_new_program(mount), True)
    assert mount.status()["version"] == version_of(kvtest.KVFS)


@with_previous_release
def test_a_mount_without_the_checks_of_the_kernel_keeps_its_worker_and_its_own_checks(make_old_mount):
    mount = make_old_mount(permissions="rw")
    (mount.path / "secret").touch(0)
    done = restarts.try_reload(mount)
    assert done.returncode == 32 and "permission checks" in done.stderr and "mount again" in done.stderr
    assert restarts.crash(mount) and not runs_new_program(mount)
    unprivileged = ["setpriv", "--bounding-set", "-all", "--inh-caps", "-all"] if os.getuid() == 0 else []
    assert "denied" in subprocess.run([*unprivileged, "cat", mount.path / "secret"],
                                      capture_output=True, text=True, check=False).stderr


@with_previous_release
@pytest.mark.parametrize("permissions", ["allow_other", "no_permissions"])
def test_a_mount_that_needs_no_checks_from_its_worker_is_upgraded(make_old_mount, permissions):
    upgrade(make_old_mount(permissions=permissions))


@with_previous_release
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


@with_previous_release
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


@with_previous_release
def test_a_write_behind_mount_shares_its_tree_after_the_upgrade(make_old_mount, make_mount):
    mount = make_old_mount("writebehind")
    (mount.path / "dir").mkdir()
    (mount.path / "dir/old").write_text("old")
    upgrade(mount)
    other = make_mount("writebehind")
    (hold(mount, "dir") / "new").write_text("new")
    assert contents(other.path / "dir") == {"old": b"old", "new": b"new"}


@with_previous_release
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


def tenancy_ids(cluster):
    """Returns the ids in the replicas' copies of the tenancy. A mount that takes the tree anew draws another."""
    status = cluster.status()
    read = wire.message(int(status["ring"]["fingerprint"], 16), "READ", TENANCY, "WANT_VALUE", length=1024,
                        cluster=int(status["cluster_id"], 16))
    responses = [cluster.http("POST", "/replica", read, node=i).body for i in cluster.nodes()]
    values = [response[struct.unpack_from("<I", response, 4)[0]:] for response in responses]
    return {struct.unpack_from("<Q", value, 1)[0] for value in values if value}


def tenancy_version(cluster):
    entry, = cluster.http("GET", f"/kv?prefix_base64={base64.urlsafe_b64encode(TENANCY).decode()}").json()["keys"]
    return entry["version"]


@with_previous_release
def test_an_exclusive_mount_keeps_its_tree_and_its_fence(cluster, make_old_mount, stack):
    old = make_old_mount("exclusive", "hard", "lock_lease=5")
    changes = {"append": "f.write(b'OLD'); os.fsync(f)", "unlink": "os.unlink(f.name)"}
    for name in changes:
        (old.path / name).write_text("old")
    programs = [program(stack, old, f"f = open('{name}', 'ab', 0)", change) for name, change in changes.items()]
    log = opened(stack, old.path / "log", "ab")
    fcntl.flock(log, fcntl.LOCK_EX)
    log.write(b"old;")
    held, = tenancy_ids(cluster)

    upgrade(old)
    log.write(b"new")
    os.fsync(log)
    assert cluster.http("GET", "/kv/log").body == b"old;new"
    version = tenancy_version(cluster)
    kvtest.wait_until(lambda: tenancy_version(cluster) != version, restarts.LIMIT_S, "the new worker renews")
    assert tenancy_ids(cluster) == {held}
    assert [(tree["subdir"], tree["state"]) for tree in describe_trees(old)] == [("/", "held")]
    standby = stand_by(cluster, "standby", [])

    worker = restarts.worker_of(old)
    os.kill(worker, signal.SIGSTOP)
    try:
        kvtest.wait_until(lambda: kvtest.is_frozen(worker), restarts.LIMIT_S, "the worker is frozen")
        proceed(*programs)
        standby.wait_mounted(restarts.LIMIT_S)
        for name in changes:
            (standby.path / name).write_text("new")
        fcntl.flock(opened(stack, standby.path / "log"), fcntl.LOCK_EX | fcntl.LOCK_NB)
    finally:
        os.kill(worker, signal.SIGCONT)
    assert old.wait_ended(restarts.LIMIT_S) == 32 and "tree-lost" in old.log()
    assert all(p.wait(restarts.LIMIT_S) != 0 for p in programs)
    assert [cluster.http("GET", f"/kv/{name}").body for name in changes] == [b"new"] * len(changes)
