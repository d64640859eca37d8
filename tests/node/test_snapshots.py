"""test_snapshots.py - on every store, a download outlives its value, and an append costs what it adds."""
import contextlib
import pathlib
import random

from clusters.kvredis import RedisCluster
from kvtest import Claims, Cluster, connect, eq, wait_until
from ports import free_ports

BASE = free_ports()
MIB = 1 << 20
VALUE = random.Random(1).randbytes(24 * MIB + 12345)  # more than read-ahead and socket buffers hold
LINE = b"one more line\n"
COST_MAX = 256 << 10


def traffic(c, node):
    return sum(c.metric(node, f'kvfs_http_{way}_bytes_total{{route="replica"}}') for way in ("received", "sent"))


def written(c, node):
    """Returns the bytes that the node has passed to its store's files, or to its Redis."""
    if isinstance(c, RedisCluster):
        return int(c.redis[node].ask("INFO", "stats").split(b"total_net_input_bytes:")[1].split()[0])
    return int(pathlib.Path(f"/proc/{c.pid(node)}/io").read_text().split("wchar:")[1].split()[0])


def await_replicas(c, key, response):
    """Waits until all nodes have this write or a later one, without reading its bytes."""
    assert response.status in (200, 201), response
    for i in c.nodes():
        wait_until(lambda: c.http("HEAD", f"/replica/{key}", node=i).headers.get("ETag", "")
                   >= response.headers["ETag"], 60, f"node-{i} has {key}")


def appends(t, c, store):
    await_replicas(c, "log", c.http("PUT", "/kv/log", VALUE, timeout=60))
    c.wait("repair")  # a replica that fell behind may still be pulling a value that it has got by now
    with t.claim(f"{store}: an append to a large value costs each replica under 256 KiB"):
        before = {(count, i): count(c, i) for count in (traffic, written) for i in c.nodes()}
        await_replicas(c, "log", c.http("POST", "/kv/log?append", LINE, node=2))
        costs = {(count.__name__, i): count(c, i) - n for (count, i), n in before.items()}
        assert len(LINE) <= max(costs.values()) < COST_MAX, costs
        eq(c.http("GET", "/kv/log", node=3).body, VALUE + LINE)


def catching_up(t, c, store):
    with t.claim(f"{store}: a replica that missed an append catches up with under 256 KiB"):
        c.stop(3)
        response = c.http("POST", "/kv/log?append", LINE)
        before = {1: traffic(c, 1), 2: traffic(c, 2), 3: 0}
        c.start(3)
        await_replicas(c, "log", response)
        costs = [traffic(c, i) - n for i, n in before.items()]
        assert len(LINE) <= max(costs) < COST_MAX, costs
        c.stop(1, 2)
        eq(c.replica(3, "log")[2], VALUE + LINE * 2)
        c.start(1, 2)


def downloads(t, c, store):
    for method, body, first in (("PUT", VALUE[1:MIB], 0), ("DELETE", None, 77)):
        with t.claim(f"{store}: a download from byte {first} reaches its end after a {method} of its key"):
            await_replicas(c, "file", c.http("PUT", "/kv/file", VALUE, timeout=60))
            with contextlib.closing(connect(c.port(2), timeout=60)) as conn:
                conn.request("GET", "/kv/file", headers={"Range": f"bytes={first}-"} if first else {})
                download = conn.getresponse()
                c.http(method, "/kv/file", body)
                eq(c.wait_same(["file"], 60, "all replicas have the change")["file"][2], body or b"")
                eq(download.read(), VALUE[first:])


def uploads(t, c):
    with t.claim("chunked appends of any size add up, from an empty value to a large one"):
        size = 0
        for n in (0, 1, 65535, 1, 2 * MIB, 9 * MIB + 1, 0, 5):
            chunks = [VALUE[at:min(at + 70001, size + n)] for at in range(size, size + n, 70001)]
            response = c.http("POST", "/kv/grows?append", chunks, {"_chunked": True}, timeout=60)
            assert response.status in (200, 201), response
            size += n
            eq(c.http("GET", "/kv/grows", node=2).body, VALUE[:size])
    with t.claim("a length above max_value_size gets 413, and one above the stores' capacity 507, before any body"):
        wait_until(lambda: all(n.get("disk_total") for n in c.status()["nodes"]), 30, "probes")
        for length, status, word in (((1 << 40) + 1, 413, str(1 << 40)), (1 << 40, 507, "capacity")):
            response = c.http("PUT", "/kv/huge", headers={"Content-Length": str(length)})
            eq(response.status, status)
            assert word in response.json()["detail"], response
    with t.claim("an upload that loses its quorum gets 503, and its memory is released"):
        c.kill9(2, 3)
        response = c.http("PUT", "/kv/file", VALUE, timeout=60)
        eq((response.status, response.json()["detail"].split(":")[0]), (503, "nothing was stored"))
        c.wait_metric(1, "kvfs_memory_bytes", 0, 30)


with Claims() as t:
    for store, cluster in (("memory", Cluster), ("rocksdb", Cluster), ("redis", RedisCluster)):
        with cluster(base_port=BASE, store=store) as c:
            appends(t, c, store)
            downloads(t, c, store)
            if store == "memory":  # it is empty after a restart
                uploads(t, c)
            else:
                catching_up(t, c, store)
