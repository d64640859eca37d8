"""Parity on small disks, which hold more than whole copies would let them."""
import itertools
import os
import shutil

import pytest

from clusters.disks import SmallDiskCluster
from features.parity import MIB, figures, settle, turn_on
from features.trash_space import held
from kvctl import kvctl, problems
from kvtest import soon

pytestmark = pytest.mark.root

DISK_MIB = 192
PART = os.urandom(4 * MIB)


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(SmallDiskCluster, size=DISK_MIB, fsync="always")


def contents(i):
    return b"%8d" % i + PART


def load(cluster, mount, n_files):
    """Lets the sharding keep up."""
    turn_on(cluster)
    (mount.path / "old").mkdir()
    for i in range(n_files):
        (mount.path / f"old/{i}").write_bytes(contents(i))
        if i % 10 == 9:
            settle(cluster)
    settle(cluster)


def fill(directory):
    """Returns how many bytes fit."""
    directory.mkdir()
    for i in itertools.count():
        try:
            with open(directory / str(i), "wb") as f:
                f.write(PART)
                f.flush()
                os.fsync(f.fileno())
        except OSError as error:
            assert error.strerror == "No space left on device"
            return i * len(PART)


def test_a_new_disk_is_filled_although_whole_blocks_would_not_fit(cluster, mount):
    load(cluster, mount, 55)
    assert "whole copies would not fit" in kvctl(cluster, "parity", "off", code=1, text=True).stderr
    cluster.kill9(3)
    cluster.start(3)
    settle(cluster)
    cluster.kill9(1)
    assert all(cluster.http("GET", f"/kv/old/{i}", node=3).body == contents(i) for i in range(55))


def test_a_writer_gets_the_room_of_sharded_trash(cluster, mount):
    load(cluster, mount, 50)
    shutil.rmtree(mount.path / "old")
    soon(lambda: held(cluster) > 90 * MIB, True, 60)
    turn_on(cluster, "1h")
    assert fill(mount.path / "new") > shutil.disk_usage(cluster.inside(1, "")).total * 0.6


def test_while_a_node_is_down_sharded_trash_is_not_free_and_is_not_erased(cluster, mount):
    load(cluster, mount, 50)
    cluster.kill9(3)
    shutil.rmtree(mount.path / "old")
    soon(lambda: "parity_held_up" in problems(cluster), True)
    cluster.wait("trash")
    soon(lambda: shutil.disk_usage(mount.path).free < 70 * MIB, True)
    fill(mount.path / "new")
    refused = cluster.http("PUT", "/kv/more", PART + PART)
    assert refused.status == 507 and b"start it, even with an empty disk" in refused.body
    assert figures(cluster)["shard_bytes"] > 2 * 95 * MIB
