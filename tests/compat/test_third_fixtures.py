"""The stores and the backup that the third release wrote (make_fixtures.py) open whole, and can be written to."""
import lzma
import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import archive
import dataset
import release
import third_dataset
from kvctl import kvctl
from kvtest import Claims, eq, need_root, soon
from s3 import OpenS3, texts
from third_dataset import LINKED, OBJECT, PARTS, SNAPSHOT, UPLOAD


def opens_whole(t, c, store):
    expected = archive.restore(c, release.THIRD, store)
    c.adopt_tokens(expected["tokens"])
    c.start()
    mount, s3 = c.mount(), c.s3(expected["credentials"])
    with t.claim(f"{store}: files, links, ACLs, inode numbers, the snapshot, expiries and S3 objects are unchanged"):
        third_dataset.check_all(c, mount, expected)
    with t.claim(f"{store}: a key that came due meanwhile expires"):
        soon(lambda: c.http("GET", f"/kv/{third_dataset.BRIEF}").status, 404)
    with t.claim(f"{store}: the open upload is listed, and can be completed"):
        eq(texts(s3.get("data", uploads=""), "Upload/UploadId"), [expected["upload"]])
        third_dataset.complete(s3, UPLOAD, expected["upload"])
        answer = s3.get(UPLOAD)
        eq((answer.body, answer.headers["x-amz-meta-camera"]), (b"".join(PARTS), "right"))
    with t.claim(f"{store}: the snapshot can be restored, and deleted"):
        kvctl(c, "snapshot", "restore", SNAPSHOT, "--yes")
        with c.mount("restored") as restored:
            third_dataset.check_files(restored, {**expected["snapshot"], "links": expected["links"]})
        kvctl(c, "snapshot", "delete", SNAPSHOT)
        eq(c.http("GET", "/snapshots").json()["snapshots"], [])
    with t.claim(f"{store}: a linked file can be changed, and lose its names"):
        (mount.path / LINKED[2]).write_bytes(b"changed")
        for links, name in zip("321", LINKED):
            answer = c.http("GET", f"/kv/{name}")
            eq((answer.body, answer.headers.get("Kvfs-Links", "1")), (b"changed", links))
            os.unlink(mount.path / name)
        c.check_stores_kept()


def restores(t, c):
    with t.claim("a backup is valid, and restores every key, link, ACL and expiry"):
        backup, expected = c.dir / "backup.tar", archive.description(release.THIRD, "rocksdb")
        backup.write_bytes(lzma.decompress(archive.backup_path(release.THIRD).read_bytes()))
        kvctl(None, "verify", backup)
        kvctl(c, "restore", backup)
        for want in expected["keys"].values():
            del want["etag"]
        dataset.check_keys(c, expected)
        third_dataset.check_files(c.mount(), expected)
        eq(third_dataset.describe_expiries(c), expected["expiries"])
        headers = c.s3().get(OBJECT).headers
        for name in "Content-Type", "Content-Encoding", "Cache-Control", "x-amz-meta-camera":
            eq(headers[name], third_dataset.OBJECT_HEADERS[name])


with Claims() as t:
    need_root()  # to see trusted.* attributes
    for store in release.SECURED_CLUSTERS:
        with third_dataset.open_cluster(store) as c:
            opens_whole(t, c, store)
    with OpenS3(base_port=third_dataset.PORT, store="memory") as c:
        restores(t, c)
