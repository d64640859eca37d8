"""kvctl backup, restore and verify, between clusters of different shapes, stores and formats, and with GNU tar.

--long adds the test that waits for a timeout.
"""
import contextlib
import gzip
import io
import json
import os
import random
import resource
import signal
import stat
import subprocess
import sys
import tarfile

from features.backups import check_one_instant, files_of, paused_backup, tar_of
from kvctl import KVCTL, kvctl
from kvtest import Claims, Cluster, eq, soon, wait_until
from ports import free_ports
from clusters.secured import SecuredCluster

BASE_PORT = free_ports()
MIB = 1 << 20
BLOCK = 32 << 10
LIMIT_PER_PARENT_S = 0.03
rng = random.Random(1)
ODD_KEYS = [
    b"\xff\xfe", b"caf\xc3\xa9", b"cafe\xcc\x81", b"..", b"../up", b".", b"a//b", b"/leading", b"/", b"new\nline",
    b"k" * 4096, b"/" * 4096, b"d/" * 2047 + b"dd", b"n" * 300, b"both", b"both/child", b"far", b"far.txt",
    b"far/child", b"valued/", b"valued/child", b".kvfs", b"%00key/1", b"%2E", b"-rf", b"a\\b", b"._apple",
]
SPARSE = {"middle": (1 << 40, [0, 1 << 39, (1 << 40) - 4]), "tail": (9 << 30, [MIB]), "void": (5 << 30, []),
          "small": (MIB // 2, [MIB // 4]), "many": (1500 * MIB, range(0, 1500 * MIB, 5 * MIB))}


def url(key):
    return "/kv/" + "".join(f"%{byte:02X}" for byte in os.fsencode(key))


def put(cluster, key, value, headers=None):
    """The node reads each directory above a new key in turn, and some of ODD_KEYS have thousands."""
    limit_s = 15 + LIMIT_PER_PARENT_S * os.fsencode(key).count(b"/")
    assert cluster.http("PUT", url(key), value, headers, timeout=limit_s).status in (200, 201), key


def get(cluster, key):
    response = cluster.http("GET", url(key))
    assert response.status in (200, 404), response
    return response.body if response.status == 200 else None


def backup(cluster, prefix=""):
    return kvctl(cluster, "backup", "-", "--prefix", prefix).stdout


def make_tree(top):
    (top / "empty-dir").mkdir(0o710, parents=True)
    for size in (0, 1, 65536, 65537, MIB + 1, 9 * MIB + 5):
        (top / f"size-{size}").write_bytes(rng.randbytes(size))
    for name in ("cafe\u0301", "\udcff", "long" * 60):
        (top / name).write_text("text")
        (top / f"to-{name}").symlink_to(name)
    os.mkfifo(top / "fifo")
    os.setxattr(top / "size-1", "user.binary", bytes(range(256)))
    os.setxattr(top / "empty-dir", "user.note", b"on a directory")
    if os.geteuid() == 0:
        os.chown(top / "size-1", 4_000_000_000, 77)
    os.chmod(top / "size-1", 0o4751)


def describe(top, times=("st_mtime_ns",)):
    found = {}
    for path in top.iterdir():
        st = path.lstat()
        content = os.readlink(path) if path.is_symlink() else path.is_file() and hash(path.read_bytes())
        xattrs = {name: os.getxattr(path, name) for name in os.listxattr(path, follow_symlinks=False)
                  if name.startswith("user.")}
        fields = [getattr(st, name) for name in ("st_mode", "st_uid", "st_gid", "st_rdev", *times)]
        found[path.name] = fields, content, xattrs
    return found


def same_trees(got, want, **how):
    got, want = describe(got, **how), describe(want, **how)
    for name in {*got, *want}:
        eq(got.get(name), want.get(name), ascii(name))


def untar(archive, into, *options):
    into.mkdir()
    done = subprocess.run(["tar", "-C", into, "-x", *options], input=archive, capture_output=True)
    eq((done.returncode, [line for line in done.stderr.splitlines() if b"hdrcharset" not in line]), (0, []))
    return into


def check_sparse(top):
    for name, (size, offsets) in SPARSE.items():
        with open(top / name, "rb") as file:
            eq(os.fstat(file.fileno()).st_size, size, name)
            for offset in offsets[-50:]:
                eq(os.pread(file.fileno(), 4, offset), b"data", name)


with (Claims() as t,
      Cluster(base_port=BASE_PORT, fsync="never") as source,
      Cluster(4, BASE_PORT + 10, rf=2, store="memory") as target,
      Cluster(1, BASE_PORT + 20, rf=1, store="memory", config={"max_value_size": 1 << 30}) as single):
    work, file = source.dir, source.dir / "backup.tar"
    mount = source.mount()
    here = mount.path
    make_tree(here / "tree")
    (here / "rare").mkdir()
    os.mknod(here / "rare/socket", stat.S_IFSOCK | 0o600)
    with contextlib.suppress(PermissionError):
        os.mknod(here / "rare/device", stat.S_IFCHR | 0o600, os.makedev(300, 70000))
    (here / "rare/attrs").touch()
    for name, value in {"user.a=%\udcff b": b"odd", "user.empty": b"", "user." + "n" * 250: b"x" * 65536}.items():
        os.setxattr(here / "rare/attrs", name, value)
    os.utime(here / "rare/attrs", ns=(-1_500_000_001, 1_234_567_890_123_456_789))
    here.chmod(0o751)
    mount.stop()  # stores the directories' times
    mount.start()
    for n, key in enumerate(ODD_KEYS):
        put(source, key, b"odd %d" % n, {"Content-Type": f"text/x-{n}"})
    kvctl(source, "backup", file)

    for name, cluster in (("another shape and store", target), ("one node", single)):
        with t.claim(f"every key, attribute and content type is restored into {name}"):
            kvctl(cluster, "restore", file)
            there = cluster.mount().path
            for n, key in enumerate(ODD_KEYS):
                response = cluster.http("GET", url(key))
                eq((response.body, response.headers["Content-Type"]), (b"odd %d" % n, f"text/x-{n}"))
            for top in ("tree", "rare"):
                same_trees(there / top, here / top, times=("st_mtime_ns", "st_ctime_ns", "st_atime_ns"))
            soon(lambda: stat.S_IMODE(there.stat().st_mode), 0o751)  # stat of the root does not wait for slow nodes
            eq(backup(cluster), file.read_bytes(), "its own backup")
    there = target.mounts[0].path

    with t.claim("tar unpacks every value inside its directory, under the names of the mount"):
        out = untar(file.read_bytes(), work / "out", "-p", "--xattrs", "--exclude=rare")
        same_trees(out / "tree", here / "tree")
        values = [path.read_bytes() for path in out.rglob("*") if path.is_file()]
        eq([values.count(b"odd %d" % n) for n in range(len(ODD_KEYS))], [1] * len(ODD_KEYS))
        for path in ("both/%00key", "far/%00key", "far/child", "%2E%2E/up", "%00/leading", "a/%00/b", "cafe\u0301"):
            eq((out / path).read_bytes(), (here / path).read_bytes(), path)

    with t.claim("existing keys are replaced only with --overwrite, and only within --prefix"):
        large = f"tree/size-{9 * MIB + 5}"
        for key in ("tree/size-1", large, "far"):
            put(target, key, b"newer")
        os.rename(there / "tree/size-65536", there / "renamed")
        report = json.loads(kvctl(target, "--json", "restore", file, "--key-prefix=tree/size", code=5).stdout)
        eq((report["keys"], report["bytes"], report["skipped"]), (1, 65536, 5))
        eq([get(target, "tree/size-1"), get(target, large)], [b"newer"] * 2)
        wait_until((there / "tree/size-65536").exists, 30, "the mount sees the restored file")
        assert not os.path.samefile(there / "tree/size-65536", there / "renamed")
        kvctl(target, "restore", file, "--prefix=tree/", "--overwrite")
        eq(backup(target, "tree/size"), backup(source, "tree/size"))
        eq(get(target, "far"), b"newer")

    with t.claim("holes take no room in the archive, and come back from restore and tar"):
        (here / "sparse").mkdir()
        for name, (size, offsets) in SPARSE.items():
            with open(here / "sparse" / name, "wb") as f:
                f.truncate(size)
                for offset in offsets:
                    os.pwrite(f.fileno(), b"data", offset)
        archive = backup(source, "sparse/")
        with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
            for name, (_, offsets) in SPARSE.items():
                stored = [extent for extent in tar.getmember(f"sparse/{name}").sparse if extent[1] > 0]
                eq(stored, [(offset - offset % BLOCK, BLOCK) for offset in offsets], name)
        kvctl(target, "restore", "-", input=archive)
        eq(backup(target, "sparse/"), archive)
        check_sparse(there / "sparse")
        check_sparse(untar(archive, work / "holes") / "sparse")
        assert b"limit" in kvctl(single, "restore", "-", input=archive, code=1).stderr

    with t.claim("truncation anywhere is an error, and stores no partial value"):
        values = {"cut/a": b"a" * 1024, "cut/b": b"b" * 700, "large-cut": rng.randbytes(6 * MIB)}
        for key, value in values.items():
            put(source, key, value)
        archive = backup(source, "cut/")
        for length in (*range(0, len(archive), 256), len(archive) - 1):
            assert b"truncated" in kvctl(target, "restore", "-", input=archive[:length], code=1).stderr, length
            assert all(get(target, key) in (None, value) for key, value in values.items()), length
        kvctl(target, "restore", "-", input=backup(source, "large-cut")[:5 * MIB], code=1)
        eq(get(target, "large-cut"), None)
        kvctl(target, "restore", "-", input=tar_of(("no-end-marker", b"x"))[:1024], code=1)

    with t.claim("a corrupt file is refused before anything is stored"):
        eq(json.loads(kvctl(None, "verify", "--json", "-", input=archive).stdout)["keys"], 2)
        second = archive.index(b"a" * 1024) + 1024
        for damaged in (archive.replace(b"bbbb", b"bbcb", 1), archive[:second].ljust(len(archive), b"\0"),
                        archive[second:], archive * 2, archive[:-512], gzip.compress(archive)):
            (work / "bad.tar").write_bytes(damaged)
            kvctl(None, "verify", work / "bad.tar", code=1)
            assert b"nothing was restored" in kvctl(single, "restore", work / "bad.tar", code=1).stderr
        eq([get(single, "cut/a"), get(single, "cut/b")], [None, None])

    with t.claim("an empty backup restores"):
        with Cluster(1, BASE_PORT + 40, rf=1, store="memory") as empty:
            archive = kvctl(empty, "backup", "-").stdout
        eq(json.loads(kvctl(target, "restore", "--json", "-", input=archive).stdout)["keys"], 0)

    for dialect, times in (("posix", ["st_mtime_ns"]), ("gnu", [])):
        with t.claim(f"an ordinary {dialect} archive restores, with its hard links"):
            top = work / dialect / dialect
            make_tree(top)
            for name in ("size-0", "size-1", "size-65537"):
                os.link(top / name, top / f"link-{name}")
            os.truncate(top / "size-65536", 6 * MIB)
            options = ["--xattrs"] if dialect == "posix" else []
            if not options:
                os.removexattr(top / "size-1", "user.binary")
                os.removexattr(top / "empty-dir", "user.note")
            archive = subprocess.check_output(["tar", "-C", top.parent, "-cSH", dialect, "--sort=name", *options, "."])
            kvctl(target, "restore", "-", input=archive)
            same_trees(there / dialect, top, times=times)

    with t.claim("a hard link does not copy a key that was skipped"):
        put(single, "gnu/link-size-1", b"other")
        assert b"hard link" in kvctl(single, "restore", "-", input=archive, code=5).stderr
        eq(get(single, "gnu/size-1"), None)

    with t.claim("a restore that is run again makes the hard links to files of the first run"):
        eq(target.http("DELETE", "/kv/gnu/size-65537").status, 204)
        assert b"hard link" not in kvctl(target, "restore", "-", input=archive, code=5).stderr
        eq(get(target, "gnu/size-65537"), (top / "size-65537").read_bytes())

    with t.claim("the last member of a name wins, and '..' is refused"):
        kvctl(target, "restore", "-", input=tar_of(*[("/x//./twice", b"%d" % n) for n in range(20)]))
        eq(get(target, "x/twice"), b"19")
        assert b"x/../y" in kvctl(target, "restore", "-", input=tar_of(("x/../y", b"")), code=1).stderr

    for name, cluster in (("memory", target), ("one node", single), ("RocksDB", source)):
        with t.claim(f"a backup shows the keys as they were when it began ({name})"):
            check_one_instant(cluster)

    with t.claim("a directory that is renamed during a backup is in it under its old name"):
        files = {"moving/m-large": rng.randbytes(12 * MIB), **{f"moving/n{n:04}": b"" for n in range(1100)},
                 **{f"moving/z-inbox/{n}": b"%d" % n for n in range(20)}}
        kvctl(target, "restore", "-", input=tar_of(*files.items()))
        wait_until((there / "moving/z-inbox").exists, 30, "the mount sees the directory")
        result = []
        with paused_backup(target, "moving/", result):
            os.rename(there / "moving/z-inbox", there / "moving/a-done")
        eq(result[0], 0)
        assert files_of(result[1]) == files

    with t.claim("only a terminal gets a progress bar, and none gets an archive"):
        master, terminal = os.openpty()
        args = source, "backup", work / "bar.tar", "--prefix=cut/"
        kvctl(*args, stderr=terminal, env={**os.environ, "TERM": "xterm"})
        assert b"0%" in os.read(master, 4096)
        eq(kvctl(*args).stderr, b"")
        assert b"terminal" in kvctl(source, "backup", "-", stdout=terminal, code=1).stderr

    with t.claim("a backup that fails or is interrupted leaves only the previous file"):
        before = file.read_bytes()
        eq(stat.S_IMODE(file.stat().st_mode), 0o600)
        done = kvctl(source, "backup", file, code=1,
                     preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (MIB, MIB)))
        assert b"File too large" in done.stderr, done.stderr
        single.sigstop(1)
        with subprocess.Popen([KVCTL, "--config", single.config_path, "backup", file]) as process:
            wait_until(lambda: list(work.glob("backup.tar.*")), 30, "the backup has begun")
            process.terminate()
        single.sigcont(1)
        eq(process.returncode, -signal.SIGTERM)
        eq((list(work.glob("backup.tar*")), file.read_bytes()), ([file], before))

    with t.claim("a backup works with one node down"):
        archive = backup(source, "tree/")
        source.kill9(1)
        eq(backup(source, "tree/"), archive)

    with (t.claim("over TLS, a read-only token for a prefix can back that up, and nothing else"),
          SecuredCluster(1, BASE_PORT + 30, store="memory") as secured):
        kvctl(secured, "restore", file)
        token = secured.dir / "reader.token"
        token.write_bytes(kvctl(secured, "token", "create", "reader", "--role=read-only", "--prefix=tree/").stdout)
        eq(source.http("DELETE", "/kv/.kvfs-root", node=2).status, 204)  # the token may not read it
        eq(kvctl(secured, "--token-file", token, "backup", "-", "--prefix=tree/").stdout, backup(source, "tree/"))
        kvctl(secured, "--token-file", token, "backup", "-", code=4)
        kvctl(secured, "--token-file", token, "restore", "--overwrite", file, code=4)
        eq(backup(secured), file.read_bytes(), "a backup, which holds no tokens")

    if "--long" in sys.argv:
        with t.claim("a stream that loses its cluster looks truncated, to tar too"):
            result = []
            with paused_backup(single, "live/", result):
                single.kill9()
            eq(result[0], 3)
            kvctl(None, "verify", "-", input=result[1], code=1)
            eq(subprocess.run(["tar", "-t"], input=result[1], capture_output=True).returncode, 2)
