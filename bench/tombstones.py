"""The `tombstones` group: how fast an idle cluster drops them, and whether it keeps up under load."""
import time
from concurrent.futures import ThreadPoolExecutor
from statistics import mean

from idle import cpu_ms
from systems import NODES, fetch
from trial import UNLIMITED_S, Trial

AGE_S = 1  # stands for the day
POLL_S = 0.25


def n_records(*kinds: str) -> float:
    statuses = [fetch(8080 + n, "/status") for n in NODES]
    return mean(sum(float(status[kind]) for kind in kinds) for status in statuses)


def nodes_cpu_ms(t: Trial) -> float:
    return sum(cpu_ms(t.box.daemons[f"node-{n}"].pid) for n in NODES)


def restart_with_short_age(t: Trial) -> None:
    nodes = {name: t.box.daemons.pop(name) for name in (f"node-{n}" for n in NODES)}
    for node in nodes.values():
        node.terminate()
    for name, node in nodes.items():
        assert isinstance(node.args, list)
        node.wait()
        t.box.spawn(name, *node.args, "--tombstone-age", AGE_S)
    t.box.wait_for("counted keys", lambda: all(
        "tombstones" in fetch(8080 + n, "/status") for n in NODES))


def idle_cluster(t: Trial) -> None:
    """The time and CPU time of dropping include the rest between the two checks."""
    assert t.box.endpoint
    n_keys, cpu_before = 10 * t.sizes.keys[0], nodes_cpu_ms(t)
    put = t.load("kvbench", *t.box.endpoint, "PUT", n_keys, 64, n_keys, seconds=UNLIMITED_S)
    put_cpu_ms = nodes_cpu_ms(t) - cpu_before
    t.fill(n_keys, "DELETE")
    restart_with_short_age(t)
    began, cpu_before, n_found = time.monotonic(), nodes_cpu_ms(t), n_records("tombstones")
    while n_records("tombstones") > 0:
        time.sleep(POLL_S)
    rate, drop_cpu_ms = n_found / (time.monotonic() - began), nodes_cpu_ms(t) - cpu_before
    row = f"dropping {n_keys:,} tombstones, idle"
    t.record(row, "keys/s", rate)
    t.record(f"{row}: time", "x PUT", put.rate / rate)
    t.record(f"{row}: CPU time", "x PUT", (drop_cpu_ms / n_found) / (put_cpu_ms / n_keys))


def steady_load(t: Trial) -> None:
    """Each key is new, and expires after a second. Keys whose expiry is late count too."""
    assert t.box.endpoint
    seconds, samples = t.sizes.quiet_s, []
    with ThreadPoolExecutor(1) as pool:
        writes = pool.submit(t.load, "kvbench", *t.box.endpoint, "EXPIRE", 10 ** 9, 16, 10 ** 9,
                             seconds=seconds)
        while not writes.done():
            time.sleep(POLL_S)
            samples.append(n_records("live_keys", "tombstones"))
    rate, third = writes.result().rate, len(samples) // 3
    t.record(f"keys that expire, for {seconds:g} s", "keys/s", rate)
    for name, part in ("middle", samples[third:-third]), ("last", samples[-third:]):
        t.record(f"most keys and tombstones in the {name} third", "s of writes", max(part) / rate)


def tombstones(t: Trial) -> None:
    idle_cluster(t)
    steady_load(t)
