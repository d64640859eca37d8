"""kvctl offsite with real restic: what counts as a backup, what expires, and what a restore reads and changes.

tests/package/test_backup_guide.py has the manual's commands, and the loss of a whole cluster."""
import json
import os
import pty
import random
import re
import signal
import subprocess

import pytest

from clusters.kvredis import RedisCluster
from clusters.tokens import TokenCluster
from features.backups import MIB
from features.offsite import LIMIT_S, job_states, put, snapshot_names, stored
from features.offsite_fixtures import empty_repository, one_node, own_repository  # noqa: F401
from kvctl import KVCTL, kvctl
from kvtest import soon

pytestmark = pytest.mark.root


def completeness(repository):
    return [backup["complete"] for backup in repository.backups()]


def test_a_change_that_keeps_size_and_times_is_saved(cluster, mount, repository):
    for text in b"version 1", b"version 2":
        (mount.path / "new").write_bytes(text)
        (mount.path / "new").rename(mount.path / "replaced")
        with open(os.open(mount.path / "edited", os.O_RDWR | os.O_CREAT), "wb") as f:
            f.write(text)
        for name in "replaced", "edited":
            os.utime(mount.path / name, (1577836800, 1577836800))
        put(cluster, {"imported": text})
        repository.offsite(cluster, "run")
    repository.offsite(cluster, "restore", "--into=back")
    assert stored(cluster, "back/") == dict.fromkeys(("replaced", "edited", "imported"), b"version 2")


def test_unchanged_files_are_not_read_again(cluster, mount, repository):
    put(cluster, {f"d/{i}": random.randbytes(100_000) for i in range(10)})
    os.link(mount.path / "d/0", mount.path / "link")
    repository.offsite(cluster, "run")
    served = cluster.metric(1, "kvnode_block_bytes_served_total")
    repository.offsite(cluster, "run")
    assert cluster.metric(1, "kvnode_block_bytes_served_total") == served >= 1_000_000


def test_a_run_that_loses_its_snapshot_or_mount_does_not_count(cluster, repository):
    put(cluster, {"a": b"first"})
    repository.offsite(cluster, "run")
    put(cluster, {"a": b"second"})
    with repository.held_run(cluster, "--keep=last=1", code=1, error="the snapshot was deleted"):
        kvctl(cluster, "snapshot", "delete", *snapshot_names(cluster))
    with repository.held_run(cluster, "--keep=last=1", code=1, error="mount has failed") as (_, files):
        subprocess.run(["umount", files], check=True)
    assert completeness(repository) == [True, False, False]
    repository.offsite(cluster, "restore", "--overwrite")
    assert stored(cluster) == {"a": b"first"}
    repository.offsite(cluster, "run", "--keep=last=3")
    assert completeness(repository) == [True, True]


def test_a_run_in_which_restic_passes_over_a_file_does_not_count(cluster, repository):
    put(cluster, {"a": b"a", "b": b"b"})
    with repository.held_run(cluster, code=1, error="only 4 of 5 files") as (_, files):
        (files.parent / "kvfs/settings").unlink()
    assert completeness(repository) == [False]


def test_a_signal_or_disable_ends_a_run_cleanly(cluster, repository):
    put(cluster, {"a": b"a"})
    repository.offsite(cluster, "enable", "--no-timer")
    with repository.held_run(cluster, code=1, error="interrupted") as (run, _):
        run.send_signal(signal.SIGTERM)
        run.wait(LIMIT_S)
    soon(lambda: job_states(cluster), ["failed"])
    with repository.held_run(cluster, code=1, error="the job was disabled") as (run, _):
        repository.offsite(cluster, "disable")
        run.wait(LIMIT_S)
    soon(lambda: job_states(cluster), [])
    assert (snapshot_names(cluster), repository.backups()) == ([], [])


def test_a_job_for_another_prefix_waits_for_its_turn(cluster, repository, stack):
    put(cluster, {"a/file": b"a", "b/file": b"b"})
    with repository.held_run(cluster, "--prefix=a/"):
        second = stack.enter_context(repository.running(cluster, "--prefix=b/"))
        assert "holds the repository" in second.stderr.readline()
    assert second.wait(LIMIT_S) == 0
    assert [backup["prefix"] for backup in repository.backups()] == ["a/", "b/"]
    assert "no complete backup" in repository.offsite(cluster, "restore", code=1).stderr
    repository.offsite(cluster, "restore", "--path=a", "--into=back")
    assert stored(cluster, "back/") == {"a/file": b"a"}


