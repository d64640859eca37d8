"""kvctl offsite restore on a bad day: interruptions, lost connections, damage, little space, and few rights."""
import json
import os
import pathlib
import random
import signal
import subprocess

import pytest

from clusters.tokens import TokenCluster
from features.backups import MIB
from features.offsite import LIMIT_S, Proxy, delete, keys_of, put, stored, unfinished_restores
from features.offsite_fixtures import empty_repository, one_node, own_repository  # noqa: F401
from kvctl import KVCTL, kvctl
from kvtest import flip_bit, need_programs, wait_until

pytestmark = pytest.mark.root

LATER_BATCH = "/2/1"  # in the target of restic's first round for the second batch
# With these, a run during a restore has not shrunk by half, which would also keep the backup.
BALLAST = {f"ballast/{i:03}": b"ballast" for i in range(50)}


@pytest.fixture
def proxy(repository):
    return Proxy(repository)


def team(n=40, size=1000):
    return {f"team/{i:03}": random.randbytes(size) for i in range(n)}


def back_up(cluster, repository, files, *options):
    put(cluster, {**files, "other": b"other"})
    return repository.json(cluster, "run", *options)["id"]


def await_key(cluster, key):
    wait_until(lambda: cluster.http("HEAD", f"/kv/{key}").status == 200, LIMIT_S, f"{key} is restored")


# --- the restore and the job ---

@pytest.mark.parametrize("signum", [signal.SIGHUP, signal.SIGKILL])
def test_a_restore_that_is_interrupted_while_it_downloads_keeps_its_backup(cluster, repository, proxy, signum):
    files = team()
    backup = back_up(cluster, repository, files | BALLAST)
    delete(cluster, "team/")
    with proxy.held(cluster, "restore", "--path=team", at=LATER_BATCH) as restore:
        await_key(cluster, "team/001")
        workspace, = repository.scratch.glob("kvfs-*")
        assert workspace.stat().st_mode & 0o077 == 0
        restore.send_signal(signum)
        restore.wait(LIMIT_S)
    assert 0 < len(stored(cluster, "team/")) < len(files) and workspace.exists() == (signum == signal.SIGKILL)
    assert f"Unfinished restore of the backup {backup[:8]}".encode() in kvctl(cluster, "status").stdout

    assert "stays for an unfinished restore" in repository.offsite(cluster, "run", "--keep=last=1").stderr
    repository.offsite(cluster, "restore", "--path=team/", "--overwrite")
    assert (stored(cluster), unfinished_restores(cluster)) == ({**files, **BALLAST, "other": b"other"}, {})
    assert backup in repository.json(cluster, "run", "--keep=last=1")["removed"]


def test_a_restore_that_is_interrupted_while_it_imports_can_be_given_up(cluster, repository, proxy):
    backup = back_up(cluster, repository, {**team(), "team/030-streamed": random.randbytes(MIB)})
    with proxy.held(cluster, "restore", "--path=team", "--into=back", "--space=1M", at="streamed") as restore:
        await_key(cluster, "back/team/030")
        restore.terminate()
        restore.wait(LIMIT_S)
    assert "the restore is unfinished" in restore.errors and keys_of(cluster, "back/")[-1] == "back/team/030"
    assert unfinished_restores(cluster) == {("team", "back/"): backup}
    assert "no unfinished restore" in repository.offsite(cluster, "restore", "--path=team", "--give-up", code=1).stderr
    kvctl(cluster, "offsite", "restore", "--path=team", "--into=back", "--give-up")
    assert repository.json(cluster, "run", "--keep=last=1")["removed"] == [backup]


