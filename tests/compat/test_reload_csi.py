"""This plugin reports the losses of a running mount whose keeper, kvfs or both are a release's."""
import os
import shutil
import signal

import pytest

import kubelet
from cases import with_previous_release
from csi_driver import PLUGIN, running_worker
from kubelet import LIMIT_S, MANY, ONCE, SHORT_LEASE, Volume, crash, refused, server_pid, write_durably
from kvtest import KVFS, need_fuse, unavailable, wait_until

pytestmark = [pytest.mark.root, with_previous_release]


@pytest.fixture
def cluster(make_cluster):
    need_fuse()
    if not kubelet.PLUGIN.exists():
        unavailable("a build with -Dcsi=enabled")
    made = make_cluster(n=1, rf=1)
    with made.mount() as mount:
        (mount.path / "volumes/a").mkdir(parents=True)
    return made


@pytest.fixture(params=["old-keeper", "old-kvfs", "old-keeper-and-kvfs"])
def worker(cluster, release, request):
    """A restart upgrades its plugin. The keepers that are running then stay as they are."""
    old = release.build(PLUGIN)
    with running_worker(cluster, "w1", "--kvfs", old / "fs/kvfs" if "kvfs" in request.param else KVFS,
                        plugin=old / PLUGIN if "keeper" in request.param else kubelet.PLUGIN) as made:
        made.command[0] = kubelet.PLUGIN
        yield made


def await_report(cluster, words):
    reports = wait_until(lambda: cluster.http("GET", "/kv?prefix=volumes/.csi/loss:a:").json()["keys"], LIMIT_S,
                         "the ledger has the loss")
    assert words in cluster.http("GET", f"/kv/{reports[0]['key']}").body.decode()


def test_discarded_data(cluster, worker):
    volume = Volume(worker, MANY, "writeback=3600")
    volume.up()
    worker.restart()
    file = open(volume.target() / "f", "wb", buffering=0)
    os.fsync(file.fileno())
    file.write(b"unflushed")
    os.kill(server_pid(volume), signal.SIGKILL)
    with pytest.raises(OSError), file:
        os.fsync(file.fileno())
    await_report(cluster, "not_stored key=volumes/a/f ")
    wait_until((worker.run_dir / "a/loss").exists, LIMIT_S, "the keeper notes the loss for the kubelet")
    with refused("DATA_LOSS"):
        volume.unpublish()
    volume.down()


def test_a_removed_directory(cluster, worker, make_mount):
    volume = Volume(worker, ONCE)
    volume.up()
    worker.restart()
    shutil.rmtree(make_mount().path / "volumes/a")
    wait_until(lambda: "was removed" in volume.stats().condition.text, LIMIT_S, "the mount notices the removal", 0.1)
    await_report(cluster, "subdir-removed")


def test_a_takeover(cluster, worker):
    with running_worker(cluster, "w2") as other:
        lost = Volume(other, ONCE, SHORT_LEASE)
        write_durably(lost.up() / "f", "data")
        other.stop()
        crash(lost)
    volume = Volume(worker, ONCE)
    volume.up()
    worker.restart()
    await_report(cluster, "tree-taken-over")
    assert (volume.target() / "f").read_text() == "data"
    volume.down()
