"""A directory keeps its owner, mode and ACL while it has entries, however its key goes or comes back."""
import contextlib
import functools
import itertools
import json
import os
import shutil
import subprocess

from kvctl import kvctl
from kvtest import Claims, Mount, Threads, connect, eq, need_root, soon, wait_feed
from clusters.s3 import OpenS3, texts
from failures.tripwire import Tripwire
from host.users import ALICE, BOB, ROOT, acting_as, failure


def rights(path):
    st = path.stat()
    acls = {name: os.getxattr(path, name) for name in os.listxattr(path) if name.startswith("system.")}
    return st.st_mode, st.st_uid, st.st_gid, acls


class Bench:
    """A cluster, and a mount of it on which each case makes a private directory of its own."""

    def __init__(self, cluster):
        self.c, self.s3 = cluster, cluster.s3()
        cluster.dir.chmod(0o755)
        self.box = cluster.mount(options=["allow_other"]).path / "box"
        self.box.mkdir()
        self.n = 0

    def private(self, *names):
        """Returns the directory's path, its key and its rights."""
        self.n += 1
        path = self.box / f"d{self.n}"
        path.mkdir(0o700)
        for name in names:
            (path / name).parent.mkdir(exist_ok=True)
            (path / name).write_text("secret")
        os.chown(path, ALICE, ALICE)
        subprocess.run(["setfacl", "-m", "u:61003:rx,d:u:61003:r", path], check=True)
        return path, f"box/{path.name}/", rights(path)

    def keys(self, prefix, query=""):
        page = self.c.http("GET", f"/kv?prefix={prefix}{query}").json()
        return [entry["key"] for entry in page["keys"]] + page.get("prefixes", [])

    def delete(self, *keys):
        eq([self.c.http("DELETE", f"/kv/{key}").status for key in keys], [204] * len(keys))

    def expect_kept(self, path, want):
        """Asks a new mount, which has cached nothing."""
        with self.c.mount("fresh", ["allow_other"]) as fresh:
            there = fresh.path / path.relative_to(self.box.parent)
            eq(rights(there), want)
            assert there.name in os.listdir(there.parent)
            with acting_as(BOB):
                eq(failure(os.listdir, there), "EACCES")

    def expect_deleted(self, key):
        eq((self.c.http("GET", f"/kv/{key}").status, self.s3.get(key).status), (404, 404))
        assert key not in self.keys(key) + ["box/" + name for name in self.s3.keys("box")]


def deleting(t, b, label):
    def expire(key):
        eq(b.c.http("PUT", f"/kv/{key}?ttl=1", b"").status, 200)
        soon(lambda: b.c.http("GET", f"/kv/{key}").status, 404)

    ways = {"HTTP": b.delete,
            "S3": lambda key: eq(b.s3.call("DELETE", key).status, 204),
            "DeleteObjects": lambda key: eq(b.s3.delete_many("box", [key[4:]]).status, 200),
            "the first page of a prefix": lambda key: b.c.http("DELETE", f"/kv?prefix={key}&limit=1"),
            "expiry": expire}
    for way, delete in ways.items():
        with t.claim(f"{label}: a directory whose key is deleted by {way} stays private, and goes with its last entry"):
            path, key, want = b.private("file")
            delete(key)
            b.expect_deleted(key)
            b.expect_kept(path, want)
            eq((b.c.http("DELETE", f"/kv/{key}").status, key in b.keys("box/", "&delimiter=/")), (404, True))
            b.delete(key + "file")
            assert key not in b.keys("box/", "&delimiter=/")
            assert key[4:] not in texts(b.s3.get("box", list_type=2, delimiter="/"), "CommonPrefixes/Prefix")
            soon(lambda: (path.exists(), path.name in os.listdir(b.box)), (False, False))
            path.mkdir()
            eq((path.stat().st_uid, rights(path)[3]), (ROOT, {}))
    with t.claim(f"{label}: directories inside, whose keys are deleted too, are no entries"):
        path, key, _ = b.private("sub/file")
        b.delete(key, key + "sub/", key + "sub/file")
        eq(b.keys(key), [])
        soon(path.exists, False)
        (path / "sub").mkdir(parents=True)


