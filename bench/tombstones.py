"""The `tombstones` group: how fast an idle cluster drops them, and whether it keeps up under load."""
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from statistics import mean

from sandbox import run
from systems import NODES, fetch
from trial import Trial

AGE_S = 2  # stands for the day
POLL_S = 0.1
DROP_LIMIT_S = 120


def n_tombstones() -> float:
    return mean(fetch(8080 + n, "/status")["tombstones"] for n in NODES)


def restart_nodes(t: Trial, *options: object) -> None:
    for name in (f"node-{n}" for n in NODES):
        node = t.box.daemons.pop(name)
        assert isinstance(node.args, list)
        node.terminate()
        node.wait()
        t.box.spawn(name, *node.args, *options)
    t.box.wait_for("healthy nodes", partial(run, t.box.dir / "kvctl", "--config",
                                            t.box.dir / "cluster.json", "status"))
    t.box.wait_for("counted keys", lambda: all(
        "tombstones" in fetch(8080 + n, "/status") for n in NODES))


def drop_rate(n_keys: int) -> float:
    """Counts from the last sample with all of them, until a hundredth is left."""
    began, left = time.monotonic(), float(n_keys)
    limit = began + DROP_LIMIT_S
    while left > n_keys / 100 and time.monotonic() < limit:
        time.sleep(POLL_S)
        left = n_tombstones()
        if left >= n_keys:
            began = time.monotonic()
    return (n_keys - left) / (time.monotonic() - began)


def idle_cluster(t: Trial) -> None:
    assert t.box.endpoint
    n_keys = 2 * t.sizes.keys[0]
    put = t.load("kvbench", *t.box.endpoint, "PUT", n_keys, 64, n_keys, seconds=600)
    t.fill(n_keys, "DELETE")
    # The last node to restart starts a pass last, so none may begin before it is back.
    restart_nodes(t, "--tombstone-age", 5 * AGE_S)
    rate = drop_rate(n_keys)
    t.record("PUT, 64 connections", "ops/s", put.rate)
    t.record(f"dropping {n_keys:,} tombstones, idle", "keys/s", rate)
    t.record("dropping a tombstone: time", "x PUT", put.rate / rate)


def steady_load(t: Trial) -> None:
    """Each key is new, and expires after a second."""
    assert t.box.endpoint
    restart_nodes(t, "--tombstone-age", AGE_S)
    seconds, samples = t.sizes.quiet_s, []
    with ThreadPoolExecutor(1) as pool:
        writes = pool.submit(t.load, "kvbench", *t.box.endpoint, "EXPIRE", 10 ** 9, 16, 10 ** 9,
                             seconds=seconds)
        while not writes.done():
            time.sleep(10 * POLL_S)
            samples.append(n_tombstones())
    rate, third = writes.result().rate, len(samples) // 3
    t.record(f"keys that expire, for {seconds} s", "keys/s", rate)
    for name, part in ("middle", samples[third:-third]), ("last", samples[-third:]):
        t.record(f"most tombstones in the {name} third, at an age of {AGE_S} s", "s of writes",
                 max(part) / rate)


def tombstones(t: Trial) -> None:
    idle_cluster(t)
    steady_load(t)
