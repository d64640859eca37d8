"""test_wait.py - kvctl wait returns only for what has happened since its call."""
import json
import os
import random
import signal
import subprocess

from clusters import elastic
from clusters.tokens import TokenCluster
from kvctl import KVCTL, kvctl
from kvtest import meanwhile, soon

TASKS = "scrub", "repair", "collect", "expire", "reap", "snapshots", "quotas", "trash", "lifecycle"
VALUE = random.Random(1).randbytes(300_000)


def wait(cluster, *words, code=0):
    return kvctl(cluster, "wait", *words, code=code, text=True)


def timed_out(cluster, *words, code=5):
    """What it waits for must be impossible, so that the time does not matter."""
    done = wait(cluster, *words, "--json", "--timeout=1", code=code)  # any speed: it must expire
    result = json.loads(done.stdout)
    assert result["missing"] in done.stderr
    return result


def passes(cluster, task, node=1):
    return cluster.http("GET", f"/passes/{task}", node=node).json()


def test_each_task_runs_a_new_pass(make_cluster):
    cluster = make_cluster(args=["--block-lease", "1"])  # any speed: it only shortens the grace after a start
    cluster.http("PUT", "/kv/a", VALUE)
    kvctl(cluster, "snapshot", "create", "one")
    for n in 1, 2:
        assert json.loads(wait(cluster, "--json", *TASKS).stdout) == {"reached": list(TASKS)}
        assert {passes(cluster, task, i)["served"] for task in TASKS for i in cluster.nodes()} == {n}
    assert all(node["snapshot_bytes"] < len(VALUE) for node in elastic.run(cluster, "status")["nodes"])
    cluster.http("DELETE", "/kv/a")
    wait(cluster, "repaired", "snapshots")
    assert all(node["snapshot_bytes"] >= len(VALUE) for node in elastic.run(cluster, "status")["nodes"])


def test_a_scrub_finds_what_broke_since_the_last(cluster):
    cluster.http("PUT", "/kv/a", VALUE)
    wait(cluster, "repaired", "scrub")
    cluster.damage(2, len(VALUE))
    wait(cluster, "scrub", "repaired")
    assert cluster.repair(2)["scrub"]["damaged"] > 0
    assert cluster.replica(2, "a")[2] == VALUE


def test_repaired_covers_what_a_node_has_missed(cluster):
    cluster.kill9(3)
    values = elastic.fill(cluster)
    assert timed_out(cluster, "repaired")["missing"].startswith("node-3: down")
    assert "Do not stop node-1 or node-2" in timed_out(cluster)["missing"]
    wait(cluster, "repaired", "--nodes=node-1,node-2")
    cluster.start(3, wait=False)
    wait(cluster, "repaired")
    assert {key: cluster.replica(3, key)[2] for key in values} == {key: v or b"" for key, v in values.items()}
    wait(cluster)


def test_a_node_is_not_repaired_by_comparing_it_with_itself(cluster):
    cluster.stop(3)
    cluster.http("PUT", "/kv/missed", VALUE)
    cluster.stop(1, 2)
    cluster.start(3)
    assert "too few nodes are up" in timed_out(cluster, "repaired", "--nodes=node-3")["missing"]
    assert "needs all other nodes" in timed_out(cluster, "repair", "--nodes=node-3")["missing"]
    cluster.start(1, wait=False)
    wait(cluster, "repaired", "--nodes=node-3")
    assert cluster.replica(3, "missed")[2] == VALUE


def test_repaired_ends_under_writes(cluster):
    with meanwhile(4, lambda i, k: cluster.http("PUT", f"/kv/busy/{i}", b"%d" % k)):
        cluster.stop(3)
        cluster.http("PUT", "/kv/missed", VALUE)
        cluster.start(3, wait=False)
        wait(cluster, "repaired")
        assert cluster.replica(3, "missed")[2] == VALUE
        wait(cluster, "repair", "stoppable")


def test_a_terminal_shows_what_is_missing(make_cluster):
    cluster = make_cluster(n=1, rf=1, start=False)
    ours, theirs = os.openpty()
    words = [KVCTL, "--config", cluster.config_path, "wait", "started", "--timeout=100"]
    xterm = os.environ | {"TERM": "xterm"}
    with open(ours, "rb", 0) as screen, subprocess.Popen(words, stderr=theirs, env=xterm) as waiter:
        os.close(theirs)
        shown = screen.read(100)
        cluster.start(wait=False)
    assert b"node-1: down" in shown and waiter.returncode == 0


def test_a_node_that_restarts_is_asked_again(cluster):
    """No pass can end without node-3. The new process has served another's request of the same number."""
    cluster.stop(3)
    with subprocess.Popen([KVCTL, "--config", cluster.config_path, "wait", "repair", "--nodes=node-1"]) as waiter:
        try:
            soon(lambda: passes(cluster, "repair")["asked"], 1)
            waiter.send_signal(signal.SIGSTOP)
            assert passes(cluster, "repair")["served"] == 0
            cluster.stop(1)
            cluster.start(1, 3)
            wait(cluster, "repair")
            waiter.send_signal(signal.SIGCONT)
            assert waiter.wait(100) == 0
        finally:
            waiter.kill()
    assert passes(cluster, "repair")["served"] == 2


def test_ring_ends_with_the_change(cluster):
    elastic.fill(cluster)
    with elastic.throttled(cluster):
        elastic.run(cluster, "node", "add", "--no-wait", *elastic.join(cluster, 4))
        assert timed_out(cluster, "ring")["waiting_for"] == "ring"
    wait(cluster, "ring")
    assert elastic.run(cluster, "ring", "status")["phase"] == "stable"
    wait(cluster, "started", "--nodes=node-4")


def test_what_waiting_cannot_cure_fails_at_once(make_cluster):
    cluster = make_cluster(TokenCluster, n=1, rf=1, store="memory")
    assert timed_out(cluster, "started", code=3)["reached"] == []
    assert "one of: stoppable" in wait(cluster, "started", "nonsense", code=2).stderr
    for ids in "", "node-1,", "node-1,node-1":
        assert "empty or repeated" in wait(cluster, "started", f"--nodes={ids}", code=2).stderr
    cluster.start()
    assert "no node can be spared" in wait(cluster, code=1).stderr
    assert "node-9: the only known members are node-1" in wait(cluster, "started", "--nodes=node-9", code=1).stderr
    cluster.save("wrong", "kvfs_" + 64 * "0")
    wait(cluster, "started", "--token-file", cluster.file("wrong"), code=4)
    cluster.create("reader", "--role", "read-only")
    wait(cluster, "repaired", "--token-file", cluster.file("reader"))
    wait(cluster, "scrub", "--token-file", cluster.file("reader"), code=4)
    other = cluster.dir / "other.json"
    other.write_text(json.dumps({**cluster.config, "cluster_id": "00000000000000ab"}))
    assert "another cluster" in kvctl(None, "--config", other, "wait", code=1, text=True).stderr
