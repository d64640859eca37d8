"""kvctl node, ring and config on real nodes: plans, refusals, and changes that meet failures."""
import json
import os
import pty
import subprocess

from clusters.elastic import (CHANGE_LIMIT_S, address, check_placement, fill, join, numbers, owners, refusal, status,
                              throttled, wait_status)
from clusters.stand_ins import json_handler, serving
from kvctl import background, kvctl, run
from clusters.kvredis import RedisCluster
from kvtest import Claims, Cluster, eq, has, soon, wait_until
from ports import free_ports

BASE_PORT = free_ports()
MIB = 1 << 20
MIXED = {"hash": "fnv1a-mix"}
PIPES = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}


def on_terminal(c, typed, *args, code):
    master, slave = pty.openpty()
    with open(master, "wb", buffering=0) as keyboard, open(slave, "rb") as terminal:
        keyboard.write(typed)
        kvctl(c, *args, code=code, stdin=terminal, stderr=terminal, env={**os.environ, "TERM": "dumb"})


def check_refusals(c, fourth):
    with t.claim("a wrong change is refused with its reason"):
        for args, code, message in [
            ("node add node-4", 2, "not ID=HOST:PORT"), ("node add x=localhost:0", 2, "port"),
            (f"node add {fourth},weight=nan", 2, "weight"), (f"node add {fourth},rack=1", 2, "'rack'"),
            ("node set node-1", 2, "zone=NAME"), ("ring set hash=md5", 2, "'md5'"), ("ring set x=1", 2, "x: expected"),
            ("ring set copy_rate=-1", 2, "'-1'"), ("ring set replication_factor=0", 2, "'0'"),
            ("ring set replication_factor=4", 1, "number of nodes"), ("node remove node-1", 1, "number of nodes"),
            ("node remove node-9", 1, "not a member"), ("ring set replication_factor=3", 1, "nothing would change"),
            ("ring abort", 1, "no change"), (f"node add node-1={address(c, 4)}", 1, "already a member"),
            (f"node add node-5={address(c, 5)}", 1, "not waiting"),
            (f"node add node-5={address(c, 4)}", 1, "node-4 responds there"),
            (f"node add node-4=127.0.0.1:{c.port(4)}", 1, address(c, 4)),
            (f"node move node-1={address(c, 4)}", 1, "node-4 responds there"),
            (f"node move node-1={address(c, 8)} node-2={address(c, 9)}", 3, "no quorum afterwards"),
        ]:
            has(refusal(c, *args.split(), code=code), message)

    with t.claim("a node without room, or of another cluster, is refused"):
        for fields, message in [({"disk_free": 1 << 20, "disk_total": 2 << 20}, "would not fit: node-4 needs"),
                                ({"cluster_id": "0123456789abcdef"}, "another cluster")]:
            with serving(c.port(9), json_handler(lambda _: {**status(c, 4), "addr": address(c, 9), **fields})):
                has(refusal(c, "node", "add", f"node-4={address(c, 9)}"), message)

    with t.claim("a refusal, a dry run, and no for an answer change nothing"):
        has(kvctl(c, "node", "add", fourth, "--dry-run").stdout.decode(), "FREE AFTER")
        on_terminal(c, b"\n", "node", "add", fourth, code=1)
        eq(run(c, "ring", "status")["epoch"], 0)


def check_growing(c, values, fourth):
    with t.claim("a new node gets exactly what the plan said, and the others drop it"):
        plan = run(c, "node", "add", fourth, "--dry-run")["plan"]
        on_terminal(c, b"y\n", "node", "add", fourth, code=0)
        moved = [value for key, value in values.items() if value is not None and 4 in owners(c, key)]
        eq((plan["keys"], plan["bytes"], plan["exact"]), (len(moved), sum(map(len, moved)), True))
        check_placement(c, values)

    with t.claim("a stale file leads to all nodes, and kvctl config prints a current one"):
        eq(numbers(run(c, "ring", "status")["nodes"]), {1, 2, 3, 4})
        eq(numbers(run(c, "config")["nodes"]), {1, 2, 3, 4})

    with t.claim("of two changes at once one is refused, and an abort ends the other"), throttled(c):
        with (background(c, "ring", "set", "hash=fnv1a", **PIPES) as a,
              background(c, "ring", "set", "replication_factor=4", **PIPES) as b):
            refused, = wait_until(lambda: [p for p in (a, b) if p.poll() is not None], CHANGE_LIMIT_S, "a refusal")
            eq(refused.returncode, 1)
            wait_status(c, 1, phase="moving")
            eq(run(c, "ring", "abort")["ring"], {"replication_factor": 3, "virtual_nodes": 100, **MIXED})
            has((b if refused is a else a).communicate(timeout=CHANGE_LIMIT_S)[1], "was aborted")
        check_placement(c, values)

    with t.claim("a move outlasts kvctl, an old node and the new one being killed"):
        with throttled(c):
            with background(c, "node", "add", *join(c, 5), **PIPES) as adding:
                assert any("Moving: " in line and "node-5" in line for line in adding.stderr)
                wait_status(c, 5, phase="moving")
            c.kill9(1, 5)
            join(c, 5)
            c.wait("started")
        result = run(c, "ring", "status", "--wait")
        eq((result["phase"], numbers(n for n in result["nodes"] if n["pending"])), ("cleanup", {1}))
        check_placement(c, values)