def test_a_run_and_its_prune_go_on_beside_a_restore(cluster, repository, proxy):
    files = team(size=50_000) | BALLAST
    put(cluster, {f"team/{i:03}-doomed": random.randbytes(200_000) for i in range(40)})
    doomed = back_up(cluster, repository, files)
    for i in range(40):
        delete(cluster, f"team/{i:03}-doomed")
    backup, pack = back_up(cluster, repository, {}), largest_pack(repository)
    delete(cluster, "team/")
    with proxy.held(cluster, "restore", "--path=team", at=LATER_BATCH) as restore:
        await_key(cluster, "team/001")
        assert repository.json(cluster, "run", "--keep=last=1")["removed"] == [doomed]
        assert pack not in repository.packs()  # its other files have moved
    assert (restore.returncode, stored(cluster), backup in repository.ids()) == (0, {**files, "other": b"other"}, True)


def test_a_narrow_token_and_a_read_only_repository_still_protect_the_backup(make_cluster, repository, proxy, stack):
    cluster = make_cluster(TokenCluster)
    cluster.start()
    cluster.create("team", "--prefix", "team/")
    backup = back_up(cluster, repository, team())
    read_only = repository.work / "read-only"
    read_only.mkdir()
    subprocess.run(["mount", "--bind", "-o", "ro", repository.path, read_only], check=True)
    stack.callback(subprocess.run, ["umount", read_only], check=True)
    narrow = "--token-file", cluster.file("team")
    with proxy.held(cluster, "restore", read_only, "--path=team", "--overwrite", *narrow, at=LATER_BATCH) as restore:
        assert repository.json(cluster, "run", "--keep=last=1")["removed"] == []
        assert unfinished_restores(cluster) == {("team", ""): backup}
    assert (restore.returncode, unfinished_restores(cluster)) == (0, {}), restore.errors
    assert "cannot record this restore" in repository.offsite(cluster, "restore", *narrow, code=4).stderr


def test_a_backup_that_another_cluster_removes_is_not_called_damaged(cluster, repository, proxy):
    backup = back_up(cluster, repository, team())
    with proxy.held(cluster, "restore", "--into=back", "--restic-options=--no-cache", at=LATER_BATCH) as restore:
        await_key(cluster, "back/team/001")
        repository.restic("forget", backup)
    assert "has been removed" in restore.errors and "cannot restore" not in restore.errors
    assert "--give-up" in repository.offsite(cluster, "restore", "--into=back", code=1).stderr


def test_a_restore_names_or_deletes_what_the_backup_lacks(cluster, repository):
    back_up(cluster, repository, {"app/db": b"old", "app.conf": b"old"})
    newer = {"app/db": b"new", "app/db-wal": b"new", "app.conf": b"new", "app.log": b"new", "other": b"other"}
    put(cluster, newer)
    plan = repository.offsite(cluster, "restore", "--path=app", "--delete", "--dry-run").stdout
    assert "app/db-wal" in plan and stored(cluster) == newer
    assert "'app/db-wal' is not in" in repository.offsite(cluster, "restore", "--path=app", "--overwrite").stderr
    assert repository.json(cluster, "restore", "--path=app", "--delete")["deleted"] == 1
    assert stored(cluster) == {"app/db": b"old", "app.conf": b"new", "app.log": b"new", "other": b"other"}


# --- the link ---

@pytest.mark.parametrize("how", ["close", pytest.param("stall", marks=pytest.mark.soak)])
@pytest.mark.parametrize("space", ["1G", "1M"], ids=["batch", "stream"])
def test_a_lost_connection_is_retried_and_is_no_damage(cluster, repository, proxy, space, how):
    files = {**team(), "team/large": random.randbytes(12 * MIB)}
    back_up(cluster, repository, files)
    proxy.drop_after(9 * MIB, how)
    options = "--path=team", "--into=back", f"--space={space}"
    errors = repository.offsite(cluster, "restore", *options, **proxy.sftp).stderr
    assert proxy.has_dropped() and "trying again" in errors and "cannot restore" not in errors
    assert (stored(cluster, "back/"), bool(proxy.commands("dump"))) == (files, space == "1M")


def test_many_files_take_few_commands_and_no_mount(cluster, repository, proxy):
    files = team(2000, 10)
    back_up(cluster, repository, files)
    delete(cluster, "team/0")
    repository.offsite(cluster, "restore", code=5, **proxy.variables)
    assert len(keys_of(cluster, "team/0")) == 100
    commands = proxy.commands("--no-lock")
    assert len(commands) == len((proxy.control / "log").read_text().splitlines()) == 6
    assert max(map(len, commands)) < 30 and proxy.commands("mount") == []


