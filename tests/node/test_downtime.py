"""kvctl status says for how long a node has been down, whatever the wall clocks show."""
import re
import time

from clusters.clocks import ClockedCluster
from kvctl import kvctl, run
from kvtest import soon


def test_downtime_is_exact_until_the_last_witness_restarts(make_cluster):
    cluster = make_cluster(ClockedCluster, n=3)
    cluster.start()

    def nodes():
        return run(cluster, "status", code=5)["nodes"]

    killed = time.monotonic()
    cluster.kill9(3)
    soon(lambda: nodes()[2].get("down_s", 0) >= 3, True)
    assert [node.get("down_at_least") for node in nodes()] == [None, None, False]

    restarted = time.monotonic()
    cluster.restart(1)
    cluster.clocks.set("node-2", -86400)
    assert 3 <= nodes()[2]["down_s"] <= time.monotonic() - killed
    assert re.search(rb"node-3: down: .*; it has been down for \d+ seconds", kvctl(cluster, "status", code=5).stdout)

    soon(lambda: cluster.status()["nodes"][2].get("down_s", 0) >= 2, True)
    cluster.restart(2)
    assert 2 <= nodes()[2]["down_s"] <= time.monotonic() - restarted
    assert b"it has been down for at least " in kvctl(cluster, "status", code=5).stdout

    cluster.start(3)
    assert "down_s" not in cluster.status()["nodes"][2]
