"""test_overdue_tasks.py - a task that does not finish is reported, and a healthy one is not."""
from clusters.clocks import ClockedCluster
from kvctl import kvctl, problems
from kvtest import soon
from clusters.disks import ShimCluster

YEAR_S = 365 * 86400


def test_a_scrub_that_hangs_is_overdue_also_after_a_crash_until_it_finishes(make_cluster):
    cluster = make_cluster(ShimCluster, n=1, rf=1, args=["--scrub-period", "2"])
    cluster.start()
    assert cluster.http("PUT", "/kv/a", b"a" * (1 << 20)).status == 201
    cluster.fault(1, "read values/ -1\n")
    soon(lambda: problems(cluster), ["scrub_overdue"])
    assert "its task 'scrub' has worked for" in kvctl(cluster, "status", code=5, text=True).stdout
    assert cluster.metric(1, 'kvfs_task_unfinished_seconds{task="scrub"}') > 6
    assert cluster.metric(1, 'kvfs_task_limit_seconds{task="scrub"}') == 6

    soon(lambda: cluster.task(1, "scrub")["unfinished_s"] > 9, True)
    cluster.kill9(1)
    cluster.start()
    assert problems(cluster) == ["scrub_overdue"]
    cluster.no_fault(1)
    soon(lambda: problems(cluster), [])


def test_a_clock_that_jumps_makes_no_task_overdue(make_cluster):
    cluster = make_cluster(ClockedCluster, n=1, rf=1)
    cluster.clocks.set("node-1", -YEAR_S)
    cluster.start()
    cluster.wait("scrub")
    assert "last" in cluster.repair(1)["scrub"]
    cluster.clocks.set("node-1", 0)
    assert cluster.repair(1)["scrub"]["age_s"] >= YEAR_S
    soon(lambda: problems(cluster), [])  # the node reports a skew until it has probed itself
