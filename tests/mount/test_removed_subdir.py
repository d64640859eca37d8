"""A subdir= mount whose directory is removed, or renamed out of its reach, fails with ESTALE."""
import os
import shutil
import signal
import stat
import subprocess

import pytest

from failures import restarts
from features.late_feed import late_mount
from features.offsite import keys_of
from features.writebehind import workplace
from kvtest import KVFS, is_frozen, soon, wait_feed
from failures.outages import opened
from host.users import failure

pytestmark = pytest.mark.usefixtures("no_quiet_time")
PREFIX = "volumes/app/"
OPTIONS = "subdir=volumes/app", "timeout=30"
REMOVALS = {"rm": lambda cluster, volume: shutil.rmtree(volume),
            "mv": lambda cluster, volume: volume.rename(volume.with_name("moved")),
            "mv-parent": lambda cluster, volume: volume.parent.rename(volume.parent.with_name("moved")),
            "http": lambda cluster, volume: [cluster.http("DELETE", f"/kv/{key}") for key in keys_of(cluster, PREFIX)]}


@pytest.fixture
def whole(make_mount):
    return make_mount("timeout=30", "attr_timeout=0").path


@pytest.fixture
def volume(whole):
    (made := whole / "volumes/app").mkdir(0o700, parents=True)
    (made / "dir").mkdir()
    (made / "file").write_text("old")
    return made


def sync(mount):
    return subprocess.run([KVFS, "--sync", mount.path], capture_output=True, check=False).returncode


def await_removal(mount):
    soon(lambda: (failure(os.listdir, mount.path), "subdir-removed" in mount.log())[1], True)


def assert_creates_nothing(mount):
    new = mount.path / "new"
    calls = new.touch, new.mkdir, lambda: new.symlink_to("file"), lambda: os.mkfifo(new), (mount.path / "dir/new").touch
    assert [failure(call) for call in calls] == ["ESTALE"] * len(calls)
    mount.path.chmod(0o777)
    assert [failure(os.listdir, mount.path), failure(os.stat, mount.path / "file")] == ["ESTALE"] * 2
    assert (mount.path / ".kvfs/version").read_text()
    sync(mount)


@pytest.mark.parametrize("mode, removal", [
    ("rw", "rm"), ("rw", "http"), ("attr_timeout=0", "rm"), ("writebehind", "mv"), ("writebehind", "mv-parent"),
    ("writebehind", "http"), ("exclusive", "rm"), ("exclusive", "mv"), ("exclusive,writebehind", "rm")])
def test_the_directory_stays_removed_and_its_successor_untouched(cluster, volume, make_mount, mode, removal):
    mount = make_mount(*OPTIONS, mode)
    assert sorted(os.listdir(workplace(mount))) == ["dir", "file"]
    REMOVALS[removal](cluster, volume)
    await_removal(mount)
    assert_creates_nothing(mount)
    assert keys_of(cluster, PREFIX) == []

    soon(volume.exists, False)
    volume.mkdir(0o750, parents=True)
    (volume / "secret").touch()
    assert_creates_nothing(mount)
    assert failure(os.stat, mount.path / "secret") == "ESTALE"
    assert (os.listdir(volume), stat.S_IMODE(volume.stat().st_mode)) == (["secret"], 0o750)


def test_a_call_finds_out_before_the_feed_does(cluster, volume, stack):
    mount = late_mount(cluster, stack, *OPTIONS)
    assert (mount.path / "file").read_text() == "old"
    shutil.rmtree(volume)
    assert_creates_nothing(mount)
    assert keys_of(cluster, PREFIX) == []


