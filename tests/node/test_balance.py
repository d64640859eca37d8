"""kvctl ring balance, and what status says about disks of different sizes."""
import pytest

from clusters.disks import SmallDiskCluster
from clusters.elastic import check_placement, fill, refusal, throttled
from kvctl import kvctl, run

SUGGESTION = b"'kvctl ring balance'"

pytestmark = pytest.mark.root


def make(make_cluster, sizes):
    return make_cluster(SmallDiskCluster, size=sizes, n=len(sizes), config={"hash": "fnv1a-mix"})


def spaces(status):
    return [node["bytes"] + node["disk_room"] for node in status["nodes"]]


def test_balance_gives_unequal_disks_their_capacity(make_cluster):
    cluster = make(make_cluster, [8192, 8192, 4096, 2048, 2048])
    sizes = spaces(run(cluster, "status"))
    possible = sum(sizes[2:])  # the two large disks hold a copy each, and the others share the third
    values = fill(cluster)
    assert SUGGESTION in kvctl(cluster, "status").stdout
    run(cluster, "node", "set", *(f"node-{i},weight={size // 1024}" for i, size in enumerate(cluster.size, 1)))
    problem, = run(cluster, "status", code=5)["problems"]
    assert problem["kind"] == "missed_weight" and SUGGESTION.decode() in problem["next_step"]

    planned = run(cluster, "ring", "balance", "--dry-run")
    assert planned["capacity"]["current"] < 0.8 * possible
    assert planned["capacity"]["possible"] == pytest.approx(possible, rel=0.02)
    assert [node["weight"] for node in run(cluster, "ring", "status")["nodes"]] == [8, 8, 4, 2, 2]
    assert b"The capacity grows" in kvctl(cluster, "ring", "balance", "--dry-run").stdout
    planned = run(cluster, "ring", "balance")
    ring = run(cluster, "ring", "status")
    assert [node["weight"] for node in ring["nodes"]] == [node["weight"] for node in planned["capacity"]["nodes"]]
    assert run(cluster, "status")["capacity"]["current"] > 0.95 * possible
    check_placement(cluster, values)

    said = kvctl(cluster, "status").stdout
    assert SUGGESTION not in said and b"No weights" not in said
    again = run(cluster, "ring", "balance")
    assert "plan" not in again and again["epoch"] == ring["epoch"]

    with throttled(cluster):
        run(cluster, "node", "set", "node-1,weight=1", "--no-wait")
        assert "another change is under way" in refusal(cluster, "ring", "balance")


def test_no_weights_help_three_unequal_nodes(make_cluster):
    cluster = make(make_cluster, [4096, 1030, 1024])
    for command in ["status"], ["ring", "balance"]:
        said = kvctl(cluster, *command).stdout
        assert b"No weights can fill node-1" in said and said.count(b"No weights") == 1 and SUGGESTION not in said
    assert run(cluster, "ring", "status")["epoch"] == 0
    status = run(cluster, "status")
    assert [node["usable"] for node in status["capacity"]["nodes"]] == pytest.approx([min(spaces(status))] * 3)
    cluster.stop(3)
    assert "node-3's disk is not known" in refusal(cluster, "ring", "balance")
    assert "capacity" not in run(cluster, "status", code=5)
