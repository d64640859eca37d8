"""test_doubtful_logs.py - a node whose last log record may have been acknowledged keeps its data, and does not vote."""
import contextlib
import http.client

from kvtest import wait_until

KEYS = [f"key-{i}" for i in range(20)]


def health(cluster, node):
    with contextlib.suppress(OSError, http.client.HTTPException):
        return cluster.http("GET", "/health", node=node).body.decode()
    return ""


def fill(cluster):
    for key in KEYS:
        assert cluster.http("PUT", f"/kv/{key}", b"old").status == 201
    cluster.wait_same(KEYS, 30, "all nodes have the keys")


def damage_last_write(cluster, *nodes):
    """Overwrites the first key, cuts the power, which sets the high-water mark back, and flips a bit of that write."""
    marks = {i: (cluster.data_dir(i) / "high-water").read_bytes() for i in nodes}
    logs = {i: max(cluster.data_dir(i).glob("db/*.log")) for i in nodes}
    assert cluster.http("PUT", f"/kv/{KEYS[0]}", b"new-value" + bytes(1024)).status == 200
    wait_until(lambda: all(b"new-value" in log.read_bytes() for log in logs.values()), 30, "the nodes store it")
    cluster.kill9()
    for i, log in logs.items():
        (cluster.data_dir(i) / "high-water").write_bytes(marks[i])
        log.write_bytes(log.read_bytes().replace(b"new-value", b"new-valud"))


def assert_only_the_tail_is_lost(cluster):
    cluster.start(extra=["--accept-data-loss"])
    assert [cluster.http("GET", f"/kv/{key}").body for key in KEYS] == [b"old"] * len(KEYS)
    for i in cluster.nodes():
        assert b"new-valud" in next(cluster.data_dir(i).glob("doubtful-*.log")).read_bytes()
        assert not list(cluster.data_dir(i).glob("damaged*"))
    cluster.stop()
    cluster.start()


def test_one_node_recovers_the_write_before_it_votes(make_cluster):
    cluster = make_cluster(n=3, fsync="always")
    fill(cluster)
    cluster.kill9(3)
    damage_last_write(cluster, 1)
    cluster.start(3, wait=False)
    for _ in range(2):  # the first start drops the flaw
        cluster.start(1, wait=False)
        wait_until(lambda: "waits for node-2" in health(cluster, 1), 30, "node-1 waits")
        cluster.kill9(1)
    cluster.start(1, 2)
    assert cluster.replica(1, KEYS[0])[2].startswith(b"new-value")
    assert "log-doubtful" in cluster.log(1) and not list(cluster.data_dir(1).glob("damaged*"))


def test_a_majority_waits_for_its_operator(make_cluster):
    cluster = make_cluster(n=3, fsync="always")
    fill(cluster)
    damage_last_write(cluster, 1, 2, 3)
    cluster.start(wait=False)
    wait_until(lambda: all("recovery-waits" in cluster.log(i).rpartition("log-doubtful")[2] for i in cluster.nodes()),
               30, "all nodes wait")
    assert any("--accept-data-loss loses only those" in health(cluster, i) for i in cluster.nodes())
    cluster.stop()
    assert_only_the_tail_is_lost(cluster)


def test_the_only_copy_waits_for_its_operator(make_cluster):
    cluster = make_cluster(n=1, rf=1, fsync="always")
    fill(cluster)
    damage_last_write(cluster, 1)
    for _ in range(2):
        cluster.start(wait=False)
        wait_until(lambda: "--accept-data-loss" in health(cluster, 1), 30, "the node says why it waits")
        assert cluster.http("GET", f"/kv/{KEYS[0]}").status == 503
        assert cluster.stop() == [0]
    assert_only_the_tail_is_lost(cluster)
