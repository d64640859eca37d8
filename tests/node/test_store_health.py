"""test_store_health.py - a node names the cause when its disk hangs or its files belong to someone else."""
import os
import shutil
import subprocess

import pytest

from clusters.disks import ShimCluster
from kvctl import create_token, run
from kvtest import KVNODE, Cluster, wait_until
from clusters.secured import SecuredCluster

NOBODY = 65534


class SecuredShimCluster(ShimCluster, SecuredCluster):
    pass


class UserCluster(Cluster):
    """Its nodes run as `uid`, from a copy of kvnode that every user can reach."""
    uid = 0

    def command(self, i, extra=()):
        self.dir.chmod(0o777)
        return ["setpriv", f"--reuid={self.uid}", shutil.copy(KVNODE, self.dir), *super().command(i, extra)[1:]]


def unhealthy(cluster, code):
    problems = run(cluster, "status", code=code)["problems"]
    return {p["node"]: p["cause"] for p in problems if p["kind"] == "unhealthy"}


@pytest.mark.parametrize("kind", [pytest.param(ShimCluster, marks=pytest.mark.soak), SecuredShimCluster])
def test_a_hung_disk_is_named_while_it_blocks_the_servers_threads(make_cluster, kind):
    cluster = make_cluster(kind, fsync="always")
    cluster.start()
    cluster.fault(3, "sync db/ -1\nwrite db/ -1\n")

    def reports_under_load():
        for node in 1, 2:
            assert cluster.http("PUT", f"/kv/{os.urandom(8).hex()}", b"v", node=node).status == 201
        return "disk or store hangs" in cluster.health(3, timeout=1).text

    wait_until(reports_under_load, 40, "/health names the disk", interval_s=0.1)
    assert all(reports_under_load() for _ in range(20))
    assert "disk or store hangs" in unhealthy(cluster, 5)["node-3"]
    assert cluster.http("GET", "/metrics", node=3).status == 200
    assert cluster.http("GET", "/replica/a", node=3).status == 503
    cluster.no_fault(3)
    cluster.wait("started")
    assert cluster.stop(3) == [0]


def test_a_node_with_a_hung_disk_follows_changes_of_tokens(make_cluster):
    cluster = make_cluster(SecuredShimCluster)
    cluster.start()
    cluster.fault(3, "sync db/ -1\nwrite db/ -1\n")
    cluster.wait_health(3, 503, "disk or store hangs")
    for name in "first", "second":  # the node cannot finish saving the first
        token = create_token(cluster, name)
        assert cluster.http("GET", "/status", node=3, token=token, timeout=5).status == 200
    assert "disk or store hangs" in unhealthy(cluster, 5)["node-3"]
    cluster.no_fault(3)


@pytest.mark.root
def test_files_from_a_run_as_root_are_named_until_they_change_owner(make_cluster):
    cluster = make_cluster(UserCluster, n=1, rf=1, start=False)
    value = os.urandom(1 << 20)
    for cluster.uid in NOBODY, 0:
        cluster.start()
        assert cluster.http("PUT", f"/kv/by-{cluster.uid}", value).status == 201
        cluster.stop()
    cluster.uid = NOBODY
    cluster.start(wait=False)
    cluster.wait_health(1, 503, "belongs to uid 0")
    assert f"chown -R {NOBODY}" in unhealthy(cluster, 3)["node-1"]
    subprocess.run(["chown", "-R", str(NOBODY), cluster.data_dir(1)], check=True)
    cluster.wait("started", nodes=[1])
    assert cluster.http("GET", "/kv/by-0").body == value


def test_libstdcxx_is_loaded_before_any_allocator_that_rocksdb_depends_on():
    assert "[libstdc++.so.6]" in subprocess.check_output(["readelf", "--dynamic", KVNODE], text=True)
