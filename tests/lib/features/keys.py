"""keys.py - reads and changes keys over HTTP, beside the mounts. Keys are escaped as in a path."""
from clusters.elastic import owners
from kvtest import eq


def get(cluster, key):
    return cluster.http("GET", f"/kv/{key}").body


def put(cluster, *keys, value=b"old"):
    for key in keys:
        assert cluster.http("PUT", f"/kv/{key}", value).status in (200, 201)


def delete(cluster, *keys):
    for key in keys:
        eq(cluster.http("DELETE", f"/kv/{key}").status, 204)


def entries(cluster, prefix="", node=1):
    """Returns all pages of a listing."""
    found, after = [], ""
    while after is not None:
        response = cluster.http("GET", f"/kv?prefix={prefix}&limit=1000&start_after={after}", node=node)
        assert response.status == 200, response
        page = response.json()
        found += page["keys"]
        after = page.get("next")
    return found


def keys_below(cluster, prefix="", node=1):
    """Returns the keys without the prefix."""
    return [entry["key"].removeprefix(prefix) for entry in entries(cluster, prefix, node)]


def replicated(cluster, *keys):
    """Waits for the repair, and checks that all replicas of each key have the same copy, or none. Returns its bytes."""
    cluster.wait("repaired")
    values = []
    for key in keys:
        first, *others = (cluster.replica(i, key) for i in owners(cluster, key))
        assert first[0] in (200, 404), key
        eq(others, [first] * len(others), key)
        values.append(first[2])
    return values
