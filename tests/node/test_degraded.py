"""test_degraded.py - a healthy majority serves reads, and a 503 names the replica set that has none."""
import os

from clusters.disks import SmallDiskCluster
from kvtest import Claims, Cluster, eq, need_root
from ports import free_ports

BASE = free_ports()


with Claims() as t:
    with t.claim("one full disk fails no listing and no GET"):
        need_root()
        with SmallDiskCluster([32, 1024, 1024], base_port=BASE) as c:
            value = os.urandom(1 << 20)
            for k in range(30):
                eq(c.http("PUT", f"/kv/k{k}", value, node=2).status, 201)
            assert c.replica(1, "k29")[0] != 200, "the disk is not full"
            for k in range(60):
                listing = c.http("GET", "/kv", node=1 + k % 3)
                eq(listing.status, 200)
                eq(len(listing.json()["keys"]), 30)
                eq(c.http("GET", f"/kv/k{k // 2}", node=1 + k % 3).body, value)

    with t.claim("a failed listing names the replica set without a quorum"):
        with Cluster(n=4, rf=2, base_port=BASE + 5) as c:
            c.kill9(4)
            response = c.http("GET", "/kv")
            eq(response.status, 503)
            detail = response.json()["detail"]
            assert "2 of 2 replicas needed" in detail and "in replica set {node-" in detail, detail
            assert ", node-4}" in detail and "node-4: " in detail, detail
