"""test_exclusive_behind.py - the options exclusive and writebehind together. sim_exclusive_behind delays messages."""
import errno
import fcntl
import os
import time

import pytest

from failures import restarts
from kvctl import kvctl
from kvtest import Threads, is_mounted, wait_until
from failures.outages import error_of, opened, outage, proceed, program
from features.quotas import set_quota
from features.standby import LIMIT_S, stand_by
from clusters.tokens import TokenCluster
from features.writebehind import barrier, contents, hold, peek, unstored

pytestmark = pytest.mark.usefixtures("no_quiet_time")
LEASE_S = 5
PLAIN = "hard", "subdir=top", f"lock_lease={LEASE_S}"
BEHIND = *PLAIN, "writebehind", "writeback=600"


@pytest.fixture
def cluster(cluster):
    cluster.http("PUT", "/kv/top/", b"")
    return cluster


def holding(mount):
    hold(mount)
    return mount


@pytest.fixture
def holder(make_mount):
    return holding(make_mount("exclusive", *BEHIND))


@pytest.fixture
def cached(make_mount):
    """A directory that the holder knows to be empty, without having sealed any name in it."""
    with make_mount() as maker:  # a node would store the parent's time at any moment, and recall
        (maker.path / "top/d").mkdir()
    directory = hold(make_mount("exclusive", *BEHIND)) / "d"
    assert os.listdir(directory) == []
    return directory


@pytest.mark.parametrize("options", [BEHIND, PLAIN], ids=["writebehind", "plain"])
def test_the_loser_discards_its_batches_and_ends(cluster, holder, stack, options):
    (holder.path / "confirmed").write_text("old")
    os.link(holder.path / "confirmed", holder.path / "link")
    barrier(holder.path)
    (holder.path / "unflushed").write_text("old")
    syncer = program(stack, holder, "f = os.open('.', os.O_RDONLY)", "os.fsync(f)")
    new = stand_by(cluster, "standby", options)
    with holder.frozen():
        proceed(syncer)
        new.wait_mounted(LIMIT_S)
    assert holder.wait_ended(LIMIT_S) == 32 and syncer.wait(LIMIT_S) != 0
    assert "tree-lost" in holder.log() and "not_stored key=top/unflushed" in holder.log()
    assert contents(new.path) == {"confirmed": b"old", "link": b"old"}
    assert cluster.http("GET", "/kv/top/unflushed").status == 404
    assert len(new.locks()["write_behind"]) == ("writebehind" in options)


def test_an_unmount_flushes_and_hands_over_without_waiting_for_a_lease(cluster, make_mount):
    old = holding(make_mount("exclusive", *BEHIND, "lock_lease=3600"))
    new = stand_by(cluster, "standby", BEHIND)
    (old.path / "f").write_text("kept")
    assert unstored(old)["n_keys"] > 0 and old.stop() == 0
    new.wait_mounted(LIMIT_S)
    assert contents(new.path) == {"f": b"kept"}


def test_mounts_with_one_option_each_may_overlap(make_mount):
    behind, exclusive = make_mount("writebehind", "subdir=top"), make_mount("exclusive")
    (hold(behind) / "f").write_text("closed")
    assert (exclusive.path / "top/f").read_text() == "closed"
    for mount in behind, exclusive:
        assert [tree["pid"] for tree in mount.locks()["trees"]] == [exclusive.status()["pid"]]
        assert "tree-shared" not in mount.log()


@pytest.mark.parametrize("key", ["f", "f/"], ids=["file", "directory"])
def test_a_late_creation_gives_way_and_is_kept(cluster, cached, key):
    (cached / "f").write_text("mine")
    with cluster.mounts[-1].frozen():
        cluster.http("PUT", f"/kv/top/d/{key}", b"late" if key == "f" else b"")
    barrier(cached)
    assert (cached / "f").read_bytes() == cluster.http("GET", "/kv/top/d/f").body == b"mine"
    copy, = cached.glob("f.conflict-*")
    assert copy.read_text() == "late" if key == "f" else copy.is_dir()
    assert [conflict["key"] for conflict in unstored(cluster.mounts[-1])["conflicts"]] == [f"top/d/{key}"]


def test_a_late_mkdir_does_not_open_a_private_directory(cluster, cached, make_mount):
    holder, other = cluster.mounts[-1], make_mount()
    (hold(holder) / "d/private").mkdir(0o700)
    with holder.frozen():
        (other.path / "top/d/private").mkdir(0o755)
    barrier(cached)
    assert (make_mount().path / "top/d/private").stat().st_mode & 0o777 == 0o700


def test_an_outage_causes_no_failover(cluster, holder):
    """The batch waits for a renewal of the lease, so that must not wait for the batch."""
    standby = stand_by(cluster, "standby", BEHIND)
    (hold(holder) / "f").write_text("waited")
    with outage(cluster):
        syncer = Threads(1, lambda _: barrier(holder.path))
        time.sleep(1.5 * LEASE_S)
    syncer.join()
    assert peek(cluster, "top/f") == b"waited" and not is_mounted(standby.path)


def test_a_reload_hands_over_both_leases(cluster, make_mount, stack):
    mount = make_mount("exclusive", "restart", *BEHIND, "lock_lease=3600")
    standby = stand_by(cluster, "standby", BEHIND)
    fcntl.flock(opened(stack, mount.path / "lock", "wb"), fcntl.LOCK_SH)
    for name in "abc":
        (hold(mount) / name).write_text(name)
        restarts.reload(mount)
        assert peek(cluster, f"top/{name}") == name.encode()
    (mount.path / "d").touch()
    assert not is_mounted(standby.path) and mount.stop() == 0
    standby.wait_mounted(LIMIT_S)
    assert sorted(os.listdir(standby.path)) == [*"abcd", "lock"]


def test_a_takeover_at_a_full_quota_with_a_dead_node(cluster, holder):
    (holder.path / "f").write_text("full")
    barrier(holder.path)
    kvctl(cluster, "snapshot", "create", "before")
    set_quota(cluster, "/", "--bytes=1", "--keys=1")
    new = stand_by(cluster, "standby", BEHIND)
    cluster.kill9(1)
    holder.kill9()
    new.wait_mounted(LIMIT_S)
    wait_until(lambda: error_of(os.mkdir, new.path / str(time.time_ns())) == errno.EDQUOT, LIMIT_S, "the quota holds")
    (new.path / "f").unlink()
    barrier(new.path)
    assert (new.path / ".kvfs/snapshots/before/f").read_text() == "full"


def test_a_prefix_token_suffices_for_a_takeover(make_cluster):
    cluster = make_cluster(TokenCluster)
    cluster.start()
    cluster.call("admin", "PUT", "/kv/a/b/", b"")
    cluster.create("team", "--prefix", "a/b/")
    options = [*BEHIND, "subdir=a/b", f"token_file={cluster.file('team')}"]
    old = holding(cluster.mount("old", ["exclusive", *options]))
    new = stand_by(cluster, "new", options)
    for name in "fg":
        (old.path / name).write_text(name)
    barrier(old.path)
    old.kill9()
    new.wait_mounted(LIMIT_S)
    assert contents(new.path) == {"f": b"f", "g": b"g"}