# --- damage ---


def largest_pack(repository):
    return max(repository.packs(), key=lambda path: path.stat().st_size)


@pytest.mark.parametrize("name", ["team/Re: a", "team/a\nb"], ids=["named", "unnamed"])
@pytest.mark.parametrize("space", ["1G", "1M"], ids=["batch", "stream"])
def test_damage_costs_one_file_which_is_never_stored(cluster, repository, space, name):
    files = {**team(6, 10), "team/Re": b"intact"}
    back_up(cluster, repository, {**files, name: random.randbytes(6 * MIB)})
    flip_bit(largest_pack(repository), 5 * MIB)
    put(cluster, {f"back/{name}": b"stays", "back/extra": b"stays"})
    errors = repository.offsite(cluster, "restore", "--into=back", "--delete", f"--space={space}", code=1).stderr
    assert errors.count("cannot restore") == 1
    assert stored(cluster, "back/") == {**files, "other": b"other", name: b"stays", "extra": b"stays"}
    assert unfinished_restores(cluster) == {}


def test_a_damaged_directory_costs_only_its_files(cluster, repository):
    back_up(cluster, repository, {f"{directory}/{name}": name.encode() for directory in "abc" for name in "xy"})
    tree = repository.blobs_by_path(repository.snapshots()[-1]["tree"])["/files/b"][-1]
    (pack, place), = ((pack, place) for blob, pack, place in repository.blobs() if blob == tree)
    flip_bit(pack, place.start + 20)
    errors = repository.offsite(cluster, "restore", "--into=back", "--restic-options=--no-cache", code=1).stderr
    assert errors.count("cannot restore 'back/b/") == 2
    assert stored(cluster, "back/") == {"a/x": b"x", "a/y": b"y", "c/x": b"x", "c/y": b"y", "other": b"other"}


@pytest.mark.soak
def test_a_truncated_pack_costs_only_the_files_in_its_lost_part(cluster, repository, proxy):
    files = team(16, 100_000)
    back_up(cluster, repository, files, "--prefix=team/")
    pack = largest_pack(repository)
    back_up(cluster, repository, {})  # whose manifest is in another pack
    os.truncate(pack, 650_000)
    repository.offsite(cluster, "restore", "--path=team", "--into=back", code=1, **proxy.variables)
    restored = stored(cluster, "back/")
    assert len(restored) == 6 and restored.items() <= files.items()
    assert len(proxy.commands("restore")) <= 4


# --- local space and rights ---

def test_a_small_directory_suffices_for_files_of_any_size(cluster, repository, stack):
    files = {**team(30, 300_000), "team/large": random.randbytes(9 * MIB)}
    back_up(cluster, repository, files)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m", "scratch", repository.scratch], check=True)
    stack.callback(subprocess.run, ["umount", repository.scratch], check=True)
    repository.offsite(cluster, "restore", "--path=team", "--into=back")
    assert stored(cluster, "back/") == files


def test_a_directory_that_folds_names_mixes_no_files(cluster, repository, stack):
    need_programs("mount.exfat-fuse", "mkfs.exfat")
    names = [f"{user}/{name}" for user in ("Ann", "ann") for name in ("key", "KEY", "é", "É")] + ["B", "b/c", "c:d"]
    files = {name: random.randbytes(411) for name in names} | {"E": b"", "e": b"e"}
    back_up(cluster, repository, files)
    disk = repository.work / "disk"
    disk.touch()
    os.truncate(disk, 32 * MIB)
    subprocess.run(["mkfs.exfat", disk], check=True)
    subprocess.run(["mount", "-t", "exfat-fuse", "-o", "loop", disk, repository.scratch], check=True)
    stack.callback(subprocess.run, ["umount", repository.scratch], check=True)
    repository.offsite(cluster, "restore", "--into=back")
    assert stored(cluster, "back/") == {**files, "other": b"other"}


