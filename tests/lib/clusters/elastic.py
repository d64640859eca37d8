"""elastic.py - changes the membership of any Cluster through kvctl, and checks where its keys are."""
import contextlib
import http.client
import random

from clusters.keys import create_all, list_keys
from kvctl import kvctl, run
from kvtest import eq, wait_until

CHANGE_LIMIT_S = 120


def address(c, i):
    return f"{c.hosts.get(i, 'localhost')}:{c.port(i)}"


def names(*nodes):
    return [f"node-{i}" for i in nodes]


def numbers(entries):
    """Returns the numbers of JSON objects that name nodes."""
    return {int(entry["id"].removeprefix("node-")) for entry in entries}


def status(c, i):
    """Returns the node's /status, or {} while it does not respond."""
    c.check_running(i)
    with contextlib.suppress(OSError, http.client.HTTPException):
        response = c.http("GET", "/status", node=i)
        return response.json() if response.status == 200 else {}
    return {}


def wait_status(c, i, **fields):
    """Waits until the node responds, with these fields in its /status."""
    wait_until(lambda: (got := status(c, i)) and fields.items() <= got.items(), CHANGE_LIMIT_S,
               f"node-{i} responds with {fields}")


def join(c, *nodes):
    """Starts nodes with --join, and returns the operands that add them."""
    for i in nodes:
        c.start(i, wait=False, extra=["--join", address(c, i)])
    for i in nodes:
        wait_status(c, i)
    return [f"node-{i}={address(c, i)}" for i in nodes]


def refusal(c, *args, code=1):
    return kvctl(c, *args, code=code).stderr.decode()


@contextlib.contextmanager
def throttled(c):
    """No move of the values of fill() ends within the block."""
    run(c, "ring", "set", "copy_rate=1")
    try:
        yield
    finally:
        run(c, "ring", "set", "copy_rate=default")


def fill(c, node=1):
    """Stores small, large and deleted keys. Returns the values, None for a deleted key."""
    rng = random.Random(1)
    values = {f"{rng.getrandbits(32):08x}": rng.randbytes(size) for size in [0, 100, 5000, 300_000] * 12}
    create_all(c, values, node=node)
    for key in list(values)[:4]:
        eq(c.http("DELETE", f"/kv/{key}", node=node).status // 100, 2)
        values[key] = None
    return values


def owners(c, key):
    return numbers(c.http("GET", f"/replicas/{key}", node=min(c.procs)).json()["replicas"])


def replicated(c, *keys):
    """Waits for the repair, and checks that all replicas of each key have the same copy, or none. Returns its bytes."""
    c.wait("repaired")
    values = []
    for key in keys:
        first, *others = (c.replica(i, key) for i in owners(c, key))
        assert first[0] in (200, 404), key
        eq(others, [first] * len(others), key)
        values.append(first[2])
    return values


def check_placement(c, values):
    """Waits until each running node stores its own keys and no others. Only then reads them, since a read repairs."""
    live = {key: owners(c, key) for key, value in values.items() if value is not None}
    for i in c.procs:
        own = [key for key in live if i in live[key]]
        wait_status(c, i, live_keys=len(own))
        for key in own:
            eq(c.replica(i, key)[2], values[key], f"{key} at node-{i}")
    for key, value in values.items():
        response = c.http("GET", f"/kv/{key}", node=min(c.procs))
        eq(None if response.status == 404 else response.body, value, key)
    eq(list_keys(c, node=min(c.procs)), sorted(live))
