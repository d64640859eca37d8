"""A node stores the times of a directory in which HTTP has made or removed a name."""
import os

from kvtest import wait_until

LIMIT_S = 30
OLD_NS = 10**18


def head(cluster, key):
    return cluster.http("HEAD", f"/kv/{key}")


def etag(cluster, key):
    return head(cluster, key).headers["ETag"]


def await_round(cluster):
    """Returns once the node has stored the times that it has noted so far."""
    for i in range(2):
        marker = f"round{os.urandom(4).hex()}/"
        cluster.http("PUT", f"/kv/{marker}", b"")
        before = etag(cluster, marker)
        cluster.http("PUT", f"/kv/{marker}{i}", b"")
        wait_until(lambda m=marker, b=before: etag(cluster, m) != b, LIMIT_S, "a round has ended")


def test_each_change_of_a_name_advances_the_stored_times(cluster, make_mount):
    requests = {"put": ("PUT", "put/new"), "implicit": ("PUT", "implicit/a/b/new"), "delete": ("DELETE", "delete/old"),
                "copy": ("POST", "copy/new?copy_from=same/old"), "to": ("POST", "to/new?move_from=from/old"),
                "from": None, "same": ("PUT", "same/old"), "set": ("PUT", "set/new")}
    mount = make_mount()
    for name in requests:
        os.mkdir(mount.path / name, 0o750)
        (mount.path / name / "old").touch()
        os.utime(mount.path / name, ns=(OLD_NS, OLD_NS))
    for method, target in filter(None, requests.values()):
        assert cluster.http(method, f"/kv/{target}", b"").status < 300, target
    os.utime(mount.path / "set", ns=(OLD_NS, OLD_NS))
    await_round(cluster)
    stats = {name: (fresh / name).stat() for fresh in [make_mount().path] for name in requests}
    assert {name for name, st in stats.items() if st.st_mtime_ns == OLD_NS} == {"same", "set"}
    assert {st.st_mode & 0o777 for st in stats.values()} == {0o750}
    assert head(cluster, "implicit/a/").status == 404


def test_a_directory_keeps_its_expiry_and_stays_deleted(cluster):
    assert cluster.http("PUT", "/kv/expiring/?ttl=3600", b"").status == 201
    before = head(cluster, "expiring/").headers
    cluster.http("PUT", "/kv/deleted/", b"")
    for name in "expiring", "deleted":
        cluster.http("PUT", f"/kv/{name}/f", b"")
    for key in "deleted/f", "deleted/":
        cluster.http("DELETE", f"/kv/{key}")
    await_round(cluster)
    after = head(cluster, "expiring/").headers
    assert after["ETag"] != before["ETag"] and after["Kvfs-Expires"] == before["Kvfs-Expires"]
    assert head(cluster, "deleted/").status == 404


def test_a_node_that_stops_stores_the_times_first(cluster):
    cluster.http("PUT", "/kv/d/", b"")
    before = etag(cluster, "d/")
    cluster.http("PUT", "/kv/d/f", b"")
    cluster.stop(1)
    assert cluster.http("HEAD", "/kv/d/", node=2).headers["ETag"] != before
