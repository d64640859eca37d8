"""test_plugin_failures.py - the node plugin when mounts end, other workers take over, or kvfs is unreachable."""
import os
import pathlib
import shutil
import signal
import subprocess

import pytest

from kubelet import (LIMIT_S, MANY, ONCE, ONCE_POD, SHORT_LEASE, Volume, crash, eventually, family_of, held_trees,
                     kill_in, refused, server_pid, stored, write_durably)
from kvctl import kvctl
from kvtest import KVFS, soon, wait_until

pytestmark = pytest.mark.root


@pytest.fixture
def cluster(cluster_with_volumes):
    return cluster_with_volumes


@pytest.mark.parametrize("mode, generations", [(ONCE, 0), (ONCE, 2), (MANY, 1)])
def test_the_pods_of_an_ended_mount_get_a_new_one(worker, mode, generations):
    volume, other = Volume(worker, mode, SHORT_LEASE), Volume(worker, MANY, handle="b")
    path, read_only = volume.up(), volume.up("reader", read_only=True)
    (path / "sub").mkdir()
    write_durably(path / "f", "committed")
    subpaths = worker.pod_dir("p") / "volume-subpaths/a/app"
    (subpaths / "sub").mkdir(parents=True)
    (subpaths / "f").touch()
    for name in "sub", "f":
        subprocess.run(["mount", "--bind", path / name, subpaths / name], check=True)
    users = [worker.container("p", path), worker.container("p", subpaths / "sub"),
             worker.container("reader", read_only)]
    sidecar = worker.container("p", other.up())
    stranger, service = worker.container("q", path), worker.container(None, path)

    crash(volume, generations)
    assert [user.wait(LIMIT_S) for user in users] == [-signal.SIGKILL] * 3
    volume.wait_normal()
    volume.wait_normal("reader")
    successor = worker.container("p", path)
    assert (successor.data / "f").read_text() == (read_only / "f").read_text() == "committed"
    write_durably(successor.data / "g", "again")
    for protected in read_only / "f", subpaths / "sub/f", subpaths / "f":
        with pytest.raises(OSError, match="Read-only"):
            protected.write_text("lost")
    assert os.stat(path).st_dev not in devices_seen_at_data(stranger) | devices_seen_at_data(service)
    assert [spared.poll() for spared in (sidecar, stranger, service, successor)] == [None] * 4


def devices_seen_at_data(container):
    lines = map(str.split, pathlib.Path(f"/proc/{container.pid}/mountinfo").read_text().splitlines())
    return {os.makedev(*map(int, fields[2].split(":"))) for fields in lines if fields[4].endswith("/data")}


def wait_abnormal(volume, words, pod="p"):
    wait_until(lambda: words in volume.stats(pod).condition.text, LIMIT_S, f"the condition says '{words}'", 0.1)
    assert volume.stats(pod).condition.abnormal


@pytest.fixture
def replaced(cluster, worker, make_worker):
    """The volume on w1, whose plugin is stopped, and on w2, which has taken it over; and w1's container."""
    old, new = Volume(worker, ONCE_POD, SHORT_LEASE), Volume(make_worker("w2"), ONCE)
    container = worker.container("p", old.up())
    worker.stop()
    kvctl(cluster, "tree", "revoke", "volumes/a/")
    write_durably(new.up() / "f", "moved")
    return old, new, container


@pytest.mark.parametrize("successor", ["running", "restarting"])
def test_a_replaced_worker_stays_out(cluster, worker, replaced, successor):
    old, new, container = replaced
    if successor == "restarting":
        new.down()
    worker.start()
    assert container.wait(LIMIT_S) == -signal.SIGKILL
    wait_abnormal(old, "the worker w2 has taken the volume over")
    if successor == "running":
        new.down()
    worker.restart()
    old.staging.mkdir(exist_ok=True)  # a restarted kubelet makes these three calls
    old.stage()
    with refused("FAILED_PRECONDITION: .*delete this pod"):
        old.publish()
    assert held_trees(cluster) == [] and "mount-ended" not in worker.log()
    with pytest.raises(OSError, match="not connected"):
        (old.target() / "f").write_text("stale")
    assert (new.up() / "f").read_text() == "moved"


