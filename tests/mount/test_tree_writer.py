"""copy, remove and the restores keep the rules of a mount: for renames, holders, rights, quotas and times."""
import os
import stat
import subprocess

import pytest

from clusters.kvredis import RedisCluster
from clusters.s3 import OpenS3
from clusters.tokens import TokenCluster
from features.backups import tar_of
from features.moves import mover
from features.offsite import keys_of, put, stored
from features.quotas import set_quota, use
from features.trees import asking, refusal
from host.users import ALICE, BOB, acting_as, failure
from features.writebehind import barrier, hold
from kvctl import kvctl, run
from kvtest import soon

pytestmark = pytest.mark.root
TEAM = 61010
FILES = {"a": b"a", "sub/b": b"b", "sub/c": b"c"}


def plant(top):
    (top / "sub").mkdir(parents=True)
    for name, data in FILES.items():
        (top / name).write_bytes(data)
    top.chmod(0o700)


def files(cluster, prefix):
    return {name: data for name, data in stored(cluster, prefix).items() if name and not name.endswith("/")}


@pytest.fixture
def archive(tmp_path):
    return tmp_path / "backup.tar"


def save(cluster, archive):
    kvctl(cluster, "snapshot", "create", "s")
    kvctl(cluster, "backup", archive)


# --- renames ---

def test_remove_spares_what_a_rename_has_saved_since_its_count(cluster, mount):
    plant(mount.path / "scratch/results")
    with mover(cluster) as abandon, asking(cluster, "remove", "scratch") as process:
        abandon("scratch/results", "saved", before="sub/b")
    assert process.returncode == 0
    assert (files(cluster, "saved/"), keys_of(cluster, "scratch")) == (FILES, [])


def test_remove_finds_keys_under_their_new_name_only(cluster, mount):
    plant(mount.path / "cache")
    with mover(cluster) as abandon:
        abandon("cache", "old", before="sub/b")
    assert "there is no directory" in refusal(cluster, "remove", "cache/sub", "--yes")
    assert run(cluster, "remove", "old", "--yes")["keys"] == 5
    assert keys_of(cluster, "cache") + keys_of(cluster, "old") == []


@pytest.mark.parametrize("kind", ["snapshot", "archive"])
def test_a_restore_leaves_a_renamed_directory_its_files(cluster, mount, archive, kind):
    plant(mount.path / "top/d")
    save(cluster, archive)
    (mount.path / "top/d/sub/c").write_text("newer")
    with mover(cluster) as abandon:
        abandon("top/d", "kept", before="sub/b")
    kvctl(cluster, *(["snapshot", "restore", "s"] if kind == "snapshot" else ["restore", archive]), "--prefix=top/d/")
    assert (files(cluster, "top/d/"), files(cluster, "kept/")) == (FILES, {**FILES, "sub/c": b"newer"})


def test_a_restore_does_not_fill_a_directory_that_has_left_since_its_plan(cluster, mount, archive):
    plant(mount.path / "private")
    save(cluster, archive)
    (mount.path / "private/sub/b").unlink()
    with asking(cluster, "snapshot", "restore", "s", "--missing", "--prefix=private/") as process:
        (mount.path / "private").rename(mount.path / "moved")
    assert (process.returncode, keys_of(cluster, "private")) == (1, [])


# --- holders ---

def test_each_restore_recalls_a_delegation(no_quiet_time, cluster, make_mount, archive):
    put(cluster, {"top/db": b"old"})
    save(cluster, archive)
    mount = make_mount("writebehind", "writeback=600")
    for args in ["snapshot", "restore", "s", "--yes"], ["restore", archive, "--overwrite"]:
        (hold(mount, "top") / "db").write_text("new")
        kvctl(cluster, *args)
        barrier(mount.path)
        assert (files(cluster, "top/"), (mount.path / "top/db").read_text()) == ({"db": b"old"}, "old")


