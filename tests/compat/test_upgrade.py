"""A rolling upgrade from the first release under load, with old and new mounts attached; then format 3."""
import errno
import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import dataset
import release
from backups import check_without_cuts
from kvtest import Claims, eq, need_fuse, together, wait_until
from load import Load, file_client, key_client, roll

REFUSAL = "the cluster is in format 3: update this program"


def check_refusal(c, i):
    if i > 1:
        refusal = release.upgrade(c)
        assert refusal.status == 409 and b"node-3 runs version 0.1.0" in refusal.body, refusal


def edit_files(old, new):
    """Each change is made through the new mount and to a local file, and read through the old mount."""
    for size in (100, 2 * dataset.MIB + 1):
        name = f"edited-{size}"
        model = new.path.parent / name
        for path in (model, new.path / name):
            path.write_bytes(dataset.pattern(size))
        for edit in (lambda fd: os.pwrite(fd, b"middle", size // 2),
                     lambda fd: os.pwrite(fd, b"past the end", size + 200_000),
                     lambda fd: os.ftruncate(fd, size - 7),
                     lambda fd: os.posix_fallocate(fd, 0, size + 100_000),
                     lambda fd: os.pwrite(fd, dataset.pattern(20 * dataset.MIB), 5)):
            for path in (model, new.path / name):
                with open(path, "r+b") as f:
                    edit(f.fileno())
            eq((old.path / name).read_bytes(), model.read_bytes())
        with open(new.path / name, "rb") as source, open(new.path / "copy", "wb") as copy:
            while os.copy_file_range(source.fileno(), copy.fileno(), 1 << 30):
                pass
        (new.path / "copy").rename(new.path / name)
        eq((old.path / name).read_bytes(), model.read_bytes())
        (new.path / name).unlink()


def enter_format_3(c, new):
    with c.mount("second", ["timeout=60"]) as second, open(new.path / "open", "wb", buffering=0) as f:
        f.write(dataset.pattern(3 * dataset.MIB))
        with Load({"http-c": key_client(c, "http-c", lambda: 3), "mounts": file_client("mounts", new, second)}) as load:
            load.advance()
            eq(release.upgrade(c, node=2).status, 200)
            load.advance()
        f.write(b"after")
    load.check_logs(c)
    eq(c.http("GET", "/kv/open").body, dataset.pattern(3 * dataset.MIB) + b"after")
    eq(release.formats(c), [3, 3, 3])


def refusals(t, c):
    with t.claim("a cluster with an old founder starts in format 1"):
        c.upgraded = {1, 2}
        c.start()
        eq([release.own_status(c, i)["format"] for i in (1, 2)], [1, 1])
    with t.claim("format 3: running old mounts and gateways fail, and say why"), c.old_gateway() as gateway:
        old = c.old_mount(options=["timeout=2"])
        eq(gateway.wait_ready().http("PUT", "/kv/k", b"v").status, 201)
        c.stop(3)
        c.start_upgraded(3)
        eq(release.upgrade(c).status, 200)
        answer, error = together(lambda: gateway.http("PUT", "/kv/k", b"w"), (old.path / "dir").mkdir)
        assert answer.status == 503 and REFUSAL.encode() in answer.body, answer
        eq(error.errno, errno.EHOSTDOWN)
        wait_until(lambda: REFUSAL in old.log(), 60, "the mount logs the refusal")
        eq(c.http("GET", "/kv/k").body, b"v")
    with t.claim("format 3: an old mount does not start, and says why"):
        old.stop()
        done = subprocess.run([c.old_build / "fs/kvfs", c.config_path, old.path, "-f", "-o", "timeout=2"],
                              capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 32 and REFUSAL in done.stderr.splitlines()[-1], done
    with t.claim("format 3: an old node with an empty store says why it cannot join, and joins once updated"):
        c.stop(3)
        c.wipe(3)
        c.upgraded.remove(3)
        c.start(3, wait=False)
        release.wait_logged(c, 3, REFUSAL)
        eq(c.http("GET", "/health", node=3).status, 503)
        c.stop(3)
        c.start_upgraded(3)
        eq((release.formats(c), c.replica(3, "k")[2]), ([3, 3, 3], b"v"))


def upgrade(t, c, store):
    dataset.populate(c)
    dataset.delete_keys(c)
    expected = dataset.describe(c)
    old, new = c.old_mount(options=["timeout=60"]), c.mount("new", ["timeout=60"])
    with t.claim(f"{store}: a new mount reads everything from old nodes"):
        dataset.check_files(new, expected)
    if store == "rocksdb":
        with t.claim("a backup of old nodes follows renamed files"):
            check_without_cuts(c, old, has_forwards=False)
        with t.claim("a new mount patches, truncates, copies and renames files on old nodes"):
            edit_files(old, new)
    with t.claim(f"{store}: no operation fails during a rolling upgrade, and an open file stays usable"):
        with open(old.path / "open", "wb", buffering=0) as f:
            f.write(b"before ")
            roll(c, old, new, before_stop=check_refusal)
            f.write(b"after")
        eq(c.http("GET", "/kv/open").body, b"before after")
    with t.claim(f"{store}: the data is unchanged on every node and in both mounts"):
        eq(c.upgraded, set(c.nodes()))
        c.check_stores_kept()
        for i in c.nodes():
            dataset.check_replica(c, i, expected)
        dataset.check_keys(c, expected)
        for mount in (old, new):
            dataset.check_files(mount, expected)
    with t.claim(f"{store}: in format 1 a node can go back to the release"):
        c.stop(1)
        c.upgraded.remove(1)
        try:
            c.start(1)
            dataset.check_replica(c, 1, expected)
        finally:
            c.stop(1)
            c.start_upgraded(1)
        eq(old.stop(), 0)
    with t.claim(f"{store}: no operation fails while the cluster enters format 3, and no ETag changes"):
        enter_format_3(c, new)
        dataset.check_keys(c, expected)
        dataset.check_files(new, expected)
    with t.claim(f"{store}: the release refuses a store of format 3, and leaves it whole"):
        before = release.own_status(c, 1)
        for stop in (c.kill9, c.stop):
            stop(1)
            c.upgraded.remove(1)
            try:
                done = subprocess.run(c.command(1), capture_output=True, text=True, timeout=30, check=False)
            finally:
                c.start_upgraded(1)
            assert done.returncode == 1 and "written by a newer kvnode" in done.stderr, done.stderr
            for field in ("incarnation", "cluster_id"):
                eq(release.own_status(c, 1)[field], before[field], field)
        c.check_stores_kept()
        dataset.check_replica(c, 1, expected)
    with t.claim(f"{store}: mounts and nodes exit with 0"):
        eq([new.stop(), *c.stop()], [0] * 4)


with Claims() as t:
    need_fuse()
    with release.Mixed(release.build(release.FIRST), base_port=27140, start=False) as c:
        refusals(t, c)
    for store, cluster in release.CLUSTERS.items():
        with cluster(release.build(release.FIRST), base_port=27140) as c:
            upgrade(t, c, store)