def test_restic_can_order_the_backups_of_one_second(cluster, repository):
    """It applies `--keep` by their times. Among equal ones, it may take an earlier backup for the last."""
    put(cluster, {"file": b""})
    repository.offsite(cluster, "run")
    (snapshot,) = json.loads(repository.restic("snapshots", "--json"))
    (taken_us,) = (int(tag.removeprefix("taken=")) for tag in snapshot["tags"] if tag.startswith("taken="))
    fraction = re.search(r"T\d\d:\d\d:\d\d\.?(\d*)", snapshot["time"])[1]
    assert int(fraction.ljust(6, "0")) == taken_us % 1_000_000


def test_a_job_removes_only_its_own_snapshots_and_backups(cluster, make_cluster, repository):
    put(cluster, {"a/file": b"a", "b/file": b"b"})
    kvctl(cluster, "snapshot", "create", "offsite-by-hand")
    repository.restic("backup", repository.password_file)
    for options in ["--prefix=a/"], []:
        repository.offsite(cluster, "enable", "--no-timer", *options)
    ids = [repository.json(cluster, "run", "--keep=last=1", *options)["id"] for options in (["--prefix=a/"], [], [])]
    assert [backup["id"] for backup in repository.backups()] == [ids[0], ids[2]]
    assert len(snapshot_names(cluster)) == 3

    rebuilt = make_cluster(n=1, rf=1)
    assert "no keys to save" in repository.offsite(rebuilt, "run", "--keep=last=1", code=1).stderr
    put(rebuilt, {"probe": b""})
    repository.offsite(rebuilt, "run", "--keep=last=1")
    assert len(json.loads(repository.restic("snapshots", "--json"))) == 4
    assert "several clusters" in repository.offsite(rebuilt, "restore", code=1).stderr
    repository.offsite(rebuilt, "restore", "--backup", ids[2][:8])
    assert stored(rebuilt) == {"a/file": b"a", "b/file": b"b", "probe": b""}
    repository.offsite(cluster, "restore", "--path=b", "--overwrite")  # from its own backup


def test_an_unreadable_file_fails_the_run_but_the_others_are_saved(cluster, repository):
    intact = {f"{letter}{i}": b"intact" for letter in "az" for i in range(10)}
    put(cluster, {**intact, "image": random.randbytes(3 * MIB) + b"BAD-SECTOR" + random.randbytes(2 * MIB)})
    cluster.stop(1)
    for path in (cluster.data_dir(1) / "values").rglob("*"):
        if path.is_file():
            path.write_bytes(path.read_bytes().replace(b"BAD-SECTOR", bytes(10)))
    cluster.start(1)
    repository.offsite(cluster, "enable", "--no-timer")
    assert "cannot save 'image'" in repository.offsite(cluster, "run", code=1).stderr
    soon(lambda: job_states(cluster), ["failed"])
    assert "no complete backup" in repository.offsite(cluster, "restore", "--into=back", code=1).stderr
    errors = repository.offsite(cluster, "restore", "--into=back", "--backup", repository.backups()[0]["id"],
                                code=1).stderr
    assert "cannot restore 'back/image'" in errors and "incomplete" in errors
    assert stored(cluster, "back/") == intact


@pytest.mark.parametrize("part", ["r", "v"], ids=["record", "value"])
def test_a_small_file_that_no_snapshot_can_copy_costs_only_itself(make_cluster, repository, part):
    cluster = make_cluster(RedisCluster, n=1, rf=1)
    put(cluster, {"a": b"a", "small": b"s" * 100, "z": b"z"})
    damaged, = cluster.redis[1].ask("KEYS", f"kvfs:{part}:*small")
    cluster.redis[1].ask("SETRANGE", damaged, 20, "garbage")
    repository.offsite(cluster, "enable", "--no-timer")
    assert "cannot save 'small'" in repository.offsite(cluster, "run", code=1).stderr
    assert snapshot_names(cluster) == []
    repository.offsite(cluster, "restore", "--into=back", "--backup", repository.backups()[0]["id"], code=5)
    assert stored(cluster, "back/") == {"a": b"a", "z": b"z"}


def test_a_run_warns_of_copies_that_would_not_fit_back(cluster, mount, repository):
    put(cluster, {"template": random.randbytes(8 * MIB)})
    for i in range(8):
        with open(mount.path / "template", "rb") as source, open(mount.path / f"copy{i}", "wb") as copy:
            assert os.copy_file_range(source.fileno(), copy.fileno(), 8 * MIB) == 8 * MIB
    assert "needs at least 72" in repository.offsite(cluster, "run").stderr