def check_shrinking(c, values):
    with t.claim("a dead node is removed"):
        has(kvctl(c, "node", "remove", "node-1").stdout.decode(), "stable.\nnode-1 may be switched off.")
        check_placement(c, values)

    with t.claim("zones and a new hash place the keys anew"):
        run(c, "node", "set", "node-2,zone=a,weight=2", "node-3,zone=a", "node-4,zone=b", "node-5,zone=c")
        assert all({4, 5} < owners(c, key) for key in values)
        run(c, "ring", "set", "replication_factor=4", "hash=fnv1a")
        eq({len(owners(c, key)) for key in values}, {4})
        check_placement(c, values)

    with t.claim("init takes zones and weights as well"):
        kvctl(None, "init", c.dir / "new", 'a=localhost:1,weight=0.5,zone="x')
        eq(json.loads((c.dir / "new/cluster.json").read_text())["nodes"],
           [{"id": "a", "addr": "localhost:1", "zone": '"x', "weight": 0.5}])

    with t.claim("a node moves to another address with its data"):
        c.stop(3)
        c.hosts[3] = "127.0.0.3"
        has(kvctl(c, "node", "move", f"node-3={address(c, 3)}").stdout.decode(), "Start node-3")
        kvctl(c, "config", "--write")
        c.start(3)
        check_placement(c, values)

    with t.claim("a removed node frees its space"):
        eq(run(c, "node", "remove", "node-5", "--replication-factor=3")["may_switch_off"], ["node-5"])
        check_placement(c, values)
        soon(lambda: [f for _, _, files in os.walk(c.data_dir(5) / "values") for f in files], [], CHANGE_LIMIT_S)

    with t.claim("without a quorum nothing is proposed"):
        c.kill9(3, 4)
        has(refusal(c, "ring", "set", "virtual_nodes=7", code=3), "no quorum; not up: node-3, node-4")


def check_one_to_three(c, store):
    values, operands = fill(c), join(c, 2, 3)
    with t.claim(f"{store}: an abort restores service after all new nodes have died"), throttled(c):
        run(c, "node", "add", *join(c, 4), "--no-wait")
        wait_status(c, 1, phase="moving")
        c.kill9(4)
        eq(run(c, "ring", "abort")["may_switch_off"], ["node-4"])
        for key, value in values.items():
            eq(c.http("GET", f"/kv/{key}").status, 404 if value is None else 200)

    with t.claim(f"{store}: one node with one copy grows into three with three"):
        run(c, "node", "add", *operands)
        check_placement(c, values)
        assert b"may start an empty cluster" in kvctl(c, "--json", "ring", "set", "replication_factor=3").stderr
        c.kill9(1)
        check_placement(c, values)


def check_shared_data(c, second):
    def planned():
        plan = run(c, "node", "add", second, "--replication-factor=2", "--dry-run")["plan"]
        return plan["keys"], plan["bytes"]

    with t.claim("a plan counts the keys and blocks of snapshots, and shared blocks once"):
        eq(c.http("PUT", "/kv/a", os.urandom(9 * MIB)).status, 201)
        eq(c.http("POST", "/kv/b?copy_from=a", b"").status, 201)
        eq(planned(), (2, 9 * MIB))
        run(c, "snapshot", "create", "one")
        eq(c.http("POST", "/kv/a?append", b"more").status, 200)
        eq(planned(), (4, 9 * MIB + 4))
        eq([c.http("DELETE", f"/kv/{key}").status for key in "ab"], [204] * 2)
        eq(planned(), (2, 9 * MIB))


with Claims() as t:
    with Cluster(base_port=BASE_PORT, config=MIXED, args=["--block-lease", "2"]) as cluster:
        stored, (operand,) = fill(cluster), join(cluster, 4)
        check_refusals(cluster, operand)
        check_growing(cluster, stored, operand)
        check_shrinking(cluster, stored)
    single = {"n": 1, "rf": 1, "config": MIXED}
    with Cluster(base_port=BASE_PORT + 20, store="memory", **single) as cluster:
        check_one_to_three(cluster, "memory")
    with Cluster(n=1, rf=1, base_port=BASE_PORT + 20, store="memory") as cluster:
        check_shared_data(cluster, *join(cluster, 2))
    with Cluster(n=1, rf=1, base_port=BASE_PORT + 30) as cluster:
        with t.claim("the only node moves after it has lost its address"):
            stored = fill(cluster)
            cluster.stop()
            cluster.hosts[1] = "127.0.0.2"
            cluster.start(extra=["--listen", address(cluster, 1)], wait=False)
            cluster.wait_ready(1)
            run(cluster, "node", "move", f"node-1={address(cluster, 1)}")
            cluster.restart(wait=False)
            cluster.wait_ready(1)
            check_placement(cluster, stored)
    with RedisCluster(base_port=BASE_PORT + 40, on=[1, 2, 3], **single) as cluster:
        check_one_to_three(cluster, "redis")
