"""test_file_times.py - backups and builds can tell by a file's times that it has changed."""
import contextlib
import os
import sqlite3
import subprocess
import time

import pytest

from clusters.clocks import WallClocks
from clusters.elastic import replicated
from clusters.s3 import OpenS3
from host.files import times
from features.writebehind import workplace
from kvtest import Mount, need_fuse, wait_until

HOUR = 3600
WRITEBACK_S = 0.1
SET_NS = 10 ** 18
WITHOUT_FEED = ["attr_timeout=0"]


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(OpenS3)


@pytest.fixture
def skewed(cluster):
    """skewed(seconds, *options) returns the path of a mount whose clock is ahead by so much."""
    def make(seconds, *options):
        clocks = WallClocks(cluster.dir)
        clocks.set("skewed", seconds)
        made = Mount(cluster.config_path, cluster.dir / "skewed", list(options), prefix=clocks.prefix("skewed"))
        cluster.mounts.append(made)
        return made.path

    need_fuse()
    return make


def stored_times(path):
    """Unlike stat, an open asks the cluster."""
    with open(path, "rb") as f:
        return times(f.fileno())


def idle():
    time.sleep(2 * WRITEBACK_S)


def test_a_database_update_from_a_slow_clock_advances_the_ctime(mount, skewed):
    def execute(directory, script):
        with contextlib.closing(sqlite3.connect(directory / "db")) as db:
            db.executescript(script)

    execute(mount.path, "create table t(x); insert into t values('old')")
    before = stored_times(mount.path / "db")[1]
    execute(skewed(-HOUR), "update t set x = 'new'")
    assert stored_times(mount.path / "db")[1] > before


@pytest.mark.parametrize("options", [[], ["exclusive"], ["writebehind"], WITHOUT_FEED], ids=str)
@pytest.mark.parametrize("skew", [0, -HOUR])
@pytest.mark.parametrize("dirty", [False, True])
@pytest.mark.usefixtures("no_quiet_time")
def test_each_change_advances_the_ctime_and_a_flush_keeps_it(cluster, mount, skewed, options, skew, dirty):
    there = workplace(mount, "d")
    (there / "f").write_text("old contents")
    (there / "other").touch()
    here = skewed(skew, "writeback=60", *options) / "d"
    with open(here / "f", "r+b", 0) as f, open(here / "f", "ab", 0) as log:
        fd = f.fileno()
        for what, name, change in [
            ("write", "f", lambda: f.write(b"new")),
            ("append", "f", lambda: log.write(b"line")),
            ("shorten", "f", lambda: f.truncate(5)),
            ("empty", "f", lambda: f.truncate(0)),
            ("allocate", "f", lambda: os.posix_fallocate(fd, 0, 100)),
            ("truncate by name", "f", lambda: os.truncate(here / "f", 3)),
            ("chmod", "f", lambda: os.chmod(fd, 0o600)),
            ("chown", "f", lambda: os.chown(fd, os.getuid(), os.getgid())),
            ("utimens", "f", lambda: os.utime(fd, ns=(SET_NS, SET_NS))),
            ("setxattr", "f", lambda: os.setxattr(fd, "user.a", b"1")),
            ("removexattr", "f", lambda: os.removexattr(fd, "user.a")),
            ("rename", "g", lambda: os.rename(here / "f", here / "g")),
            ("link", "g", lambda: os.link(here / "g", here / "h")),
            ("second link", "g", lambda: os.link(here / "g", here / "i")),
            ("rename of a link", "g", lambda: os.rename(here / "i", here / "j")),
            ("unlink", "g", lambda: os.unlink(here / "j")),
            ("rename over a link", "g", lambda: os.rename(here / "other", here / "h")),
        ]:
            workplace(cluster.mounts[-1], "d")
            for offset in range(3 * dirty):
                os.pwrite(fd, b"x", offset)
            before = times(fd)
            change()
            shown = times(fd)
            assert shown[1] > before[1], what
            os.fsync(fd)
            assert times(fd) == stored_times(there / name) == shown, what


@pytest.mark.parametrize("replaces", [False, True])
def test_losing_a_name_advances_the_ctime_of_unflushed_writes_from_a_fast_clock(skewed, replaces):
    here = skewed(HOUR, "writeback=60")
    (here / "other").touch()
    with open(here / "f", "wb", 0) as f:
        os.link(here / "f", here / "g")
        f.write(b"unflushed")
        before = times(f.fileno())
        if replaces:
            os.rename(here / "other", here / "g")
        else:
            os.unlink(here / "g")
        assert times(f.fileno())[1] > before[1]


@pytest.mark.parametrize("lead", [0.5, HOUR])
def test_a_ctime_from_a_fast_clock_advances_or_returns_to_the_present(cluster, mount, skewed, lead):
    ahead = skewed(lead)
    cluster.http("PUT", "/kv/b/source", b"copied")
    for what, name, change in [
        ("PUT", "b/f", lambda: cluster.http("PUT", "/kv/b/f", b"new")),
        ("append", "b/f", lambda: cluster.http("POST", "/kv/b/f?append", b"new")),
        ("copy", "b/f", lambda: cluster.http("POST", "/kv/b/f?copy_from=b/source")),
        ("PutObject", "b/f", lambda: cluster.s3().put("b/f", b"new")),
        ("write", "b/f", lambda: (mount.path / "b/f").write_text("new")),
        ("chmod", "b/f", lambda: (mount.path / "b/f").chmod(0o600)),
        ("move", "b/g", lambda: cluster.http("POST", "/kv/b/g?move_from=b/f")),
    ]:
        wait_until((ahead / "b").exists, 30, "the directory shows")
        (ahead / "b/f").write_text("old")
        before, begun = stored_times(ahead / "b/f")[1], time.time()
        change()
        after = stored_times(mount.path / name)[1]
        if lead == HOUR:
            assert begun - 60 < after / 1e9 < time.time() + 60, what
        else:
            assert after > before, what


