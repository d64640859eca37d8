"""kvctl copy and kvctl remove: their results, their refusals, and what an interruption leaves."""
import contextlib
import fcntl
import os
import random
import shutil
import signal
import subprocess

import pytest

from clusters.disks import SmallDiskCluster
from clusters.elastic import replicated
from clusters.tokens import TokenCluster
from features.backups import files_of, tar_of
from features.offsite import keys_of, stored
from features.quotas import set_quota, use
from features.trees import asking, described, fill, refusal
from features.writebehind import hold
from kvctl import KVCTL, kvctl, run
from kvtest import soon, wait_until

MANY = {f"d{n // 100:02}/sub/{n:04}": b"%d" % n for n in range(3000)}


def load(cluster, prefix, files):
    kvctl(cluster, "restore", "-", "--overwrite", f"--into={prefix}", input=tar_of(*files.items()))


def contents(cluster, prefix):
    archive = kvctl(cluster, "backup", "-", "--prefix", prefix).stdout
    return {name.removeprefix(prefix): data for name, data in files_of(archive).items()}


@contextlib.contextmanager
def frozen(cluster, *args, once):
    """Runs the block while kvctl is stopped, from the moment that once() is true."""
    with subprocess.Popen([KVCTL, "--config", cluster.config_path, *args], stdout=subprocess.DEVNULL,
                          stderr=subprocess.PIPE) as process:
        try:
            wait_until(once, 60, "kvctl has begun", interval_s=0.001)
            process.send_signal(signal.SIGSTOP)
            yield process
            process.send_signal(signal.SIGCONT)
            process.errors = process.communicate(timeout=200)[1].decode()
        finally:
            process.kill()


def frozen_copy(cluster):
    return frozen(cluster, "copy", "src", "dst",
                  once=lambda: all(cluster.http("HEAD", f"/kv/dst/d00/sub/000{i}").status == 200 for i in (0, 1)))


# --- copy ---

@pytest.mark.parametrize("n_nodes", [3, 5])
def test_a_copy_is_like_its_source_and_independent(make_cluster, n_nodes):
    cluster = make_cluster(n=n_nodes)
    writer = cluster.mount("writer")
    fill(writer.path / "src")
    os.link(writer.path / "src/small", writer.path / "outside")
    writer.stop()
    planned = run(cluster, "copy", "src", "new/dst", "--dry-run")
    assert not planned["applied"] and keys_of(cluster, "new") == []
    done = run(cluster, "copy", "src", "new/dst")
    assert done["applied"] and (done["keys"], done["bytes"]) == (planned["keys"], planned["bytes"]) == (13, 1098596)
    top = cluster.mount().path
    (top / "outside").unlink()
    before = described(top / "src")
    assert described(top / "new/dst") == before
    for name in "small", "a-link", "sub/large":
        (top / "new/dst" / name).write_text("changed")
    assert described(top / "src") == before


def test_a_copy_shares_blocks(make_cluster):
    def received():
        return cluster.metric(1, "kvfs_http_received_bytes_total")

    cluster = make_cluster(n=3)
    data = random.Random(1).randbytes(16 << 20)
    load(cluster, "src", {"large": data})
    replicated(cluster, "src/large")
    before = received()
    kvctl(cluster, "copy", "src", "dst")
    assert before > len(data) > 16 * (received() - before)
    kvctl(cluster, "remove", "src", "--yes")
    assert (keys_of(cluster), stored(cluster, "dst/")) == (["dst/large"], {"large": data})


def test_a_copy_does_not_share_the_locks_of_its_source(cluster, mount):
    cluster.http("PUT", "/kv/src/a", b"a")
    with open(mount.path / "src/a") as original:
        fcntl.flock(original, fcntl.LOCK_EX)
        kvctl(cluster, "copy", "src", "dst")
        with open(mount.path / "dst/a") as copy:
            fcntl.flock(copy, fcntl.LOCK_EX | fcntl.LOCK_NB)
            assert copy.read() == "a"


