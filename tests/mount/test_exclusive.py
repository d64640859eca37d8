"""test_exclusive.py - one exclusive mount holds a tree, and one that has lost it can change nothing."""
import errno
import fcntl
import os
import time

import pytest

from failures import restarts
from kvctl import kvctl
from kvtest import Threads, is_mounted, wait_until
from failures.outages import error_of, opened, outage, proceed, program
from features import wire
from features.quotas import set_quota
from features.standby import LIMIT_S, refusal, stand_by
from clusters.elastic import owners
from clusters.tokens import TokenCluster

LEASE_S = 5
OPTIONS = "hard", f"lock_lease={LEASE_S}"
TRY_LOCK = fcntl.LOCK_EX | fcntl.LOCK_NB


@pytest.fixture
def holder(make_mount):
    return make_mount("exclusive", *OPTIONS)


def trees(mount):
    return {tree["subdir"]: tree["pid"] for tree in mount.locks()["trees"]}


def test_contrary_options_are_refused(cluster):
    for option in "nocto", "ro", "read=one":
        code, message = refusal(cluster, f"exclusive,{option}")
        assert code == 1 and f"exclusive cannot be combined with {option}" in message
    assert "'yes' is not wait" in refusal(cluster, "exclusive=yes")[1]


def test_overlapping_mounts_are_refused_with_the_holders_name(cluster, mount, make_mount):
    for directory in "a/b/c", "a/bb":
        (mount.path / directory).mkdir(parents=True)
    pid = make_mount("exclusive", "subdir=a/b").status()["pid"]
    for options in "exclusive", "exclusive,subdir=a/b", "exclusive,subdir=a/b/c":
        code, message = refusal(cluster, options)
        assert code == 32 and f"process {pid} on " in message and "exclusive mount of /a/b/" in message
    sibling = make_mount("exclusive", "subdir=a/bb")
    assert trees(mount) == {"/a/b/": pid, "/a/bb/": sibling.status()["pid"]}


def test_one_of_several_standbys_gets_the_tree_at_an_unmount(cluster, make_mount, stack):
    first = make_mount("exclusive", "lock_lease=3600", "writeback=600")
    (first.path / "a/b").mkdir(parents=True)
    waiting = [stand_by(cluster, f"standby{i}", options)
               for i, options in enumerate([[], ["subdir=a"], ["subdir=a", "restart"], ["subdir=a/b"]])]
    opened(stack, first.path / "unflushed", "wb").write(b"kept")
    assert first.stop() == 0
    while waiting:
        active, = wait_until(lambda: [m for m in waiting if is_mounted(m.path)], LIMIT_S, "a standby mounts")
        assert cluster.http("GET", "/kv/unflushed").body == b"kept"
        (active.path / "f").write_text("mine")
        waiting.remove(active)
        assert not any(is_mounted(m.path) for m in waiting)
        assert active.stop() == 0


@pytest.mark.parametrize("options", [[], ["restart"]], ids=["standalone", "restart"])
def test_a_standby_stops_cleanly(cluster, holder, options):
    assert stand_by(cluster, "standby", options).stop() == 0
    (holder.path / "f").write_text("still mine")


def test_the_loser_changes_nothing_and_ends(cluster, make_mount, stack):
    old = make_mount("exclusive", "writeback=600", *OPTIONS)
    changes = {"append": "f.write(b'OLD'); os.fsync(f)", "truncate": "f.truncate(0); os.fsync(f)",
               "map": "pages[:3] = b'OLD'; pages.flush()", "unlink": "os.unlink(f.name)",
               "rename": "os.rename(f.name, 'moved')", "unflushed": "f.close()"}
    for name in changes:
        (old.path / name).write_text("old")
    before = {"map": "pages = mmap.mmap(f.fileno(), 3); pages[0]", "unflushed": "f.write(b'OLD')"}
    programs = [program(stack, old, f"f = open('{name}', '{'r+b' if name in before else 'ab'}', 0)\n"
                                    + before.get(name, ""), change) for name, change in changes.items()]
    new = stand_by(cluster, "standby", OPTIONS)
    with old.frozen():
        proceed(*programs[:-1])
        new.wait_mounted(LIMIT_S)
        for name in changes:
            with open(new.path / name, "r+") as file:
                file.write("new")
    assert old.wait_ended(LIMIT_S) == 32
    proceed(programs[-1])
    assert all(p.wait(LIMIT_S) != 0 for p in programs)
    assert error_of(os.mkdir, old.path / "d") == errno.ENOTCONN
    assert "tree-lost" in old.log() and "key=unflushed" in old.log()
    assert {path.name: path.read_text() for path in new.path.iterdir()} == dict.fromkeys(changes, "new")


