"""Nodes that come back at another address, after their removal, or with an empty store."""
import json
import time

from clusters.elastic import address, join, status, wait_status
from kvctl import kvctl, run
from kvtest import Claims, Cluster, eq
from ports import free_ports
from clusters.secured import SecuredCluster

BASE_PORT = free_ports()

with Claims() as t:
    with t.claim("the only node moves with a certificate that names only its new host"), \
            SecuredCluster(1, BASE_PORT) as c:
        eq(c.http("PUT", "/kv/k", b"v").status, 201)
        edited = c.dir / "edited.json"
        for host in "127.0.0.2", "127.0.0.3":  # the second time, its store has a layout
            c.stop()
            c.hosts[1] = host
            edited.write_text(json.dumps({**c.config, "nodes": [{"id": "node-1", "addr": address(c, 1)}]}))
            kvctl(None, "--config", edited, "cert", "node-1")
            c.start(wait=False, extra=["--config", str(edited), "--listen", address(c, 1)])
            wait_status(c, 1)
            run(c, "node", "move", f"node-1={address(c, 1)}")
            eq(status(c, 1)["nodes"][0]["addr"], address(c, 1))
            eq(c.http("GET", "/kv/k").body, b"v")

    with t.claim("a node that was removed while down says so, and serves none of its old data"), \
            Cluster(3, BASE_PORT + 10) as c:
        eq(c.http("PUT", "/kv/k", b"old", node=3).status, 201)
        c.stop(3)
        run(c, "node", "remove", "node-3", "--replication-factor=2")
        c.wait("ring")
        assert c.http("PUT", "/kv/k", b"new").status < 300
        c.start(3, wait=False)
        c.wait_logged(3, "delete its data directory")
        eq(status(c, 3)["state"], "removed")
        eq(c.http("GET", "/kv/k", node=3).body, b"new")

    with t.claim("raising the replication factor from 1 warns of stale files"), Cluster(1, BASE_PORT + 20, rf=1) as c:
        warning = b"may start an empty cluster"
        assert warning in kvctl(c, "node", "add", "--replication-factor=2", *join(c, 2, 3)).stderr
        assert warning not in kvctl(c, "ring", "set", "replication_factor=3").stderr

    for kind in Cluster, SecuredCluster:
        for method, path, expected in ("PUT", "/kv/k", 201), ("GET", "/kv/k?read=one", 404), ("GET", "/kv", 200):
            with t.claim(f"{kind.__name__}: {method} {path} waits while a new node awaits discovery"), \
                    kind(1, BASE_PORT + 30, rf=1, start=False) as c:
                began = time.monotonic()
                c.start(wait=False)
                c.wait_ready(1)
                eq(c.http(method, path, b"v" if method == "PUT" else None).status, expected)
                assert time.monotonic() - began >= c.discovery_s(1) > 0
