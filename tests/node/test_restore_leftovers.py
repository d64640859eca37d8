"""test_restore_leftovers.py - a restore names the keys that its backup lacks, and --delete deletes exactly those."""
import contextlib
import fcntl
import io
import json
import os
import subprocess
import tarfile

import pytest

from clusters.tokens import TokenCluster, bearer
from features.backups import files_of
from kvctl import KVCTL, backup, kvctl, restore
from kvtest import soon

SAVED = ["app.txt", "app/", "app/db", "app/sub/", "app/sub/a", "other/", "other/b"]
NEW = ["app-new", "app/db-wal", "app/tmp/", "app/tmp/deep/", "app/tmp/deep/c", "other/new", "zone/d"]
NEW_IN_APP = NEW[1:5]


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(n=1, rf=1, store="memory")


@pytest.fixture
def secured(make_cluster):
    made = make_cluster(TokenCluster, n=1, rf=1, store="memory")
    made.start()
    made.create("team", "--prefix=team/")
    return made


def tar(*names, data=b"old"):
    """A name that ends in / is a directory, and "a=b" is a hard link to b."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as archive:
        for name in names:
            name, _, target = name.partition("=")
            info = tarfile.TarInfo(name)
            info.mode, info.linkname = 0o700, target
            info.type = tarfile.DIRTYPE if name.endswith("/") else tarfile.LNKTYPE if target else tarfile.REGTYPE
            info.size = len(data) if info.isfile() else 0
            archive.addfile(info, io.BytesIO(data))
    return out.getvalue()


def store(cluster, *names, data=b"old"):
    kvctl(cluster, "restore", "--overwrite", "-", input=tar(*names, data=data))


def keys(cluster):
    token = getattr(cluster, "tokens", {}).get("admin")
    return {entry["key"] for entry in cluster.http("GET", "/kv?limit=10000", None, bearer(token)).json()["keys"]}


def named(done):
    return [line.split("'")[1] for line in done.stderr.decode().splitlines() if "is not in the backup" in line]


@pytest.fixture
def archive(cluster):
    """A full backup of SAVED. Since then, app/db has changed, and the cluster has got NEW."""
    store(cluster, *SAVED)
    saved = backup(cluster)
    store(cluster, "app/db", *NEW, data=b"new")
    return saved


@pytest.mark.parametrize("options, code", [(["--overwrite"], 0), ([], 5), (["--overwrite", "--dry-run"], 0)])
def test_without_delete_the_keys_are_named_and_stay(cluster, archive, options, code):
    done = restore(cluster, archive, "--path=app", "--json", *options, code=code)
    assert named(done) == NEW_IN_APP
    assert b"lacks them: 4; --delete deletes them" in done.stderr
    assert json.loads(done.stdout)["left"] == 4
    assert keys(cluster) == {*SAVED, *NEW}


def test_a_restore_that_leaves_nothing_says_nothing(cluster, archive):
    done = restore(cluster, archive, "--path=app/sub", "--overwrite", "--json")
    assert (done.stderr, set(json.loads(done.stdout))) == (b"", {"path", "keys", "bytes", "seconds", "skipped"})


@pytest.mark.parametrize("options, deleted", [
    ([], NEW), (["--path=app"], NEW_IN_APP), (["--path=app/"], NEW_IN_APP), (["--key-prefix=app"], NEW[:5]),
    (["--path=app/db"], []), (["--key-prefix=app/db"], ["app/db-wal"])])
def test_delete_does_what_its_dry_run_lists(cluster, archive, options, deleted):
    before = backup(cluster)
    lines = restore(cluster, archive, "--delete", "--dry-run", *options).stdout.decode().splitlines()
    assert [line.removeprefix("Would delete ") for line in lines[:-1] if line.startswith("Would delete ")] == deleted
    assert backup(cluster) == before
    done = restore(cluster, archive, "--delete", "--json", *options)
    assert (json.loads(done.stdout)["deleted"], done.stderr) == (len(deleted), b"")
    assert keys(cluster) == {*SAVED, *NEW} - {*deleted}
    assert cluster.http("GET", "/kv/app/db").body == b"old"


def test_no_trace_of_a_deleted_directory_remains(cluster, archive):
    restore(cluster, archive, "--delete")
    assert backup(cluster) == archive


def test_an_abbreviation_that_may_mean_a_dry_run_or_a_deletion_is_refused(cluster, archive):
    before = backup(cluster)
    restore(cluster, archive, "--overwrite", "--d", code=2)
    assert backup(cluster) == before


def test_many_keys_are_counted_but_few_are_named(cluster, archive):
    store(cluster, *(f"app/sub/{n}/{name}" for n in range(1100) for name in ("", "f")))
    done = restore(cluster, archive, "--path=app/sub", "--overwrite")
    assert len(named(done)) == 20 and b"lacks them: 2200;" in done.stderr
    assert b"Deleted 2200 keys" in restore(cluster, archive, "--path=app/sub", "--delete").stdout
    assert keys(cluster) == {*SAVED, *NEW}


@pytest.mark.parametrize("source", [["--prefix=logs/"], ["--snapshot=s"]])
@pytest.mark.parametrize("options", [[], ["--path=logs"], ["--key-prefix=l"]])
def test_a_backup_covers_its_own_prefix(cluster, source, options):
    store(cluster, "logs/2026-01", "logs/2026-02")
    kvctl(cluster, "snapshot", "create", "s", "--prefix=logs/")
    saved = backup(cluster, *source)
    store(cluster, "logs/2027-01", "logs2/a", "z")
    assert cluster.http("PUT", "/kv/logs", b"hidden").status == 201
    restore(cluster, saved, "--delete", *options)
    assert keys(cluster) == {"logs", "logs/2026-01", "logs/2026-02", "logs2/a", "z"}


def test_a_directory_above_the_prefix_is_not_covered(cluster, archive):
    saved = backup(cluster, "--prefix=app/sub/")
    assert named(restore(cluster, saved, "--overwrite")) == []
    restore(cluster, saved, "--delete")
    assert keys(cluster) == {*SAVED, *NEW}


@pytest.mark.parametrize("members, left", [
    (["app/db"], []), (["./", "./app.txt"], []), (["app/sub/", "other/", "other/b"], ["app/sub/a", "other/new"]),
    (["app/db", "app/sub/a", "app/sub/", "app/"], NEW_IN_APP),
    (["app/", "app/db", "app/db-wal", "app/sub/a", "app/tmp/deep/c"], [])])
def test_another_tar_covers_only_its_directories(cluster, archive, members, left):
    assert named(restore(cluster, tar(*members), "--overwrite")) == left
    restore(cluster, tar(*members), "--delete")
    assert keys(cluster) - {".kvfs-root"} == {*SAVED, *NEW} - {*left}


def test_nothing_is_deleted_if_nothing_matches(cluster, archive):
    assert b"has no file or directory" in restore(cluster, archive, "--path=zone", "--delete", code=1).stderr
    assert b"has no file or directory" in restore(cluster, archive, "--path=app/tmp", "--delete", code=1).stderr
    restore(cluster, tar(), "--delete")
    assert keys(cluster) == {*SAVED, *NEW}


def flip(archive, at):
    return archive[:at] + bytes([archive[at] ^ 1]) + archive[at + 1:]


@pytest.mark.parametrize("spoil", [
    lambda saved: flip(saved, saved.rindex(b"old\0")), lambda saved: flip(saved, saved.rindex(b"other/b")),
    lambda saved: flip(saved, len(saved) - 490), lambda saved: saved[:-512], lambda saved: saved[:len(saved) // 2],
    lambda _: tar("app/", "app/db")[:1536], lambda _: tar("app/", "app/%00")],
    ids=["data", "header", "checksum", "trailer", "half", "end marker", "reserved name"])
def test_a_bad_archive_deletes_nothing(cluster, archive, spoil):
    restore(cluster, spoil(archive), "--path=app", "--delete", code=1)
    assert keys(cluster) == {*SAVED, *NEW}


def test_a_backup_with_gaps_deletes_nothing(make_cluster):
    cluster = make_cluster(n=2, rf=1, store="memory")
    names = [f"app/{n}" for n in range(20)]
    store(cluster, *names)
    cluster.stop(2)
    saved = kvctl(cluster, "backup", "-", "--without-quorum", code=5).stdout
    other = make_cluster(n=1, rf=1, store="memory")
    store(other, *names, "app/new")
    assert b"--delete deletes nothing" in restore(other, saved, "--delete", code=5).stderr
    assert keys(other) - {".kvfs-root"} == {*names, "app/new"}


def test_a_link_that_cannot_be_restored_keeps_its_file(cluster):
    store(cluster, "a", "app/", "app/link=a")
    saved = backup(cluster)
    store(cluster, "app/renamed")
    restore(cluster, saved, "--path=app", "--delete", code=5)
    assert "app/renamed" in keys(cluster)


def test_a_file_and_a_directory_change_places(cluster):
    store(cluster, "was-dir/", "was-dir/a", "was-file")
    saved = backup(cluster)
    for key in "was-dir/a", "was-dir/", "was-file":
        assert cluster.http("DELETE", f"/kv/{key}").status == 204
    store(cluster, "was-dir", "was-file/", "was-file/b")
    for path in "was-dir", "was-file":
        restore(cluster, saved, "--path", path, "--delete")
    assert backup(cluster) == saved


def test_deleting_a_name_leaves_the_other_names_of_its_file(cluster, archive):
    store(cluster, "app/home", "kept=app/home", "home", "app/alias=home",
          "app/all", *(f"app/all-{n}=app/all" for n in range(80)), data=b"linked")
    assert restore(cluster, archive, "--path=app", "--delete").stderr == b""
    assert keys(cluster) == {*SAVED, *NEW, "kept", "home"} - {*NEW_IN_APP}
    assert [cluster.http("GET", f"/kv/{key}").body for key in ("kept", "home")] == [b"linked"] * 2


def test_the_root_and_soft_deleted_markers_are_no_leftovers(cluster, archive):
    store(cluster, "./", "app.txt")
    assert cluster.http("DELETE", "/kv/app/tmp/").status == 204
    assert named(restore(cluster, archive, "--overwrite")) == [key for key in NEW if key != "app/tmp/"]
    restore(cluster, archive, "--delete")
    assert keys(cluster) == {*SAVED, ".kvfs-root"}


def test_a_key_that_has_expired_in_the_backup_is_no_leftover(cluster):
    store(cluster, "a")
    assert cluster.http("PUT", "/kv/brief?ttl=2", b"old").status == 201
    saved = backup(cluster)
    assert "brief" in files_of(saved)
    soon(lambda: cluster.http("GET", "/kv/brief").status, 404)
    store(cluster, "brief")
    assert json.loads(restore(cluster, saved, "--delete", "--json").stdout)["expired"] == 1
    assert keys(cluster) == {"a", "brief"}


def test_a_token_that_cannot_list_the_range_still_restores(secured):
    store(secured, "team/a")
    saved, token = backup(secured), f"--token-file={secured.file('team')}"
    store(secured, "team/new")
    assert b"may remain" in restore(secured, saved, token, "--overwrite").stderr
    restore(secured, saved, token, "--delete", code=4)
    assert keys(secured) == {"team/a", "team/new"}
    restore(secured, saved, token, "--delete", "--path=team")
    assert keys(secured) == {"team/a"}


def test_a_link_that_the_backup_had_to_skip_is_a_gap(secured, tmp_path):
    secured.create("other", "--prefix=other/")
    store(secured, "other/shared", "team/plain", "team/shared=other/shared")
    kvctl(secured, "backup", "--prefix=team/", f"--token-file={secured.file('team')}", tmp_path / "team.tar", code=4)
    said = kvctl(secured, "restore", tmp_path / "team.tar", "--path=team", "--delete", code=5).stderr
    assert b"lacks 'team/shared'" in said and b"--delete deletes nothing" in said
    assert keys(secured) == {"other/shared", "team/plain", "team/shared"}


@pytest.mark.parametrize("options, left", [(["--prefix=team/"], []), (["--prefix=team/"], ["team/"]), ([], [])])
def test_a_backup_that_finds_no_file_keeps_the_last_archive(cluster, tmp_path, options, left):
    path = tmp_path / "nightly.tar"
    store(cluster, "team/a", *left)
    kvctl(cluster, "backup", *options, path)
    saved = path.read_bytes()
    assert cluster.http("DELETE", "/kv/team/a").status == 204
    kvctl(cluster, "backup", *options, path, code=1)
    assert [(file, file.read_bytes()) for file in tmp_path.iterdir()] == [(path, saved)]


def test_an_empty_directory_can_be_saved_again_and_again(cluster, tmp_path):
    store(cluster, "team/")
    for _ in range(2):
        kvctl(cluster, "backup", "--prefix=team/", tmp_path / "team.tar")
    assert b"no key begins with 'typo/'" in kvctl(cluster, "backup", "--prefix=typo/", "-", code=1).stderr


@contextlib.contextmanager
def held_at_first_warning(cluster, result, *args):
    """Runs the block while kvctl's stderr is a full pipe. Then appends its exit code and stderr to result."""
    read_end, write_end = os.pipe()
    n_filled = os.write(write_end, bytes(fcntl.fcntl(write_end, fcntl.F_GETPIPE_SZ)))
    with subprocess.Popen([KVCTL, "--config", cluster.config_path, *args], stdout=subprocess.DEVNULL,
                          stderr=write_end) as process, open(read_end, "rb") as pipe:
        os.close(write_end)
        yield
        stderr = pipe.read()[n_filled:]
    result += [process.returncode, stderr]


