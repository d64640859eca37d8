"""Settled files take half the disk, and survive any one failure."""
import contextlib
import functools
import http.client
import os
import shutil
import subprocess
import tarfile

import pytest

from clusters.elastic import join, owners, refusal
from clusters.keys import delete, put_all
from clusters.tokens import TokenCluster
from features.compression import pack_bytes, packs, text, wait_compressed
from features.parity import (MIB, SHORT_LEASE, check_without_each_node, figures, random_files, settle, store_sharded,
                             total, turn_on, wait_released, wrong_keys)
from kvctl import kvctl, problems, run
from kvtest import flip_bit, soon, wait_until

FILES = random_files(9 * MIB + 1, 2 * MIB, MIB + 33_001)


@pytest.fixture
def start(make_cluster):
    return functools.partial(make_cluster, fsync="always", args=SHORT_LEASE)


@pytest.fixture
def cluster(start):
    c = start()
    store_sharded(c, FILES)
    return c


def allocated(c):
    def of(path):
        with contextlib.suppress(FileNotFoundError):
            return path.stat().st_blocks * 512
        return 0

    return sum(of(path) for i in c.procs for path in packs(c, i))


def wait_factor(c, files, least, most):
    wait_until(lambda: least <= allocated(c) / total(files) <= most, 60, f"the packs take {least}x to {most}x")


def test_three_nodes_store_one_and_a_half_copies_and_any_two_serve(cluster):
    wait_factor(cluster, FILES, 1.48, 1.55)
    assert "Parity is on" in kvctl(cluster, "status", text=True).stdout
    assert b"%d" % total(FILES) in kvctl(cluster, "du", "--json").stdout
    assert cluster.http("GET", "/kv/f0", headers={"Range": "bytes=40000-40099"}).body == FILES["f0"][40000:40100]
    assert cluster.replica(1, "f0")[0] == 409
    check_without_each_node(cluster, FILES)


def test_four_replicas_store_two_copies_and_any_two_serve(start):
    c = start(n=4, rf=4)
    store_sharded(c, FILES)
    wait_factor(c, FILES, 1.98, 2.05)
    reader = c.mount(options=["read=one"])
    c.kill9(1, 3)
    assert {key: (reader.path / key).read_bytes() for key in FILES} == FILES


def test_young_small_and_compressed_data_stays_whole(start):
    c = start()
    turn_on(c, "2h")
    assert run(c, "parity", "on")["after_s"] == 7200
    put_all(c, FILES)
    settle(c)
    assert figures(c)["shard_bytes"] == 0
    delete(c, *FILES)
    kvctl(c, "trash", "empty")
    wait_until(lambda: allocated(c) == 0, 60, "the files are collected")
    put_all(c, {"small": os.urandom(200_000), "text": text(8 * MIB)})
    wait_compressed(c, 8 * MIB)
    turn_on(c)
    settle(c)
    assert figures(c)["shard_bytes"] == 0


def test_off_returns_to_whole_copies_also_with_a_node_down(cluster):
    cluster.kill9(3)
    kvctl(cluster, "parity", "off")
    cluster.wait("parity")
    assert all(cluster.replica(i, key)[2] == value for i in (1, 2) for key, value in FILES.items())
    cluster.start(3)
    settle(cluster)
    assert figures(cluster)["shard_bytes"] == 0
    wait_factor(cluster, FILES, 2.98, 3.05)
    assert problems(cluster) == []


def test_a_mount_patches_appends_and_copies_with_a_node_down(cluster, make_mount):
    top, page = make_mount().path, os.urandom(4096)
    cluster.kill9(3)
    with open(top / "f0", "r+b") as f:
        f.seek(5 * MIB + 100)
        f.write(page)
    with open(top / "f2", "ab") as f:
        f.write(page)
    subprocess.run(["cp", top / "f1", top / "copy"], check=True)
    (top / "f1").rename(top / "moved")
    files = {"f0": FILES["f0"][:5 * MIB + 100] + page + FILES["f0"][5 * MIB + 4196:], "f2": FILES["f2"] + page,
             "copy": FILES["f1"], "moved": FILES["f1"]}
    assert wrong_keys(cluster, files) == []
    cluster.start(3)
    check_without_each_node(cluster, files)


def test_snapshots_the_trash_and_backups_read_shards(cluster):
    kvctl(cluster, "snapshot", "create", "before")
    delete(cluster, *FILES)
    cluster.wait("collect", "parity")
    cluster.kill9(2)
    kvctl(cluster, "undo", "f0", "--yes")
    kvctl(cluster, "snapshot", "restore", "before", "--missing", "--yes")
    kvctl(cluster, "backup", cluster.dir / "all.tar")
    with tarfile.open(cluster.dir / "all.tar") as tar:
        assert {key: tar.extractfile(key).read() for key in FILES} == FILES


