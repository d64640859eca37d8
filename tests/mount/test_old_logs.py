"""A partial restore adds what is really missing, and pairs no database with a log of another time."""
import contextlib
import json
import os
import sqlite3

import pytest

from features.moves import mover
from features.offsite import put, stored
from features.offsite_fixtures import empty_repository, one_node, own_repository  # noqa: F401
from kvctl import kvctl
from kvtest import soon

pytestmark = pytest.mark.root
WAL_MAGIC = bytes.fromhex("377f0682")


@pytest.fixture(params=["snapshot", "archive", "offsite"])
def saver(request, cluster, tmp_path):
    """Returns save(), and restore(*options), which brings back what is missing."""
    def restoring(*command, **how):
        return lambda *options, code: kvctl(cluster, *command, *options, code=code, **how)

    if request.param == "snapshot":
        restore = restoring("snapshot", "restore", "s", "--missing")
        return lambda: kvctl(cluster, "snapshot", "create", "s"), restore, 0
    if request.param == "archive":
        return lambda: kvctl(cluster, "backup", tmp_path / "a.tar"), restoring("restore", tmp_path / "a.tar"), 5
    repository = request.getfixturevalue("repository")
    return lambda: repository.offsite(cluster, "run"), restoring("offsite", "restore", env=repository.variables), 5


def has(cluster, key):
    return cluster.http("HEAD", f"/kv/{key}").status == 200


def files(cluster):
    return {name: data for name, data in stored(cluster, "app/").items() if name}


def test_a_database_keeps_its_later_rows(cluster, mount, saver):
    save, restore, _ = saver
    (app := mount.path / "app").mkdir()
    (app / "photo").write_text("photo")
    with contextlib.closing(sqlite3.connect(app / "db", isolation_level=None)) as db:
        db.execute("pragma journal_mode=wal")
        db.execute("create table t(k unique, v)")
        for i in range(60):
            if i == 10:
                save()
            db.execute("insert into t values(?, ?)", (os.urandom(20), os.urandom(900)))
    (app / "photo").unlink()
    done = restore("--path=app", code=1)
    assert b"app/db-wal" in done.stdout + done.stderr
    assert [has(cluster, f"app/{name}") for name in ("photo", "db-wal", "db-shm")] == [True, False, False]
    with contextlib.closing(sqlite3.connect(app / "db")) as db:
        assert db.execute("select count(*) from t").fetchone() == (60,)
    restore("--path=app/db-wal", code=0)
    assert has(cluster, "app/db-wal")


def test_an_old_database_is_not_put_beside_a_newer_log(cluster, mount, saver):
    save, restore, _ = saver
    (app := mount.path / "app").mkdir()
    (app / "db").write_text("old")
    save()
    (app / "db").unlink()
    (app / "db-wal").write_bytes(WAL_MAGIC + bytes(28))
    restore("--path=app", code=1)
    assert not has(cluster, "app/db")
    (app / "db-wal").write_bytes(b"")  # as after a checkpoint
    restore("--path=app/db", code=0)
    assert has(cluster, "app/db")


def test_replacing_a_database_takes_its_log_into_account(cluster, mount, tmp_path):
    (app := mount.path / "app").mkdir()
    (app / "db").write_text("old")
    kvctl(cluster, "snapshot", "create", "s")
    kvctl(cluster, "backup", archive := tmp_path / "a.tar")
    (app / "db").write_text("newer")
    (app / "db-wal").write_bytes(WAL_MAGIC + bytes(28))
    for restore in ["snapshot", "restore", "s"], ["restore", archive, "--delete"]:
        kvctl(cluster, *restore, "--path=app/db", code=1)
        assert cluster.http("GET", "/kv/app/db").body == b"newer"
    assert b"app/db-wal" in kvctl(cluster, "restore", archive, "--overwrite", code=1).stderr
    assert cluster.http("GET", "/kv/app/db").body == b"newer"
    kvctl(cluster, "backup", with_log := tmp_path / "b.tar")
    kvctl(cluster, "restore", with_log, "--overwrite")
    kvctl(cluster, "restore", archive, "--delete")
    assert not has(cluster, "app/db-wal")


@pytest.fixture(params=["archive", "stream", "offsite"])
def loader(request, cluster, tmp_path):
    """Returns save(), and restore(*options), for the restores that read one member after another."""
    if request.param == "offsite":
        repository = request.getfixturevalue("repository")
        return (lambda: repository.offsite(cluster, "run"),
                lambda *options, code: kvctl(cluster, "offsite", "restore", *options, code=code,
                                             env=repository.variables))
    archive = tmp_path / "a.tar"

    def restore(*options, code):
        with archive.open("rb") as stream:
            return kvctl(cluster, "restore", archive if request.param == "archive" else "-", *options, code=code,
                         stdin=stream)

    return lambda: kvctl(cluster, "backup", archive), restore