def returning(t, b):
    with t.claim("the key of an empty directory takes its rights along"):
        path, key, _ = b.private()
        b.delete(key)
        b.c.http("PUT", f"/kv/{key}new", b"")
        soon(lambda: path.stat().st_uid, ROOT)
    with t.claim("watchers hear of a deletion"), contextlib.closing(connect(b.c.port(1))) as conn:
        _, key, _ = b.private("file")
        conn.request("GET", f"/watch?prefix={key}")
        lines = map(json.loads, conn.getresponse())
        next(lines)
        b.delete(key)
        assert any(line.get("key") == key and line["kind"] == "delete" for line in itertools.islice(lines, 40))
    with t.claim("a key that is stored again is new, and leaves the rights alone"):
        path, key, want = b.private("file")
        b.delete(key)
        eq(b.c.http("PUT", f"/kv/{key}", b"", {"If-None-Match": "*"}).status, 201)
        b.delete(key)
        etag = b.s3.store(key, headers={"x-amz-meta-color": "red"}).headers["ETag"]
        eq([b.s3.get(key).headers[name] for name in ("ETag", "x-amz-meta-color")], [etag, "red"])
        b.expect_kept(path, want)
    with t.claim("a mount moves such directories with their rights, and removes them"):
        path, key, want = b.private("sub/file")
        os.chown(path / "sub", BOB, BOB)
        b.delete(key, key + "sub/")
        path = path.rename(b.box / "moved")
        b.expect_kept(path, want)
        eq((path / "sub").stat().st_uid, BOB)
        b.delete("box/moved/", "box/moved/sub/")
        with b.c.mount("fresh") as fresh:
            shutil.rmtree(fresh.path / "box/moved")
        eq(b.keys("box/moved"), [])


def racing(t, b, label):
    """A mount has found the directory in place, but its write arrives after another mount has removed or moved it.

    Its feed reports that only after the call has returned."""
    def new_file(near, n_links=1):
        file = late.path / "box" / f"for-{near.name}"
        file.write_text("secret")
        for i in range(1, n_links):
            os.link(file, f"{file}.{i}")
        return file

    def outcome(call, path, *inner, instead_of_rmdir=None):
        target = late.path.joinpath("box", path.name, *inner, "late-name")
        with contextlib.ExitStack() as until_returned:
            with wire.holding(b"late-name") as held:
                caller = Threads(1, lambda _: failure(call, target))
                assert held.wait(30), caller.join()
                until_returned.enter_context(wire.holding_feed())
                if instead_of_rmdir:
                    instead_of_rmdir(path, path.with_suffix(".moved"))
                else:
                    for depth in reversed(range(len(inner) + 1)):
                        path.joinpath(*inner[:depth]).rmdir()
            return caller.join()[0]

    def move_and_take_the_name(old, new):
        old.rename(new)
        (new / "sub/late-name").write_text("theirs")

    with contextlib.closing(Tripwire(b.c)) as wire, Mount(wire.config_path, b.c.dir / "late", ["timeout=30"]) as late:
        wait_feed(late.path, b.c.n)
        for name, call in ("mkdir", os.mkdir), ("mknod", os.mkfifo), ("create", lambda path: path.write_text("secret")):
            with t.claim(f"{label}: a {name} that loses to rmdir leaves nothing"):
                path, key, _ = b.private()
                eq((outcome(call, path), b.keys(key)), ("ENOENT", []))
        for call, n_links in itertools.product((os.link, os.rename), (1, 2)):
            with t.claim(f"{label}: a {call.__name__} of a file with {n_links} names brings back a directory's rights"):
                path, key, want = b.private()
                eq(outcome(functools.partial(call, new_file(path, n_links)), path), None)
                eq(b.keys(key), [key, key + "late-name"])
                b.expect_kept(path, want)
        with t.claim(f"{label}: a directory above it comes back too, and is open to nobody new"):
            path, key, _ = b.private()
            (path / "sub").mkdir()
            want = rights(path / "sub")
            eq(outcome(functools.partial(os.link, new_file(path)), path, "sub"), None)
            eq(b.keys(key), [key, key + "sub/", key + "sub/late-name"])
            b.expect_kept(path / "sub", want)
            soon(lambda: (path.stat().st_uid, path.stat().st_mode & 0o707), (ALICE, 0o700))
        for n_links in 1, 2:
            with t.claim(f"{label}: a rename of a file with {n_links} names follows a move, and replaces its target"):
                path, key, _ = b.private()
                (path / "late-name").write_text("replaced")
                eq(outcome(new_file(path, n_links).rename, path, instead_of_rmdir=os.rename), None)
                eq((b.keys(key), (path.with_suffix(".moved") / "late-name").read_text()), ([], "secret"))
        for call in os.link, os.rename:
            with t.claim(f"{label}: a {call.__name__} whose name is taken after a move stays behind, with the rights"):
                path, key, want = b.private("sub/other")
                (path / "sub").chmod(0o710)
                want_inner = rights(path / "sub")
                eq(outcome(functools.partial(call, new_file(path)), path, "sub",
                           instead_of_rmdir=move_and_take_the_name), None)
                eq(b.keys(key), [key, key + "sub/", key + "sub/late-name"])
                eq((path.with_suffix(".moved") / "sub/late-name").read_text(), "theirs")
                b.expect_kept(path, want)
                b.expect_kept(path / "sub", want_inner)
                assert path.stat().st_ino != path.with_suffix(".moved").stat().st_ino


