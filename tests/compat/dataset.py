"""The keys and files that every release can store, descriptions of them as JSON, and the base of all data sets."""
import contextlib
import fcntl
import hashlib
import lzma
import os
import pathlib
import stat
import tempfile
from urllib.parse import quote

import mixed
from kvctl import kvctl
from kvtest import eq

MIB = 1 << 20


def pattern(size):
    """Compressible bytes in which all 4 KiB blocks differ, so that a misplaced one shows."""
    return b"".join((b"%d/%d" % (at, size)).ljust(4096, b".") for at in range(0, size, 4096))[:size]


# Keys are escaped as in a URL.
VALUES = {
    "data/http/empty": (b"", None),
    "data/http/bytes": (bytes(range(256)), None),
    "data/http/typed": (b'{"a": 1}', "application/json"),
    "data/http/" + quote("gr\u00fc\u00df e:42"): (b"hello", "text/plain; charset=utf-8"),
    **{f"data/http/size-{n}": (pattern(n), "image/png") for n in (65536, 65537, MIB, 9 * MIB + 17)},
}
DELETED = ["data/http/deleted-small", "data/http/deleted-large"]


def write_keys(c):
    for key, (value, content_type) in VALUES.items():
        eq(c.http("PUT", f"/kv/{key}", b"overwritten").status, 201, key)
        eq(c.http("PUT", f"/kv/{key}", value, {"Content-Type": content_type} if content_type else {}).status, 200, key)
    for key, size in zip(DELETED, (10, 2 * MIB)):
        eq(c.http("PUT", f"/kv/{key}", pattern(size)).status, 201, key)


def delete_keys(c):
    for key in DELETED:
        eq(c.http("DELETE", f"/kv/{key}").status, 204, key)


def write_files(mount):
    top = mount.path / "data/files"
    (top / "before/empty").mkdir(parents=True)
    (top / "before/moved").write_bytes(b"moved with its directory")
    (top / "before").rename(top / "after")
    (top / "large").write_bytes(pattern(3 * MIB + 1))
    with open(top / "large", "ab") as f:
        f.write(b"appended")
    with open(top / "sparse", "wb") as f:
        f.seek(2 * MIB)
        f.write(b"end")
    (top / "script").write_bytes(b"#!/bin/sh\n")
    (top / "script").chmod(0o755)
    os.utime(top / "script", ns=(1, 1_234_567_890_123_456_789))
    for name in ("script", "large", "after"):
        os.setxattr(top / name, "user.binary", b"\0\xff" + name.encode())
        os.setxattr(top / name, "user.empty", b"")
    (top / "link").symlink_to("after/moved")
    (top / "dangling").symlink_to("nowhere")
    os.mkfifo(top / "fifo")
    (top / "removed").write_bytes(b"gone")
    (top / "removed").unlink()


def digest(data):
    return hashlib.sha256(data).hexdigest()


def describe_keys(c, node=1):
    found = {}
    for entry in c.http("GET", "/kv?prefix=data/", node=node).json()["keys"]:
        key = quote(entry["key"])
        a = c.http("GET", f"/kv/{key}", node=node)
        eq(a.status, 200, key)
        found[key] = {"etag": a.headers["ETag"], "type": a.headers["Content-Type"], "sha256": digest(a.body)}
    return found


def describe_files(mount):
    found = {}
    for path in (mount.path / "data").glob("*/**/*"):
        st, name = path.lstat(), str(path.relative_to(mount.path))
        found[name] = entry = {"mtime_ns": st.st_mtime_ns}
        if name.startswith("data/files/"):  # keys written over HTTP take these from the mount
            entry.update(mode=stat.filemode(st.st_mode), owner=f"{st.st_uid}:{st.st_gid}")
        if stat.S_ISLNK(st.st_mode):
            entry["target"] = os.readlink(path)
        if stat.S_ISREG(st.st_mode):
            entry.update(size=st.st_size, sha256=digest(path.read_bytes()))
        if stat.S_ISREG(st.st_mode) or stat.S_ISDIR(st.st_mode):
            entry["xattrs"] = {x: os.getxattr(path, x).hex() for x in os.listxattr(path)}
    return found