@pytest.mark.parametrize("mode", ["rw", "writebehind"])
def test_unflushed_changes_are_dropped_and_reported(cluster, whole, make_mount, stack, mode):
    (volume := whole / "volumes/app").mkdir(parents=True)
    mount = make_mount(*OPTIONS, mode, "writeback=3600")
    wait_feed(workplace(mount), cluster.n)
    (mount.path / "closed").write_text("new")
    (mount.path / "made").mkdir()
    files = [opened(stack, mount.path / name, "ab") for name in ("first", "second")]
    for f in files:
        f.write(b"new")
    shutil.rmtree(volume)
    mount.wait_logged("subdir-removed")
    assert failure(files[-1].write, b"more") == "ESTALE"
    unflushed = files if mode == "rw" else files[-1:]  # the recall has flushed all before the last write
    assert {failure(os.fsync, f) for f in unflushed} <= {"ESTALE", "EIO"}
    stack.close()
    mount.wait_logged("not_stored")
    assert sync(mount) == 32
    mount.stop()
    assert keys_of(cluster, PREFIX) == []


def test_a_write_that_arrives_late_gets_the_old_rights(cluster, volume, make_mount):
    mount = make_mount(*OPTIONS)
    with mount.frozen():
        shutil.rmtree(volume)
        cluster.http("PUT", "/kv/volumes/app/late", b"x")
    soon(lambda: stat.S_IMODE(volume.stat().st_mode), 0o700)
    assert_creates_nothing(mount)
    cluster.http("DELETE", "/kv/volumes/app/late")
    soon(volume.exists, False)


@pytest.mark.parametrize("mode", ["writebehind", "exclusive"])
def test_new_workers_remember_the_directory_and_its_removal(cluster, volume, make_mount, mode):
    mount = make_mount(*OPTIONS, mode, "restart")
    replacements = [restarts.crash] * (mode != "exclusive") + [restarts.reload]  # a crash ends an exclusive mount
    for replace_worker in replacements:
        assert replace_worker(mount)
        assert (mount.path / "file").read_text() == "old"
    moved = REMOVALS["mv"](cluster, volume)
    await_removal(mount)
    assert restarts.reload(mount)
    moved.rename(volume)
    for replace_worker in replacements:
        assert replace_worker(mount)
        assert_creates_nothing(mount)


def test_a_new_worker_detects_a_replacement_that_the_dead_one_has_missed(cluster, volume, make_mount, stack):
    mount = make_mount(*OPTIONS, "restart", "writeback=3600")
    opened(stack, mount.path / "unflushed", "wb").write(b"new")
    os.kill(worker := restarts.worker_of(mount), signal.SIGSTOP)
    try:
        soon(lambda: is_frozen(worker), True)
        shutil.rmtree(volume)
        volume.mkdir()
    finally:
        assert restarts.crash(mount)
    assert_creates_nothing(mount)
    assert keys_of(cluster, PREFIX) == ["volumes/app/"]


@pytest.mark.parametrize("made_by", ["mkdir", "http", "chmod"])
def test_a_directory_outlives_the_key_of_its_marker_until_it_is_empty(cluster, whole, make_mount, made_by):
    if made_by == "mkdir":
        (whole / "volumes/app").mkdir(parents=True)
    elif made_by == "http":
        cluster.http("PUT", "/kv/volumes/app/", b"")
    cluster.http("PUT", "/kv/volumes/app/file", b"x")
    mount = make_mount(*OPTIONS)
    if made_by == "chmod":
        mount.path.chmod(0o700)
    cluster.http("DELETE", "/kv/volumes/app/")
    (mount.path / "second").write_text("x")
    assert sorted(os.listdir(mount.path)) == ["file", "second"]
    assert sync(mount) == 0
    REMOVALS["http"](cluster, None)
    await_removal(mount)
    assert_creates_nothing(mount)
    assert keys_of(cluster, PREFIX) == []


def test_a_directory_without_a_marker_never_looks_empty_and_comes_back(cluster, make_mount):
    cluster.http("PUT", "/kv/volumes/app/file", b"x")
    mount = make_mount(*OPTIONS, "restart")
    cluster.http("DELETE", "/kv/volumes/app/file")
    soon(lambda: failure(os.listdir, mount.path), "ESTALE")
    assert restarts.reload(mount) and restarts.crash(mount)
    (mount.path / "new").write_text("x")
    assert keys_of(cluster, PREFIX) == ["volumes/app/new"]
