"""The stores that the first release wrote (make_fixtures.py) open whole, and can be written to."""
import os
import pathlib
import sys
from urllib.parse import unquote

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import archive
import dataset
import release
from kvtest import Claims, eq


def opens_whole(t, c, store):
    expected = archive.restore(c, release.FIRST, store)
    with t.claim(f"{store}: each node has every value without help from its peers"):
        for i in c.nodes():
            c.start(i)
            dataset.check_replica(c, i, expected)
            eq({c.replica(i, key)[0] for key in dataset.DELETED}, {200 if i == 3 else 404}, "deleted keys")
            eq(c.stop(i), [0])
    c.stop()
    c.start()
    with t.claim(f"{store}: values, ETags and content types are unchanged over HTTP"):
        for i in c.nodes():
            dataset.check_keys(c, expected, i)
    with t.claim(f"{store}: tombstones win over the values of a node that missed the deletes"):
        eq({status for status, _, _ in c.wait_same(dataset.DELETED, 120, "all replicas agree").values()}, {404})
    with t.claim(f"{store}: files, modes, times, symlinks and xattrs are unchanged in a mount"), c.mount() as mount:
        dataset.check_files(mount, expected)
    with t.claim(f"{store}: an old ETag admits one conditional append, which survives a restart"):
        for key in dataset.VALUES:
            condition = {"If-Match": expected["keys"][key]["etag"]}
            eq([c.http("POST", f"/kv/{key}?append", b"+", condition).status for _ in range(2)], [200, 412], key)
        eq(c.stop(), [0, 0, 0])
        c.start()
        for key, (value, _) in dataset.VALUES.items():
            eq(c.http("GET", f"/kv/{key}").body, value + b"+", key)
        c.check_stores_kept()


def after_upgrade(t, c, store):
    expected = archive.restore(c, release.FIRST, store)
    c.start()
    with t.claim(f"{store}: the cluster keeps format 1 until it is upgraded, which changes no value or ETag"):
        eq(release.formats(c), [1, 1, 1])
        eq(release.upgrade(c).status, 200)
        dataset.check_keys(c, expected)
    with t.claim(f"{store}: files are unchanged after the upgrade"), c.mount() as mount:
        dataset.check_files(mount, expected)
    with t.claim(f"{store}: an open file of format 1 reads to its end when replaced or deleted"), c.mount() as mount:
        for key, method, body in (("data/files/large", "PUT", b"new"), ("data/files/sparse", "DELETE", None)):
            with open(mount.path / key, "rb", buffering=0) as f:
                start = f.read(10)
                eq(c.http(method, f"/kv/{key}", body).status // 100, 2)
                eq(dataset.digest(start + f.read()), expected["keys"][key]["sha256"], key)
    with t.claim(f"{store}: values of format 1 can be patched and renamed, in either order"), c.mount() as mount:
        for n, (key, (value, _)) in enumerate(dataset.VALUES.items()):
            path, moved, at = mount.path / unquote(key), mount.path / f"moved-{n}", len(value) // 2
            if n % 2 == 0:
                path = path.rename(moved)
            with open(path, "r+b") as f:
                os.pwrite(f.fileno(), b"+", at)
            path.rename(moved)
            eq(c.http("GET", f"/kv/{moved.name}").body, value[:at] + b"+" + value[at + 1:], key)
            eq(c.http("GET", f"/kv/{key}").status, 404, key)


with Claims() as t:
    for store, cluster in release.CLUSTERS.items():
        for check in (opens_whole, after_upgrade):
            with cluster(base_port=27120, start=False) as c:
                check(t, c, store)
