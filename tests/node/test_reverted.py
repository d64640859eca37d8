"""test_reverted.py - nodes that are put back to an old copy of their data directory."""
import shutil
import struct
import subprocess

from clusters.keys import list_keys
from features import wire
from clusters.elastic import check_placement, fill, join, wait_status
from kvctl import run
from kvtest import Claims, Cluster, eq, wait_until
from ports import free_ports

BASE = free_ports()
KNOWN_MARK = 1 << 28
KEYS = [f"k{i}" for i in range(10)]


def snapshot(c, i):
    subprocess.run(["cp", "-a", c.data_dir(i), c.dir / f"snapshot-{i}"], check=True)


def snapshot_stopped(c, i):
    c.stop(i)
    snapshot(c, i)
    c.start(i)


def revert(c, i):
    shutil.rmtree(c.data_dir(i))
    (c.dir / f"snapshot-{i}").rename(c.data_dir(i))


def put_all(c, value, node=1):
    for key in KEYS:
        eq(c.http("PUT", f"/kv/{key}", value, node=node).status // 100, 2)


def remembered_mark(c, witness, of):
    """Asks as if it were that node. Epoch 0 only."""
    hello = wire.message(c.fingerprint(witness), "HELLO", node=of - 1)
    body = c.http("POST", "/replica", hello, node=witness).body
    n_known, = struct.unpack_from("<I", body, 37)
    return dict(struct.iter_unpack("<IQ", body[41:41 + 12 * n_known]))[KNOWN_MARK | of - 1]


def one_node(t, c):
    with t.claim("restarts and kills are not taken for a revert"):
        put_all(c, b"old")
        for end in c.stop, c.kill9:
            end(1)
            c.start(1)
        c.crash()
        assert all("reverted" not in c.log(i) for i in c.nodes())

    with t.claim("a reverted node makes no quorum with one that missed the same writes, and then recovers"):
        snapshot_stopped(c, 1)
        c.stop(3)
        put_all(c, b"new")
        c.stop(1)
        revert(c, 1)
        c.start(1, wait=False)
        c.wait_logged(1, "recovery-waits")
        assert "reverted witness=node-2" in c.log(1).replace('"', ""), c.log(1)
        c.stop(2, 1)
        c.start(1, 3, wait=False)  # it remembers, although the witness is away
        c.wait_ready(3)
        c.wait_logged(1, "recovery-waits")
        eq(c.http("GET", "/kv/k0", node=3).status, 503)
        c.start(2)
        for key in KEYS:
            eq(c.replica(1, key)[2], b"new")

    with t.claim("keys that were deleted after a snapshot of the running node stay deleted"):
        eq(c.http("PUT", "/kv/large", bytes(range(256)) * 2000).status, 201)
        c.wait_repaired([*KEYS, "large"])
        c.sigstop(1)
        snapshot(c, 1)
        mark = remembered_mark(c, 2, 1)
        c.sigcont(1)
        wait_until(lambda: c.http("PUT", "/kv/k0", b"newer").status and remembered_mark(c, 2, 1) > mark + 1, 60,
                   "node-2 remembers a later mark")
        for key in KEYS[1:] + ["large"]:
            eq(c.http("DELETE", f"/kv/{key}").status, 204)
        for i in c.nodes():
            wait_status(c, i, live_keys=1, tombstones=0)
        c.kill9(1)
        revert(c, 1)
        c.start(1)
        c.wait_logged(1, "recovered")
        wait_status(c, 1, live_keys=1)
        eq(c.replica(1, "k0")[2], b"newer")
        eq(list_keys(c), ["k0"])


def whole_cluster(t, c):
    with t.claim("snapshots of all nodes from different moments wait, keep their data, and start with --reinstate"):
        put_all(c, b"overwritten")
        for i in c.nodes():
            put_all(c, b"%d" % i)
            snapshot_stopped(c, i)
        put_all(c, b"lost")
        c.stop()
        for i in c.nodes():
            revert(c, i)
        c.start(3)
        for i in 1, 2:
            c.start(i, wait=False)
            c.wait_logged(i, "see --reinstate")
            c.stop(i)
        c.restart(extra=["--reinstate"])
        c.restart()
        values = {value for _, _, value in c.wait_repaired(KEYS).values()}
        assert values <= {b"1", b"2", b"3"}, values  # later writes may be in a minority of the snapshots


def ring_change(t, c):
    with t.claim("a snapshot from before a change of the ring ends up with exactly the node's present keys"):
        values = fill(c)
        snapshot_stopped(c, 1)
        run(c, "node", "add", *join(c, 4, 5))
        run(c, "ring", "set", "hash=fnv1a-mix")
        c.wait("ring")
        c.stop(1)
        revert(c, 1)
        c.start(1)
        c.wait_logged(1, "recovered")
        check_placement(c, values)

    with t.claim("copies that run beside their nodes, with the same file, disturb none of them"):
        c.stop()
        for i in 1, 2, 3:
            snapshot(c, i)
        c.start(2, 3, 4, 5)  # the copy of node-1 is up to date, and the others are not
        for i in 1, 2, 3:
            with open(c.log_path(10 + i), "wb") as log:
                options = ["--data", c.dir / f"snapshot-{i}", "--listen", f"127.0.0.1:{c.port(10 + i)}"]
                c.procs[10 + i] = subprocess.Popen(c.command(i, options), stdout=log, stderr=log)
        c.wait_ready(11)
        for i in 12, 13:
            wait_until(lambda: put_all(c, b"v", node=2) or "error reverted" in c.log(i), 60, "the copy is behind")
        c.start(1, wait=False)
        c.wait_ready(1)
        assert all(b"reverted" in c.http("GET", "/health", node=i).body for i in (12, 13))
        for i in 1, 2, 3:
            eq(c.http("GET", "/health", node=i).status, 200)
            assert "reverted" not in c.last_log(i), c.log(i)


with Claims() as t:
    with Cluster(3, BASE, args=["--tombstone-age", "1"], trash=False) as c:
        one_node(t, c)
    with Cluster(3, BASE) as c:
        whole_cluster(t, c)
    with Cluster(3, BASE) as c:
        ring_change(t, c)
