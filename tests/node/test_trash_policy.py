"""test_trash_policy.py - kvctl trash, and what the nodes keep by its policy and by the time."""
import os

import pytest

from clusters.clocks import ClockedCluster
from clusters.elastic import join
from clusters.kvredis import RedisCluster
from clusters.tokens import TokenCluster
from features.trash_space import discard, entries, held, summary
from kvctl import kvctl, run
from kvtest import soon

MIB = 1 << 20
DAY = 86400
UNPROTECTED = "Nothing protects against a mistaken deletion"


def said(cluster, *words, code=0):
    done = kvctl(cluster, *words, code=code, text=True)
    return done.stdout + done.stderr


def test_a_new_cluster_keeps_a_day_also_on_a_new_disk(cluster):
    assert "The trash keeps 1 day" in said(cluster, "status") and UNPROTECTED not in said(cluster, "status")
    discard(cluster, "a", os.urandom(MIB))
    cluster.replace_disk(2)
    cluster.restart(1)
    discard(cluster, "b", os.urandom(MIB))
    assert entries(cluster) == {2}
    assert 2 * MIB <= held(cluster) < 2.1 * MIB
    assert run(cluster, "status")["trash"]["keep_s"] == cluster.metric(2, "kvfs_trash_keep_seconds") == DAY


def test_a_node_that_has_taken_the_default_from_a_peer_knows_its_reach_after_a_restart(cluster):
    begins_us = cluster.status(1)["trash"]["horizon_us"]
    cluster.replace_disk(2)
    cluster.stop(1, 2, 3)
    cluster.start(2, wait=False)
    cluster.wait_logged(2, "listening")
    assert cluster.status(2)["trash"]["horizon_us"] >= begins_us > 1


def test_an_upgraded_cluster_waits_for_a_choice_that_all_nodes_can_follow(make_cluster):
    cluster = make_cluster(trash=False)
    discard(cluster, "before")
    assert "run 'kvctl trash keep 1d' or 'kvctl trash off'" in said(cluster, "status")
    assert UNPROTECTED in said(cluster, "status")
    assert "there is no trash yet" in said(cluster, "trash", "empty", code=1)
    cluster.replace_disk(3)
    cluster.stop(2)
    assert "do not respond: node-2" in said(cluster, "trash", "keep", "3d", code=3)
    cluster.start(2)
    assert entries(cluster) == {0} and summary(cluster) == {"state": "undecided"}
    assert not any("trash" in cluster.status(i)["nodes"][i - 1]["features"] for i in cluster.nodes())

    kept = run(cluster, "trash", "keep", "3d")
    assert (kept["state"], kept["keep_s"]) == ("on", 3 * DAY) and kept["reach_s"] < 600
    discard(cluster, "after")
    assert entries(cluster) == {1}


def test_off_keeps_authors_but_no_contents(cluster):
    assert UNPROTECTED in said(cluster, "trash", "off")
    discard(cluster, "a", os.urandom(MIB))
    assert entries(cluster) == {1} and held(cluster) < MIB / 100
    kvctl(cluster, "snapshot", "schedule", "daily=7")
    assert UNPROTECTED not in said(cluster, "status")


def test_emptying_and_excluding_erase_only_their_paths_also_on_a_node_that_was_down(cluster):
    for key in "secret", "secret.txt", "dir/a", "dir/sub/b", "dir2/c", "cache/d":
        discard(cluster, key)
    assert entries(cluster) == {6}
    cluster.stop(3)
    assert "when they are back: node-3" in said(cluster, "trash", "empty", "secret")
    assert cluster.status()["trash"]["entries"] == 5
    kvctl(cluster, "trash", "empty", "dir")
    assert run(cluster, "trash", "exclude", "cache")["excluded"] == [{"prefix": "cache/"}]
    cluster.start(3)
    soon(lambda: cluster.status(3)["trash"]["entries"], 2)
    discard(cluster, "cache/e")
    discard(cluster, "secret")
    assert entries(cluster) == {3}

    assert "a directory above cache/x/ is excluded" in said(cluster, "trash", "include", "cache/x", code=1)
    assert "dir/ is not excluded" in said(cluster, "trash", "include", "dir", code=1)
    assert run(cluster, "trash", "include", "cache")["excluded"] == []
    discard(cluster, "cache/f")
    assert entries(cluster) == {4}
    assert run(cluster, "trash", "empty")["entries"] == 0
    assert "admin-change what=trash" in cluster.log(1)