def test_a_copy_is_of_one_instant(cluster):
    files = {**MANY, "z-large": random.Random(1).randbytes(1 << 20), "z-small": b"old"}
    load(cluster, "src", files)
    with frozen_copy(cluster) as process:
        assert cluster.http("HEAD", "/kv/dst/z-large").status == 404
        cluster.http("DELETE", "/kv/src/z-large")
        for key in "z-small", "z-new":
            cluster.http("PUT", f"/kv/src/{key}", b"new")
    assert process.returncode == 0, process.errors
    assert contents(cluster, "dst/") == files


@pytest.mark.parametrize("signum", [signal.SIGKILL, signal.SIGTERM])
def test_an_interrupted_copy_looks_unfinished_and_can_be_repeated(cluster, mount, signum):
    (mount.path / "src").mkdir(0o751)
    load(cluster, "src", MANY)
    with frozen_copy(cluster) as process:
        process.send_signal(signum)
    assert process.returncode == (1 if signum == signal.SIGTERM else -signum)
    assert (mount.path / "dst").stat().st_mode & 0o7777 == 0
    assert run(cluster, "snapshot", "list")["snapshots"] == []
    assert "unfinished copy itself" in refusal(cluster, "copy", "dst", "third")
    assert "unfinished copy of another" in refusal(cluster, "copy", "src/d00", "dst")
    cluster.http("DELETE", "/kv/src/d00/sub/0000")
    cluster.http("PUT", "/kv/src/d00/sub/0001", b"new")
    cluster.http("PUT", "/kv/dst/upload", b"new")
    planned = run(cluster, "copy", "src", "dst", "--dry-run")
    assert (planned["replaced"], planned["deleted"]) == (1, 2)
    asked = kvctl(cluster, "copy", "src", "dst", code=2, stdin=subprocess.DEVNULL)
    assert b"    dst/upload\n" in asked.stdout and b"--yes" in asked.stderr and keys_of(cluster, "dst/u")
    kvctl(cluster, "copy", "src", "dst", "--yes")
    assert contents(cluster, "dst/") == contents(cluster, "src/")
    soon(lambda: (mount.path / "dst").stat().st_mode & 0o7777, 0o751)
    assert "exists" in refusal(cluster, "copy", "src", "dst")


@pytest.mark.root
@pytest.mark.parametrize("store, code", [(shutil.copy2, 0), (shutil.copy, 5)], ids=["earlier-attempt", "other-program"])
def test_a_repeated_copy_tells_its_own_late_write_from_anothers(cluster, mount, store, code):
    load(cluster, "src", MANY)
    (mount.path / "src/z-last").write_text("last")
    with frozen_copy(cluster) as process:
        process.kill()
    cluster.http("PUT", "/kv/dst/upload", b"makes it ask")
    with asking(cluster, "copy", "src", "dst") as process:
        store(mount.path / "src/z-last", mount.path / "dst/z-last")
    assert process.returncode == code


@pytest.mark.root
def test_an_unfinished_copy_that_was_adopted_is_left_alone(cluster, mount):
    load(cluster, "src", MANY)
    with frozen_copy(cluster) as process:
        process.kill()
    (mount.path / "dst").chmod(0o755)
    assert "exists" in refusal(cluster, "copy", "src", "dst")


def test_a_copy_that_was_taken_over_fails(cluster):
    load(cluster, "src", MANY)
    with frozen_copy(cluster) as process:
        cluster.http("PUT", "/kv/src/d29/sub/2999", b"new")
        kvctl(cluster, "copy", "src", "dst")
    assert process.returncode == 1
    assert contents(cluster, "dst/") == {**MANY, "d29/sub/2999": b"new"}