def test_damage_in_the_repository_costs_one_file_and_fails_the_next_check(cluster, repository):
    put(cluster, {"large": random.randbytes(3 * MIB)})
    repository.offsite(cluster, "run")
    pack = max(repository.packs(), key=lambda path: path.stat().st_size)
    put(cluster, {"a": b"a", "z": b"z"})
    repository.offsite(cluster, "run")
    damaged = bytearray(pack.read_bytes())
    damaged[2 * MIB] ^= 1
    pack.write_bytes(damaged)

    repository.offsite(cluster, "restore", "--path=z", "--overwrite")
    assert repository.json(cluster, "restore", code=5)["skipped"] == 3  # so neither has downloaded the large file
    assert "cannot restore 'back/large'" in repository.offsite(cluster, "restore", "--into=back", code=1).stderr
    assert stored(cluster, "back/") == {"a": b"a", "z": b"z"}
    pack.unlink()
    assert "fails its check" in repository.offsite(cluster, "run", "--keep=last=1", code=1).stderr
    assert len(repository.backups()) == 3


def test_a_path_brings_back_its_links_and_the_rights_above_it(cluster, make_cluster, mount, repository):
    (mount.path / "home/user/docs").mkdir(parents=True)
    for name in "a", "home/user/docs.txt", "home/user/docs/b", "home/user/docs0":
        (mount.path / name).write_text(name)
    for name in "one", "two":
        os.link(mount.path / "a", mount.path / "home/user/docs" / name)
    modes = {".": 0o750, "home": 0o711, "home/user": 0o700}
    for name, mode in modes.items():
        (mount.path / name).chmod(mode)
    repository.offsite(cluster, "run")

    other = make_cluster(n=1, rf=1)
    plan = repository.offsite(other, "restore", "--path=home/user/docs", "--dry-run").stdout.splitlines()
    assert plan[1:-1] == [f"home/user/docs/{name}" for name in ("", "b", "one", "two")]
    assert "no keys at 'home/use'" in repository.offsite(other, "restore", "--path=home/use", code=1).stderr
    assert other.http("GET", "/kv").json()["keys"] == []
    repository.offsite(other, "restore", "--path=home/user/docs")
    assert stored(other, "home/user/") == {"docs/b": b"home/user/docs/b", "docs/one": b"a", "docs/two": b"a"}
    top = other.mount().path
    assert (top / "home/user/docs/one").samefile(top / "home/user/docs/two")
    assert {name: (top / name).stat().st_mode & 0o777 for name in modes} == modes


def test_a_narrow_token_restores_its_files_but_cannot_run_the_job(make_cluster, repository):
    cluster = make_cluster(TokenCluster)
    cluster.start()
    put(cluster, {"team/a": b"a", "other": b"b"})
    cluster.create("vault", "--role", "admin")
    cluster.create("team", "--prefix", "team/")
    narrow = "--token-file", cluster.file("team")
    assert "--role admin" in repository.offsite(cluster, "run", *narrow, code=4).stderr
    repository.offsite(cluster, "run", "--token-file", cluster.file("vault"))
    assert repository.json(cluster, "restore", "--path=team/a", "--overwrite", *narrow)["keys"] == 1
    repository.offsite(cluster, "restore", "--path=other", "--overwrite", *narrow, code=4)


def test_a_terminal_shows_progress(cluster, repository):
    put(cluster, {"large": random.randbytes(MIB)})
    terminal, device = pty.openpty()
    command = [KVCTL, "--config", cluster.config_path, "offsite", "run", "--restic-options=--limit-upload=400"]
    with subprocess.Popen(command, env={**repository.variables, "TERM": "xterm"}, stderr=device) as run:
        os.close(device)
        shown = subprocess.run(["cat"], stdin=terminal, capture_output=True, check=False).stdout
    os.close(terminal)
    assert (run.returncode, b"%" in shown, b"checking the repository" in shown) == (0, True, True), shown


def test_errors_name_their_remedy(cluster, repository):
    put(cluster, {"a": b"a"})
    for args, code, text in ((["run", "--keep=daily"], 2, "'daily' is not"),
                             (["run", "--keep="], 2, "'' is not"),
                             (["enable", "--at=24:00"], 2, "is not a time"),
                             (["restore", "--into=/tmp"], 2, "is on no kvfs mount"),
                             (["restore", "--space=1"], 2, "at least 1M"),
                             (["restore", "--give-up"], 1, "no unfinished restore"),
                             (["run", "--sparse", "--dense"], 2, "cannot be combined"),
                             (["restore", "--backup=0123"], 1, "offsite list"),
                             (["disable"], 1, "no job has"),
                             (["run", "--prefix=b/"], 1, "correct the job's --prefix"),
                             (["run", repository.work / "unmounted"], 1, "no repository was found"),
                             (["list", "--password-file=missing"], 1, "cannot read the password"),
                             (["enable", "--no-timer", "--password-file", cluster.config_path], 1, "wrong password")):
        assert text in repository.offsite(cluster, *args, code=code).stderr
    assert "apt install restic" in repository.offsite(cluster, "run", code=1, PATH=repository.scratch).stderr
    assert (repository.backups(), (repository.work / "unmounted").exists()) == ([], False)