def test_no_restore_changes_a_held_tree_and_each_works_beside_one(cluster, make_mount, archive):
    put(cluster, {"top/held/db": b"old", "top/held/log": b"old", "top/free/a": b"a"})
    save(cluster, archive)
    holder = make_mount("exclusive", "subdir=top/held")
    (holder.path / "db").write_text("new")
    soon(lambda: stored(cluster, "top/held/db"), {"": b"new"})
    for args in (["snapshot", "restore", "s"], ["snapshot", "restore", "s", "--prefix=top/held/", "--dry-run"],
                 ["snapshot", "restore", "s", "--into=top/held/back"], ["restore", archive, "--overwrite"],
                 ["restore", archive, "--path=top/held/db"], ["restore", archive, "--into=top/held/back"]):
        assert "an exclusive mount" in refusal(cluster, *args), args
    for args, code in (["snapshot", "restore", "s", "--missing"], 0), (["restore", archive], 5):
        cluster.http("DELETE", "/kv/top/free/a")
        kvctl(cluster, *args, code=code)
        assert files(cluster, "top/") == {"held/db": b"new", "held/log": b"old", "free/a": b"a"}


def test_a_mount_that_comes_before_the_answer_stops_the_whole_plan(cluster, make_mount, archive):
    put(cluster, {"a": b"old", "held/db": b"old"})
    save(cluster, archive)
    put(cluster, {"a": b"new", "held/db": b"new"})
    with asking(cluster, "snapshot", "restore", "s") as process:
        make_mount("exclusive", "subdir=held")
    assert (process.returncode, files(cluster, "")) == (1, {"a": b"new", "held/db": b"new"})


def test_a_token_sees_the_mount_above_its_prefix_and_needs_no_access_there(make_cluster):
    cluster = make_cluster(TokenCluster)
    cluster.start()
    cluster.create("app", "--prefix=team/app/")
    token = f"--token-file={cluster.file('app')}"
    plant((writer := cluster.mount("writer")).path / "team/app/src")
    writer.stop()
    kvctl(cluster, token, "copy", "team/app/src", "team/app/deep/er/copy")
    kvctl(cluster, token, "remove", "team/app/deep", "--yes")
    cluster.mount("holder", ("exclusive", "subdir=team"))
    assert "an exclusive mount" in refusal(cluster, token, "remove", "team/app/src", "--yes")
    assert "an exclusive mount" in kvctl(cluster, token, "restore", "-", code=1,
                                         input=tar_of(("team/app/new", b""))).stderr.decode()


def test_a_token_with_a_nested_prefix_restores_its_own_directory(make_cluster, archive):
    cluster = make_cluster(TokenCluster)
    cluster.start()
    cluster.create("app", "--prefix=team/app/")
    token = f"--token-file={cluster.file('app')}"
    plant(cluster.mount("writer").path / "team/app")
    save(cluster, archive)
    for restore in ["restore", archive], ["snapshot", "restore", "s"], ["snapshot", "restore", "s", "--missing"]:
        kvctl(cluster, token, "remove", "team/app", "--yes")
        assert run(cluster, token, *restore, "--path=team/app")["path"].rstrip("/") == "team/app"
        assert run(cluster, token, "remove", "team/app", "--dry-run")["keys"] == 5
    kvctl(cluster, token, "restore", archive, "--prefix=team/app/", "--overwrite")


# --- rights ---

def can_read(path):
    with acting_as(BOB):
        return failure(path.read_bytes) is None


@pytest.fixture
def shared(cluster, make_mount):
    cluster.dir.chmod(0o755)
    return make_mount("allow_other", "attr_timeout=0").path


def test_new_parents_of_a_copy_keep_out_whom_the_old_ones_do(cluster, shared):
    (shared / "home/alice/docs").mkdir(parents=True)
    for name in "home/alice/docs/tax", "home/notes":
        (shared / name).write_text("text")
    os.chown(shared / "home/alice", ALICE, ALICE)
    (shared / "home/alice").chmod(0o700)
    kvctl(cluster, "copy", "home/alice/docs", "saved/alice/docs")
    assert can_read(shared / "home/notes") and not can_read(shared / "saved/alice/docs/tax")
    with acting_as(ALICE):
        assert (shared / "saved/alice/docs/tax").read_text() == "text"