def test_the_successor_finds_everything_although_a_node_died_too(cluster, holder, stack):
    (holder.path / "d").mkdir()
    for i in range(50):
        (holder.path / f"d/{i}").write_text(str(i))
    os.link(holder.path / "d/0", holder.path / "link")
    kvctl(cluster, "snapshot", "create", "before")
    program(stack, holder, "f = open('d/1'); fcntl.flock(f, fcntl.LOCK_EX)", "")
    with cluster.mount("bystander") as bystander, open(bystander.path / "d/1") as file:
        assert error_of(fcntl.flock, file, TRY_LOCK) == errno.EAGAIN  # now the lock is published
    new = stand_by(cluster, "standby", OPTIONS)
    cluster.kill9(1)
    holder.kill9()
    new.wait_mounted(LIMIT_S)
    fcntl.flock(opened(stack, new.path / "d/1"), TRY_LOCK)
    assert (new.path / "link").stat().st_nlink == 2
    (new.path / "d").rename(new.path / "e")
    (new.path / "link").write_text("changed")
    cluster.start(1)
    assert {p.name: p.read_text() for p in (new.path / "e").iterdir()} == {
        **{str(i): str(i) for i in range(50)}, "0": "changed"}
    assert cluster.http("GET", "/kv/link?snapshot=before").body == b"0"


def test_a_name_is_stored_before_the_next_call(cluster, make_mount, stack):
    opened(stack, make_mount("exclusive", "writeback=600").path / "log", "ab")
    assert cluster.http("GET", "/kv/log").status == 200


def test_a_full_quota_does_not_prevent_a_takeover(cluster, holder):
    (holder.path / "f").write_text("full")
    set_quota(cluster, "/", "--bytes=1", "--keys=1")
    new = stand_by(cluster, "standby", OPTIONS)
    cluster.kill9(1)
    holder.kill9()
    new.wait_mounted(LIMIT_S)
    assert (new.path / "f").read_text() == "full"
    wait_until(lambda: error_of(os.mkdir, new.path / str(time.time_ns())) == errno.EDQUOT, LIMIT_S, "the quota holds")


def test_a_snapshot_restore_names_the_holder(cluster, holder):
    kvctl(cluster, "snapshot", "create", "before")
    (holder.path / "later").touch()
    refusal = kvctl(cluster, "snapshot", "restore", "before", "--key-prefix=lat", "--dry-run", text=True, code=1).stderr
    assert f"an exclusive mount on {os.uname().nodename} holds /;" in refusal


def test_an_outage_causes_no_failover(cluster, holder):
    standby = stand_by(cluster, "standby", OPTIONS)
    with outage(cluster):
        writer = Threads(1, lambda _: (holder.path / "f").write_text("waited"))
        time.sleep(2 * LEASE_S)
    writer.join()
    assert trees(holder) == {"/": holder.status()["pid"]} and not is_mounted(standby.path)
    holder.stop()
    standby.wait_mounted(LIMIT_S)
    assert (standby.path / "f").read_text() == "waited"


def test_a_reload_keeps_the_tree_and_a_crash_ends_the_mount(cluster, make_mount, stack):
    old = make_mount("exclusive", "restart", *OPTIONS)
    new = stand_by(cluster, "standby", OPTIONS)
    file = opened(stack, old.path / "f", "ab")
    for _ in range(3):
        restarts.reload(old)
        fcntl.flock(file, TRY_LOCK)
        file.write(b"x")
        os.fsync(file)
    assert not is_mounted(new.path)
    assert not restarts.crash(old) and old.wait_ended(LIMIT_S) == 32
    new.wait_mounted(LIMIT_S)
    fcntl.flock(opened(stack, new.path / "f"), TRY_LOCK)
    assert (new.path / "f").read_text() == "xxx"


@pytest.mark.parametrize("reloads", [False, True], ids=["remounted", "reloaded"])
def test_a_successor_seals_again_after_a_clean_handover(cluster, make_mount, reloads):
    mount = make_mount("exclusive", "restart", *OPTIONS)
    ring = int(cluster.http("GET", "/status").json()["ring"]["fingerprint"], 16)
    keys = "used", "unused"

    def send_to_all(kind, counter, **fields):
        for key in keys:
            for node in owners(cluster, key):
                message = wire.message(ring, kind, key.encode(), counter=counter, **fields)
                assert cluster.http("POST", "/replica", message, node=node).status == 200

    for key in keys:
        cluster.http("PUT", f"/kv/{key}", b"old")
    assert (mount.path / "used").read_bytes() == b"old"
    promised = int((time.time() + 10) * 1e6)  # above the ballot of that seal
    send_to_all("PREPARE", promised)
    if reloads:
        restarts.reload(mount)
    else:
        mount.stop()
        mount = make_mount("exclusive", *OPTIONS)
    assert (mount.path / "used").read_bytes() == b"old"
    send_to_all("ACCEPT", promised, value=b"late")
    assert [cluster.http("GET", f"/kv/{key}").body for key in keys] == [b"old", b"late"]


def test_only_a_token_that_may_write_the_tree_can_take_it(make_cluster):
    cluster = make_cluster(TokenCluster)
    cluster.start()
    cluster.call("admin", "PUT", "/kv/a/b/f", b"")
    cluster.create("team", "--prefix", "a/b/")
    cluster.create("reader", "--role", "read-only")
    team = ["exclusive", "subdir=a/b", f"token_file={cluster.file('team')}", *OPTIONS]
    assert "may only read" in refusal(cluster, f"exclusive,token_file={cluster.file('reader')}")[1]
    cluster.mount("whole", ["exclusive", *OPTIONS]).kill9()
    assert "which has expired" in refusal(cluster, ",".join(team))[1]
    assert cluster.mount("whole", ["exclusive"]).stop() == 0
    cluster.mount("team", team).kill9()
    assert list(trees(cluster.mount("team", team))) == ["/a/b/"]
