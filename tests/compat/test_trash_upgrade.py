"""The previous release works beside records that state removals, and what it destroys is named but not kept."""
import json
import os

import pytest

import mixed
from cases import with_previous_release
from clusters.elastic import join
from host.users import acting_as
from kvctl import kvctl, run
from kvtest import soon


@pytest.fixture
def cluster(make_cluster, release):
    return make_cluster(mixed.Mixed, old_build=release.build())


@with_previous_release
def test_old_nodes_and_mounts_accept_stated_removals(cluster, make_mount):
    cluster.upgrade_node(1)
    new, old = make_mount(), cluster.old_mount()
    for name in "by-mount", "by-http", "renamed":
        (new.path / name).write_text("first")
        (new.path / name).write_text("overwritten")
    (new.path / "by-mount").unlink()
    (new.path / "by-http").unlink()
    with open(old.path / "renamed", "a") as follower:
        (new.path / "renamed").rename(new.path / "target")
        follower.write(", followed")
    soon(lambda: os.listdir(old.path), ["target"])
    assert (new.path / "target").read_text() == "overwritten, followed"
    assert b"kvctl trash keep" in kvctl(cluster, "deletions", code=1).stderr
    assert (os.listdir(new.path / ".kvfs/trash"), cluster.http("GET", "/trash").status) == ([], 409)
    kvctl(cluster, "trash", "keep", "1d", code=1)

    cluster.stop(1)
    (old.path / "by-mount").write_text("second")
    assert cluster.http("PUT", "/kv/by-http", b"second", node=2).status == 201
    for name in "by-mount", "by-http":
        soon((old.path / name).read_text, "second")
    cluster.upgraded.clear()
    cluster.start(1)  # an upgrade alone allows going back
    cluster.check_stores_kept()


@pytest.mark.root
@with_previous_release
def test_undo_names_what_an_old_mount_has_destroyed(cluster, make_mount):
    for node in 1, 2, 3:
        cluster.wait()
        cluster.upgrade_node(node)
    for command in ["deletions"], ["undo", "docs", "--yes"]:
        assert b"kvctl trash keep" in kvctl(cluster, *command, code=1).stderr
    kvctl(cluster, "trash", "keep", "1d")
    cluster.dir.chmod(0o755)
    new, old = make_mount(), cluster.old_mount(options=["allow_other"])
    (new.path / "docs").mkdir()
    (new.path / "docs").chmod(0o777)
    for name in "by-new", "by-old", "by-both", "overwritten":
        (new.path / "docs" / name).write_text("first")
    (new.path / "docs/by-new").unlink()
    (new.path / "docs/by-both").unlink()
    (new.path / "docs/by-both").write_text("second")
    (old.path / "docs/overwritten").write_text("second")
    with acting_as(1234):
        (old.path / "docs/by-old").unlink()
        (old.path / "docs/by-both").unlink()

    events = json.loads(kvctl(cluster, "--json", "deletions", "--list").stdout)["events"]
    assert sorted((e["key"], e["uid"], e["pid"]) for e in events if e["action"] == "deleted") == [
        (f"docs/{name}", uid, os.getpid())
        for name, uid in [("by-both", 0), ("by-both", 1234), ("by-new", 0), ("by-old", 1234)]]
    done = kvctl(cluster, "undo", "docs", "--all", "--overwritten", "--yes", code=5)
    for name in b"by-old", b"by-both", b"overwritten":
        assert b"docs/" + name in done.stdout + done.stderr
    assert {p.name: p.read_text() for p in (make_mount().path / "docs").iterdir()} == {
        "by-new": "first", "overwritten": "second"}


@with_previous_release
def test_an_old_node_founds_no_trash_and_cannot_join_one(make_cluster, release):
    cluster = make_cluster(mixed.Mixed, old_build=release.build(), start=False)
    cluster.upgraded = {1, 2}
    cluster.start()
    assert run(cluster, "trash") == {"state": "undecided"}
    assert b"upgrade them first: node-3" in kvctl(cluster, "trash", "off", code=1).stderr
    cluster.upgrade_node(3)
    kvctl(cluster, "trash", "off")
    assert b"the release of node-4 has no trash" in kvctl(cluster, "node", "add", *join(cluster, 4), code=1).stderr
