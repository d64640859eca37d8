"""Which member a kvnode is: --join, stale and edited files, lost disks, removal and new addresses."""
import contextlib
import json
import random

from clusters.disks import sizes
from clusters.elastic import CHANGE_LIMIT_S, address, check_placement, join, numbers, status, wait_status
from clusters.keys import create_all
from kvctl import kvctl, run
from kvtest import Claims, Cluster, eq, soon, wait_until
from ports import free_ports

BASE_PORT = free_ports()


class Movable(Cluster):
    def __init__(self, *args, **kwargs):
        self.moved = {}
        super().__init__(*args, fsync="never", config={"hash": "fnv1a-mix"}, **kwargs)

    def port(self, i):
        return super().port(self.moved.get(i, i))


def fill(c):
    values = {f"key-{i}": random.Random(i).randbytes(60_000) for i in range(24)}
    create_all(c, values)
    c.wait("repaired")
    return values


def file_of(c, config):
    path = c.dir / "other.json"
    path.write_text(json.dumps(config))
    return ["--config", str(path)]


def edited(c, *nodes):
    return {**c.config, "nodes": [{"id": f"node-{i}", "addr": address(c, i)} for i in nodes]}


def table_bytes(c, i):
    return sum(sizes(c.data_dir(i).glob("db/*.sst")).values())


@contextlib.contextmanager
def running(c, i, extra=()):
    c.start(i, wait=False, extra=extra)
    try:
        yield
    finally:
        c.stop(i)


def check_growing(c, values):
    with t.claim("a node that is not in the file needs a valid --join, and leaves no directory"):
        assert "--join HOST:PORT" in c.refused_start(0)
        assert "--join 8081" in c.refused_start(0, "--join", "8081", code=2)
        assert not c.data_dir(0).exists()
    with t.claim("a waiting node is healthy but not ready, and says what to run"):
        [operand] = join(c, 0)
        eq(c.http("GET", "/health", node=0).json()["state"], "waiting")
        ready = c.http("GET", "/ready", node=0)
        assert ready.status == 503 and f"kvctl node add {operand}" in ready.json()["detail"], ready
        assert status(c, 0)["disk_free"] > 0
    # node-0 sorts first, so a file that names it gives every node a wrong number.
    with t.claim("a founder that missed the first change keeps its store under an edited file"):
        incarnation = status(c, 3)["nodes"][2]["incarnation"]
        c.stop(3)
        run(c, "node", "add", operand)
        c.start(3, wait=False, extra=file_of(c, edited(c, 0, 1, 2, 3)))
        c.wait("started", "ring")
        eq(status(c, 3)["nodes"][2]["incarnation"], incarnation)
        check_placement(c, values)
    with t.claim("an added node restarts on the stale file, with or without --join"):
        for extra in [], ["--join", address(c, 0)]:
            c.restart(0, extra=extra)
            eq(status(c, 0)["state"], "active")
    current = json.loads(kvctl(c, "config").stdout)
    for kind, config in ("stale", c.config), ("hand-edited", edited(c, 0, 1, 2, 3)), ("current", current):
        with t.claim(f"a wiped node with a {kind} file recovers as itself"):
            c.replace_disk(2, wait=False, extra=file_of(c, config))
            c.wait("started", "ring")
            check_placement(c, values)
    with t.claim("a store is refused under the file of another cluster"):
        c.stop(2)
        assert current["cluster_id"] in c.refused_start(2, *file_of(c, {**current, "cluster_id": "0000000000000002"}))
        c.start(2)


def check_moving(c, values):
    with t.claim("a running node takes its new address, and so does a wiped one with the stale file"):
        c.moved[3] = 13
        run(c, "node", "move", f"node-3={address(c, 3)}")
        c.wait("started", "ring")
        c.replace_disk(3, wait=False)
        c.wait("started", "ring")
    with t.claim("an empty node at a member's former address waits, and supersedes nothing"):
        c.moved[9] = 3
        with running(c, 9, ["--id", "node-3"]):
            wait_status(c, 9, state="waiting")
        c.wait("started", "ring")
    with t.claim("a removed node says so, forwards requests, and leads clients to the cluster"):
        run(c, "node", "remove", "node-1")
        wait_status(c, 1, state="removed")
        wait_until(lambda: table_bytes(c, 1) < 60_000, CHANGE_LIMIT_S, "node-1 has freed its space")
        c.restart(1, wait=False)
        wait_status(c, 1, state="removed")
        eq(c.http("GET", "/health").json()["state"], "removed")
        key = list(values)[-1]
        eq(c.http("GET", f"/kv/{key}").body, values[key])
        eq(c.http("GET", f"/replica/{key}").status, 421)
        ring = c.http("GET", "/ring").json()
        eq((numbers(ring["nodes"]), set(ring["samples"])), ({0, 2, 3}, {0, 1, 2}))
        found = kvctl(None, *file_of(c, {**edited(c, 1), "replication_factor": 1}), "config")
        eq(numbers(json.loads(found.stdout)["nodes"]), {0, 2, 3})
    with t.claim("an id that was added again recovers under its new number from the stale file"):
        c.stop(1)
        c.wipe(1)
        run(c, "node", "add", *join(c, 1))
        c.wait("started", "ring")
        c.replace_disk(1, wait=False)
        c.wait("started", "ring")
        check_placement(c, values)


def damage_database(c, i):
    c.stop(i)
    (c.data_dir(i) / "db/CURRENT").write_text("damaged")


def check_single_founder(c, values):
    pinned = json.loads(kvctl(c, "config").stdout)
    run(c, "node", "add", "--replication-factor", "3", *join(c, 2, 3))
    c.wait("started", "ring")
    with t.claim("a sole founder quarantines a damaged store once others have copies, and rejoins them"):
        damage_database(c, 1)
        c.start(1, wait=False)
        c.wait("started", "ring")
        check_placement(c, values)
        assert "new-cluster" not in c.last_log(1) and "empty-store" in c.log(1), c.log(1)
    with t.claim("a wiped sole founder gives up the empty cluster that it founds"):
        c.replace_disk(1, wait=False)
        soon(lambda: len(status(c, 1).get("nodes", [])), 3, CHANGE_LIMIT_S)  # kvctl knows only this node
        c.wait("started", "ring")
        check_placement(c, values)
    with t.claim("an empty node whose file names a cluster founds none, and waits until it is found"):
        c.stop(2, 3)
        c.replace_disk(1, wait=False, extra=file_of(c, pinned))
        wait_status(c, 1, state="waiting")
        c.start(2, 3, wait=False)
        c.wait("started", "ring")
        check_placement(c, values)
    with t.claim("a damaged store that has become the only copy is left in place"):
        before = json.loads(kvctl(c, "config").stdout)
        run(c, "ring", "set", "replication_factor=1")
        c.wait("started", "ring")
        damage_database(c, 2)
        assert "no other node has" in c.refused_start(2, *file_of(c, before))


with Claims() as t:
    with Movable(3, BASE_PORT) as c:
        values = fill(c)
        check_growing(c, values)
        check_moving(c, values)
    with Movable(1, BASE_PORT, rf=1) as c:
        check_single_founder(c, fill(c))
    with t.claim("the only node moves while it runs, and keeps a store in memory"), \
            Movable(1, BASE_PORT, rf=1, store="memory") as c:
        eq(c.http("PUT", "/kv/k", b"v").status, 201)
        c.moved[1] = 11
        run(c, "node", "move", "--force", f"node-1={address(c, 1)}")
        wait_status(c, 1, phase="stable")
        soon(lambda: c.http("GET", "/kv/k").body, b"v")
