"""What format 3 can store beyond dataset.py: links, ACLs, snapshots, expiries, S3 objects and uploads."""
import contextlib
import itertools
import os
import subprocess
import types

import dataset
import mixed
from kvctl import kvctl, run
from kvtest import eq, soon
from host.renames import EXCHANGE, renameat2
from clusters.s3 import MIB, Client, ServesS3, crc32, md5_etag, texts
from host.users import ALICE, BOB

TEN_YEARS_S = 315_360_000  # the longest life of an upload; the fixtures must be written again by then
SNAPSHOT = "before"
LINKED = "data/files/linked", "data/links/second", "data/links/third"
TEAM_FILE, TEAM_LINK = "data/team/file", "data/links/out-of-team"
OBJECT, JOINED, UPLOAD = "data/objects/put", "data/objects/joined", "data/objects/upload"
OBJECT_DATA, PARTS = dataset.pattern(100_000), (dataset.pattern(5 * MIB), b"the last part")
OBJECT_HEADERS = {"Content-Type": "text/css", "Content-Encoding": "gzip", "Cache-Control": "max-age=60",
                  "x-amz-meta-camera": "left", "x-amz-meta-mtime": "1234567890"}
STAGES = itertools.count()  # of rolling upgrades
BRIEF = "brief"  # a key that is due soon after the cluster has stopped


class WithS3(ServesS3):
    def s3_port(self, i):
        return self.port(i) + 20  # above those of Redis

    def s3(self, credentials, node=1):
        return Client(self.s3_port(node), *credentials)


class OnRocksDB(WithS3, mixed.Secured):
    pass


class OnRedis(WithS3, mixed.SecuredRedis):
    pass


class Links(dataset.DataSet):
    needs_root = True  # to see trusted.* attributes
    port = 32200
    clusters = {"rocksdb": OnRocksDB, "redis": OnRedis}

    def cluster_options(self, store):
        return {"args": ["--s3-upload-ttl", str(TEN_YEARS_S)]}

    def fill(self, c):
        c.start()
        dataset.populate(c)
        with c.old_kvctl():
            c.create("team", "--prefix", "data/team/")
            created = run(c, "token", "create", "s3", "--s3")
            credentials = [created["access_key"], created["secret_key"]]
            upload = write_objects(c.s3(credentials))
            eq(c.http("PUT", f"/kv/data/http/expiring?ttl={TEN_YEARS_S}", b"for years").status, 201)
            with c.old_mount("linker") as mount:
                write_links_and_acls(mount)
                eq(mount.stop(), 0)  # stores the times of directories
            kvctl(c, "snapshot", "create", SNAPSHOT)
        self.delete_keys(c)
        eq(c.http("POST", f"/kv/{LINKED[1]}?append", b"after the snapshot").status, 200)
        c.wait_repaired(dataset.describe_keys(c))
        expected = dataset.describe(c)
        with c.old_mount("reader") as mount:
            expected.update(links=describe_links(mount), snapshot={"files": dataset.describe_files(snapshot_of(mount))},
                            numbers={name: (mount.path / name).lstat().st_ino for name in expected["files"]})
        s3 = c.s3(credentials)
        return {**expected, "tokens": {name: token for name, token in c.tokens.items() if token},
                "credentials": credentials, "upload": upload, "objects": describe_objects(s3),
                "file_etag": s3.call("HEAD", "data/files/script").headers["ETag"], "expiries": describe_expiries(c)}

    def delete_keys(self, c):
        dataset.delete_keys(c)

    def make_fixture(self, c):
        expected = self.fill(c)
        backup = dataset.back_up(c)
        self.interrupt(c, expected)
        eq(set(c.stop()), {0})
        return expected, backup

    def interrupt(self, c, expected):
        """Begins what the stop of the cluster interrupts."""

    def check(self, c, mount, expected):
        s3 = c.s3(expected["credentials"], 2)
        dataset.check_keys(c, expected)
        check_files(mount, expected)
        eq({name: (mount.path / name).lstat().st_ino for name in expected["numbers"]}, expected["numbers"])
        check_files(snapshot_of(mount), {**expected["snapshot"], "links": expected["links"]})
        dataset.compare(describe_objects(s3), expected["objects"])
        eq(s3.get("data/files/script", {"If-Match": expected["file_etag"]}).status, 200)
        eq(describe_expiries(c), expected["expiries"])

    def check_fixture(self, c, expected):
        self.start_fixture(c)
        mount = c.mount()
        self.check(c, mount, expected)
        self.resume(c, mount, expected)
        complete_open_upload(c.s3(expected["credentials"]), expected)
        restore_snapshot(c, expected)
        change_linked_file(c, mount)

    def start_fixture(self, c):
        c.start()

    def resume(self, c, mount, expected):
        """Checks the outcome of interrupt(), before the snapshot is restored."""

    def check_backup(self, c, mount, expected):
        dataset.check_keys(c, expected)
        check_files(mount, expected)
        eq(describe_expiries(c), expected["expiries"])
        headers = c.s3().get(OBJECT).headers
        for name in "Content-Type", "Content-Encoding", "Cache-Control", "x-amz-meta-camera":
            eq(headers[name], OBJECT_HEADERS[name])

    def work_together(self, c, old, new, expected):
        stage = next(STAGES)
        share_names(c, (old.path, new.path), stage)
        take_snapshots(c, (old.path, new.path), stage)

    def finish_upgrade(self, c, old, expected):
        complete(c.s3(expected["credentials"], 3), UPLOAD, expected["upload"])
        soon(lambda: (old.path / UPLOAD).read_bytes() == b"".join(PARTS), True)