def test_names_that_look_like_patterns_or_alike_select_only_themselves(cluster, mount, repository):
    names = [b"*", b"**", b"[a]", b"a", b"?", b"\\", b"\\*", b"!x", b" x ", b"\xfe", b"\xff", "\ufffd".encode()]
    for i, name in enumerate(names):
        path = pathlib.Path(os.fsdecode(bytes(mount.path) + b"/" + name))
        path.write_bytes(name * (i + 1))
        os.utime(path, ns=(i + 1, 10**18 + i))
    repository.offsite(cluster, "run")
    for step in 1, 2:
        kept = {name: (mount.path / os.fsdecode(name)).stat().st_mtime_ns for name in names}
        for name in names[::step]:
            (mount.path / os.fsdecode(name)).unlink()
        repository.offsite(cluster, "restore", code=0 if step == 1 else 5, TZ="Asia/Kathmandu")
        with cluster.mount(f"fresh{step}") as fresh:
            paths = [fresh.path / os.fsdecode(name) for name in names]
            assert [(path.read_bytes(), path.stat().st_mtime_ns) for path in paths] == [
                (name * (i + 1), kept[name]) for i, name in enumerate(names)]


@pytest.mark.parametrize("user", [["unshare", "--map-root-user"], ["unshare", "--map-user=1000", "--map-group=1000"]],
                         ids=["container", "ordinary"])
def test_a_user_who_cannot_set_local_owners_restores_everything(cluster, mount, repository, proxy, user):
    (mount.path / "closed").mkdir()
    for name in "abc":
        (mount.path / "closed" / name).write_text(name)
        os.setxattr(mount.path / "closed" / name, "user.note", b"note")
        os.chown(mount.path / "closed" / name, 5, 5)
        (mount.path / "closed" / name).chmod(0)
    os.mknod(mount.path / "closed/b-device", 0o20600, os.makedev(1, 3))
    (mount.path / "closed").chmod(0)
    repository.offsite(cluster, "run")
    subprocess.run([*user, KVCTL, "--config", cluster.config_path, "offsite", "restore", "--into=back"], check=True,
                   env={**repository.variables, **proxy.variables}, timeout=LIMIT_S)
    assert stored(cluster, "back/closed/") == {"a": b"a", "b": b"b", "b-device": b"", "c": b"c"}
    assert len(proxy.commands("restore")) == 2


# --- sparse files ---

def test_the_holes_of_a_sparse_file_are_skipped_on_request(cluster, mount, repository):
    data, size = random.randbytes(MIB), 1 << 40
    with open(mount.path / "disk[1].raw", "wb") as image:
        image.truncate(size)
        os.pwrite(image.fileno(), data, size // 2)
    os.link(mount.path / "disk[1].raw", mount.path / "link")
    put(cluster, {"z": b"z"})
    with repository.running(cluster) as run:
        assert "the option --sparse" in run.stderr.readline()

    repository.offsite(cluster, "enable", "--no-timer", "--sparse", "--keep=last=1")
    for _ in range(2):
        repository.offsite(cluster, "run")
    assert (len(repository.backups()), len(json.loads(repository.restic("snapshots", "--json")))) == (1, 2)
    for options in ["--into=all"], ["--into=one", "--path=link"]:
        repository.offsite(cluster, "restore", *options)
    for name in "all/disk[1].raw", "one/link":
        with open(mount.path / name, "rb") as image:
            st = os.fstat(image.fileno())
            assert (st.st_size, st.st_blocks * 512, os.pread(image.fileno(), MIB, size // 2)) == (size, MIB, data)
    assert (mount.path / "all/link").samefile(mount.path / "all/disk[1].raw")

    flip_bit(largest_pack(repository), MIB // 2)
    assert "cannot restore 'last/link'" in repository.offsite(cluster, "restore", "--into=last", code=1).stderr
    assert stored(cluster, "last/") == {"z": b"z"}