def test_copy_refuses_before_it_writes(cluster):
    load(cluster, "src", {"a": b"a" * 1000})
    cluster.http("PUT", "/kv/src/" + "k" * 4000, b"")
    load(cluster, "other", {"file": b""})
    set_quota(cluster, "tight", "--bytes=999")
    set_quota(cluster, "exact", "--bytes=1000", "--keys=2")
    before = keys_of(cluster)
    for source, target, code, text in (
            ("src", "other", 1, "exists"), ("src", "other/file", 1, "is a file"),
            ("src", "other/file/x", 1, "is a file"),
            ("src", "src/in", 2, "into itself"), ("src", "src", 2, "into itself"), ("/", "x", 2, "into itself"),
            ("src", "/", 2, "new directory"), ("src", "/mnt/x", 2, "no kvfs mount"),
            ("src", "a/../b", 2, "new directory"),
            ("none", "x", 1, "no directory"), ("other/file", "x", 1, "no directory"),
            ("src", "t" * 100, 1, "longer than"), ("src", "tight/x", 1, "quota exceeded")):
        for options in [], ["--dry-run"]:
            assert text in refusal(cluster, "copy", source, target, *options, code=code), target
    assert keys_of(cluster) == before
    kvctl(cluster, "copy", "src", "exact/x")
    soon(lambda: use(cluster)["exact/"], (1000, 2))


# --- remove ---

def test_remove_deletes_a_tree_and_nothing_beside_it(cluster, mount):
    fill(mount.path / "d")
    os.link(mount.path / "d/a-link", mount.path / "d-link")
    load(cluster, "d/many", MANY)
    cluster.http("DELETE", "/kv/d/sub/")
    planned = run(cluster, "remove", "d", "--dry-run")
    assert planned["keys"] == len(cluster.http("GET", "/kv?prefix=d/&limit=10000").json()["keys"])
    assert "--yes" in refusal(cluster, "remove", "d", code=2)
    assert "root" in refusal(cluster, "remove", "/", "--yes", code=2)
    assert "no directory" in refusal(cluster, "remove", "d-link", "--yes")
    with asking(cluster, "remove", "d", answer=b"n\n") as process:
        pass
    assert process.returncode == 1 and b"remove d/: %d keys" % planned["keys"] in process.output
    done = run(cluster, "remove", "d", "--yes")
    assert (done["keys"], done["bytes"]) == (planned["keys"], planned["bytes"])
    assert [key for key in keys_of(cluster) if key != ".kvfs-root"] == ["d-link"]
    assert "no directory" in refusal(cluster, "remove", "d", "--dry-run")
    soon(lambda: (os.listdir(mount.path), (mount.path / "d-link").stat().st_nlink), (["d-link"], 1))


def test_remove_counts_a_linked_file_only_with_its_last_name(cluster, mount):
    (mount.path / "d").mkdir()
    for size, names in {1: ["d/plain"], 20: ["d/a", "d/b"], 300: ["d/c", "d/e", "out"], 4000: ["home", "d/f"]}.items():
        (mount.path / names[0]).write_bytes(b"x" * size)
        for name in names[1:]:
            os.link(mount.path / names[0], mount.path / name)
    assert b"keep another 4.2 KiB" in kvctl(cluster, "remove", "d", "--dry-run").stdout
    for option in "--dry-run", "--yes":
        done = run(cluster, "remove", "d", option)
        assert (done["keys"], done["bytes"], done["linked_bytes"]) == (7, 21, 4300)


def test_remove_spares_what_is_written_after_its_count(cluster, mount):
    for name in "changed", "created", "quiet":
        (mount.path / "d" / name).mkdir(0o700, parents=True)
        (mount.path / "d" / name / "a").write_text("old")
    with asking(cluster, "remove", "d") as process:
        for key in "changed/a", "created/b":
            cluster.http("PUT", f"/kv/d/{key}", b"new")
    assert process.returncode == 5
    assert stored(cluster, "d/") == {"changed/a": b"new", "created/b": b"new"}
    soon(lambda: {p.name: p.stat().st_mode & 0o777 for p in (mount.path / "d").glob("c*")},
         {"changed": 0o700, "created": 0o700})
    kvctl(cluster, "remove", "d", "--yes")
    assert "no directory" in refusal(cluster, "remove", "d", "--yes")


