"""Blocks keep their stored form when nodes copy them, so data that shrinks by half still fits on an equal disk."""
import pytest

from clusters import elastic
from clusters.keys import check_heals
from clusters.tight import DISK_MIB, TightCluster, half_shrinking
from features.compression import MIB, saved, text, wait_compressed
from kvctl import kvctl

pytestmark = pytest.mark.root


@pytest.fixture
def cluster(make_cluster):
    made = make_cluster(TightCluster)
    made.start()
    return made


def test_a_replaced_disk_recovers(cluster):
    values = cluster.load()
    cluster.stop(2)
    cluster.check_recovery(2, values)


def test_a_new_node_stores_what_the_plan_has_counted(cluster):
    values = cluster.load()
    new, = elastic.join(cluster, 4)
    plan = elastic.run(cluster, "node", "add", "--yes", new)["plan"]
    assert plan["bytes"] > 0.4 * DISK_MIB * MIB
    assert cluster.packed(4) == pytest.approx(plan["bytes"], rel=0.1)
    for key, value in values.items():
        replicas = cluster.http("GET", f"/replicas/{key}").body.decode()
        assert (cluster.replica(4, key)[2] == value) == ("node-4" in replicas), key


def test_a_node_that_does_not_compress_is_planned_with_plain_sizes(cluster):
    cluster.load()
    cluster.start(4, wait=False, extra=["--join", elastic.address(cluster, 4), "--compress", "off"])
    elastic.wait_status(cluster, 4)
    cluster.fill(4, leaving=150 * MIB)
    assert "would not fit" in elastic.refusal(cluster, "node", "add", "--yes", f"node-4={elastic.address(cluster, 4)}")


def test_a_backup_does_not_take_compression_for_shared_blocks(make_cluster, tmp_path):
    cluster = make_cluster()
    assert cluster.http("PUT", "/kv/logs/a", text(48 * MIB)).status == 201
    wait_compressed(cluster, 48 * MIB)
    assert b"share blocks" not in kvctl(cluster, "backup", tmp_path / "a.tar").stderr
    for copy in "one", "two":
        kvctl(cluster, "copy", "logs", copy)
    assert b"share blocks" in kvctl(cluster, "backup", tmp_path / "a.tar").stderr


def test_damaged_blocks_are_replaced_by_compressed_ones(cluster):
    value = half_shrinking(16 * MIB)
    assert cluster.http("PUT", "/kv/file", value).status == 201
    cluster.wait_same(["file"], 30, "all nodes have it")
    before = saved(cluster, 1)
    assert before > 0.4 * len(value)
    for path in cluster.packs(1):
        with open(path, "r+b") as pack:
            pack.write(bytes(min(path.stat().st_size, 100_000)))
    check_heals(cluster, 1, "file", value)
    assert saved(cluster, 1) >= before