def test_a_barred_pod_is_refused_only_once_while_its_dead_mount_keeps_it_out(cluster, worker, replaced):
    """Each refusal also delays the kubelet's calls for the volume's other pods."""
    old, new, _ = replaced
    new.down()
    worker.start()
    wait_abnormal(old, "delete this pod")
    with refused("FAILED_PRECONDITION: .*delete this pod"):
        old.publish()
    old.publish()
    assert held_trees(cluster) == []
    assert (eventually(lambda: old.publish("next")) / "f").read_text() == "moved"
    with pytest.raises(OSError, match="not connected"):
        (old.publish() / "f").write_text("stale")
    subprocess.run(["umount", "-ilc", old.target()], check=True)
    with refused("FAILED_PRECONDITION: .*delete this pod"):
        old.publish()


def test_a_replaced_worker_mounts_only_for_a_new_pod(worker, replaced):
    old, new, _ = replaced
    new.down()
    worker.start()
    assert (eventually(lambda: old.publish("next")) / "f").read_text() == "moved"
    crash(old)  # this worker is the last holder again
    wait_until(lambda: f"recovered volume=a target={old.target('next')}" in worker.log(), LIMIT_S, "it recovers")
    wait_abnormal(old, "delete this pod")
    with pytest.raises(OSError, match="not connected"):
        (old.target() / "f").write_text("stale")


def test_a_holder_that_comes_during_the_new_mounts_start_is_noticed(cluster, worker):
    gate, kvfs = worker.dir / "gate", worker.dir / "kvfs"
    volume = Volume(worker, ONCE, SHORT_LEASE)
    volume.up()
    kvfs.write_text(f'#!/bin/sh\nread word <{gate}\nexec {KVFS} "$@"\n')
    kvfs.chmod(0o755)
    os.mkfifo(gate)
    worker.restart("--kvfs", kvfs)
    crash(volume)
    with open(gate, "w") as opened:  # the plugin has found that it is the last holder
        assert cluster.call("csi", "PUT", "/kv/volumes/.csi/holder:a", b"0123\nw2\n").status < 300
        opened.write("go\n")
    wait_abnormal(volume, "the worker w2 has taken")
    wait_until(lambda: "released volume=a" in worker.log(), LIMIT_S, "the needless mount ends")
    soon(lambda: held_trees(cluster), [], LIMIT_S)
    assert "recovered" not in worker.log()


def test_a_volume_follows_a_rename_of_its_directory(worker, make_mount):
    volume, directory = Volume(worker, MANY), make_mount().path / "volumes/a"
    write_durably(volume.up() / "f", "data")
    moved = directory.rename(directory.with_name("aside"))
    write_durably(volume.target() / "g", "more")
    assert [(moved / name).read_text() for name in "fg"] == ["data", "more"]
    volume.wait_normal()


def test_a_mount_whose_directory_was_removed_is_replaced_for_a_new_pod(cluster, worker, make_mount):
    volume, directory = Volume(worker, MANY), make_mount().path / "volumes/a"
    container = worker.container("p", volume.up())
    write_durably(volume.target() / "f", "data")
    kvctl(cluster, "snapshot", "create", "s")
    shutil.rmtree(directory)
    wait_abnormal(volume, "directory was removed")
    kvctl(cluster, "snapshot", "restore", "s", "--prefix", "volumes/a/", "--yes")
    assert volume.stats().condition.abnormal
    assert (eventually(lambda: volume.publish("new")) / "f").read_text() == "data"
    assert container.wait(LIMIT_S) == -signal.SIGKILL
    volume.wait_normal("new")
    wait_abnormal(volume, "delete this pod")


def test_a_dead_mount_fails_one_call_and_can_be_removed(worker):
    volume = Volume(worker, ONCE, SHORT_LEASE)
    volume.up()
    crash(volume)
    with refused("DATA_LOSS: .*may be lost"):
        eventually(volume.unpublish)
    volume.down()
    assert worker.leftovers() == [] and not volume.target().exists()


