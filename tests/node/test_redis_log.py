"""test_redis_log.py - a node notices what Redis's log has lost, and keeps that log from filling its disk."""
import os
import subprocess

import pytest

from clusters.keys import put_all
from clusters.kvredis import RedisCluster
from kvtest import wait_until

KEYS = [f"k{i}" for i in range(20)]
MIB = 1 << 20


def crash(cluster, *nodes):
    cluster.kill9(*nodes)
    for i in nodes:
        cluster.redis[i].kill9()


def test_a_node_whose_log_was_cut_after_a_crash_recovers_before_it_votes(make_cluster):
    cluster = make_cluster(RedisCluster, fsync="always")
    put_all(cluster, dict.fromkeys(KEYS, b"old"))
    cluster.wait_repaired(KEYS)
    cluster.stop(3)
    (log,) = cluster.redis[1].path.rglob("*.incr.aof")
    old_len = log.stat().st_size
    put_all(cluster, dict.fromkeys(KEYS, b"new"))
    crash(cluster, 1, 2)
    os.truncate(log, old_len)  # as by redis-check-aof --fix
    cluster.redis[1].start()
    cluster.start(1, 3, wait=False)
    cluster.wait_logged(1, " recovery-waits ")
    assert cluster.http("GET", "/kv/k0", node=3).status == 503
    cluster.redis[2].start()
    cluster.start(2)
    assert [cluster.http("GET", f"/kv/{key}", node=3).body for key in KEYS] == [b"new"] * len(KEYS)


@pytest.mark.parametrize("has_count", [True, False], ids=["today", "0.10.0"])
def test_a_cluster_resumes_after_all_of_it_has_crashed(make_cluster, has_count):
    cluster = make_cluster(RedisCluster, fsync="always")
    put_all(cluster, dict.fromkeys(KEYS, b"kept"))
    crash(cluster, 1, 2, 3)
    for i, redis in cluster.redis.items():
        note = cluster.data_dir(i) / "redis"
        *words, count = note.read_text().split()
        assert words[-1] == "open" and int(count) > 1
        if not has_count:
            note.write_text(" ".join(words) + " 0\n")
        redis.start()
    cluster.start(1, 2, 3)
    assert [cluster.http("GET", f"/kv/{key}").body for key in KEYS] == [b"kept"] * len(KEYS)
    assert not any(" recovery-copies " in cluster.log(i) for i in cluster.nodes())


@pytest.fixture
def small_disk(tmp_path):
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=48m", "none", tmp_path], check=True)
    yield tmp_path
    subprocess.run(["umount", "--lazy", tmp_path], check=True)


@pytest.mark.root
@pytest.mark.parametrize("size", [60_000, MIB])
def test_a_full_disk_refuses_writes_until_deletions_make_room(small_disk, make_cluster, size):
    def put(i):
        return cluster.http("PUT", f"/kv/f{i}", value).status

    cluster = make_cluster(RedisCluster, n=1, rf=1, redis_args=["--dir", str(small_disk)], args=["--block-lease", "1"])
    value = os.urandom(size)
    n_stored = next(i for i in range(48 * MIB // size) if put(i) != 201)
    assert n_stored * size > 12 * MIB
    assert put(n_stored) == 507
    assert cluster.http("GET", "/kv/f0").body == value
    assert cluster.metric(1, "kvfs_store_disk_room_bytes") < 2 * MIB
    for i in range(n_stored):
        assert cluster.http("DELETE", f"/kv/f{i}").status == 204
    wait_until(lambda: cluster.metric(1, "kvfs_store_disk_room_bytes") > 12 * MIB, 60, "the log is rewritten")
    assert put(0) == 201


@pytest.mark.root
def test_periodic_dumps_fit_beside_the_log(small_disk, make_cluster):
    def is_dumped():
        return b"rdb_bgsave_in_progress:0" in redis.ask("INFO")

    cluster = make_cluster(RedisCluster, n=1, rf=1, redis_args=["--dir", str(small_disk), "--save", "3600 1"])
    redis, value = cluster.redis[1], os.urandom(MIB)
    n_stored = next(i for i in range(48) if cluster.http("PUT", f"/kv/f{i}", value).status != 201)
    assert n_stored > 8
    for i in range(1, 4):  # each but the first is written beside the last
        redis.ask("BGSAVE", "SCHEDULE")
        wait_until(lambda: is_dumped() and b"rdb_saves:%d" % i in redis.ask("INFO"), 60, "the dump has ended")
        assert b"rdb_last_bgsave_status:ok" in redis.ask("INFO")
        assert cluster.http("GET", "/kv/f0").body == value
        assert cluster.http("DELETE", f"/kv/f{i}").status == 204


def test_a_node_on_redis_has_saved_nothing(make_cluster):
    cluster = make_cluster(RedisCluster, on=[3])
    put_all(cluster, dict.fromkeys(KEYS, b"value"))
    own, = (node for node in cluster.status(3)["nodes"] if "saved_bytes" in node)
    assert own["saved_bytes"] == cluster.metric(3, "kvfs_store_saved_bytes") == 0