class DueKey(Links):
    def interrupt(self, c, expected):
        eq(c.http("PUT", f"/kv/{BRIEF}?ttl=10", b"soon due").status, 201)

    def resume(self, c, mount, expected):
        soon(lambda: c.http("GET", f"/kv/{BRIEF}").status, 404)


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


def check_files(mount, expected):
    dataset.check_files(mount, expected)
    eq(describe_links(mount), expected["links"])


def complete_open_upload(s3, expected):
    eq(texts(s3.get("data", uploads=""), "Upload/UploadId"), [expected["upload"]])
    complete(s3, UPLOAD, expected["upload"])
    answer = s3.get(UPLOAD)
    eq((answer.body, answer.headers["x-amz-meta-camera"]), (b"".join(PARTS), "right"))


def restore_snapshot(c, expected):
    kvctl(c, "snapshot", "restore", SNAPSHOT, "--yes")
    with c.mount("restored") as restored:
        check_files(restored, {**expected["snapshot"], "links": expected["links"]})
    kvctl(c, "snapshot", "delete", SNAPSHOT)
    eq(c.http("GET", "/snapshots").json()["snapshots"], [])


def change_linked_file(c, mount):
    (mount.path / LINKED[2]).write_bytes(b"changed")
    for links, name in zip("321", LINKED):
        answer = c.http("GET", f"/kv/{name}")
        eq((answer.body, answer.headers.get("Kvfs-Links", "1")), (b"changed", links))
        os.unlink(mount.path / name)


def read_with_links(path):
    with open(path, "rb") as f:
        return f.read(), os.fstat(f.fileno()).st_nlink


def share_names(c, top, stage):
    """Each mount goes on from what the other has done."""
    for i, (one, other) in enumerate((top, top[::-1])):
        one, other = (mount / f"names-{stage}-{i}" for mount in (one, other))
        (one / "dir").mkdir(parents=True)
        eq(c.http("PUT", f"/kv/{one.name}/dir/a", b"a").status, 201)
        (other / "b").write_bytes(b"b")
        os.link(one / "dir/a", one / "link")
        renameat2(other / "link", other / "b", EXCHANGE)
        os.rename(one / "dir", one / "moved")
        with open(other / "moved/a", "ab") as f:
            f.write(b"+")
        eq([read_with_links(one / name) for name in ("b", "link")], [(b"a+", 2), (b"b", 1)])
        os.unlink(other / "b")
        eq(read_with_links(one / "moved/a"), (b"a+", 1))


def take_snapshots(c, mounts, stage):
    """With each kvctl; both mounts read them."""
    for name, program in ("old", c.old_kvctl()), ("new", contextlib.nullcontext()):
        name += f"-{stage}"
        with program:
            kvctl(c, "snapshot", "create", name, "--prefix", "data/team/")
        for mount in mounts:
            eq((mount / ".kvfs/snapshots" / name / TEAM_FILE).read_bytes(), b"the team's")