def test_a_new_disk_is_filled_and_sharded(cluster):
    cluster.replace_disk(3)
    settle(cluster)
    wait_factor(cluster, FILES, 1.48, 1.55)
    check_without_each_node(cluster, FILES)


def test_a_store_from_before_its_pledges_takes_its_part_again(start):
    c = start()
    put_all(c, FILES)
    c.wait("repaired")
    c.stop(3)
    shutil.copytree(c.data_dir(3), c.dir / "old")
    c.start(3)
    turn_on(c)
    settle(c)
    c.stop(3)
    c.wipe(3)
    (c.dir / "old").rename(c.data_dir(3))
    c.start(3)
    c.wait_logged(3, "reverted")
    settle(c)
    wait_factor(c, FILES, 1.48, 1.55)
    check_without_each_node(c, FILES)


def test_damaged_shards_are_never_served_and_are_repaired(cluster):
    wait_factor(cluster, FILES, 1.48, 1.55)
    for path in packs(cluster, 1):
        flip_bit(path, path.stat().st_size // 2)
    assert wrong_keys(cluster, FILES) == []
    cluster.wait("scrub")
    settle(cluster)
    cluster.kill9(2)
    assert wrong_keys(cluster, FILES) == []


def test_a_lost_block_holds_up_no_recovery_and_its_file_is_named(start):
    c, damaged = start(), random_files(3 * MIB, prefix="damaged")
    store_sharded(c, damaged)
    wait_factor(c, damaged, 1.48, 1.55)
    pack = max(packs(c, 2), key=lambda path: path.stat().st_size)
    store_sharded(c, FILES)
    c.kill9(2, 3)
    flip_bit(pack, pack.stat().st_size // 2)
    c.wipe(3)
    c.start(2, 3)

    def named():
        return [p["cause"] for p in run(c, "status", code=None)["problems"] if p["kind"] == "unreadable"]

    assert all("damaged0" in cause for cause in wait_until(named, 60, "status names the file"))
    assert wrong_keys(c, FILES) == []
    unread = []
    for at in range(0, 3 * MIB, MIB):
        with contextlib.suppress(http.client.IncompleteRead):
            part = c.http("GET", "/kv/damaged0", headers={"Range": f"bytes={at}-{at + MIB - 1}"}, node=3)
            if part.status == 206:
                assert part.body == damaged["damaged0"][at:at + MIB]
                continue
        unread.append(at)
    assert len(unread) == 1
    kvctl(c, "parity", "off")
    wait_until(lambda: figures(c)["shard_bytes"] < MIB / 16, 60, "all other blocks are whole")
    assert kvctl(c, "wait", "parity", "--timeout", "1", code=None).returncode != 0
    delete(c, "damaged0")
    kvctl(c, "trash", "empty")
    soon(named, [], 90)
    c.wait("parity")


def test_deleting_frees_nothing_until_the_missing_node_is_back(cluster):
    kvctl(cluster, "trash", "off")
    cluster.kill9(3)
    delete(cluster, *FILES)
    wait_until(lambda: figures(cluster)["retired_bytes"] > 0.95 * total(FILES), 60, "the shards are retired")
    soon(lambda: "parity_held_up" in problems(cluster), True)
    assert pack_bytes(cluster, 1) > 0.48 * total(FILES)
    cluster.wipe(3)
    cluster.start(3)
    wait_until(lambda: allocated(cluster) == 0, 60, "the shards are freed")


def test_a_renamed_file_is_readable_before_its_new_replica_has_it(start):
    c = start(n=5, config={"hash": "fnv1a-mix"}, trash=False)
    files = store_sharded(c, random_files(MIB))
    old = owners(c, "f0")
    name, new = next((name, new) for name in (f"g{i}" for i in range(1000)) if len((new := owners(c, name)) & old) == 2)
    (late,), (former,), (lost, kept) = new - old, old - new, old & new
    c.kill9(late)
    assert c.http("POST", f"/kv/{name}?move_from=f0", node=kept).status == 201
    c.wait_metric(former, "kvnode_shard_bytes", 0)
    assert c.metric(former, "kvnode_retired_bytes") > MIB / 2
    c.kill9(lost)
    c.start(late)
    assert wrong_keys(c, {name: files["f0"]}) == []
    c.start(lost)
    settle(c)
    wait_released(c)
    wait_factor(c, files, 1.48, 1.55)


def test_nodes_join_and_leave(cluster):
    run(cluster, "node", "add", *join(cluster, 4, 5))
    run(cluster, "node", "remove", "node-1")
    cluster.stop(1)
    cluster.kill9(2)
    assert wrong_keys(cluster, FILES) == []
    run(cluster, "node", "remove", "node-2")
    settle(cluster)
    wait_released(cluster)
    cluster.kill9(3)
    assert wrong_keys(cluster, FILES) == []


def test_no_zone_has_two_of_the_shards_that_count(start):
    c = start(n=4, config={"hash": "fnv1a-mix"}, trash=False)
    files = store_sharded(c, random_files(*[MIB] * 12))
    run(c, "node", "set", "node-1,zone=a", "node-2,zone=a", "node-3,zone=b", "node-4,zone=c")
    settle(c)
    wait_released(c)
    c.kill9(1, 2)
    assert wrong_keys(c, files) == []


def test_two_stores_of_three_are_salvaged(cluster, make_cluster):
    cluster.stop()
    new = make_cluster(n=1, rf=1, args=["--salvage", str(cluster.data_dir(1)), str(cluster.data_dir(3))])
    assert wrong_keys(new, FILES) == [] and "unreadable=0 gaps=0" in new.log(1)
    alone = make_cluster(n=1, rf=1, args=["--salvage", str(cluster.data_dir(2))])
    assert f"unreadable={len(FILES)}" in alone.log(1)


def test_one_node_alone_says_that_it_cannot_back_up(start):
    """Waiting for the other nodes would take a timeout for each file."""
    c, whole = start(), {"whole": os.urandom(200_000)}
    files = store_sharded(c, random_files(*[300_000] * 50))
    put_all(c, whole)
    c.wait("repaired")
    c.kill9(2, 3)
    assert b"node-2, node-3" in kvctl(c, "parity").stderr
    done = kvctl(c, "backup", "--without-quorum", c.dir / "one.tar", code=5, text=True)
    assert all(f"skipped '{key}'" in done.stderr for key in files) and "second shard" in done.stderr
    with tarfile.open(c.dir / "one.tar") as tar:
        assert {member.name: tar.extractfile(member).read() for member in tar if member.isfile()} == whole


def test_a_setup_that_cannot_hold_shards_is_refused(start, make_cluster):
    assert "3 or more replicas" in refusal(start(n=2, rf=2), "parity", "on", "--yes")
    assert "--fsync always" in refusal(make_cluster(fsync="never"), "parity", "on", "--yes")
    assert "disk store" in refusal(start(store="memory"), "parity", "on", "--yes")
    c = start()
    assert "--after" in refusal(c, "parity", "on", "--after", "soon", code=2)
    c.kill9(2)
    assert "node-2" in refusal(c, "parity", "on", "--yes", code=3)
    assert figures(c)["state"] == "off"


def test_fewer_replicas_wait_for_whole_copies(cluster):
    assert "kvctl parity off" in refusal(cluster, "node", "remove", "node-3", "--replication-factor", "2", "--force")
    kvctl(cluster, "parity", "off")
    cluster.wait("parity")
    run(cluster, "node", "remove", "node-3", "--replication-factor", "2")
    assert all(cluster.replica(1, key)[2] == value for key, value in FILES.items())


def test_only_an_admin_changes_it_and_a_token_with_a_prefix_reads_shards(make_cluster):
    c = make_cluster(TokenCluster, fsync="always")
    c.start()
    c.create("team", "--prefix", "team/")
    c.create("writer")
    assert c.call("team", "PUT", "/kv/team/a", FILES["f1"]).status == 201
    assert kvctl(c, "--token-file", c.file("writer"), "parity", "on", "--yes", code=None).returncode != 0
    assert figures(c)["state"] == "off"
    turn_on(c)
    settle(c)
    assert figures(c)["saved_bytes"] > 1.4 * len(FILES["f1"])
    top = c.mount(options=[f"token_file={c.file('team')}", "subdir=team"]).path
    c.kill9(3)
    with open(top / "a", "ab") as f:
        f.write(b"more")
    (top / "a").rename(top / "b")
    assert c.call("team", "GET", "/kv/team/b").body == FILES["f1"] + b"more"


def test_an_idle_node_asks_nothing_and_new_data_costs_only_its_own_work(cluster):
    def done():
        settle(cluster)
        return cluster.task(1, "parity")["done"]

    before = done()
    assert done() == before
    put_all(cluster, random_files(MIB, prefix="new"))
    assert done() == before + MIB // 32768