def populate(c):
    """Writes the data set with the release, and waits until every replica has it. The DELETED keys still exist."""
    write_keys(c)
    writer = c.old_mount("writer")
    write_files(writer)
    eq(writer.stop(), 0)  # stores the times of directories
    c.wait_repaired(describe_keys(c))


def describe(c):
    """Returns the data set as the release shows it."""
    with c.old_mount("reader") as reader:
        return {"keys": describe_keys(c), "files": describe_files(reader)}


def compare(got, want):
    eq(got.keys() ^ want.keys(), set(), "missing or unexpected names")
    for name in want:
        for field in want[name]:
            eq(got[name].get(field), want[name][field], f"{field} of {name}")


def check_replica(c, node, expected):
    """Checks the node's own copies."""
    for key, want in expected["keys"].items():
        status, etag, body = c.replica(node, key)
        eq((status, etag, digest(body)), (200, want["etag"], want["sha256"]), f"{key} on node-{node}")


def check_keys(c, expected, node=1):
    compare(describe_keys(c, node), expected["keys"])
    for key, (value, _) in VALUES.items():
        if value:
            half = len(value) // 2
            eq(c.http("GET", f"/kv/{key}", headers={"Range": f"bytes={half}-"}, node=node).body, value[half:], key)
    for key in DELETED:
        eq(c.http("GET", f"/kv/{key}", node=node).status, 404, key)


def check_files(mount, expected):
    compare(describe_files(mount), expected["files"])


def back_up(c):
    """Returns a compressed archive of the release's `kvctl backup`."""
    with c.old_kvctl():
        return lzma.compress(kvctl(c, "backup", "-").stdout)


@contextlib.contextmanager
def fixed_ports(base):
    """A stored layout has the nodes' addresses, so concurrent runs take turns. base: None for a store without one."""
    with contextlib.ExitStack() as stack:
        if base:
            path = pathlib.Path(tempfile.gettempdir()) / f"kvfs-{os.geteuid()}-ports-{base}.lock"
            fcntl.flock(stack.enter_context(open(path, "w")), fcntl.LOCK_EX)
        yield


@contextlib.contextmanager
def single_node(port, old_build=None):
    """Yields a cluster of one node that has not started."""
    with fixed_ports(port), mixed.Mixed(old_build, n=1, rf=1, base_port=port, start=False) as c:
        yield c


class DataSet:
    """What a release stores, and how to check it. A subclass adds what a later release can store.

    `c` is a mixed.Mixed cluster, and `expected` the description of the data as the release showed it."""
    needs_root = False
    port = None  # of the fixtures
    clusters = mixed.CLUSTERS  # of the fixtures, by store
    is_of_old_format = False

    def cluster_options(self, store):
        return {}

    @contextlib.contextmanager
    def fixture_cluster(self, store, old_build=None):
        """Yields a cluster that has not started."""
        options = {"base_port": self.port, "start": False, **self.cluster_options(store)}
        if self.is_of_old_format and not old_build:
            options["args"] = ["--upgrade"]
        with fixed_ports(self.port), self.clusters[store](old_build, **options) as c:
            yield c

    def fill(self, c):
        """Starts the cluster, and fills it with the release's programs. Returns the description."""
        c.start()
        populate(c)
        delete_keys(c)
        return describe(c)

    def make_fixture(self, c):
        """As fill(), but adds what only a stop leaves behind, and stops. Also returns back_up(), or None."""
        raise NotImplementedError

    def check(self, c, mount, expected):
        """Reads what fill() wrote, and changes nothing."""
        check_keys(c, expected)
        check_files(mount, expected)

    def check_fixture(self, c, expected):
        """Starts a cluster on the stores of make_fixture(), and checks and changes their data."""
        raise NotImplementedError

    def check_backup(self, c, mount, expected):
        """c: an s3.OpenS3 to which the backup was restored. The description has no ETags."""
        check_keys(c, expected)
        check_files(mount, expected)

    def work_together(self, c, old, new, expected):
        """Uses an old and a new mount at each stage of a rolling upgrade."""

    def finish_upgrade(self, c, old, expected):
        """Completes on the upgraded nodes what fill() began."""
