"""test_expiry_rules.py - what kvctl expire deletes and spares, while the nodes' clocks go ahead by days."""
import os
import shlex
import time

import pytest

from clusters.clocks import ClockedCluster
from clusters.keys import list_keys
from kvctl import backup, kvctl, restore, run
from kvtest import mount_metric, soon, wait_until

DAY = 86400


@pytest.fixture
def cluster(make_cluster):
    """Its clocks are at noon UTC, so that no test crosses midnight."""
    made = make_cluster(ClockedCluster, args=["--clock-wait", "1"])
    set_clocks(made, (DAY // 2 - time.time()) % DAY)
    made.start()
    return made


def set_clocks(cluster, seconds):
    for i in cluster.nodes():
        cluster.clocks.set(cluster.clock_of(i), seconds)


def pass_days(cluster, days):
    """A rule must exist: the first scan waits for --clock-wait, within which a jump would be NTP's."""
    cluster.wait("lifecycle")
    set_clocks(cluster, cluster.clocks.off["node-1"] + days * DAY)
    wait_until(lambda: all(abs(cluster.status(i)["clock_skew_s"]) < 60 for i in cluster.procs), 30, "clocks agree")
    cluster.wait("lifecycle")


def put(cluster, *keys):
    for key in keys:
        assert cluster.http("PUT", f"/kv/{key}", key.encode()).status in (200, 201)


def files(cluster):
    return [key for key in list_keys(cluster, "prefix=") if not key.endswith("/")]


def said(cluster, *words, code=0):
    done = kvctl(cluster, *words, code=code, text=True)
    return done.stdout + done.stderr


def test_files_go_at_the_first_midnight_after_their_age_and_can_be_brought_back(cluster):
    put(cluster, "ci/old", "ci/deep/old", "ci/again", "ci/short/old", "ci-not/old")
    assert "has 4 files, of which 0" in said(cluster, "expire", "set", "ci", "3d")
    kvctl(cluster, "expire", "set", "ci/short/", "1d")
    pass_days(cluster, 1.4)
    assert len(files(cluster)) == 5
    pass_days(cluster, 0.2)
    assert "ci/short/old" not in files(cluster)
    put(cluster, "ci/again")
    pass_days(cluster, 1.8)
    assert len(files(cluster)) == 4
    pass_days(cluster, 0.2)
    assert files(cluster) == ["ci-not/old", "ci/again"]

    shown = said(cluster, "deletions")
    assert "(expiry of ci/)" in shown, shown
    kvctl(cluster, "undo", "ci", "--client", "(expiry of ci/)", "--yes")
    cluster.wait("lifecycle")
    assert cluster.http("GET", "/kv/ci/deep/old").body == b"ci/deep/old" and len(files(cluster)) == 4


def test_the_scan_needs_no_request_and_goes_on_without_any_one_node(cluster):
    put(cluster, "ci/0")
    kvctl(cluster, "expire", "set", "ci", "1d")
    cluster.wait("lifecycle")
    set_clocks(cluster, cluster.clocks.off["node-1"] + 2 * DAY)
    soon(lambda: files(cluster), [])
    for i in cluster.nodes():
        others = [other for other in cluster.nodes() if other != i]
        assert cluster.http("PUT", f"/kv/ci/{i}", b"", node=min(cluster.procs)).status == 201
        cluster.stop()
        set_clocks(cluster, cluster.clocks.off["node-1"] + 2 * DAY)
        cluster.start(*others)
        soon(lambda node=others[0]: list_keys(cluster, "prefix=ci/", node=node), [])


def test_setting_a_rule_counts_what_is_due_and_needs_consent(cluster):
    put(cluster, "other/x", *(f"ci/{n}" for n in range(1100)))
    kvctl(cluster, "expire", "set", "other", "100d")
    pass_days(cluster, 10)
    put(cluster, "ci/0")
    assert "1,100 files, of which 1,099" in said(cluster, "expire", "set", "ci", "5d", code=2)
    assert run(cluster, "expire", "set", "ci", "5d", "--dry-run")["due"] == 1099
    cluster.wait("lifecycle")
    assert [rule["prefix"] for rule in run(cluster, "expire", "list")["rules"]] == ["other/"]
    kvctl(cluster, "expire", "set", "ci", "5d", "--yes")
    soon(lambda: files(cluster), ["ci/0", "other/x"])
    kvctl(cluster, "expire", "remove", "ci")
    pass_days(cluster, 10)
    assert files(cluster) == ["ci/0", "other/x"]


def test_a_scan_with_nothing_due_sends_no_message_for_each_file(cluster):
    def sent():
        return sum(cluster.metric(i, "kvfs_peer_requests_total") for i in cluster.nodes())

    n_files = 1100
    put(cluster, *(f"ci/{n % 100}/{n}" for n in range(n_files)))
    kvctl(cluster, "expire", "set", "ci", "30d")
    cluster.wait("repaired")
    cluster.wait("lifecycle")
    before = sent()
    cluster.wait("lifecycle")
    assert 0 < sent() - before < n_files / 10


def test_what_would_not_mean_what_it_says_is_refused(cluster):
    put(cluster, "ci/a/file")
    kvctl(cluster, "expire", "set", "ci", "7d")
    for words, code, cause in [("set / 1d", 2, "whole cluster"), ("set ci 36h", 2, "whole days"),
                               ("set ci 0d", 2, "whole days"), ("set ci 30", 2, "AGE"),
                               ("set cj 1d", 1, "no directory"), ("set ci/a/file 1d", 1, "is a file"),
                               ("set ci/a 30d", 1, "shorter age wins"), ("remove ci/a", 1, "no rule for ci/a/")]:
        assert cause in said(cluster, "expire", *shlex.split(words), code=code), words
    assert "trash" not in said(cluster, "expire", "set", "ci/a", "1d")
    assert "rule of ci/ still deletes" in said(cluster, "expire", "remove", "ci/a")
    kvctl(cluster, "trash", "exclude", "ci/a")
    assert "trash excludes ci/a/" in said(cluster, "expire", "set", "ci", "8d")
    kvctl(cluster, "trash", "off")
    assert "trash is off" in said(cluster, "expire", "set", "ci", "9d")


def test_old_files_that_arrive_get_their_full_age_and_directories_stay(cluster, make_mount):
    mount = make_mount()
    for name in "ci/private", "home/moved", "home/linked":
        (mount.path / name).mkdir(0o700, parents=True)
        (mount.path / name / "file").write_text(name)
    (mount.path / "home/single").write_text("single")
    os.link(mount.path / "home/linked/file", mount.path / "home/moved/link")
    os.symlink("../home/linked", mount.path / "ci/symlink")
    kvctl(cluster, "expire", "set", mount.path / "ci", "3d")
    pass_days(cluster, 2)
    mount = make_mount()  # it knows the new date
    os.rename(mount.path / "home/moved", mount.path / "ci/moved")
    os.rename(mount.path / "home/single", mount.path / "ci/single")
    (mount.path / "ci/copied").write_text("cp -p")
    os.utime(mount.path / "ci/copied", (1, 1))
    before = (mount.path / "ci/private").stat()

    pass_days(cluster, 2)
    assert files(cluster) == ["ci/copied", "ci/moved/file", "ci/moved/link", "ci/single", "home/linked/file"]
    soon(lambda: (mount.path / "ci/private").stat().st_mtime > before.st_mtime, True)
    assert (mount.path / "ci/private").stat().st_mode == before.st_mode
    pass_days(cluster, 2)
    assert files(cluster) == ["home/linked/file"]
    soon(lambda: (mount.path / "home/linked/file").stat().st_nlink, 1)


def test_all_names_of_a_file_go_in_one_scan_also_from_several_pages(cluster, mount):
    put(cluster, *(f"ci/m/{n}" for n in range(1000)))
    (mount.path / "ci/b").write_text("linked")
    for name in "a", "c", "d", "y", "z":
        os.link(mount.path / "ci/b", mount.path / "ci" / name)
    os.link(mount.path / "ci/b", mount.path / "outside")
    kvctl(cluster, "expire", "set", "ci", "2d")
    pass_days(cluster, 3)
    assert files(cluster) == ["outside"]
    assert cluster.http("GET", "/kv/outside").body == b"linked"


def test_a_database_and_its_logs_expire_only_together(cluster):
    apart = [f"ci/far-{n}" for n in range(1000)]  # between far and far-wal
    together = ["ci/db", "ci/db-shm", "ci/db-wal", "ci/far", "ci/far-wal", "ci/hot", "ci/hot-journal"]
    put(cluster, *apart, *together, "ci/idle", "ci/idle-wal", "ci/orphan-wal")
    kvctl(cluster, "expire", "set", "ci", "3d")
    pass_days(cluster, 2)
    put(cluster, "ci/db-wal", "ci/far-wal", "ci/hot")
    pass_days(cluster, 2)
    assert files(cluster) == together
    pass_days(cluster, 2)
    assert files(cluster) == []


@pytest.mark.usefixtures("no_quiet_time")
def test_a_write_behind_mount_keeps_what_it_has_just_written(cluster, make_mount):
    ci = make_mount("writebehind").path / "ci"
    ci.mkdir()
    for name in "old", "rewritten":
        (ci / name).write_text("old")
    kvctl(cluster, "expire", "set", "ci", "100d")
    pass_days(cluster, 5)
    wait_until(lambda: mount_metric(ci.parent, "kvfs_clock_skew_seconds") < -4 * DAY, 30, "the mount knows the date")
    (ci / "rewritten").write_text("new")
    kvctl(cluster, "expire", "set", "ci", "3d", "--yes")
    cluster.wait("lifecycle")
    soon(lambda: os.listdir(ci), ["rewritten"])
    assert (ci / "rewritten").read_text() == "new"


def test_the_tree_of_an_exclusive_mount_is_skipped_and_named(cluster, make_mount):
    put(cluster, "ci/a", "ci/db/file", "ci/z")
    holder = make_mount("exclusive", "subdir=ci/db")
    assert "an exclusive mount" in said(cluster, "expire", "set", "ci", "1d")
    pass_days(cluster, 2)
    assert files(cluster) == ["ci/db/file"] and "holds /ci/db/" in said(cluster, "expire", "list")
    assert any("expiry-skipped prefix=" in cluster.log(i) for i in cluster.nodes())
    holder.stop()
    cluster.wait("lifecycle")
    assert files(cluster) == []


def test_a_full_backup_keeps_the_rules_but_replaces_none(cluster, make_cluster):
    put(cluster, "ci/a")
    kvctl(cluster, "expire", "set", "ci", "30d")
    archive, target = backup(cluster), make_cluster()
    assert b"Restored the expiry rules" in restore(target, archive).stdout
    assert run(target, "expire", "list") == run(cluster, "expire", "list")
    kvctl(target, "expire", "remove", "ci")
    assert b"left out the expiry rule ci/ 30d" in restore(target, archive, code=None).stderr
    assert run(target, "expire", "list") == {"rules": []}
