"""The stores that the release wrote (make_fixtures.py) open whole, and can be written to."""
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import archive
import dataset
import release
from kvtest import Claims, eq


def opens_whole(t, c, store):
    expected = archive.restore(c, store)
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


with Claims() as t:
    for store, cluster in release.CLUSTERS.items():
        with cluster(base_port=27120, start=False) as c:
            opens_whole(t, c, store)
