"""What the third release can store beyond dataset.py: links, ACLs, snapshots, expiries, S3 objects and uploads."""
import json
import lzma
import os
import subprocess
import types

import dataset
import release
from kvctl import kvctl
from kvtest import eq
from s3 import MIB, Client, ServesS3, crc32, md5_etag
from users import ALICE, BOB

PORT = 32200  # the stored layout has the nodes' addresses
TEN_YEARS_S = 315_360_000  # the longest life of an upload; the fixtures must be written again by then
SNAPSHOT = "before"
LINKED = "data/files/linked", "data/links/second", "data/links/third"
TEAM_FILE, TEAM_LINK = "data/team/file", "data/links/out-of-team"
OBJECT, JOINED, UPLOAD = "data/objects/put", "data/objects/joined", "data/objects/upload"
OBJECT_DATA, PARTS = dataset.pattern(100_000), (dataset.pattern(5 * MIB), b"the last part")
OBJECT_HEADERS = {"Content-Type": "text/css", "Content-Encoding": "gzip", "Cache-Control": "max-age=60",
                  "x-amz-meta-camera": "left", "x-amz-meta-mtime": "1234567890"}
BRIEF = "brief"  # a key that is due soon after the cluster has stopped


class WithS3(ServesS3):
    def s3_port(self, i):
        return self.port(i) + 20  # above those of Redis

    def s3(self, credentials, node=1):
        return Client(self.s3_port(node), *credentials)


class OnRocksDB(WithS3, release.Secured):
    pass


class OnRedis(WithS3, release.SecuredRedis):
    pass


def open_cluster(store, old_build=None, base_port=PORT):
    """Returns a cluster that has not started."""
    cluster = {"rocksdb": OnRocksDB, "redis": OnRedis}[store]
    return cluster(old_build, base_port=base_port, args=["--s3-upload-ttl", str(TEN_YEARS_S)])


def write_links_and_acls(mount):
    top = mount.path
    for directory in "data/links", "data/team", "data/files/shared":
        (top / directory).mkdir()
    (top / LINKED[0]).write_bytes(dataset.pattern(100_000))
    os.link(top / LINKED[0], top / "data/links/home")  # the file is stored under this name, also once it is gone
    for name in LINKED[1:]:
        os.link(top / LINKED[0], top / name)
    os.unlink(top / "data/links/home")
    (top / TEAM_FILE).write_bytes(b"the team's")
    os.link(top / TEAM_FILE, top / TEAM_LINK)
    os.chown(top / "data/files/shared", ALICE, ALICE)
    os.chmod(top / "data/files/shared", 0o2770)
    subprocess.run(["setfacl", "-m", f"u:{BOB}:rx,d:u:{BOB}:rw", top / "data/files/shared"], check=True)
    (top / "data/files/shared/inherited").write_bytes(b"with an ACL")
    os.setxattr(top / "data/files/script", "trusted.origin", b"0.3.0")


def upload_parts(s3, key):
    upload = s3.begin_upload(key, {"x-amz-meta-camera": "right"})
    for number, part in enumerate(PARTS, 1):
        s3.store(key, part, partNumber=number, uploadId=upload)
    return upload


def complete(s3, key, upload):
    answer = s3.complete(key, upload, dict(enumerate(map(md5_etag, PARTS), 1)))
    assert answer.status == 200 and b"<Error>" not in answer.body, answer


def write_objects(s3):
    """Returns the id of an upload that stays open."""
    s3.store(OBJECT, OBJECT_DATA, {**OBJECT_HEADERS, "x-amz-checksum-crc32": crc32(OBJECT_DATA)})
    complete(s3, JOINED, upload_parts(s3, JOINED))
    return upload_parts(s3, UPLOAD)


def describe_objects(s3):
    names = *OBJECT_HEADERS, "ETag", "Last-Modified", "x-amz-checksum-crc32"
    answers = {key: s3.call("HEAD", key, None, {"x-amz-checksum-mode": "ENABLED"}) for key in (OBJECT, JOINED)}
    return {key: {name: answer.headers[name] for name in names} for key, answer in answers.items()}


def describe_links(mount):
    """Returns the link count and the names of each file that has several."""
    names = {}
    for path in sorted((mount.path / "data").glob("*/**/*")):
        if (st := path.lstat()).st_nlink > 1:
            names.setdefault(st.st_ino, [st.st_nlink]).append(str(path.relative_to(mount.path)))
    return sorted(names.values())


def describe_expiries(c):
    entries = c.http("GET", "/kv?prefix=data/").json()["keys"]
    return {entry["key"]: entry["expires"] for entry in entries if "expires" in entry}


def snapshot_of(mount):
    """Stands for a mount of the snapshot."""
    return types.SimpleNamespace(path=mount.path / ".kvfs/snapshots" / SNAPSHOT)


def fill(c):
    """Starts the cluster, and fills it with the release's programs. Returns a description."""
    c.start()
    dataset.populate(c)
    with c.old_kvctl():
        c.create("team", "--prefix", "data/team/")
        created = json.loads(kvctl(c, "--json", "token", "create", "s3", "--s3").stdout)
        credentials = [created["access_key"], created["secret_key"]]
        upload = write_objects(c.s3(credentials))
        eq(c.http("PUT", f"/kv/data/http/expiring?ttl={TEN_YEARS_S}", b"for years").status, 201)
        with c.old_mount("linker") as mount:
            write_links_and_acls(mount)
            eq(mount.stop(), 0)  # stores the times of directories
        kvctl(c, "snapshot", "create", SNAPSHOT)
    dataset.delete_keys(c)
    eq(c.http("POST", f"/kv/{LINKED[1]}?append", b"after the snapshot").status, 200)
    c.wait_same(dataset.describe_keys(c), 120, "all replicas agree")
    expected = dataset.describe(c)
    with c.old_mount("reader") as mount:
        expected.update(links=describe_links(mount), snapshot={"files": dataset.describe_files(snapshot_of(mount))},
                        numbers={name: (mount.path / name).lstat().st_ino for name in expected["files"]})
    s3 = c.s3(credentials)
    return {**expected, "tokens": {name: token for name, token in c.tokens.items() if token},
            "credentials": credentials, "upload": upload, "objects": describe_objects(s3),
            "file_etag": s3.call("HEAD", "data/files/script").headers["ETag"], "expiries": describe_expiries(c)}


def populate(c):
    """Returns a description, and an archive of `kvctl backup`. The nodes have stopped then."""
    expected = fill(c)
    with c.old_kvctl():
        backup = lzma.compress(kvctl(c, "backup", "-").stdout)
    eq(c.http("PUT", f"/kv/{BRIEF}?ttl=10", b"soon due").status, 201)
    eq(c.stop(), [0, 0, 0])
    return expected, backup


def check_files(mount, expected):
    dataset.check_files(mount, expected)
    eq(describe_links(mount), expected["links"])


def check_all(c, mount, expected):
    s3 = c.s3(expected["credentials"], 2)
    dataset.check_keys(c, expected)
    check_files(mount, expected)
    eq({name: (mount.path / name).lstat().st_ino for name in expected["numbers"]}, expected["numbers"])
    check_files(snapshot_of(mount), {**expected["snapshot"], "links": expected["links"]})
    dataset.compare(describe_objects(s3), expected["objects"])
    eq(s3.get("data/files/script", {"If-Match": expected["file_etag"]}).status, 200)
    eq(describe_expiries(c), expected["expiries"])
