"""kvctl wait leads through a rolling upgrade, and refuses what old nodes cannot prove."""
import mixed
from cases import with_previous_release
from kvctl import kvctl


@with_previous_release
def test_a_rolling_upgrade(make_cluster, release):
    cluster = make_cluster(mixed.Mixed, old_build=release.build())
    for i in cluster.nodes():
        # Only for 0.11.0: it takes no request for a pass.
        assert b"cannot prove a pass" in kvctl(cluster, "wait", "repair", f"--nodes=node-{i}", code=1).stderr
        kvctl(cluster, "wait")
        cluster.stop(i)
        cluster.http("PUT", f"/kv/{i}", b"missed", node=i % 3 + 1)
        cluster.upgraded.add(i)
        cluster.start(i, wait=False)
        kvctl(cluster, "wait", "ring", "repaired")
        assert cluster.replica(i, str(i))[2] == b"missed"
    kvctl(cluster, "wait", "scrub")
