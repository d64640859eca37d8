"""test_exclusive_ending.py - an exclusive mount that was unmounted or orphaned does not keep or take its tree."""
import os
import signal
import subprocess

import pytest

from failures import restarts
from kvtest import is_mounted, wait_until
from features.standby import LIMIT_S, stand_by

OPTIONS = "exclusive", "hard", "lock_lease=3600", "writeback=600"


def detach(mount):
    subprocess.run(["fusermount3", "-uz", mount.path], check=True)


def test_a_standbys_worker_ends_with_its_supervisor(cluster, make_mount):
    make_mount(*OPTIONS)
    standby = stand_by(cluster, "standby", ["restart"])
    worker = restarts.worker_of(standby)
    standby.kill9()
    try:
        wait_until(lambda: not restarts.is_worker(worker), LIMIT_S, "the worker ends")
    finally:
        if restarts.is_worker(worker):
            os.kill(worker, signal.SIGKILL)


@pytest.mark.parametrize("reloads", [False, True], ids=["standalone", "reloaded"])
def test_an_unused_reference_to_the_mount_does_not_keep_the_tree(cluster, make_mount, stack, reloads):
    """The descriptor pins the connection as a container's copy does. A namespace would pin other tests' mounts too."""
    holder = make_mount(*OPTIONS, *["restart"] * reloads)
    if reloads:
        restarts.reload(holder)
    standby = stand_by(cluster, "standby", [])
    root = os.open(holder.path, os.O_PATH)
    stack.callback(os.close, root)
    detach(holder)
    standby.wait_mounted(LIMIT_S)
    assert holder.wait_ended(LIMIT_S) == 0
    with pytest.raises(OSError):
        os.mkdir("late", dir_fd=root)


def test_a_detached_mount_serves_its_open_files_first(cluster, make_mount, stack):
    holder = make_mount(*OPTIONS)
    standby = stand_by(cluster, "standby", [])
    stack.callback(os.close, os.open(holder.path, os.O_PATH))
    with open(holder.path / "f", "w") as file:
        detach(holder)
        holder.wait_logged("detached-in-use")
        assert not is_mounted(standby.path)
        file.write("late")
    standby.wait_mounted(LIMIT_S)
    assert (standby.path / "f").read_text() == "late"
    assert holder.wait_ended(LIMIT_S) == 0