@pytest.mark.parametrize("kind", ["snapshot", "archive"])
def test_the_saved_root_guards_the_directory_that_it_is_restored_into(cluster, shared, archive, kind):
    restore = ["snapshot", "restore", "s"] if kind == "snapshot" else ["restore", archive]
    (shared / "notes").write_text("text")
    shared.chmod(0o700)
    save(cluster, archive)
    shared.chmod(0o755)
    (shared / "open").mkdir()
    kvctl(cluster, *restore, "--into=new/old")
    assert can_read(shared / "notes") and not can_read(shared / "new/old/notes")
    assert (shared / "new/old/notes").read_text() == "text"
    assert "admits users" in refusal(cluster, *restore, "--into=open")
    assert os.listdir(shared / "open") == [] and stat.S_IMODE(shared.stat().st_mode) == 0o755


@pytest.mark.parametrize("kind", ["snapshot", "archive"])
@pytest.mark.parametrize("path", ["private", "private/sub"])
def test_an_open_directory_cannot_stand_in_for_a_private_one(cluster, shared, archive, kind, path):
    restore = ["snapshot", "restore", "s"] if kind == "snapshot" else ["restore", archive]
    plant(shared / "private")
    save(cluster, archive)
    (shared / "back/private").mkdir(parents=True)
    assert "admits users" in refusal(cluster, *restore, f"--path={path}", "--into=back")
    assert files(cluster, "back/") == {}
    (shared / "back/private").chmod(0o700)
    kvctl(cluster, *restore, "--path=private/sub", "--into=back")
    assert len(files(cluster, "back/")) == 2


def test_a_file_that_has_lost_its_other_name_is_copied(cluster, mount):
    plant(top := mount.path / "top")
    os.link(top / "a", top / "second")
    (top / "second").unlink()
    kvctl(cluster, "copy", "top", "copy")
    assert files(cluster, "copy/") == FILES


def test_new_parents_inherit(cluster, shared, archive):
    (shared / "template").mkdir()
    save(cluster, archive)
    (team := shared / "team").mkdir()
    os.chown(team, 0, TEAM)
    team.chmod(0o2770)
    subprocess.run(["setfacl", "-m", f"d:g:{TEAM}:rwx", team], check=True)
    kvctl(cluster, "copy", "template", "team/copy/q1")
    kvctl(cluster, "snapshot", "restore", "s", "--into=team/snapshot/q1")
    kvctl(cluster, "restore", archive, "--into=team/archive/q1")
    with acting_as(ALICE, [TEAM]):
        for name in "copy", "snapshot", "archive":
            (team / name / "q1").rename(team / name / "first")
            assert (team / name).stat().st_gid == TEAM


# --- expiry, quotas and uploads ---

def test_a_copy_drops_an_expiry_and_a_restore_keeps_it(cluster, archive):
    for key in "inbox/", "inbox/a":
        cluster.http("PUT", f"/kv/{key}?ttl=3600", b"")
    save(cluster, archive)
    kvctl(cluster, "copy", "inbox", "copy/inbox")
    kvctl(cluster, "snapshot", "restore", "s", "--into=snapshot")
    kvctl(cluster, "restore", archive, "--into=archive")
    expiring = [entry["key"] for entry in cluster.http("GET", "/kv").json()["keys"] if "expires" in entry]
    assert expiring == [f"{top}inbox/{name}" for top in ("archive/", "", "snapshot/") for name in ("", "a")]


def test_a_quota_that_fills_after_the_plan_still_limits_it(cluster, archive):
    put(cluster, {f"team/src/{n}": bytes(range(250)) * 4 for n in range(4)})
    save(cluster, archive)
    set_quota(cluster, "team", "--bytes=9000")
    with asking(cluster, "snapshot", "restore", "s", "--into=team/one") as process:
        kvctl(cluster, "copy", "team/src", "team/two")
        put(cluster, {"team/rest": b"x" * 1000})
        for node in cluster.nodes():
            soon(lambda i=node: cluster.http("PUT", "/kv/team/probe", b"x", node=i).status, 507)
    assert (process.returncode, files(cluster, "team/one/")) == (1, {})