def test_a_reader_loses_nothing(worker):
    volume = Volume(worker, ONCE, SHORT_LEASE)
    volume.up(read_only=True)
    crash(volume)
    volume.down()
    assert "not-flushed" not in worker.log()


def test_a_flush_that_fails_between_two_calls_fails_the_next(cluster, worker):
    volume = Volume(worker, ONCE)
    volume.up()
    worker.restart("--timeout", "2")
    with open(volume.hold() / "report", "wb", buffering=0) as file:
        file.write(b"first half")
        os.fsync(file.fileno())
        family = family_of(volume)
        cluster.sigstop(1)
        file.write(b"second half")
    eventually(volume.unpublish)
    with refused("UNAVAILABLE"):
        volume.unstage()
    worker.stop()
    kill_in(family, 0)
    worker.start()
    with refused("DATA_LOSS: .*may be lost"):
        eventually(volume.unstage)
    volume.unstage()
    worker.restart()  # the report must outlast both the record and the plugin
    cluster.sigcont(1)
    reports = wait_until(lambda: cluster.call("admin", "GET", "/kv?prefix=volumes/.csi/loss:a:").json()["keys"],
                         LIMIT_S, "the loss is recorded in kvfs")
    assert cluster.call("admin", "GET", f"/kv/{reports[0]['key']}").body.startswith(b"on the worker w1: ")


def test_data_that_a_surviving_mount_discards_is_reported(worker):
    volume = Volume(worker, MANY, "writeback=3600")
    file = open(volume.up() / "f", "wb", buffering=0)
    os.fsync(file.fileno())
    file.write(b"unflushed")
    os.kill(server_pid(volume), signal.SIGKILL)
    with pytest.raises(OSError), file:
        os.fsync(file.fileno())
    wait_until(lambda: (worker.run_dir / "a/loss").exists(), LIMIT_S, "the keeper notes the loss")
    with refused("DATA_LOSS: .*not_stored key=volumes/a/f "):
        volume.unpublish()
    volume.down()


def test_a_target_without_its_mount_takes_no_data(worker):
    volume = Volume(worker, MANY)
    path = volume.up()
    worker.stop()
    subprocess.run(["umount", "-il", path], check=True)  # as after a kill in the middle of a recovery
    container = worker.container("p", path)
    with pytest.raises(OSError, match="Read-only"):
        (container.data / "f").touch()
    worker.start()
    assert container.wait(LIMIT_S) == -signal.SIGKILL
    assert (path / ".kvfs/status").exists()


def test_no_call_waits_for_an_outage(cluster, worker):
    volume, late = Volume(worker, ONCE), Volume(worker, ONCE, handle="b")
    volume.up()
    worker.restart("--timeout", "2")
    with open(volume.hold() / "f", "wb", buffering=0) as file:
        file.write(b"before ")
        os.fsync(file.fileno())
        cluster.sigstop(1)
        file.write(b"during")
    with refused("UNAVAILABLE: volume b"):
        late.stage()
    wait_until(lambda: "0 of 1 nodes" in volume.stats().condition.text, LIMIT_S, "the outage is reported", 0.1)
    with refused("UNAVAILABLE: .*unreachable"):
        volume.publish("new")
    eventually(volume.unpublish)
    with refused("UNAVAILABLE"):
        volume.unstage()
    cluster.sigcont(1)
    eventually(volume.unstage)
    eventually(late.unstage)
    assert stored(cluster, "f") == b"before during"
    soon(worker.leftovers, [])


def test_no_call_waits_for_a_frozen_mount(worker):
    volume = Volume(worker, ONCE)
    volume.up()
    worker.restart("--timeout", "1")
    pid = server_pid(volume)
    os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: "does not respond" in volume.stats().condition.text, LIMIT_S, "the mount is reported")
    eventually(volume.unpublish)
    with refused("UNAVAILABLE"):
        volume.unstage()
    os.kill(pid, signal.SIGCONT)
    eventually(volume.unstage)
    assert worker.leftovers() == []
