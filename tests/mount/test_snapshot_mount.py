"""The option snapshot=NAME: inode numbers that backups can trust, few requests, and no way to the live files."""
import os
import subprocess

import pytest

from failures import restarts
from host.users import ALICE, BOB, acting_as, failure
from kvctl import kvctl
from kvtest import KVFS, requests_sent


@pytest.fixture
def snapshot(cluster, make_mount):
    def take_and_mount(name, *options):
        kvctl(cluster, "snapshot", "create", name)
        return make_mount(f"snapshot={name}", *options)

    return take_and_mount


def numbers(top):
    with os.scandir(top) as entries:
        found = {entry.name: entry.inode() for entry in entries}
    assert found == {name: os.lstat(top / name).st_ino for name in found}
    return found


def test_a_number_changes_exactly_when_the_contents_do(mount, snapshot):
    (mount.path / "dir").mkdir()
    for name, size in ("kept", 100), ("equal", 100), ("small", 100), ("large", 200_000):
        (mount.path / name).write_bytes(b"x" * size)
    os.link(mount.path / "kept", mount.path / "link")
    first = numbers(snapshot("first").path)
    for name in "small", "large":
        with open(mount.path / name, "r+b") as f:
            f.write(b"y")
    second = numbers(snapshot("second").path)
    assert {name for name in first if first[name] != second[name]} == {"small", "large"}
    assert (first["kept"] == first["link"], len(set(first.values()))) == (True, len(first) - 1)


def test_attributes_cost_at_most_one_read_for_each_file(cluster, mount, snapshot):
    def look_at_all():
        before = requests_sent(top)
        for path in paths:
            assert [os.getxattr(path, name) for name in os.listxattr(path)] == [b"a", b"b"][:2 * (int(path.name) % 2)]
        return requests_sent(top) - before

    for i in range(100):
        (mount.path / str(i)).write_bytes(b"x" * 100)
        for name in "ab" if i % 2 else "":
            os.setxattr(mount.path / str(i), f"user.{name}", name.encode())
    top = snapshot("s").path
    paths = list(top.iterdir())
    assert look_at_all() < len(paths)  # a slow replica adds a request
    assert look_at_all() == 0


@pytest.mark.root
def test_the_root_has_its_rights_and_nothing_can_be_changed(cluster, mount, snapshot):
    cluster.dir.chmod(0o755)
    (mount.path / "file").write_bytes(b"saved")
    subprocess.run(["setfacl", "-m", f"u:{ALICE}:rx,o::-", mount.path], check=True)
    top = snapshot("s", "allow_other", "rw").path
    for user, error in (ALICE, None), (BOB, "EACCES"):
        with acting_as(user):
            assert failure((top / "file").read_bytes) == error
    assert os.statvfs(top).f_flag & os.ST_RDONLY
    subprocess.run(["mount", "-i", "-o", "remount,rw", top], check=True)
    calls = ((os.mkdir, top / "new"), ((top / "new").touch,), (os.unlink, top / "file"), (os.chmod, top, 0o777),
             (os.rename, top / "file", top / "new"), (os.setxattr, top, "user.a", b""), (os.truncate, top / "file", 0))
    assert {failure(*call) for call in calls} == {"EROFS"}


@pytest.mark.root
def test_a_mount_stays_with_its_snapshot(cluster, mount, snapshot):
    (mount.path / "file").write_bytes(b"old")
    saved = snapshot("nightly", "restart")
    for restart in restarts.reload, restarts.crash:
        assert restart(saved)
        assert (os.listdir(saved.path), (saved.path / "file").read_bytes()) == (["file"], b"old")
    kvctl(cluster, "snapshot", "delete", "nightly")
    kvctl(cluster, "snapshot", "create", "nightly")
    restarts.reload(saved)
    assert failure(os.listdir, saved.path) == "ESTALE"


def test_subdir_is_looked_up_in_the_snapshot(cluster, make_mount, tmp_path):
    cluster.http("PUT", "/kv/gone/file", b"saved")
    kvctl(cluster, "snapshot", "create", "s")
    cluster.http("DELETE", "/kv/gone/file")
    cluster.http("PUT", "/kv/later/file", b"")
    assert (make_mount("snapshot=s", "subdir=gone").path / "file").read_bytes() == b"saved"
    for options, text in (("snapshot=s,subdir=later", "lacks the directory"), ("snapshot=t", "no snapshot 't'"),
                          ("snapshot=s,writebehind", "cannot be combined"), ("snapshot=a/b", "option snapshot")):
        done = subprocess.run([KVFS, cluster.config_path, tmp_path, "-f", "-o", options], capture_output=True,
                              text=True, timeout=60, check=False)
        assert (done.returncode != 0, text in done.stderr) == (True, True), done.stderr
