"""test_shared_directory.py - many mounts create files in one directory."""
import http.client
import json

from kvtest import Threads, soon, wait_feed, wait_until

N_MOUNTS = 20


def test_few_mounts_store_the_time_for_all(cluster, mount, make_mount, stack):
    paths = [make_mount().path for _ in range(N_MOUNTS)]
    (mount.path / "d").mkdir()
    before_ns = (mount.path / "d").stat().st_mtime_ns
    for path in paths:
        wait_feed(path, len(cluster.procs))
        soon((path / "d").is_dir, True)
    feed = http.client.HTTPConnection(cluster.host(1), cluster.port(1), timeout=30)
    stack.callback(feed.close)
    feed.request("GET", "/watch?prefix=d/")
    lines = feed.getresponse()

    def create(i):
        (paths[i] / f"d/{i}").write_text("x")
        return (paths[i] / "d").stat().st_mtime_ns

    last_ns = max(Threads(N_MOUNTS, create).join())
    assert last_ns > before_ns
    wait_until(lambda: (mount.path / "d").stat().st_mtime_ns >= last_ns, 30, "the time of the last change is stored")

    cluster.http("PUT", "/kv/d/end", b"")
    versions = set()
    while (change := json.loads(lines.readline())).get("key") != "d/end":
        if change.get("key") == "d/":
            versions.add(change["version"])
    assert 1 <= len(versions) <= N_MOUNTS * 3 // 4
