"""What archives keep besides the bytes: S3's digests, and the ACLs of tar. What cannot be restored is reported."""
import io
import json
import os
import random
import subprocess
import tarfile

from kvctl import kvctl
from kvtest import Claims, eq, need_root, soon
from clusters.s3 import MIB, OpenS3, crc32, md5_etag
from host.users import ALICE, BOB

rng = random.Random(1)
SIZES = 0, 20, 1000, 60_000, 100_000, 3 * MIB
META = {"x-amz-meta-mtime": "1234567890", "content-encoding": "gzip"}


def run(*command, **how):
    return subprocess.run(command, capture_output=True, check=True, **how).stdout


def describe(s3, path, **query):
    headers = s3.call("HEAD", path, None, {"x-amz-checksum-mode": "ENABLED"}, **query).headers
    return [headers[name] for name in ("ETag", "x-amz-checksum-crc32", "Content-Length", *META)]


def digests(t, c, root):
    s3, archive = c.s3(), c.dir / "box.tar"
    s3.store("box")
    for size in SIZES:
        data = rng.randbytes(size)
        s3.store(f"box/{size}", data, {**META, "x-amz-checksum-crc32": crc32(data)})
    upload = s3.begin_upload("box/parts", META)
    etags = {n: s3.store("box/parts", rng.randbytes(size), partNumber=n, uploadId=upload).headers["ETag"]
             for n, size in ((1, 5 * MIB), (2, 10))}
    eq(s3.complete("box/parts", upload, etags).status, 200)
    s3.store("box/changed", b"from S3", META)
    (root / "box/changed").write_bytes(b"a mount")
    paths = [f"box/{name}" for name in (*SIZES, "parts")]
    want = [describe(s3, path) for path in paths]
    kvctl(c, "snapshot", "create", "box")
    for options in [], ["--snapshot=box"]:
        with t.claim(f"objects come back from {' '.join(['backup', *options])} with their ETags and metadata"):
            kvctl(c, "backup", archive, *options)
            c.http("DELETE", "/kv?prefix=box/")
            kvctl(c, "restore", archive, "--prefix=box/")
            eq([describe(s3, path) for path in paths], want)
            etag, _, _, mtime, _ = describe(s3, "box/changed")
            assert etag != md5_etag(b"from S3") and mtime is None
    with t.claim("and from a snapshot"):
        c.http("DELETE", "/kv?prefix=box/")
        kvctl(c, "snapshot", "restore", "box")
        eq([describe(s3, path) for path in paths], want)


def archive_with(name, **headers):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.PAX_FORMAT) as tar:
        info = tarfile.TarInfo(name)
        info.pax_headers = {"SCHILY." + key.replace("_", "."): value for key, value in headers.items()}
        tar.addfile(info)
    return out.getvalue()


def acls(t, c, root):
    local = c.dir / "local"
    (local / "d").mkdir(parents=True)
    (local / "d/f").touch(0o600)
    run("setfacl", "-m", f"u:{BOB}:r,u:{ALICE}:rw,u:daemon:x,g:daemon:r,m::r", local / "d/f")
    run("setfacl", "-dm", f"g:{ALICE}:rwx", local / "d")
    for n, options in enumerate((["--acls"], ["--acls", "--xattrs"])):
        with t.claim(f"the ACLs and modes of tar {' '.join(options)} are restored, also entries that have names"):
            kvctl(c, "restore", "-", input=run("tar", "-C", local, "-c", *options, f"--transform=s,^,acl{n}/,", "d"))
            soon((root / f"acl{n}/d/f").exists, True)
            eq(*(run("getfacl", "-Rn", "d", cwd=top) for top in (root / f"acl{n}", local)))
            eq(*((top / "d/f").stat().st_mode for top in (root / f"acl{n}", local)))
    losses = {"on this machine": {"acl_access": "user::rw-,user:no-such-user:---,group::r--,mask::r--,other::r--"},
              "NFSv4": {"acl_ace": "owner@:rw-p--aARWcCos:-------:allow"},
              "file flags": {"fflags": "nodump"},
              "com.apple.x": {"xattr_com_apple_x": "y"}}
    for n, (words, headers) in enumerate(losses.items()):
        with t.claim(f"a restore that has to leave something out says so: {words}"):
            done = kvctl(c, "--json", "restore", "-", input=archive_with(f"lacks{n}", **headers), code=5)
            assert words in done.stderr.decode() and f"lacks{n}" in done.stderr.decode(), done.stderr
            eq([json.loads(done.stdout)[field] for field in ("keys", "incomplete")], [1, 1])
    with t.claim("nobody gains a right by an entry that is left out"):
        eq(run("getfacl", "-cnp", root / "lacks0").split(), [b"user::rw-", b"group::---", b"mask::r--", b"other::---"])
        eq(os.stat(root / "lacks0").st_mode & 0o777, 0o640)


with Claims() as claims, OpenS3(n=1, rf=1, store="memory") as cluster:
    need_root()
    mount = cluster.mount()
    for part in digests, acls:
        part(claims, cluster, mount.path)
