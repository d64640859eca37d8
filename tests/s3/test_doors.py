"""test_doors.py - rights, metadata and conditions follow the bytes, whether S3, /kv or a mount writes them."""
import email.utils
import errno
import gzip
import os
import stat
import struct
import time

from kvtest import Claims, eq, need_fuse, need_root, request, soon, together
from clusters.s3 import OpenS3, fails, md5_etag, texts
from features.writebehind import barrier, hold

ACCESS_ACL, DEFAULT_ACL = "system.posix_acl_access", "system.posix_acl_default"
CAP_NET_RAW = struct.pack("<5I", 0x02000001, 1 << 13, 0, 0, 0)
PLAIN = b"p { color: teal }"


def acl(owner, user_7, group, mask, other):
    entries = zip((1, 2, 4, 16, 32), (owner, user_7, group, mask, other), (-1, 7, -1, -1, -1))
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def attribute(path, name):
    """None if it has gone since it was listed."""
    try:
        return os.getxattr(path, name)
    except OSError as e:
        eq(e.errno, errno.ENODATA)
        return None


def rights(path):
    found = path.stat()
    return (oct(stat.S_IMODE(found.st_mode)), found.st_uid, found.st_gid,
            {name: attribute(path, name) for name in os.listxattr(path) if not name.startswith("user.")})


def writers(c, s3):
    """By name, the ways to give a key new bytes without a mount."""
    def in_parts(key):
        upload = s3.begin_upload(key)
        return s3.complete(key, upload, {1: s3.store(key, PLAIN, uploadId=upload, partNumber=1).headers["ETag"]})

    return {"put": lambda key: s3.put(key, PLAIN), "copy": lambda key: s3.copy("box/plain", key), "parts": in_parts,
            "kv-put": lambda key: c.http("PUT", f"/kv/{key}", PLAIN),
            "kv-append": lambda key: c.http("POST", f"/kv/{key}?append", PLAIN),
            "kv-copy": lambda key: c.http("POST", f"/kv/{key}?copy_from=box/plain")}


def make_directory(c, path, mode, default_acl=None):
    path.mkdir()
    os.chown(path, 1000, 2000)
    path.chmod(mode)
    if default_acl:
        os.setxattr(path, DEFAULT_ACL, default_acl)
    c.wait_repaired([f"box/{path.name}/"])


def linux_rules(t, c, s3, box):
    with t.claim("new bytes drop set-ID bits and capabilities, and keep the owner, mode and ACL"):
        need_root()
        for name, write in writers(c, s3).items():
            (box / name).write_bytes(b"program")
            os.chown(box / name, 1000, 2000)
            os.setxattr(box / name, ACCESS_ACL, acl(7, 5, 5, 5, 0))
            (box / name).chmod(0o6750)
            os.setxattr(box / name, "security.capability", CAP_NET_RAW)
            eq(write(f"box/{name}").status, 200, name)
            soon(lambda: rights(box / name), ("0o750", 1000, 2000, {ACCESS_ACL: acl(7, 5, 5, 5, 0)}))

    with t.claim("new keys and their missing directories inherit a default ACL and set-group-ID"):
        need_root()
        default = acl(7, 7, 5, 7, 0)
        make_directory(c, box / "shared", 0o2770, default)
        for name, write in writers(c, s3).items():
            for key in f"shared/{name}-file", f"shared/{name}/a/b":
                assert write(f"box/{key}").status in (200, 201), name
                soon((box / key).exists, True)
                eq(rights(box / key), ("0o660", 1000, 2000, {ACCESS_ACL: acl(6, 7, 5, 6, 0)}), key)
            for directory in name, f"{name}/a":
                eq(rights(box / "shared" / directory),
                   ("0o2770", 1000, 2000, {ACCESS_ACL: default, DEFAULT_ACL: default}), directory)
        eq(s3.get("box/shared/put/a/b").headers["ETag"], md5_etag(PLAIN))
        together(*(lambda i=i: c.s3(i % 3 + 1).store(f"box/shared/race/d/{i}") for i in range(9)))
        soon(lambda: {rights(box / f"shared/race/d/{i}")[:3] for i in range(9)}, {("0o660", 1000, 2000)})

    with t.claim("so do the missing directories of a move, unless it is refused; the file keeps its own rights"):
        need_root()
        s3.store("box/moves", PLAIN)
        target = "/kv/box/shared/moved/a/b?move_from=box/"
        eq(c.http("POST", f"{target}absent").status, 404)
        eq(c.http("POST", f"{target}moves", headers={"If-Match": "*"}).status, 412)
        eq(c.http("GET", "/kv?prefix=box/shared/moved").json()["keys"], [])
        eq(c.http("POST", f"{target}moves").status, 201)
        eq([rights(box / "shared/moved" / name)[:3] for name in ("", "a", "a/b")],
           [("0o2770", 1000, 2000), ("0o2770", 1000, 2000), ("0o644", 0, 0)])

    with t.claim("a directory hands its group down once it is set-group-ID, but not into one that exists already"):
        need_root()
        make_directory(c, box / "team", 0o775)
        s3.store("box/team/before")
        s3.store("box/team/old/a")
        (box / "team").chmod(0o2775)
        for key in "after", "old/b", "folder/", "before":
            s3.store(f"box/team/{key}")
        soon(lambda: [rights(box / "team" / name)[:3] for name in ("after", "folder", "before", "old", "old/b")],
             [("0o644", 1000, 2000), ("0o2755", 1000, 2000), ("0o644", 0, 0), ("0o755", 0, 0), ("0o644", 0, 0)])

    with t.claim("a gateway that has just stored a key in a directory honours its new default ACL at once"):
        need_root()
        with c.gateway() as gateway:
            gateway.wait_ready()
            for i in range(3):
                make_directory(c, box / f"fresh-{i}", 0o755)
                eq(request(gateway.port, "PUT", f"/kv/box/fresh-{i}/before", b"").status, 201)
                os.setxattr(box / f"fresh-{i}", DEFAULT_ACL, acl(7, 7, 5, 7, 0))
                eq(request(gateway.port, "PUT", f"/kv/box/fresh-{i}/after", b"").status, 201)
                soon((box / f"fresh-{i}/after").exists, True)
                eq(rights(box / f"fresh-{i}/after")[0], "0o660")


