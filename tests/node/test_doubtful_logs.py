"""test_doubtful_logs.py - a node whose last log record may have been acknowledged keeps its data, and does not vote."""
import struct

import pytest

from failures.doubtful_logs import KEYS, assert_only_the_tail_is_lost, damage_last_write, fill
from kvtest import wait_until


def test_one_node_recovers_the_write_before_it_votes(make_cluster):
    cluster = make_cluster(n=3, fsync="always")
    fill(cluster)
    cluster.kill9(3)
    damage_last_write(cluster, 1)
    cluster.start(3, wait=False)
    for _ in range(2):  # the first start drops the flaw
        cluster.start(1, wait=False)
        cluster.wait_health(1, 503, "waits for node-2")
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
    assert any("--accept-data-loss loses only those" in cluster.health(i).text for i in cluster.nodes())
    cluster.stop()
    assert_only_the_tail_is_lost(cluster)


def test_the_only_copy_waits_for_its_operator(make_cluster):
    cluster = make_cluster(n=1, rf=1, fsync="always")
    fill(cluster)
    damage_last_write(cluster, 1)
    for _ in range(2):
        cluster.start(wait=False)
        cluster.wait_health(1, 503, "--accept-data-loss")
        assert cluster.http("GET", f"/kv/{KEYS[0]}").status == 503
        assert cluster.stop() == [0]
    assert_only_the_tail_is_lost(cluster)


def cut_power(cluster, values, *nodes):
    """Overwrites the first keys, and kills all nodes with a lagging high-water mark. Returns the logs of `nodes`."""
    marks = {i: (cluster.data_dir(i) / "high-water").read_bytes() for i in nodes}
    logs = [max(cluster.data_dir(i).glob("db/*.log")) for i in nodes]
    for key, value in zip(KEYS, values):
        assert cluster.http("PUT", f"/kv/{key}", value).status == 200
    wait_until(lambda: all(values[-1][-9:] in log.read_bytes() for log in logs), 30, "the nodes store them")
    cluster.kill9()
    for i, mark in marks.items():
        (cluster.data_dir(i) / "high-water").write_bytes(mark)
    return logs


def zero_tail(log, text, beyond):
    """Zeroes a log from `text` on. The file then ends `beyond` bytes after the record that has the text."""
    data, end, is_last = log.read_bytes(), 0, False
    at = data.index(text)
    while end <= at or not is_last:
        end += -end % 32768 if -end % 32768 < 7 else 0
        length, kind = struct.unpack_from("<HB", data, end + 4)
        end, is_last = end + 7 + length, kind in (1, 4)
    log.write_bytes(data[:at].ljust(end + beyond, b"\0"))


def test_zeros_over_several_synced_writes_raise_doubt(make_cluster):
    cluster = make_cluster(n=3, fsync="always")
    fill(cluster)
    cluster.kill9(3)
    values = [b"new-value-%d" % i for i in range(5)]
    log, = cut_power(cluster, values, 1)
    data = log.read_bytes()
    log.write_bytes(data[:data.index(values[0])].ljust(len(data), b"\0"))
    cluster.start(1, 3, wait=False)
    cluster.wait_health(1, 503, "waits for node-2")
    assert "log-doubtful" in cluster.log(1)
    cluster.start(2)
    cluster.wait("started", nodes=[1])
    assert [cluster.replica(1, key)[2] for key in KEYS[:5]] == values


@pytest.mark.parametrize("fsync, size, beyond", [
    pytest.param("always", 1000, 0, id="whole-length"),
    pytest.param("always", 1000, -100, id="part-of-the-length"),
    pytest.param("always", 50000, 0, id="later-headers-lost"),
    pytest.param("never", 1000, 1 << 20, id="unmarked-and-padded"),
])
def test_three_simultaneous_tears_do_not_stop_the_cluster(make_cluster, fsync, size, beyond):
    cluster = make_cluster(n=3, fsync=fsync)
    fill(cluster)
    for log in cut_power(cluster, [b"new-value" + b"x" * size + b"value-end"], 1, 2, 3):
        zero_tail(log, b"new-value", beyond)
    cluster.start()
    assert [cluster.http("GET", f"/kv/{key}").body for key in KEYS] == [b"old"] * len(KEYS)
    for i in cluster.nodes():
        assert "log-torn" in cluster.log(i) and "log-doubtful" not in cluster.log(i)
