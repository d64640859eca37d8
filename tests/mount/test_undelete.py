"""snapshot restore --missing, and --into for snapshots and archives: they leave all that exists alone."""
import json
import os
import shutil
import subprocess

import pytest

from clusters.keys import delete, put_each
from clusters.tokens import TokenCluster
from features.backups import tar_of
from features.offsite import keys_of, stored
from features.trees import asking, described, fill
from kvctl import kvctl
from kvtest import soon


def restore(cluster, *options, code=0):
    return json.loads(kvctl(cluster, "--json", "snapshot", "restore", "s", *options, code=code).stdout)


def versions(cluster):
    return {key: cluster.http("HEAD", f"/kv/{key}").headers["ETag"] for key in keys_of(cluster)}


def test_missing_brings_back_a_tree_and_keeps_newer_work(cluster, mount, make_mount):
    team = mount.path / "team"
    fill(team / "gone")
    for name in "edited", "same":
        (team / name).write_text("old")
    before = described(team / "gone")
    kvctl(cluster, "snapshot", "create", "s")
    shutil.rmtree(team / "gone")
    for name in "edited", "new":
        (team / name).write_text("newer")
    team.chmod(0o750)
    mount.stop()
    untouched = versions(cluster)
    assert restore(cluster, "--missing", "--dry-run")["created"] == len(before)
    assert versions(cluster) == untouched
    done = restore(cluster, "--missing", "--prefix=team/")
    assert done == {"created": len(before), "unchanged": 1, "kept": 2, "replaced": 0, "deleted": 0, "applied": True,
                    "path": "team/"}
    del untouched["team/"]  # it gets the time of its new entry
    assert untouched.items() <= versions(cluster).items()
    assert described(make_mount().path / "team/gone") == before
    assert b"Nothing is missing" in kvctl(cluster, "snapshot", "restore", "s", "--missing").stdout


def test_missing_links_a_name_only_to_an_unchanged_file(cluster, mount):
    for name in "same", "edited":
        (mount.path / name).write_text("old")
        os.link(mount.path / name, mount.path / f"{name}-link")
    kvctl(cluster, "snapshot", "create", "s")
    delete(cluster, "same-link", "edited-link")
    (mount.path / "edited").write_text("newer")
    restore(cluster, "--missing")
    soon(lambda: {p.name: (p.read_text(), p.stat().st_nlink) for p in mount.path.glob("[se]*")},
         {"same": ("old", 2), "same-link": ("old", 2), "edited": ("newer", 1), "edited-link": ("old", 1)})


def test_missing_hides_nothing_that_the_snapshot_did_not(cluster):
    put_each(cluster, "was-file", "was-dir/a", "both", "both/a", "pair", "pair/a", "plain")
    kvctl(cluster, "snapshot", "create", "s")
    delete(cluster, "was-file", "was-dir/a", "both", "pair/a", "plain")
    put_each(cluster, "was-file/a", "was-dir")
    done = restore(cluster, "--missing", code=1)
    assert (done["created"], done["refused"]) == (3, 2)
    assert keys_of(cluster) == ["both", "both/a", "pair", "pair/a", "plain", "was-dir", "was-file/a"]


def test_missing_keeps_what_is_created_while_it_asks(cluster, mount):
    (mount.path / "a").write_text("old")
    os.link(mount.path / "a", mount.path / "b")
    kvctl(cluster, "snapshot", "create", "s")
    delete(cluster, "a", "b")
    with asking(cluster, "snapshot", "restore", "s", "--missing") as process:
        put_each(cluster, "a", value=b"newer")
    assert process.returncode == 0
    assert (stored(cluster)["a"], stored(cluster)["b"]) == (b"newer", b"old")


def test_missing_revives_a_directory_that_http_has_deleted(cluster, mount):
    (mount.path / "d").mkdir(0o700)
    (mount.path / "d/a").write_text("old")
    kvctl(cluster, "snapshot", "create", "s")
    delete(cluster, "d/")
    assert restore(cluster, "--missing", "--prefix=d/")["created"] == 1
    assert keys_of(cluster, "d") == ["d/", "d/a"]


