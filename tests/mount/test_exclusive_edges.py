"""test_exclusive_edges.py - an exclusive mount changes nothing outside its tree, and kvctl can take the tree away."""
import errno
import json
import os
import time

import pytest

from kvctl import kvctl
from kvtest import soon
from failures.outages import error_of, opened
from features.standby import LIMIT_S, stand_by
from clusters.tokens import TokenCluster
from features.writebehind import barrier, contents, workplace

LEASE_S = 5
either_mode = pytest.mark.parametrize("mode", [(), ("writebehind",)], ids=["plain", "writebehind"])


@pytest.fixture
def outside(mount):
    (mount.path / "a/d").mkdir(parents=True)
    (mount.path / "a/d/f").write_text("start")
    return mount.path


def write_and_sync(file):
    file.write(b"FIRST")
    os.fsync(file)


def listed(cluster, *words):
    return json.loads(kvctl(cluster, "tree", "list", "--json", *words).stdout)["trees"]


@either_mode
@pytest.mark.parametrize("moved", ["a", "a/d"])
def test_descriptors_do_not_follow_files_into_another_tree(outside, make_mount, stack, mode, moved):
    holder = make_mount("exclusive", "subdir=a", *mode)
    file = opened(stack, workplace(holder) / "d/f")
    stack.callback(os.close, directory := os.open(holder.path / "d", os.O_RDONLY))
    (outside / moved).rename(outside / "b")
    before = contents(outside / "b")
    assert error_of(write_and_sync, file) == errno.ESTALE
    for change in (lambda: os.fchmod(file.fileno(), 0), lambda: os.mknod("new", dir_fd=directory),
                   lambda: os.rename("f", "g", src_dir_fd=directory, dst_dir_fd=directory),
                   lambda: os.unlink("f", dir_fd=directory)):
        error_of(change)  # write-behind may accept it, for a conflict in its own tree
    holder.stop()
    after = make_mount().path / "b"
    assert contents(after) == before and all(path.stat().st_mode & 0o400 for path in after.rglob("*"))


@either_mode
def test_a_file_in_two_trees_has_one_writer(outside, make_mount, mode):
    (outside / "b").mkdir()
    os.link(outside / "a/d/f", outside / "b/f")
    a, b = (workplace(make_mount("exclusive", f"subdir={tree}", *mode)) for tree in "ab")
    with open(a / "d/f", "ab", 0) as file:
        assert error_of(file.write, b"refused") == errno.ESTALE
    (b / "f").write_text("by b")
    barrier(b)
    soon((a / "d/f").read_text, "by b")
    (b / "f").unlink()
    barrier(b)
    soon(lambda: error_of((a / "d/f").write_text, "by a"), 0)
    barrier(a)
    assert (outside / "a/d/f").read_text() == "by a"


def test_holders_are_listed(cluster, outside, make_mount):
    assert listed(cluster) == []
    (outside / "b\x1b").mkdir()
    pid = make_mount("exclusive", "writebehind", "subdir=a").status()["pid"]
    make_mount("exclusive", "subdir=b\x1b")
    assert listed(cluster, "a/d") == [{"prefix": "a/", "state": "held", "host": os.uname().nodename, "pid": pid,
                                       "lease_ms": 15000, "write_behind": True}]
    rows = [line.split() for line in kvctl(cluster, "tree", "list").stdout.decode().splitlines()[1:]]
    assert [(row[0], row[-1]) for row in rows] == [("a/", "yes"), ("b\\x1b/", "no")]
    assert b"no exclusive mount holds a/d/" in kvctl(cluster, "tree", "revoke", "a/d", code=1).stderr


@either_mode
def test_a_revoked_holder_ends_and_the_standby_waits_for_its_lease(cluster, make_mount, mode):
    old = make_mount("exclusive", f"lock_lease={LEASE_S}", *mode)
    new = stand_by(cluster, "standby", mode)
    began = time.monotonic()
    assert json.loads(kvctl(cluster, "tree", "revoke", "/", "--json").stdout)["state"] == "revoked"
    assert time.monotonic() - began > 0.9 * LEASE_S
    assert old.wait_ended(LIMIT_S) == 32 and "tree-lost" in old.log()
    new.wait_mounted(LIMIT_S)
    assert [tree["pid"] for tree in listed(cluster)] == [new.status()["pid"]]


def test_revoking_needs_the_rights_of_the_tree_and_frees_it(make_cluster):
    cluster = make_cluster(TokenCluster)
    cluster.start()
    cluster.create("team", "--prefix", "a/")
    old = cluster.mount("old", ["exclusive", f"lock_lease={LEASE_S}"])
    kvctl(cluster, "--token-file", cluster.file("team"), "tree", "revoke", "/", code=4)
    assert [tree["state"] for tree in listed(cluster)] == ["held"]
    with old.frozen():
        kvctl(cluster, "tree", "revoke", "/")
        assert listed(cluster) == []
    assert old.wait_ended(LIMIT_S) == 32