def test_a_key_that_is_written_after_the_listing_stays(secured):
    """The token may not delete the link, and the warning about it holds kvctl in the middle of its page."""
    store(secured, "team/", "team/a")
    (secured.dir / "team.tar").write_bytes(backup(secured, "--prefix=team/"))
    store(secured, "hr/a", "team/link=hr/a", *(f"team/n{n:03}" for n in range(200)), "team/z/", "team/z/late")
    result = []
    with held_at_first_warning(secured, result, "restore", secured.dir / "team.tar", "--delete",
                               "--token-file", secured.file("team")):
        soon(lambda: "team/n000" in keys(secured), False)
        assert secured.call("admin", "PUT", "/kv/team/z/late", b"new").status == 200
    assert keys(secured) == {"hr/a", "team/", "team/a", "team/link", "team/z/", "team/z/late"}
    assert result[0] == 5
    assert b"may not delete it" in result[1] and b"has just been changed" in result[1]
    with tarfile.open(fileobj=io.BytesIO(backup(secured))) as saved:
        assert saved.getmember("team/z").mode == 0o700


def test_a_snapshot_lists_all_that_it_would_delete(cluster):
    kvctl(cluster, "snapshot", "create", "s")
    store(cluster, *(f"new{n}" for n in range(8)))
    for options, n_named in ([], 5), (["--list"], 8):
        plan = kvctl(cluster, "snapshot", "restore", "s", "--dry-run", *options).stdout
        assert (plan.count(b"    new"), b"..." in plan) == (n_named, n_named < 8)
    assert len(keys(cluster)) == 8
