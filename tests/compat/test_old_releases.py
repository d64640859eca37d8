"""What only the upgrades from the oldest releases meet: a change of format, and programs that lack a feature."""
import contextlib
import errno
import fcntl
import json
import os
import subprocess
import sys

import pytest

import dataset
from clusters import elastic
import mixed
from features.backups import check_without_cuts
from cases import with_programs_of
from data_quotas import Quotas
from kvctl import kvctl
from kvtest import Threads, eq, need_fuse, soon, together, wait_until
from load import LARGE, Load, file_client, key_client
from features.quotas import set_quota

REFUSAL = "the cluster is in format 3: update this program"
FORMAT_1 = with_programs_of(lambda release: release.format == 1)
FORMAT_2 = with_programs_of(lambda release: release.format == 2)


@pytest.fixture
def make_mixed(make_cluster, release):
    """Makes a cluster of the release, which has not started."""
    need_fuse()
    return lambda kind=mixed.Mixed, **how: make_cluster(kind, old_build=release.build(), fsync="always", start=False,
                                                        **how)


def mounts_of(c):
    return c.old_mount(options=["timeout=60"]), c.mount("new", ["timeout=60"])


def upgrade_nodes(c):
    for i in c.nodes():
        c.upgrade_node(i)


def check_store_is_refused(c, i):
    """Runs the release on the store of a stopped node, and then starts the new version."""
    c.upgraded.remove(i)
    done = subprocess.run(c.command(i), capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 1 and "written by a newer kvnode" in done.stderr, done.stderr
    c.start_upgraded(i)
    c.check_stores_kept()


@with_programs_of(lambda release: release.format < 3)
def test_a_backup_of_old_nodes_follows_renamed_files(make_mixed, release):
    c = make_mixed()
    release.data.fill(c)
    check_without_cuts(c, c.old_mount(options=["timeout=60"]), has_forwards=release.format == 2)


# --- format 1 ---


@FORMAT_1
def test_a_new_mount_patches_truncates_copies_and_renames_on_old_nodes(make_mixed):
    """Each change is made through the new mount and to a local file, and read through the old mount."""
    c = make_mixed()
    c.start()
    old, new = mounts_of(c)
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
            eq(mixed.upgrade(c, node=2).status, 200)
            load.advance()
        f.write(b"after")
    load.check_logs(c)
    eq(c.http("GET", "/kv/open").body, dataset.pattern(3 * dataset.MIB) + b"after")
    eq(mixed.formats(c), [3, 3, 3])


@with_programs_of(lambda release: release.format == 1, stores=lambda data: data.upgrade_clusters)
def test_a_node_can_go_back_until_the_cluster_enters_format_3(make_mixed, release, store):
    c = make_mixed(release.data.upgrade_clusters[store])
    expected = release.data.fill(c)
    new = c.mount("new", ["timeout=60"])
    upgrade_nodes(c)
    new.wait_alive(*c.nodes())
    (new.path / "by-new-programs").write_bytes(LARGE)
    c.stop(1)
    c.upgraded.remove(1)
    c.start(1)
    dataset.check_replica(c, 1, expected)
    c.upgrade_node(1)

    enter_format_3(c, new)
    release.data.check(c, new, expected)
    before = mixed.own_status(c, 1)
    for stop in (c.kill9, c.stop):
        stop(1)
        check_store_is_refused(c, 1)
        for field in ("incarnation", "cluster_id"):
            eq(mixed.own_status(c, 1)[field], before[field], field)
    dataset.check_replica(c, 1, expected)
    assert [new.stop(), *c.stop()] == [0] * 4


@FORMAT_1
def test_programs_of_format_1_say_why_they_fail_in_format_3(make_mixed):
    c = make_mixed()
    c.upgraded = {1, 2}
    c.start()
    assert [mixed.own_status(c, i)["format"] for i in (1, 2)] == [1, 1], "an old founder decides the format"
    with c.old_gateway() as gateway:
        old = c.old_mount(options=["timeout=2"])
        eq(gateway.wait_ready().http("PUT", "/kv/k", b"v").status, 201)
        c.stop(3)
        c.start_upgraded(3)
        eq(mixed.upgrade(c).status, 200)
        answer, error = together(lambda: gateway.http("PUT", "/kv/k", b"w"), (old.path / "dir").mkdir)
        assert answer.status == 503 and REFUSAL.encode() in answer.body, answer
        eq(error.errno, errno.EHOSTDOWN)
        wait_until(lambda: REFUSAL in old.log(), 60, "the mount logs the refusal")
        eq(c.http("GET", "/kv/k").body, b"v")

    # The old mount does not start again.
    old.stop()
    done = subprocess.run([c.old_build / "fs/kvfs", c.config_path, old.path, "-f", "-o", "timeout=2"],
                          capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 32 and REFUSAL in done.stderr.splitlines()[-1], done

    # An old node with an empty store joins only once it is updated.
    c.stop(3)
    c.wipe(3)
    c.upgraded.remove(3)
    c.start(3, wait=False)
    mixed.wait_logged(c, 3, REFUSAL)
    eq(c.http("GET", "/health", node=3).status, 503)
    c.stop(3)
    c.start_upgraded(3)
    eq((mixed.formats(c), c.replica(3, "k")[2]), ([3, 3, 3], b"v"))


# --- format 2 ---


def locks_of(mount):
    return json.loads((mount.path / ".kvfs/locks").read_text())["locks"]


@FORMAT_2
def test_an_old_mount_respects_600_shared_locks_of_a_new_one(make_mixed):
    c = make_mixed()
    c.start()
    mixed.wait_format(c, 2)
    old, new = mounts_of(c)
    (new.path / "crowd").touch()
    with contextlib.ExitStack() as stack:
        rival = stack.enter_context(open(old.path / "crowd", "rb"))
        with contextlib.ExitStack() as readers:
            for _ in range(600):
                fcntl.flock(readers.enter_context(open(new.path / "crowd", "rb")), fcntl.LOCK_SH)
            eq([dataset.error_of(fcntl.flock, rival, how | fcntl.LOCK_NB) for how in (fcntl.LOCK_SH, fcntl.LOCK_EX)],
               [None, "EAGAIN"])
        fcntl.flock(rival, fcntl.LOCK_EX)


@FORMAT_2
def test_old_and_new_mounts_wait_for_each_others_locks(make_mixed):
    """The new mount's lease gets wait chains, and the old mount must not take that for a lease that has run out."""
    def lease_sizes():
        return {key["size"] for key in c.http("GET", "/kv?prefix_base64=AGxlYXNl").json()["keys"]}

    def waiter(mount, name):
        program = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'a'), fcntl.LOCK_EX)"
        process = stack.enter_context(subprocess.Popen([sys.executable, "-c", program, mount.path / name]))
        stack.callback(process.kill)
        return process

    c = make_mixed()
    c.start()
    mixed.wait_format(c, 2)
    old, new = mounts_of(c)
    with contextlib.ExitStack() as stack:
        other = stack.enter_context(c.mount("other"))
        first, held, wanted = (stack.enter_context(open(path, "ab"))
                               for path in (old.path / "a", new.path / "b", new.path / "a"))
        fcntl.lockf(first, fcntl.LOCK_EX)
        fcntl.lockf(held, fcntl.LOCK_EX)
        waiting = Threads(1, lambda _: fcntl.lockf(wanted, fcntl.LOCK_EX))
        soon(lambda: [x["path"] for x in locks_of(old) if x["state"] == "waiting"], ["a"])
        behind = [waiter(other, "b"), waiter(old, "b")]
        soon(lambda: max(lease_sizes()) > 4, True)
        eq(dataset.error_of(fcntl.lockf, stack.enter_context(open(old.path / "b", "ab")),
                            fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN")
        first.close()
        waiting.join()
        held.close()
        eq([process.wait(60) for process in behind], [0, 0])


@FORMAT_2
def test_programs_of_format_2_work_until_the_cluster_enters_format_3(make_mixed, release):
    c = make_mixed()
    release.data.fill(c)
    old, new = mounts_of(c)
    assert elastic.run(c, "ring", "status")["phase"] == "stable"
    (old.path / "open").write_bytes(LARGE)
    upgrade_nodes(c)
    with c.old_kvctl(), c.old_gateway() as gateway:
        assert elastic.run(c, "ring", "status")["phase"] == "stable"
        assert gateway.wait_ready().http("POST", "/kv/open?append", b"+").status == 200

    # The upgrade is refused by name while an old node runs.
    for i in (1, 2):
        c.stop(i)
        c.upgraded.remove(i)
        c.start(i)
        done = kvctl(c, "upgrade", code=1, text=True)
        assert f"node-{i}" in done.stderr and "not upgraded" in done.stderr, done
        refusal = mixed.upgrade(c, node=3)
        assert refusal.status == 409 and f"node-{i} runs version 0.2.0".encode() in refusal.body, refusal
        c.stop(i)
        c.start_upgraded(i)
    eq(mixed.formats(c), [2, 2, 2])

    with c.old_gateway() as gateway:
        gateway.wait_ready()
        kvctl(c, "upgrade")
        eq(mixed.formats(c), [3, 3, 3])
        answer = gateway.http("PUT", "/kv/open", b"lost")
        assert answer.status == 503 and REFUSAL.encode() in answer.body, answer
        soon(lambda: REFUSAL in old.log(), True)
        eq((new.path / "open").read_bytes(), LARGE + b"+")

    (new.path / "blocks").write_bytes(LARGE)
    c.stop(1)
    check_store_is_refused(c, 1)
    assert [old.stop(), new.stop(), *c.stop()] == [0] * 5


@FORMAT_2
def test_old_and_new_nodes_of_a_large_ring_list_keys_and_change_it_together(make_mixed):
    c = make_mixed(n=7, store="memory")
    c.upgraded = {1, 3, 4, 7, 8}
    c.start()
    mixed.wait_format(c, 2)
    values = elastic.fill(c, node=2)
    elastic.run(c, "node", "add", *elastic.join(c, 8, 9))
    elastic.check_placement(c, values)


# --- format 3 ---


@with_programs_of(lambda release: release.format == 3 and not release.has(Quotas))
def test_a_quota_needs_new_nodes_and_then_stops_an_old_mount(make_mixed):
    c = make_mixed()
    c.start()
    old = c.old_mount(options=["timeout=60"])
    assert b"node-1, node-2, node-3" in kvctl(c, "quota", "set", "/", "--keys=1", code=1).stderr
    upgrade_nodes(c)
    old.wait_alive(*c.nodes())
    top = old.path / "limited"
    eq(c.http("PUT", "/kv/limited/implied/large", LARGE).status, 201)
    set_quota(c, "limited", "--bytes=1", "--keys=1")
    for call in (top / "new").mkdir, lambda: (top / "implied/large").write_bytes(LARGE + b"+"):
        eq([e.errno for e in together(call)], [errno.ENOSPC])
    os.rename(top / "implied/large", top / "implied/renamed")
    os.rename(top / "implied", top / "moved")
    assert (top / "moved/renamed").read_bytes() == LARGE
    os.unlink(top / "moved/renamed")
