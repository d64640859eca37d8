"""kvctl status finds the off-site backups on nodes that store their record, but know nothing of it."""
import mixed
from cases import with_programs_of
from clusters.tokens import TokenCluster
from features.backup_table import job, report, status, store
from kvtest import soon


class MixedWithTokens(mixed.Mixed, TokenCluster):
    pass


@with_programs_of(lambda release: release.name in ("0.6.0", "0.7.0"))
def test_old_nodes_show_the_jobs_to_an_admin(make_cluster, release):
    cluster = make_cluster(MixedWithTokens, old_build=release.build())
    cluster.start()
    cluster.create("reader", "--role=read-only")
    store(cluster, job(failure=b"the disk is full"))
    assert "has failed: the disk is full" in status(cluster, code=5)
    assert "only to an admin token" in status(cluster, token="reader")
    assert report(cluster, token="reader")["backups_source"] == "none"

    cluster.upgrade_node(2)
    soon(lambda: "backups" in cluster.call("reader", "GET", "/status", node=2).json(), True)
    assert "has failed: the disk is full" in status(cluster, token="reader", code=5)
