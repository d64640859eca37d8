"""test_restore_selection.py - which keys a restore touches, and what kvctl says about an archive beforehand."""
import io
import json
import tarfile

import pytest

from features.backups import files_of, tar_of
from kvctl import backup, kvctl

KEYS = "db", "db-wal", "dir.txt", "dir/a", "dir/sub/b", "dir2/a"


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(n=1, rf=1, store="memory")


@pytest.fixture
def archive(cluster):
    """The archive and the snapshot s have each key as "old". The cluster has it as "new"."""
    kvctl(cluster, "restore", "-", input=tar_of(*((key, b"old") for key in KEYS)))
    kvctl(cluster, "snapshot", "create", "s")
    kvctl(cluster, "backup", cluster.dir / "all.tar")
    for key in KEYS:
        cluster.http("PUT", f"/kv/{key}", b"new")
    return cluster.dir / "all.tar"


@pytest.mark.parametrize("source", ["archive", "snapshot"])
@pytest.mark.parametrize("option, restored", [
    ("--path=db", ["db"]), ("--path=dir", ["dir/a", "dir/sub/b"]), ("--path=dir/", ["dir/a", "dir/sub/b"]),
    ("--path=d", []), ("--key-prefix=db", ["db", "db-wal"])])
def test_a_path_selects_whole_names_and_a_prefix_does_not(cluster, archive, source, option, restored):
    kvctl(cluster, *(["restore", archive, "--overwrite"] if source == "archive" else ["snapshot", "restore", "s"]),
          option, code=0 if restored else 1)
    assert files_of(backup(cluster)) == {key: b"old" if key in restored else b"new" for key in KEYS}


def test_a_rollback_deletes_new_keys_only_within_its_path(cluster, archive):
    for key in "dir/new", "dir-new":
        cluster.http("PUT", f"/kv/{key}", b"new")
    kvctl(cluster, "snapshot", "restore", "s", "--path", "dir")
    assert set(files_of(backup(cluster))) == {*KEYS, "dir-new"}


def test_an_empty_or_ambiguous_selection_is_refused():
    assert b"is empty" in kvctl(None, "restore", "a.tar", "--path=", code=2).stderr
    assert b"combined" in kvctl(None, "restore", "a.tar", "--path=a", "--prefix=a", code=2).stderr


@pytest.mark.parametrize("options, code, listed", [([], 5, ["db"]), (["--overwrite"], 0, ["db", "db-wal"])])
def test_a_dry_run_predicts_the_restore_and_changes_nothing(cluster, archive, options, code, listed):
    def restore(*more):
        return kvctl(cluster, "restore", archive, "--key-prefix=db", *options, *more, code=code).stdout.decode()

    cluster.http("DELETE", "/kv/db")
    before = backup(cluster)
    *keys, summary = restore("--dry-run").splitlines()
    assert keys == listed and summary.startswith(f"Would restore db: {len(listed)} key")
    predicted = json.loads(restore("--dry-run", "--json"))
    assert backup(cluster) == before
    assert {**json.loads(restore("--json")), "seconds": 0} == {**predicted, "seconds": 0}


def tar_with(*members):
    """Each member is a dict of the attributes of a TarInfo."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for member in members:
            info = tarfile.TarInfo()
            for name, value in member.items():
                setattr(info, name, value)
            tar.addfile(info)
    return out.getvalue()


def test_a_dry_run_stores_no_parent_and_no_quota(cluster, make_cluster):
    tree = tar_with({"name": "top/f"}, {"name": "top", "type": tarfile.DIRTYPE})
    kvctl(cluster, "restore", "-", input=tree)
    kvctl(cluster, "quota", "set", "top/", "--bytes", "1G")
    empty = make_cluster(n=1, rf=1, store="memory")
    before = backup(empty)
    kvctl(empty, "restore", "-", "--dry-run", "--path=top/f", input=tree)
    kvctl(empty, "restore", "-", "--dry-run", input=backup(cluster))
    assert backup(empty) == before
    assert b"top/" not in kvctl(empty, "quota", "list").stdout


def test_verify_tells_when_the_newest_key_was_changed(cluster):
    def verify(*options):
        return kvctl(None, "verify", "-", *options, input=backup(cluster)).stdout

    assert "last_change" not in json.loads(verify("--json"))
    kvctl(cluster, "restore", "-", input=tar_with({"name": "a", "mtime": 10**9}, {"name": "b", "mtime": 5}))
    assert b"changed on 2001-09-09 at 01:46:40 UTC" in verify()
    assert json.loads(verify("--json"))["last_change"] == "2001-09-09T01:46:40.000000000Z"
    cluster.http("PUT", "/kv/b", b"now")
    assert json.loads(verify("--json"))["last_change"] > "2020"


@pytest.mark.parametrize("source", ["names.tar", "-"])
def test_an_import_names_the_reserved_names_and_stores_all_others(cluster, source):
    reserved, others = ["d/%00", "%00key", "d/%00key/f", ".kvfs/status"], ["a", "d/%00.txt", "d/%2500", "z"]
    tar = tar_of(*((name, name.encode()) for name in [others[0], *reserved, *others[1:]]))
    (cluster.dir / "names.tar").write_bytes(tar)
    done = kvctl(cluster, "restore", "--json", source, input=tar, cwd=cluster.dir, code=1)
    assert files_of(backup(cluster)) == {name: name.encode() for name in others}
    assert json.loads(done.stdout)["skipped"] == len(reserved)
    assert [done.stderr.decode().count(f"skipped member '{name}'") for name in reserved] == [1] * len(reserved)
