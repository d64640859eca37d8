"""trash_space.py - what the nodes' trash holds, and their room."""
from kvctl import run


def entries(cluster):
    """Returns how many entries each running node has, once all have the same keys and have counted."""
    cluster.wait("repaired", "trash")
    return {cluster.status(i)["trash"]["entries"] for i in cluster.procs}


def held(cluster):
    """Returns the most room that a node promises for its trash."""
    cluster.wait("repaired", "trash")
    return max(cluster.status(i)["trash"]["held_bytes"] for i in cluster.procs)


def discard(cluster, key, value=b"v", **how):
    assert cluster.http("PUT", f"/kv/{key}", value, **how).status == 201
    assert cluster.http("DELETE", f"/kv/{key}", **how).status == 204


def summary(cluster):
    return run(cluster, "trash")
