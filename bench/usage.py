"""The groups `quotas` and `usage`: what 1,000 quotas cost a PUT, and what grows with the number of keys."""
import json
import os
import time
from functools import partial
from statistics import median

from idle import cpu_ms
from sandbox import Failure, run
from snapshots import kvctl
from systems import NODES
from trial import Trial

N_QUOTAS = 1000
N_TURNS = 9
REPAIR_S = 400  # anti-entropy rests for 100 s per million keys
DIRECTORIES = [f"{n:03}/" for n in range(N_QUOTAS)]


def set_quotas(t: Trial) -> None:
    run(*kvctl(t, "quota", "set", *DIRECTORIES, "--bytes=1T", "--keys=1G"))


def timed(t: Trial, *args: object) -> float:
    """Returns the median seconds of a kvctl command."""
    def once() -> float:
        began = time.perf_counter()
        run(*kvctl(t, *args))
        return time.perf_counter() - began

    return median(once() for _ in range(3))


def quotas(t: Trial) -> None:
    """One cluster, with and without them in turns. Each key is under a quota."""
    def rate(with_quotas: bool) -> float:
        assert t.box.endpoint
        if with_quotas:
            set_quotas(t)
        load = t.load("kvbench", *t.box.endpoint, "PUT", t.sizes.keys[0], 8, 10_000_000)
        if with_quotas:
            run(*kvctl(t, "quota", "remove", *DIRECTORIES))
        return load.rate

    os.environ["KVBENCH_DIRECTORIES"] = str(N_QUOTAS)
    t.fill(t.sizes.keys[0])
    turns = [{side: rate(side) for side in (bool(n % 2), not n % 2)} for n in range(N_TURNS)]
    t.record(f"{N_QUOTAS:,} quotas: PUT, rate", "x none", median(turn[True] / turn[False] for turn in turns))


def idle_cpu_ms(t: Trial) -> float:
    def spent() -> float:
        return sum(cpu_ms(t.box.daemons[f"node-{n}"].pid, "kv-quotas") for n in NODES)

    before = spent()
    time.sleep(4 * t.sizes.seconds)
    return (spent() - before) / (4 * t.sizes.seconds) / len(NODES)


def check_counts(t: Trial, n_keys: int) -> bool:
    listed = json.loads(run(*kvctl(t, "quota", "list")))["quotas"]
    counts = json.loads(run(*kvctl(t, "du")))["keys"], sum(quota["keys"] for quota in listed)
    if counts != (n_keys, n_keys):
        raise Failure(f"du and the quotas count {counts} of {n_keys} keys")
    return True


def usage(t: Trial) -> None:
    os.environ["KVBENCH_DIRECTORIES"] = str(N_QUOTAS)
    set_quotas(t)
    for n_keys in t.sizes.keys:
        t.fill(n_keys)
        t.record(f"{n_keys:,} keys: du", "s", timed(t, "du"))
        t.record(f"{n_keys:,} keys: quota list", "s", timed(t, "quota", "list"))
        t.record(f"{n_keys:,} keys: keeping {N_QUOTAS:,} quotas current", "CPU ms/s a node", idle_cpu_ms(t))
        t.box.wait_for("the repair of missed writes", partial(check_counts, t, n_keys), REPAIR_S)
