"""The stores and the backup that the second release wrote (make_fixtures.py) open whole, and can be written to."""
import base64
import fcntl
import lzma
import pathlib
import sys
from urllib.parse import quote

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import archive
import dataset
import elastic
import release
import second_dataset
from kvctl import kvctl
from kvtest import Claims, Cluster, eq
from second_dataset import NODES


def start(c, *nodes, wait=True):
    """Node 4 is not in cluster.json; its store knows its place."""
    for i in nodes:
        c.start(i, wait=False, extra=["--join", elastic.address(c, i)] if i == 4 else [])
    for i in nodes:
        c.wait_ready(i)
    if wait:
        c.wait_alive()


def lock_keys(c, prefix):
    entries = c.http("GET", f"/kv?prefix_base64={quote(base64.b64encode(prefix))}").json()["keys"]
    return {entry.get("key") or entry["key_base64"] for entry in entries}


def opens_whole(t, c, store):
    expected = archive.restore(c, release.SECOND, store)
    c.adopt_tokens(expected["tokens"])
    with t.claim(f"{store}: a founder and the added node have their shares without help from their peers"):
        for i in (1, 4):
            start(c, i, wait=False)
            own = {key: want for key, want in expected["keys"].items() if i in expected["owners"][key]}
            assert 0 < len(own)
            dataset.check_replica(c, i, {"keys": own})
            eq(c.stop(i), [0])
    start(c, *NODES)
    with t.claim(f"{store}: the ring, values, ETags and content types are unchanged"):
        eq({elastic.status(c, i)["epoch"] for i in NODES}, {expected["epoch"]})
        eq({key: sorted(elastic.owners(c, key)) for key in expected["keys"]}, expected["owners"])
        dataset.check_keys(c, expected, 4)
    with t.claim(f"{store}: each token has the rights that it had"):
        calls = (("GET", "data/http/bytes"), ("GET", "data/files/script"), ("DELETE", "data/files/absent"))
        got = {name: [c.call(name, method, f"/kv/{key}").status for method, key in calls]
               for name in second_dataset.TOKENS}
        eq(got, {"reader": [200, 200, 403], "team": [403, 200, 404], "revoked": [401] * 3})
    mount = c.mount()
    top = mount.path / "data/files"
    with t.claim(f"{store}: files, modes, times, symlinks and xattrs are unchanged in a mount"):
        dataset.check_files(mount, expected)
    with t.claim(f"{store}: the lock table and lease of a mount that died are read, and revoked"):
        with open(mount.path / second_dataset.LOCKED, "rb") as f:
            table, lease = (lock_keys(c, prefix) for prefix in (b"\0lock/", b"\0lease/"))
            eq((len(table), len(lease)), (1, 1))
            fcntl.flock(f, fcntl.LOCK_EX)
            eq((lock_keys(c, b"\0lock/"), lock_keys(c, b"\0lease/") & lease), (table, set()))
    with t.claim(f"{store}: keys with rename notes, and trees that share blocks, can be changed"):
        copy = (top / "copy").read_bytes()
        (top / "third").rename(top / "second")
        with open(top / "second", "ab") as f:
            f.write(b"+")
        (top / "second").rename(top / "first")
        eq([c.http("GET", f"/kv/data/files/{name}").body for name in ("first", "copy")],
           [dataset.pattern(200_000) + b"+", copy])
        c.check_stores_kept()


def restores(t, c):
    with t.claim("a backup is valid, and restores every key and file"):
        backup, expected = c.dir / "backup.tar", archive.description(release.SECOND, "rocksdb")
        backup.write_bytes(lzma.decompress(archive.backup_path(release.SECOND).read_bytes()))
        kvctl(None, "verify", backup)
        kvctl(c, "restore", backup)
        for want in expected["keys"].values():
            del want["etag"]
        dataset.check_keys(c, expected)
        dataset.check_files(c.mount(), expected)


with Claims() as t:
    for store in release.SECURED_CLUSTERS:
        with second_dataset.open_cluster(store) as c:
            opens_whole(t, c, store)
    with Cluster(base_port=second_dataset.PORT, store="memory") as c:
        restores(t, c)