def test_an_interrupted_removal_can_be_repeated(cluster, mount):
    (mount.path / "d").mkdir()
    load(cluster, "d", MANY)
    with frozen(cluster, "remove", "d", "--yes",
                once=lambda: cluster.http("HEAD", "/kv/d/d00/sub/0001").status == 404) as process:
        process.kill()
    assert keys_of(cluster, "d")[0] == "d/"
    kvctl(cluster, "remove", "d", "--yes")
    assert keys_of(cluster, "d") == []


@pytest.mark.root
def test_remove_works_on_full_disks(make_cluster):
    cluster = make_cluster(SmallDiskCluster, size=96, n=3)
    writer = cluster.mount()
    (writer.path / "d/sub").mkdir(parents=True)
    writer.stop()
    statuses = (cluster.http("PUT", f"/kv/d/sub/{n}", os.urandom(1 << 20)).status for n in range(200))
    assert next(status for status in statuses if status != 201) == 507
    kvctl(cluster, "remove", "d", "--yes")
    assert keys_of(cluster, "d") == []


# --- both ---

def test_a_minority_may_be_down(cluster):
    load(cluster, "src", {"a": b"a", "sub/b": b"b" * 100_000})
    cluster.kill9(3)
    kvctl(cluster, "copy", "src", "dst")
    kvctl(cluster, "remove", "src", "--yes")
    assert stored(cluster) == {"dst/a": b"a", "dst/sub/b": b"b" * 100_000}


def test_copy_and_remove_include_what_a_write_behind_mount_has_closed(no_quiet_time, cluster, make_mount):
    mount = make_mount("writebehind", "writeback=600")
    (hold(mount, "top/held") / "a").write_bytes(b"a")
    kvctl(cluster, "copy", "top/held", "top/beside")
    (hold(mount, "top/held") / "b").write_bytes(b"b")
    kvctl(cluster, "remove", "top/held", "--yes")
    assert mount.stop() == 0
    assert {name: data for name, data in stored(cluster, "top/").items() if data} == {"beside/a": b"a"}


def test_a_held_tree_is_not_changed(cluster, make_mount):
    load(cluster, "top", {"held/in/a": b"a", "free/a": b"a"})
    holder = make_mount("exclusive", "subdir=top/held")
    for args in (["remove", "top", "--yes"], ["remove", "top/held", "--yes"], ["remove", "top/held/in", "--yes"],
                 ["copy", "top/free", "top/held/new"]):
        assert "an exclusive mount" in refusal(cluster, *args), args
    assert "not stored yet" in refusal(cluster, "copy", "top/held", "top/beside", code=5)
    kvctl(cluster, "remove", "top/free", "--yes")
    assert stored(cluster, "top/") == {"held/in/a": b"a", "beside/in/a": b"a"}
    holder.stop()
    kvctl(cluster, "remove", "top", "--yes")


def test_a_token_stays_within_its_rights(make_cluster):
    cluster = make_cluster(TokenCluster)
    cluster.start()
    cluster.create("team", "--role=read-write", "--prefix=team/")
    cluster.create("reader", "--role=read-only")
    team, reader = (f"--token-file={cluster.file(name)}" for name in ("team", "reader"))
    top = cluster.mount().path
    for name in "team/src/a", "team/linked/a", "other/secret":
        (top / name).parent.mkdir(parents=True)
        (top / name).write_text(name)
    for name in "other/home", "team/linked/b":  # the first link gets the file
        os.link(top / "other/secret", top / name)
    kvctl(cluster, team, "copy", "team/src", "team/dst")
    for token, *args in ([team, "copy", "other", "team/loot"], [team, "copy", "team/src", "other/new"],
                         [team, "copy", "team/linked", "team/loot"], [team, "remove", "other", "--yes"],
                         [reader, "copy", "team/src", "new"], [reader, "remove", "team/src", "--yes"]):
        kvctl(cluster, token, *args, code=4)
    assert run(cluster, team, "remove", "team", "--yes", code=5)["left"] == 1
    assert [key["key"] for key in cluster.call("admin", "GET", "/kv?start_after=a").json()["keys"]] == [
        "other/", "other/home", "other/secret", "team/", "team/linked/", "team/linked/b"]