@pytest.mark.parametrize("size", [100, 5 << 20])
def test_overwriting_replaces_a_database_only_with_its_log(cluster, mount, loader, size):
    save, restore = loader
    whole, lacking = ["a", "a-shm", "a-wal", "a-1"], ["b", "b-shm"]

    def fill(names):
        values = {name: WAL_MAGIC + os.urandom(size if len(name) == 1 else 28) for name in names}
        for name, value in values.items():
            (mount.path / "app" / name).write_bytes(value)
        return values

    (mount.path / "app").mkdir()
    old = fill(whole + lacking)
    for name in "a", "b":
        os.link(mount.path / "app" / name, mount.path / "app" / f"{name}-link")
    save()
    new = fill(whole + lacking + ["b-wal"])
    for options in ["--dry-run"], []:
        done = restore("--json", "--overwrite", "--path=app", *options, code=1)
        assert b"refused 'app/b': 'app/b-wal' would stay" in done.stderr
        assert json.loads(done.stdout)["refused"] == 3
        assert json.loads(done.stdout)["bytes"] == sum(len(old[name]) for name in whole)
    assert files(cluster) == new | {name: old[name] for name in whole} | {"a-link": old["a"], "b-link": new["b"]}
    restore("--delete", "--path=app", "--dry-run", code=0)
    restore("--delete", "--path=app", code=0)
    assert files(cluster) == old | {"a-link": old["a"], "b-link": old["b"]}
    soon(lambda: [(mount.path / "app" / name).stat().st_nlink for name in "ab"], [2, 2])


@pytest.mark.parametrize("option", ["--overwrite", "--delete"])
@pytest.mark.parametrize("fault", ["cut", "damaged"])
def test_a_database_stays_if_its_saved_log_is_unreadable(cluster, tmp_path, option, fault):
    log = WAL_MAGIC + os.urandom(5000)
    put(cluster, {"app/db": b"old", "app/db-wal": log})
    kvctl(cluster, "backup", archive := tmp_path / "a.tar")
    before, _, after = archive.read_bytes().partition(log[-100:])
    archive.write_bytes(before if fault == "cut" else before + bytes(100) + after)
    put(cluster, {"app/db": b"newer", "app/db-wal": WAL_MAGIC + b"newer"})
    with archive.open("rb") as stream:
        kvctl(cluster, "restore", "-", option, code=1, stdin=stream)
    assert files(cluster) == {"db": b"newer", "db-wal": WAL_MAGIC + b"newer"}


def test_a_file_that_a_rename_is_about_to_take_is_missing(cluster, mount, saver):
    save, restore, _ = saver
    (mount.path / "d").mkdir()
    for name in "abc":
        (mount.path / "d" / name).write_text(name)
    save()
    with mover(cluster) as abandon:
        abandon("d", "moved", before="b")
    restore("--path=d", code=0)
    assert all(has(cluster, f"{top}/{name}") for top in ("d", "moved") for name in "abc")


def test_a_log_returns_with_its_own_database(cluster, mount, saver):
    save, restore, code = saver
    (app := mount.path / "app").mkdir()
    for name in "same", "same-wal", "gone", "gone-journal", "alone-wal":
        (app / name).write_text(name)
    save()
    for name in "same-wal", "gone", "gone-journal", "alone-wal":
        (app / name).unlink()
    restore("--path=app", code=code)
    soon(lambda: len(os.listdir(app)), 5)


def test_a_database_that_the_backup_lacks_gets_no_log(cluster, mount, saver):
    save, restore, _ = saver
    (mount.path / "db-journal").write_text("old")
    save()
    (mount.path / "db-journal").rename(mount.path / "db")
    restore(code=1)
    assert not has(cluster, "db-journal")


def test_the_plan_names_the_directories_that_get_files_beside_changed_ones(mount, saver):
    save, restore, code = saver
    for name in "rocks", "photos":
        (mount.path / name).mkdir()
        for file in "000001.sst", "CURRENT":
            (mount.path / name / file).write_text("old")
    save()
    for name in "rocks", "photos":
        (mount.path / name / "000001.sst").unlink()
    (mount.path / "rocks/CURRENT").write_text("newer")
    done = restore("--dry-run", code=code)
    assert b"beside changed ones in 1 directory:" in done.stdout + done.stderr
    assert b"    rocks/\n" in done.stdout + done.stderr
    assert json.loads(restore("--json", code=code).stdout)["mixed_directories"] == 1