@pytest.mark.parametrize("options", [[], ["exclusive"]], ids=str)
def test_an_idle_overwrite_is_dated_when_it_appears(mount, make_mount, options):
    here = make_mount(f"writeback={WRITEBACK_S}", *options).path
    (here / "data").write_text("old")
    with open(here / "data", "wb", 0) as job:
        job.write(b"new")
        idle()
        assert (mount.path / "data").read_text() == "old"
        last_backup_ns = time.time_ns()
        assert max(times(job.fileno())) < last_backup_ns
        os.fsync(job.fileno())
        assert times(job.fileno()) == stored_times(mount.path / "data")
    assert min(stored_times(mount.path / "data")) > last_backup_ns


def test_an_incremental_tar_saves_the_output_of_a_job_that_ran_during_the_last_one(mount, make_mount, tmp_path):
    def nightly():
        idle()
        stored_times(mount.path / "data")
        archive = subprocess.check_output(["tar", "-C", mount.path, "-g", tmp_path / "state", "-c", "data"])
        subprocess.run(["tar", "-C", tmp_path, "-x"], input=archive, check=True)
        return (tmp_path / "data").read_text()

    here = make_mount(f"writeback={WRITEBACK_S}").path
    (here / "data").write_text("old\n")
    with subprocess.Popen(["bash", "-c", "{ echo new; read -r; } >data"], cwd=here, stdin=subprocess.PIPE):
        wait_until(lambda: (here / "data").read_text() == "new\n", 30, "the job has written")
        assert nightly() == "old\n"
    assert nightly() == "new\n"


@pytest.mark.parametrize("writes_again", [False, True])
def test_times_that_are_set_wait_for_the_overwrite(cluster, mount, make_mount, writes_again):
    cluster.http("PUT", "/kv/data", b"old")
    here = make_mount(f"writeback={WRITEBACK_S}").path
    old = stored_times(mount.path / "data")
    with open(here / "data", "wb", 0) as copy:
        copy.write(b"new")
        os.utime(copy.fileno(), ns=(SET_NS, SET_NS))
        assert times(copy.fileno())[0] == SET_NS
        assert stored_times(mount.path / "data") == old
        if writes_again:
            copy.write(b"er")
        idle()
        closed_ns = time.time_ns()
    mtime_ns, ctime_ns = stored_times(mount.path / "data")
    assert ctime_ns > closed_ns
    assert mtime_ns == (ctime_ns if writes_again else SET_NS)
    assert (mount.path / "data").stat().st_atime_ns == SET_NS


NAME_CHANGES = {
    "upload": ("PUT", "/kv/box/new", b"x"),
    "upload into a new directory": ("PUT", "/kv/box/sub/new", b"x"),
    "deletion": ("DELETE", "/kv/box/old"),
    "move away": ("POST", "/kv/other/moved?move_from=box/old"),
    "move here": ("POST", "/kv/box/moved?move_from=other/old"),
}


@pytest.fixture
def boxes(cluster, make_mount):
    """Two directories with a file each, and old times."""
    top = make_mount().path
    for name in ("box", "other"):
        (top / name).mkdir()
        (top / name / "old").write_text("old")
        os.utime(top / name, ns=(SET_NS, SET_NS))
    return top


def await_feed(cluster, top):
    """Returns once the mount follows the feed, and has heard of earlier changes."""
    def has_heard():
        cluster.http("PUT", f"/kv/other/{time.time_ns()}", b"")
        return times(top / "other") != before

    before = times(top / "other")
    wait_until(has_heard, 30, "an upload advances the directory's times")


@pytest.mark.parametrize("options", [[], ["writebehind"]], ids=str)
@pytest.mark.parametrize("change", NAME_CHANGES)
def test_http_advances_the_times_of_a_directory_but_keeps_its_etag(cluster, boxes, make_mount, change, options):
    top = make_mount(*options).path
    await_feed(cluster, top)
    etag = cluster.http("HEAD", "/kv/box/").headers["ETag"]
    assert times(top / "box")[0] == SET_NS
    begun_ns = time.time_ns()
    assert cluster.http(*NAME_CHANGES[change]).status < 300
    wait_until(lambda: min(times(top / "box")) > begun_ns, 30, "the times have advanced")
    assert cluster.http("HEAD", "/kv/box/").headers["ETag"] == etag


def test_an_overwrite_leaves_the_times_of_its_directory_alone(cluster, boxes):
    assert replicated(cluster, "box/old") == [b"old"]
    assert cluster.http("PUT", "/kv/box/old", b"new").status < 300
    await_feed(cluster, boxes)
    assert times(boxes / "box")[0] == SET_NS


def test_an_uploads_time_survives_chmod_and_yields_to_utimens(cluster, boxes, mount):
    await_feed(cluster, boxes)
    (boxes / "other").chmod(0o700)
    assert times(boxes / "other")[0] > SET_NS
    os.utime(mount.path / "other", ns=(1, 1))
    wait_until(lambda: times(boxes / "other")[0] == 1, 30, "the mtime is as set")
