"""What `kvctl offsite` removes from a repository and from the cluster, and by whose choice."""
import os
import random
import shutil
import subprocess

import pytest

from clusters.disks import SmallDiskCluster
from clusters.s3 import OpenS3
from features.backups import MIB
from features.offsite import Proxy, delete, put, snapshot_names, stored
from features.offsite_fixtures import empty_repository, one_node, own_repository  # noqa: F401
from kvctl import kvctl

pytestmark = pytest.mark.root


def nights(cluster, repository, n, *options):
    return [repository.json(cluster, "run", *options)["id"] for _ in range(n)]


def test_a_run_follows_the_recorded_rule_and_says_what_it_removes(cluster, repository):
    put(cluster, {"a": b"a"})
    repository.offsite(cluster, "enable", "--no-timer", "--keep=all")
    ids = nights(cluster, repository, 5)
    assert repository.ids() == ids

    once = repository.json(cluster, "run", "--keep=last=4")
    assert once["removed"] == ids[:2]
    ids = [*ids[2:], once["id"], *nights(cluster, repository, 1)]
    assert repository.ids() == ids

    assert repository.json(cluster, "enable", "--keep=last=5")["keep"] == "last=5"
    assert f"Removed the backup {ids[0][:8]}" in repository.offsite(cluster, "run").stdout
    assert repository.ids()[:-1] == ids[1:]


def test_only_the_variables_for_access_and_speed_reach_restic(cluster, repository):
    (programs := repository.work / "bin").mkdir()
    seen = repository.work / "seen"
    (programs / "restic").write_text(f'#!/bin/sh\nenv >>{seen}\nexec {shutil.which("restic")} "$@"\n')
    (programs / "restic").chmod(0o755)
    variables = {"PATH": f"{programs}:{os.environ['PATH']}", "RESTIC_HOST": "laptop", "RESTIC_IGNORE_CTIME": "true",
                 "RESTIC_OF_A_LATER_RELEASE": "1", "RESTIC_COMPRESSION": "off", "RESTIC_REST_USERNAME": "ada"}
    put(cluster, {"team/a": b"a"})
    repository.offsite(cluster, "enable", "--no-timer", **variables)
    night, = nights(cluster, repository, 1)
    repository.offsite(cluster, "restore", "--path=team", "--into=back", f"--backup={night}", **variables)
    repository.offsite(cluster, "run", **variables)
    assert cluster.http("GET", "/kv/back/team/a").body == b"a"
    assert {line.partition("=")[0] for line in seen.read_text().splitlines() if line.startswith("RESTIC_")} == {
        "RESTIC_REPOSITORY", "RESTIC_PASSWORD_FILE", "RESTIC_CACHE_DIR", "RESTIC_COMPRESSION", "RESTIC_REST_USERNAME"}


def test_enable_changes_only_the_options_that_it_names(cluster, repository):
    proxy = Proxy(repository)
    without_password = {name: value for name, value in {**repository.variables, **proxy.variables}.items()
                        if name != "RESTIC_PASSWORD_FILE"}
    put(cluster, {"a": b"a"})
    repository.offsite(cluster, "enable", "--no-timer", "--keep=daily=2", "--restic-options=--limit-upload=9999",
                       "--password-file", repository.password_file)
    assert repository.json(cluster, "enable", "--sparse") == {
        "repository": str(repository.path), "prefix": "", "enabled": True, "keep": "daily=2", "sparse": True}
    kvctl(cluster, "offsite", "run", env=without_password)
    assert [command[0] for command in proxy.commands("backup")] == ["--limit-upload=9999"]

    recorded, = cluster.config_path.parent.glob("offsite-*.json")
    saved = recorded.read_text()
    for text, cause in ('{"password_file": "a",\n}', b"line 2, column 1: JSON does not allow a trailing comma"), \
                       ('{"password_file": 5}', b"password_file needs a string"):
        recorded.write_text(text)
        assert cause in kvctl(cluster, "offsite", "run", env=without_password, code=1).stderr
    recorded.write_bytes(f"\ufeff{saved}\r\n".encode())
    kvctl(cluster, "offsite", "run", env=without_password)
    os.chown(recorded, 1, 1)  # its options could run any program
    assert b"--password-file" in kvctl(cluster, "offsite", "run", env=without_password, code=2).stderr

    repository.offsite(cluster, "disable")
    assert not recorded.exists()
    assert repository.json(cluster, "enable", "--no-timer")["keep"] == "daily=2"


