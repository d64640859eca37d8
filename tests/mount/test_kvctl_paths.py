"""The paths that kvctl's commands take: keys, paths on a mount, and those that name nothing."""
import json
import subprocess

import pytest

from features.offsite import keys_of, put
from features.quotas import use
from kvctl import kvctl, run
from kvtest import soon


@pytest.fixture
def top(mount):
    for name in "build", "team/app/build":
        (mount.path / name).mkdir(parents=True)
        (mount.path / name / "file").write_text(name)
    return mount.path


def refusal(cluster, *args, code=2, **how):
    return kvctl(cluster, *args, code=code, stdin=subprocess.DEVNULL, **how).stderr.decode()


def test_a_path_on_a_mount_means_that_file(cluster, top, make_mount, tmp_path):
    team = make_mount("subdir=team").path
    (top / "shortcut").symlink_to("team/app")
    (tmp_path / "link").symlink_to(top / "team/app/build")
    for cwd, path in ((None, top / "team/app/build"), (None, f"{top}//team/./app/build/"), (None, team / "app/build"),
                      (top / "team/app", "./build"), (top / "team/app/build", "."),
                      (top / "build", "../team/app/build"),
                      (team, "./app/build"), (top, "./shortcut/build"), (top, "team/app/build"),
                      (tmp_path, "./link/"), (tmp_path, "team/app/build")):
        assert run(cluster, "remove", path, "--dry-run", cwd=cwd)["path"] == "team/app/build/", (cwd, path)
    assert run(cluster, "remove", team, "--dry-run")["path"] == "team/"
    said = kvctl(cluster, "remove", "./build", "--yes", cwd=top / "team/app").stdout.decode()
    assert "This will remove team/app/build/: 2 keys" in said and "Removed team/app/build/: 2 keys" in said
    assert keys_of(cluster, "build/") == ["build/", "build/file"] and keys_of(cluster, "team/app/b") == []


def test_every_command_takes_such_a_path(cluster, top, tmp_path):
    here = {"cwd": top / "team"}
    assert run(cluster, "du", "./app", **here)["prefix"] == "team/app/"
    kvctl(cluster, "quota", "set", "./app", "--keys=99", **here)
    assert list(use(cluster)) == ["team/app/"]
    assert run(cluster, "snapshot", "create", "s", "--prefix=./app", **here)["keys"] == 3
    kvctl(cluster, "backup", archive := tmp_path / "app.tar", "--prefix", top / "team/app")
    assert run(cluster, "copy", "./app", "../new/app", **here)["path"] == "new/app/"
    kvctl(cluster, "remove", "./app/build", "--yes", **here)
    events = run(cluster, "deletions", "--path=./app/build", "--list", **here)["events"]
    assert {event["key"] for event in events} == {"team/app/build/", "team/app/build/file"}
    assert run(cluster, "snapshot", "restore", "s", "--missing", "--path=./app/build", **here)["created"] == 2
    kvctl(cluster, "snapshot", "restore", "s", "--into=./one", **here)
    kvctl(cluster, "restore", archive, "--into=./two", **here)
    for name in "team/app", "new/app", "team/one/team/app", "team/two/team/app":
        assert cluster.http("GET", f"/kv/{name}/build/file").body == b"team/app/build", name


def test_the_working_directory_is_followed_through_a_rename_elsewhere(cluster, top, make_mount):
    other = make_mount().path
    with subprocess.Popen(["sh", "-c", 'read go; exec "$@"', "sh", *kvctl(None, "--version").args[:1], "--config",
                           cluster.config_path, "--json", "remove", "./build", "--dry-run"],
                          cwd=top / "team/app", stdin=subprocess.PIPE, stdout=subprocess.PIPE) as shell:
        (other / "team/app").rename(other / "team/old")
        (other / "team/app/build").mkdir(parents=True)
        soon((top / "team/old").exists, True)
        assert json.loads(shell.communicate(b"\n", 200)[0])["path"] == "team/old/build/"


def test_a_key_with_another_meaning_here_changes_nothing(cluster, top, make_mount, tmp_path):
    kvctl(cluster, "snapshot", "create", "s")
    kvctl(cluster, "backup", archive := tmp_path / "all.tar")
    before = keys_of(cluster)
    for cwd in top / "team/app", make_mount("subdir=team/app").path:
        for args in (["remove", "build", "--yes"], ["copy", "build", "./new"], ["copy", "./build", "new"],
                     ["snapshot", "restore", "s", "--prefix=build/"], ["snapshot", "restore", "s", "--into=back"],
                     ["restore", archive, "--path=build", "--delete"], ["restore", archive, "--into=back"],
                     ["quota", "set", "build", "--keys=1"], ["tree", "revoke", "build"]):
            assert "could also mean 'team/app/" in refusal(cluster, *args, cwd=cwd), args
        assert run(cluster, "du", "build", cwd=cwd)["prefix"] == "build/"
    assert "could also mean 'new'" in refusal(cluster, "copy", "build", f"{top.name}/new", cwd=top.parent)
    assert keys_of(cluster) == before


def test_a_path_elsewhere_is_refused(cluster, top, make_cluster, tmp_path):
    foreign = make_cluster(n=1, rf=1).mount().path
    (foreign / "build").mkdir()
    kvctl(cluster, "snapshot", "create", "s")
    before = keys_of(cluster)
    for cwd, path, code, text in ((None, "/build", 2, "no kvfs mount"), (tmp_path, "./build", 2, "no kvfs mount"),
                                  (None, foreign / "build", 2, "another cluster"),
                                  (foreign, "build", 2, "another cluster"), (top, ".", 2, "the root"),
                                  (None, top / ".kvfs/snapshots/s/build", 1, "as in a snapshot"),
                                  (top, "./none/../build", 1, "No such file")):
        assert text in refusal(cluster, "remove", path, "--yes", code=code, cwd=cwd), path
    for option, text in (("--into=./back", "no kvfs mount"), ("--into=a/../b", "cannot be a new directory"),
                         (f"--into={top}", "below the cluster's root"), ("--prefix=/", "the root"),
                         (f"--path={top}", "the root")):
        assert text in refusal(cluster, "snapshot", "restore", "s", option, cwd=tmp_path), option
    assert keys_of(cluster) == before


def test_a_path_that_names_nothing_is_an_error_with_its_cause(cluster, top, tmp_path):
    (top / "current").symlink_to("build")
    kvctl(cluster, "snapshot", "create", "s")
    kvctl(cluster, "backup", archive := tmp_path / "all.tar")
    put(cluster, {"newer/file": b""})
    for path, cause in (("biuld", "from the cluster's root"), ("build/file", "is a file"), ("current", "is a symlink"),
                        ("current/sub", "is a symlink"), (top / "current", "is a symlink"),
                        (f"{top}/current/", "is a symlink")):
        assert cause in refusal(cluster, "remove", path, "--yes", code=1), path
        assert cause in refusal(cluster, "copy", path, "new", code=1), path
    for options in ["--missing", "--prefix=biuld/"], ["--into=back", "--path=newer"], ["--prefix=biuld/"]:
        assert "has nothing at" in refusal(cluster, "snapshot", "restore", "s", *options, code=1), options
    assert "has no file or directory" in refusal(cluster, "restore", archive, "--path=biuld", code=1)
    assert "there is no directory" in refusal(cluster, "deletions", "--path=biuld", code=1)
    for path in "build", "build/file", "/":
        assert b"no such deletion" in kvctl(cluster, "deletions", "--path", path).stdout
    assert keys_of(cluster, "new") == ["newer/file"] and keys_of(cluster, "back") == []
