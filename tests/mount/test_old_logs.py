"""A partial restore adds what is really missing, and pairs no database with a log of another time."""
import contextlib
import json
import os
import sqlite3

import pytest

from features.moves import mover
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
    kvctl(cluster, "backup", with_log := tmp_path / "b.tar")
    kvctl(cluster, "restore", with_log, "--overwrite")
    kvctl(cluster, "restore", archive, "--delete")
    assert not has(cluster, "app/db-wal")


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