def test_a_new_node_takes_the_policy(cluster):
    kvctl(cluster, "trash", "keep", "2w")
    run(cluster, "node", "add", *join(cluster, 4), "--yes")
    soon(lambda: cluster.status(4)["trash"]["keep_s"], 14 * DAY)


@pytest.mark.parametrize("words, part", [
    (["keep", "3"], "'3' is not an age"), (["keep", "0d"], "kvctl trash off"), (["keep", "11y"], "more than 10y"),
    (["kepp", "3d"], "needs a subcommand: keep, off")])
def test_bad_words_are_refused(words, part):
    assert part in said(None, "trash", *words, code=2)


def test_only_an_admin_changes_it_and_a_tenant_sees_only_its_exclusions(make_cluster):
    cluster = make_cluster(TokenCluster)
    cluster.start()
    for directory in "team/tmp", "other/tmp":
        kvctl(cluster, "trash", "exclude", directory)
    cluster.create("team", "--prefix", "team/")
    tenant = "--token-file", cluster.file("team")
    soon(lambda: kvctl(cluster, *tenant, "trash", code=None).returncode, 0)
    assert run(cluster, *tenant, "trash")["excluded"] == [{"prefix": "team/tmp/"}]
    assert "only an admin" in said(cluster, *tenant, "trash", "empty", "team/", code=4)


def test_blocks_that_other_keys_share_or_that_shrink_are_not_promised(cluster):
    assert cluster.http("PUT", "/kv/shared", os.urandom(4 * MIB)).status == 201
    kvctl(cluster, "snapshot", "create", "one")
    assert cluster.http("DELETE", "/kv/shared").status == 204
    discard(cluster, "text", os.urandom(2 * MIB).hex().encode())
    assert 2 * MIB <= held(cluster) < 2.3 * MIB
    kvctl(cluster, "snapshot", "delete", "one")
    cluster.wait("snapshots")
    assert 6 * MIB <= held(cluster) < 6.3 * MIB


def test_on_redis_it_takes_a_tenth_of_the_memory(make_cluster):
    cluster = make_cluster(RedisCluster, n=1, rf=1, redis_args=["--maxmemory", "40mb"])
    cluster.wait("trash")
    discard(cluster, "too-large", os.urandom(5 * MIB))
    assert entries(cluster) == {1} and held(cluster) < MIB
    for i in range(120):
        discard(cluster, str(i), os.urandom(50_000))
    soon(lambda: held(cluster) <= 4 * MIB, True)
    assert held(cluster) > 2 * MIB and summary(cluster)["shortened"]["reason"] == "memory"


def set_clocks(cluster, seconds):
    for i in cluster.nodes():
        cluster.clocks.set(f"node-{i}", seconds)


def tombstones(cluster):
    cluster.wait("reap")
    return sum(cluster.metric(i, "kvfs_tombstones") for i in cluster.nodes())


@pytest.mark.real_time
def test_entries_and_their_tombstones_age_by_the_majoritys_clocks(make_cluster):
    cluster = make_cluster(ClockedCluster, args=["--clock-wait", "1", "--tombstone-age", "1"])
    cluster.start()
    discard(cluster, "a")
    cluster.clocks.set("node-1", 3 * DAY)
    cluster.restart(1)
    cluster.wait_logged(1, "clock-skew")
    set_clocks(cluster, DAY / 2)
    soon(lambda: DAY <= cluster.metric(1, "kvfs_trash_reach_seconds") < 1.1 * DAY, True)
    assert entries(cluster) == {1} and tombstones(cluster) == 3

    set_clocks(cluster, 3 * DAY)
    soon(lambda: [cluster.status(i)["trash"]["entries"] for i in cluster.nodes()], [0] * 3)
    soon(lambda: tombstones(cluster), 0)

    set_clocks(cluster, 0)
    soon(lambda: max(cluster.status(i)["trash"]["horizon_us"] for i in cluster.nodes()) / 1e6 <
         cluster.dir.stat().st_ctime + DAY, True)
    discard(cluster, "b")
    assert entries(cluster) == {1}
