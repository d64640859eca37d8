"""test_moving_open_files.py - a directory is renamed while a mount has it, or files in it, open."""
import os

import pytest

import rig
from failures.outages import opened, outage
from features.late_feed import late_mount

N_FILES = 100


def test_open_files_keep_their_names(mount, stack):
    (mount.path / "a").mkdir()
    logs = [opened(stack, mount.path / "a" / str(i), "ab") for i in range(N_FILES)]
    for log in logs:
        log.write(b"unflushed")
    os.rename(mount.path / "a", mount.path / "c")
    for i, log in enumerate(logs):
        assert os.readlink(f"/proc/self/fd/{log.fileno()}") == str(mount.path / "c" / str(i))


@pytest.fixture
def mount_late(cluster, stack, monkeypatch):
    """mount_late() returns a mount whose change feed is late."""
    monkeypatch.setattr(rig, "FEED_DELAY_S", 0.6)
    return lambda: late_mount(cluster, stack)


def test_one_refusal_corrects_a_file_and_its_directory(mount, mount_late, stack):
    """Linux repeats the open only once, and both have changed."""
    (mount.path / "a").mkdir()
    (mount.path / "a/file").write_bytes(b"data")
    late = mount_late()
    directory = os.open(late.path / "a", os.O_RDONLY)
    stack.callback(os.close, directory)
    os.close(os.open("file", os.O_RDONLY, dir_fd=directory))
    os.link(mount.path / "a/file", mount.path / "link")
    os.close(os.open("file", os.O_RDONLY, dir_fd=directory))
    os.rename(mount.path / "a", mount.path / "b")
    with open(os.open("file", os.O_RDONLY, dir_fd=directory), "rb") as f:
        assert f.read() == b"data"


def test_a_removed_name_cannot_be_renamed_onto_itself(mount, mount_late):
    (mount.path / "a").mkdir()
    late = mount_late()
    os.stat(late.path / "a")
    (mount.path / "a").rmdir()
    with pytest.raises(FileNotFoundError):
        os.rename(late.path / "a", late.path / "a")


def test_a_writer_follows_a_file_that_had_left(cluster, mount, mount_late, stack):
    """The writer's mount hears of the first renames only after its own, and then meets an outage."""
    (mount.path / "a").mkdir()
    fates = {"leaves": "left", "changes": "b/changed", "stays": "b/stays"}
    for name in fates:
        (mount.path / "a" / name).touch()
    late = mount_late()
    logs = [opened(stack, late.path / "a" / name, "ab") for name in fates]
    os.rename(mount.path / "a/leaves", mount.path / "left")
    os.rename(mount.path / "a/changes", mount.path / "a/changed")
    os.rename(late.path / "a", late.path / "b")
    with outage(cluster):
        for log in logs:
            log.write(b"line")
    for log in logs:
        log.close()
    assert [cluster.http("GET", f"/kv/{key}").body for key in fates.values()] == [b"line"] * len(fates)