def restoring(t, b):
    archive = b.c.dir / "saved.tar"

    def from_snapshot(key, prefix):
        name = key.split("/")[1]
        kvctl(b.c, "snapshot", "create", name)
        return "snapshot", "restore", name, "--prefix", prefix

    def from_backup(_, prefix):
        kvctl(b.c, "backup", archive, "--prefix", prefix)
        return "restore", archive

    def from_part_of_backup(_, prefix):
        kvctl(b.c, "backup", archive)
        return "restore", archive, "--prefix", prefix

    def changes(command):
        said = json.loads(kvctl(b.c, "--json", *command).stdout)
        return sum(said.get(field, 0) for field in ("keys", "created", "replaced", "deleted"))

    for save in from_snapshot, from_backup, from_part_of_backup:
        label = save.__name__.replace("_", " ")
        with t.claim(f"a folder that is restored {label} brings back a missing directory above it, and counts that"):
            path, key, want = b.private("letters/one", "other")
            restore = save(key, key + "letters/")
            shutil.rmtree(path)
            eq(changes(restore), 3)
            eq(b.keys(key), [key, key + "letters/", key + "letters/one"])
            b.expect_kept(path, want)
            soon(path.exists, True)
            shutil.rmtree(path / "letters")
            path.chmod(0o710)
            want = rights(path)
            eq(changes([*restore, *["--overwrite"] * (restore[0] == "restore")]), 2)
            b.expect_kept(path, want)
        with t.claim(f"a directory without its key is restored {label} as it was"):
            path, key, want = b.private("file")
            b.delete(key)
            restore = save(key, key)
            b.delete(key + "file")
            changes(restore)
            b.expect_deleted(key)
            b.expect_kept(path, want)
    with t.claim("a restore that deletes a directory's key leaves its rights, and has nothing to do afterwards"):
        b.c.http("PUT", "/kv/box/plain/file", b"")
        restore, path = from_snapshot("box/plain/", "box/plain/"), b.box / "plain"
        path.chmod(0o700)
        want = rights(path)
        eq([changes(restore), changes(restore)], [1, 0])
        b.expect_deleted("box/plain/")
        b.expect_kept(path, want)


with Claims() as claims:
    need_root()
    with OpenS3(store="memory") as full:
        bench = Bench(full)
        deleting(claims, bench, "3 nodes")
        returning(claims, bench)
        racing(claims, bench, "3 nodes")
        restoring(claims, bench)
    with OpenS3(n=4, store="memory") as partial:
        bench = Bench(partial)
        deleting(claims, bench, "4 nodes")
        racing(claims, bench, "4 nodes")
    with OpenS3(n=6, store="memory") as wide:  # a key and its directory may share no node
        racing(claims, Bench(wide), "6 nodes")
