"""Only for 0.11.0: its write-behind mounts lock a tree, and its nodes delegate nothing."""
import pytest

import mixed
from cases import with_previous_release
from features.standby import refusal
from features.writebehind import barrier, hold, peek, unstored
from host.users import failure
from kvctl import kvctl, run
from kvtest import KVFS, together, wait_feed

BEHIND = "writebehind", "writeback=600", "lock_lease=3"


@pytest.fixture
def cluster(make_cluster, release):
    """All nodes run the previous release."""
    cluster = make_cluster(mixed.Mixed, old_build=release.build())
    for tree in "a/b/c/", "a/other/":
        assert cluster.http("PUT", f"/kv/{tree}", b"").status == 201
    return cluster


def upgrade(cluster, *nodes):
    for i in nodes:
        cluster.upgrade_node(i)
        cluster.wait("ring")


def assert_overlaps_refused(cluster, program):
    overlaps = "a", "a/b", "a/b/c"
    for tree, (code, said) in zip(overlaps, together(*(
            lambda tree=tree: refusal(cluster, f"writebehind,subdir={tree}", program) for tree in overlaps))):
        assert code == 32 and "has a write-behind mount" in said, (tree, said)


@with_previous_release
def test_an_old_mount_keeps_its_tree_from_new_programs(cluster):
    upgrade(cluster, 1, 2, 3)
    old = cluster.old_mount("old", [*BEHIND, "subdir=a/b"])
    assert_overlaps_refused(cluster, KVFS)
    hold(cluster.mount("beside", [*BEHIND, "subdir=a/other"]))
    for command in ("remove", "a/b/c", "--yes"), ("copy", "a/other", "a/b/copy"):
        done = kvctl(cluster, *command, code=None)
        assert done.returncode != 0 and b"a write-behind mount on" in done.stderr
    cluster.mount("exclusive", ["exclusive", "subdir=a/b/c"]).wait_logged("tree-shared")
    (old.path / "f").write_text("old")
    assert old.stop() == 0
    assert (cluster.mount("new", [*BEHIND, "subdir=a/b"]).path / "f").read_text() == "old"


@with_previous_release
def test_new_mounts_keep_their_tree_from_an_old_one(cluster):
    mounts = [cluster.mount(name, [*BEHIND, "subdir=a/b"]) for name in ("first", "second")]
    assert_overlaps_refused(cluster, cluster.old_build / "fs/kvfs")
    cluster.old_mount("beside", [*BEHIND, "subdir=a/other"])
    assert [mount.stop() for mount in mounts] == [0, 0]
    cluster.old_mount("old", [*BEHIND, "subdir=a/b"])


@with_previous_release
def test_a_cluster_delegates_once_all_nodes_are_upgraded_and_can_go_back(cluster):
    first, second = (cluster.mount(name, BEHIND) for name in ("first", "second"))
    for node in cluster.nodes():
        for mount in first, second:
            mount.wait_alive(*cluster.nodes())
            wait_feed(mount.path, 3)
        for i in range(10):
            (first.path / f"a/b/{node}-{i}").write_text("first")
            assert peek(cluster, f"a/b/{node}-{i}") == b"first"
            assert failure((second.path / f"a/b/{node}-{i}").touch, 0o644, False) == "EEXIST"
        first.wait_logged("not-delegated")
        assert unstored(first)["delegations"] == run(cluster, "clients")["delegations"] == []
        upgrade(cluster, node)

    (hold(first, "a/b") / "deferred").write_text("new")
    assert peek(cluster, "a/b/deferred") is None
    assert (cluster.old_mount("ordinary").path / "a/b/deferred").read_text() == "new"

    (hold(first, "a/b") / "last").write_text("unmounted")
    assert [first.stop(), second.stop()] == [0, 0]
    assert cluster.stop() == [0, 0, 0]
    cluster.upgraded.clear()
    cluster.start()
    cluster.check_stores_kept()
    old = cluster.old_mount("old", BEHIND)
    (old.path / "a/b/last").rename(old.path / "a/back")
    barrier(old.path)
    assert cluster.http("GET", "/kv/a/back").body == b"unmounted"


@with_previous_release
def test_an_old_mount_defers_changes_through_an_upgrade_of_the_nodes(cluster):
    old = cluster.old_mount("old", [*BEHIND, "subdir=a/b", "hard"])
    for node in cluster.nodes():
        (old.path / f"c/{node}").write_text("old")
        upgrade(cluster, node)
        (old.path / f"c/{node}").rename(old.path / str(node))
        barrier(old.path)
        assert [cluster.http("GET", f"/kv/a/b/{path}{node}").status for path in ("c/", "")] == [404, 200]