def test_nothing_is_removed_by_a_rule_that_nobody_chose(cluster, repository):
    put(cluster, {"a": b"a"})
    ids = nights(cluster, repository, 4)
    assert "no recorded rule" in repository.offsite(cluster, "run").stderr
    assert "is not known" in repository.offsite(cluster, "enable", "--no-timer").stderr
    assert "no recorded rule" in repository.offsite(cluster, "run").stderr
    assert repository.ids()[:4] == ids
    assert repository.json(cluster, "enable", "--no-timer", "--prefix=a")["keep"].startswith("last=3,daily=7")


def test_an_emptied_cluster_displaces_nothing(cluster, mount, repository):
    mount.path.chmod(0o775)
    (mount.path / "directory").mkdir()
    (mount.path / "directory/file").write_text("precious")
    repository.offsite(cluster, "enable", "--no-timer", "--keep=last=1")
    ids, names = nights(cluster, repository, 1), snapshot_names(cluster)
    for remove in (mount.path / "directory/file").unlink, (mount.path / "directory").rmdir:
        remove()
        assert "no keys to save" in repository.offsite(cluster, "run", code=1).stderr
        assert (repository.ids(), snapshot_names(cluster)) == (ids, names)


def test_a_backup_with_far_fewer_files_names_the_one_before(cluster, repository):
    put(cluster, {f"{directory}/{i}": b"x" for directory in "abc" for i in range(4)})
    full, = nights(cluster, repository, 1, "--keep=all")
    delete(cluster, "a/")
    assert "fewer" not in repository.offsite(cluster, "run").stderr
    larger = repository.ids()[-1]
    delete(cluster, "b/")
    delete(cluster, "c/0")
    for command in ["run"], ["list"], ["restore", "--overwrite"]:
        errors = repository.offsite(cluster, *command).stderr
        assert f"far fewer files (3) than the one before, {larger[:8]}" in errors and full[:8] not in errors
    assert [backup.get("far_fewer_files_than") for backup in repository.backups()] == [None, None, larger]


@pytest.mark.parametrize("is_emptied", [False, True])
def test_on_a_full_cluster_a_saved_snapshot_goes_first_unless_nothing_is_left(make_cluster, repository, is_emptied):
    cluster = make_cluster(SmallDiskCluster, n=1, rf=1, size=160)
    put(cluster, {"small": b"small", **{f"old/{i}": random.randbytes(4 * MIB) for i in range(15)}})
    repository.offsite(cluster, "enable", "--no-timer")
    repository.offsite(cluster, "run")
    names = snapshot_names(cluster)
    assert cluster.http("PUT", "/kv/empty/", b"").status == 201  # for the next snapshot to copy
    delete(cluster, "old/")
    if is_emptied:
        delete(cluster, "small")
    cluster.fill(1, leaving=6 * MIB)
    errors = repository.offsite(cluster, "run", code=int(is_emptied)).stderr
    assert ("delete files, and the snapshots" if is_emptied else "has deleted its snapshot") in errors
    assert (snapshot_names(cluster) == names, len(repository.ids())) == (is_emptied, 1 if is_emptied else 2)


@pytest.fixture
def append_only(repository):
    command = ["rclone", "serve", "restic", "--config=/dev/null", "--addr=127.0.0.1:0", "--append-only"]
    with subprocess.Popen([*command, repository.path], stderr=subprocess.PIPE, text=True) as server:
        url = next(word for word in server.stderr.readline().split() if "http://" in word)
        repository.variables["RESTIC_REPOSITORY"] = f"rest:{url.strip('[]')}"
        yield repository
        server.terminate()


def test_an_append_only_repository_takes_backups(cluster, append_only):
    put(cluster, {"a": b"a"})
    append_only.offsite(cluster, "enable", "--no-timer", "--keep=all")
    ids = nights(cluster, append_only, 2)
    assert [(backup["id"], backup["complete"]) for backup in append_only.backups()] == [(id, True) for id in ids]
    assert "--keep all" in append_only.offsite(cluster, "run", "--keep=last=1", code=1).stderr
    append_only.offsite(cluster, "run", "--keep=last=1", "--scheduled", code=5)
    append_only.offsite(cluster, "restore", "--into=back")
    assert (stored(cluster, "back/"), append_only.ids()[:2]) == ({"a": b"a"}, ids)


def test_enable_creates_a_missing_bucket(make_cluster, repository):
    cluster = make_cluster(OpenS3, n=1, rf=1)
    repository.variables.update(RESTIC_REPOSITORY=f"s3:http://localhost:{cluster.s3_port(1)}/backups/kvfs",
                                AWS_ACCESS_KEY_ID="test", AWS_SECRET_ACCESS_KEY="test",
                                AWS_EC2_METADATA_DISABLED="true")
    assert "no repository was found" in repository.offsite(cluster, "run", code=1).stderr
    repository.offsite(cluster, "enable", "--no-timer")
    assert cluster.http("HEAD", "/kv/backups/kvfs/config").status == 200
