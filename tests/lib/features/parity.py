"""parity.py - random files on a cluster with parity, and what they take on the nodes."""
import random

from clusters.keys import put_all
from kvctl import kvctl, run
from kvtest import wait_until

MIB = 1 << 20
SHORT_LEASE = ["--block-lease", "2"]


def random_files(*sizes, prefix="f"):
    return {f"{prefix}{i}": random.Random(f"{prefix}{i}").randbytes(size) for i, size in enumerate(sizes)}


def total(files):
    return sum(map(len, files.values()))


def figures(c):
    return run(c, "parity")


def turn_on(c, after="0s"):
    kvctl(c, "parity", "on", "--after", after, "--yes")


def settle(c):
    c.wait("repaired", "parity")


def store_sharded(c, files):
    """Returns the files."""
    put_all(c, files)
    turn_on(c)
    settle(c)
    assert figures(c)["saved_bytes"] > 1.4 * total(files)
    return files


def wrong_keys(c, files):
    """Reads each file through each running node."""
    return [(i, key) for i in set(c.procs) - c.frozen for key, value in files.items()
            if c.http("GET", f"/kv/{key}", node=i).body != value]


def check_without_each_node(c, files):
    for i in sorted(c.procs):
        c.wait()
        c.kill9(i)
        assert wrong_keys(c, files) == [], f"without node-{i}"
        c.start(i)


def wait_released(c):
    wait_until(lambda: not any(c.metric(i, "kvnode_retired_bytes") for i in c.procs), 60, "no block is retired")
