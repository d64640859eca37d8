"""doubtful_logs.py - damages the last log record of a node, which may have been acknowledged."""
from clusters.elastic import replicated
from clusters.keys import create_all
from kvtest import wait_until

KEYS = [f"key-{i}" for i in range(20)]


def fill(cluster):
    create_all(cluster, dict.fromkeys(KEYS, b"old"))
    replicated(cluster, *KEYS)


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