@pytest.fixture(name="save", params=["archive", "snapshot"])
def saver(request, cluster, tmp_path):
    """save() makes a backup, and returns a function that restores it."""
    def save():
        if request.param == "archive":
            kvctl(cluster, "backup", tmp_path / "all.tar")
            return lambda *options, code=0: kvctl(cluster, "restore", tmp_path / "all.tar", *options, code=code)
        kvctl(cluster, "snapshot", "create", "s")
        return lambda *options, code=0: kvctl(cluster, "snapshot", "restore", "s", *options, code=code)
    return save


def test_into_restores_beside_the_original(cluster, mount, make_mount, save):
    fill(mount.path / "team/data")
    (mount.path / "team").chmod(0o710)
    (mount.path / "team/data-old").write_text("old")
    before = described(mount.path / "team/data")
    run = save()
    (mount.path / "team/data/small").write_text("newer")
    now = described(mount.path / "team/data")
    run("--path=team/data", "--into=back")
    run("--into=all/")
    seen = make_mount().path
    assert described(seen / "back/team/data") == described(seen / "all/team/data") == before
    assert described(seen / "team/data") == now
    assert (os.listdir(seen / "back/team"), os.listdir(seen / "all")) == (["data"], ["team"])
    assert (seen / "back/team").stat().st_mode & 0o777 == 0o710


def test_into_skips_existing_keys_and_refuses_bad_places(cluster, save):
    put_each(cluster, "d/a", "d/b", "k" * 4090)
    run = save()
    put_each(cluster, "back/d/a", "back/d/extra", "file", value=b"newer")
    assert b"existing keys skipped" in run("--prefix=d/", "--into=back", code=5).stderr
    assert stored(cluster, "back/d/") == {"a": b"newer", "b": b"old", "extra": b"newer"}
    assert b"'file' is a file" in run("--prefix=d/", "--into=file", code=1).stderr
    assert b"on no kvfs mount" in run("--into=/back", code=2).stderr
    assert b"long" in run("--key-prefix=k", "--into=too-deep", code=1).stderr
    assert keys_of(cluster, "file/") + keys_of(cluster, "too-deep/") == []


def test_into_confines_delete(cluster):
    put_each(cluster, "d/a")
    archive = kvctl(cluster, "backup", "-").stdout
    put_each(cluster, "d/new", "back/d/new", "back-up")
    kvctl(cluster, "restore", "-", "--into=back", "--delete", input=archive)
    assert keys_of(cluster) == ["back-up", "back/d/a", "d/a", "d/new"]


def test_into_takes_the_top_of_a_tar_archive_for_the_directory(cluster, mount, tmp_path):
    (tmp_path / "a").write_text("old")
    tmp_path.chmod(0o700)
    kvctl(cluster, "restore", "-", "--into=back", input=subprocess.check_output(["tar", "-cC", tmp_path, "."]))
    assert keys_of(cluster) == ["back/", "back/a"]
    soon(lambda: (mount.path / "back").exists() and (mount.path / "back").stat().st_mode & 0o777, 0o700)


def test_a_token_restores_only_within_its_prefix(make_cluster):
    cluster = make_cluster(TokenCluster)
    cluster.start()
    cluster.create("team", "--role=read-write", "--prefix=team/")
    token = f"--token-file={cluster.file('team')}"
    kvctl(cluster, "restore", "-", input=tar_of(("team/a", b"old"), ("team/b", b"old"), ("other/a", b"secret")))
    kvctl(cluster, "snapshot", "create", "s")
    assert cluster.call("team", "DELETE", "/kv/team/a").status == 204
    assert restore(cluster, token, "--missing", "--prefix=team/")["created"] == 1
    assert restore(cluster, token, "--into=team/back", "--prefix=team/")["created"] == 2
    kvctl(cluster, token, "snapshot", "restore", "s", "--into=team/loot", "--prefix=other/", code=4)
    kvctl(cluster, token, "snapshot", "restore", "s", "--into=other", "--prefix=team/", code=4)
    assert [key["key"] for key in cluster.call("admin", "GET", "/kv").json()["keys"]] == [
        "other/a", "team/a", "team/b", "team/back/team/a", "team/back/team/b"]