def test_a_rollback_may_need_more_room_on_its_way(cluster, archive):
    put(cluster, {"team/a": b"a" * 1000})
    save(cluster, archive)
    cluster.http("DELETE", "/kv/team/a")
    put(cluster, {"team/z": b"z" * 900})
    set_quota(cluster, "team", "--bytes=1000")
    soon(lambda: use(cluster)["team/"], (900, 1))
    kvctl(cluster, "snapshot", "restore", "s")
    assert keys_of(cluster) == ["team/a"]


def test_remove_aborts_unfinished_uploads(make_cluster):
    cluster = make_cluster(OpenS3)
    s3 = cluster.s3()
    s3.store("bucket")
    set_quota(cluster, "bucket", "--bytes=1M")
    s3.store("bucket/big", b"part", uploadId=s3.begin_upload("bucket/big"), partNumber=1)
    for options in ["--dry-run"], ["--yes"]:
        done = run(cluster, "remove", "bucket", *options)
        assert (done["uploads"], done["bytes"]) == (1, 4)
    soon(lambda: use(cluster)["bucket/"], (0, 0))


# --- deletions ---

def test_a_rollback_leaves_what_was_written_after_its_plan(cluster, archive):
    put(cluster, {"d/missing": b"old"})
    save(cluster, archive)
    cluster.http("DELETE", "/kv/d/missing")
    put(cluster, {"d/extra": b"1", "d/shown": b"1"})
    with asking(cluster, "snapshot", "restore", "s") as process:
        put(cluster, {"d/missing": b"new", "d/extra": b"new"})
    assert (process.returncode, files(cluster, "d/")) == (5, {"missing": b"new", "extra": b"new"})


@pytest.mark.parametrize("command", [["remove", "d", "--yes"], ["snapshot", "restore", "s"]])
def test_redis_keeps_nothing_of_what_is_deleted(make_cluster, command):
    cluster = make_cluster(RedisCluster, n=1, rf=1)
    put(cluster, {"other": b""})
    kvctl(cluster, "snapshot", "create", "s")
    value = os.urandom(50_000)  # together they exceed what a node keeps for a cut
    kvctl(cluster, "restore", "-", input=tar_of(*((f"d/{n:04}", value) for n in range(2500))))
    kvctl(cluster, *command)
    assert keys_of(cluster) == ["other"]


# --- times ---

def test_a_directory_gets_the_time_of_a_new_or_removed_entry(cluster, make_mount, archive):
    names = "copy", "deep", "remove", "missing", "into", "archive", "leftover", "rollback"
    writer = make_mount()
    for name in names:
        plant(writer.path / name / "d")
    writer.stop()
    save(cluster, archive)
    writer = make_mount()
    for name in "missing", "archive":
        (writer.path / name / "d/a").unlink()
    (writer.path / "leftover/d/new").touch()
    for name in names:
        os.utime(writer.path / name / "d", (1, 1))
    writer.stop()
    running = make_mount().path
    root_before = running.stat().st_mtime_ns
    assert [(running / name / "d").stat().st_mtime for name in names] == [1] * len(names)

    kvctl(cluster, "copy", "copy/d/sub", "copy/d/new")
    kvctl(cluster, "copy", "deep/d/sub", "deep/d/new/er")
    kvctl(cluster, "remove", "remove/d/sub", "--yes")
    kvctl(cluster, "snapshot", "restore", "s", "--missing", "--prefix=missing/")
    kvctl(cluster, "snapshot", "restore", "s", "--prefix=into/", "--into=into/d/back")
    kvctl(cluster, "restore", archive, "--path=archive/d/a")
    kvctl(cluster, "restore", archive, "--key-prefix=leftover/d/", "--delete")
    kvctl(cluster, "copy", "rollback/d", "top")
    for top in running, make_mount().path:
        soon(lambda top=top: [name for name in names if (top / name / "d").stat().st_mtime == 1], ["rollback"])
        assert (top / "top").stat().st_mtime == 1
    soon(lambda: running.stat().st_mtime_ns > root_before, True)