def encodings(t, c, s3, box):
    def encoding(key):
        return s3.get(f"box/{key}").headers["Content-Encoding"]

    def store_packed():
        s3.store("box/css", gzip.compress(PLAIN), {"Content-Encoding": "gzip"})
        eq(gzip.decompress((box / "css").read_bytes()), PLAIN)

    with t.claim("Content-Encoding ends with its bytes, through every interface"):
        for name, write in {**writers(c, s3), "mount": lambda key: (box / "css").write_bytes(PLAIN),
                            "truncate": lambda key: os.truncate(box / "css", 1)}.items():
            store_packed()
            write("box/css")
            eq(encoding("css"), None, name)
            soon(lambda: os.listxattr(box / "css"), [])

    with t.claim("it stays with them through touch, a renewed expiry and a copy, as does the MD5"):
        store_packed()
        etag = s3.get("box/css").headers["ETag"]
        with open(box / "css", "ab") as f:
            os.utime(f.fileno(), (5, 5))
        c.http("POST", "/kv/box/css?copy_from=box/css&ttl=1000")
        c.http("POST", "/kv/box/css-2?copy_from=box/css")
        eq((encoding("css"), s3.get("box/css").headers["ETag"], encoding("css-2")), ("gzip", etag, "gzip"))
        soon((box / "css-2").exists, True)
        (box / "css-2").write_bytes(PLAIN)
        eq(encoding("css-2"), None)

    with t.claim("a mount can set it for the bytes that it has just written, as cp -a does"):
        with open(box / "css", "wb", buffering=0) as f:
            f.write(b"other bytes")
            os.setxattr(f.fileno(), "user.Content-Encoding", b"br")
        eq(encoding("css"), "br")


def conditions(t, c, s3, box):
    with t.claim("the ETag of a mount's file is that of one part, and lasts while the bytes do"):
        for name, body in ("empty", b""), ("small", b"small"), ("large", os.urandom(200_000)):
            path = box / name
            path.write_bytes(body)
            etag = s3.get(f"box/{name}").headers["ETag"]
            assert etag.endswith('-1"') and etag.count("-") == 1, etag
            for change in (lambda: path.chmod(0o600), lambda: os.link(path, box / f"{name}.link"),
                           lambda: os.utime(path, (5, 5)), lambda: os.unlink(box / f"{name}.link")):
                change()
                eq(s3.get(f"box/{name}", {"If-Match": etag}).status, 200)
                eq(texts(s3.get("box", prefix=name), "Contents/ETag")[0], etag)
            with open(path, "r+b") as f:
                f.write(b"other")
            os.utime(path, (5, 5))
            fails(s3.get(f"box/{name}", {"If-Match": etag}), 412, "PreconditionFailed")

    with t.claim("conditions still accept the version, which was the ETag in 0.3.0"):
        version = c.http("HEAD", "/kv/box/small").headers["ETag"]
        eq(s3.get("box/small", {"If-None-Match": version}).status, 304)
        eq(s3.get("box/small", {"Range": "bytes=0-0", "If-Range": version}).status, 206)
        s3.store("box/small", b"new", {"If-Match": version})
        fails(s3.put("box/small", b"", {"If-Match": version}), 412, "PreconditionFailed")

    with t.claim("a file that takes another's place has been modified, however old its times"):
        (box / "next").mkdir()
        for spare in box / "spare", box / "next/page":
            spare.write_bytes(b"older")
            os.utime(spare, (1e9, 1e9))
        since = int(time.time())
        soon(lambda: time.time() >= since + 1, True)  # any speed: it waits for a date
        os.rename(box / "spare", box / "small")
        os.rename(box / "next", box / "site")
        date = email.utils.formatdate(since, usegmt=True)
        for key in "box/small", "box/site/page":
            got = s3.get(key, {"If-Modified-Since": date})
            eq((got.status, s3.get(key, {"If-Unmodified-Since": date}).status), (200, 412), key)
            eq(s3.get(key, {"If-Unmodified-Since": got.headers["Last-Modified"]}).status, 200)


def write_behind(t, c, s3, _):
    with t.claim("a write-behind mount renames and links files without changing their ETags"), \
            c.mount("behind", ["writebehind", "subdir=box"]) as mount:
        for size in 100, 70_000:
            path = hold(mount) / f"behind-{size}"
            path.write_bytes(b"x" * size)
            barrier(mount.path)
            etag = s3.get(f"box/{path.name}").headers["ETag"]
            hold(mount)
            os.link(path.rename(f"{path}.moved"), f"{path}.linked")
            barrier(mount.path)
            eq(s3.get(f"box/{path.name}.linked").headers["ETag"], etag, f"{size} bytes")


with Claims() as claims, OpenS3(fsync="never") as cluster:
    need_fuse()
    client = cluster.s3()
    client.store("box")
    client.store("box/plain", PLAIN)
    mounted = cluster.mount().path / "box"
    for group in linux_rules, encodings, conditions, write_behind:
        group(claims, cluster, client, mounted)
