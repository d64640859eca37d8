""".kvfs/trash: each name's newest kept version, of which a user sees what that user could read before."""
import ctypes
import os
import select
import stat
import subprocess

import pytest

import platforms
from clusters.secured import SecuredCluster
from failures import restarts
from features.trash_tokens import token_with_trash
from host.bind_mounts import SHIFT, bound
from host.files import mode_of
from host.users import ALICE, BOB, acting_as, failure
from kvctl import kvctl
from kvtest import requests_sent, soon

pytestmark = pytest.mark.root
TEAM = 61100
IN_OPEN = 0x20


@pytest.fixture
def cluster(cluster):
    cluster.dir.chmod(0o711)
    return cluster


@pytest.fixture
def mount(make_mount):
    return make_mount("allow_other")


def trash_of(mount):
    return mount.path / ".kvfs/trash"


def plant(path, text=None, mode=None, owner=0, group=None):
    """Makes a directory, or with text a file."""
    if text is None:
        path.mkdir()
    else:
        path.write_text(text)
    os.chown(path, owner, owner if group is None else group)
    path.chmod(mode or (0o755 if text is None else 0o644))
    return path


def run(*args):
    return subprocess.run(args, check=True, capture_output=True, text=True).stdout


def view(top, user=0, groups=()):
    """Returns the text or error of each file that the user finds, and None for each directory."""
    found = {}
    with acting_as(user, groups):
        for parent, dirs, files in os.walk(top):
            found |= {os.path.relpath(f"{parent}/{name}", top): None for name in dirs}
            for name in files:
                path = top / parent / name
                found[str(path.relative_to(top))] = failure(path.read_text) or path.read_text()
    return found


def is_hidden(path, user):
    """Root has just put the name into the kernel's caches. The error is that for a name that never was."""
    assert path.exists()
    with acting_as(user):
        error = failure(os.lstat, path)
        return error is not None and error == failure(os.lstat, path.with_name("never"))


@pytest.mark.parametrize("options", [(), ("writebehind",)], ids=["default", "writebehind"])
def test_cp_brings_a_tree_back(no_quiet_time, make_mount, tmp_path, options):
    def describe(top):
        lines = run("find", top, "-printf", "%P %y %m %U %l\n", "-type", "f", "-printf", "%P %s %T@\n")
        return sorted(lines.splitlines())

    mount = make_mount(*options)
    tree = plant(mount.path / "tree", mode=0o750, owner=ALICE)
    plant(tree / "empty")
    plant(plant(tree / "d", mode=0o700) / "small", "needle", 0o600, BOB)
    (tree / "large").write_bytes(os.urandom(3 << 20))
    (tree / "link").symlink_to("d/small")
    os.setxattr(tree / "large", "user.note", b"kept")
    run("cp", "-a", tree, tmp_path)
    run("sync", tree)
    run("rm", "-r", tree)

    assert run("grep", "-rl", "needle", trash_of(mount)) == f"{trash_of(mount)}/tree/d/small\n"
    run("cp", "-a", trash_of(mount) / "tree", mount.path)
    run("diff", "-r", tree, tmp_path / "tree")
    assert describe(tree) == describe(tmp_path / "tree")
    assert os.getxattr(tree / "large", "user.note") == b"kept"
    for change in os.unlink, lambda path: open(path, "r+b"), lambda path: path.with_name("new").touch():
        assert failure(change, trash_of(mount) / "tree/large") == "EROFS"


def test_a_name_shows_its_newest_version_and_both_kinds(cluster, mount):
    trash, name = trash_of(mount), mount.path / "name"
    name.write_text("first")
    for old, new in ("first", "second"), ("second", "third"):
        name.write_text(new)
        assert (trash / "name").read_text() == old
    name.unlink()
    plant(plant(name) / "inner", "inner").unlink()
    plant(mount.path / "moved", "no contents are lost").rename(mount.path / "there")
    long = "n" * 300
    for method in "PUT", "DELETE":
        assert cluster.http(method, f"/kv/{long}", b"long" * (method == "PUT")).status < 300
    assert view(trash) == {"name": None, "name/inner": "inner", "name/%00key": "third",
                           f"{long[:240]}%00+": None, f"{long[:240]}%00+/{long[240:]}": "long"}


def test_a_directory_is_judged_by_its_rights_at_the_removal(mount):
    top, trash = mount.path, trash_of(mount)
    for owner, name in (ALICE, "hers"), (BOB, "his"):
        plant(top / "reused", mode=0o700, owner=owner)
        for file in name, "same":
            plant(top / "reused" / file, name, owner=BOB)
        run("rm", "-r", top / "reused")
    plant(top / "reused")
    for name in "opened", "renamed", "closed":
        plant(plant(top / name, mode=0o700, owner=ALICE) / "secret", name, owner=BOB).unlink()
    (top / "opened").chmod(0o755)
    (top / "renamed").rename(top / "elsewhere")
    plant(top / "renamed")
    plant(plant(top / "public") / "private", "private", 0o600, ALICE).unlink()

    common = {"public": None, "reused": None}
    assert view(trash, ALICE) == common | {"public/private": "private", "reused/hers": "hers", "reused/same": "hers",
                                           "renamed": None, "renamed/secret": "renamed",
                                           "closed": None, "closed/secret": "closed"}
    assert view(trash, BOB) == common | {"public/private": "EACCES", "reused/his": "his", "reused/same": "his"}
    assert view(trash)["opened/secret"] == "opened"
    for path in "reused/hers", "opened/secret", "renamed/secret", "closed/secret", "closed":
        assert is_hidden(trash / path, BOB), path


def test_the_root_and_soft_deleted_markers_keep_their_rights(cluster, mount):
    top, trash = mount.path, trash_of(mount)
    top.chmod(0o700)
    plant(top / "early", "early").unlink()
    top.chmod(0o755)
    plant(plant(top / "soft", mode=0o700, owner=ALICE) / "file", "soft")
    assert cluster.http("PUT", "/kv/implicit/file", b"implicit").status == 201
    for key in "soft/", "soft/file", "implicit/file":
        assert cluster.http("DELETE", f"/kv/{key}").status == 204
    for _ in "before", "after the mount has dropped the marker":
        assert view(trash, BOB) == {"implicit": None, "implicit/file": "implicit", "soft": None}
        assert view(trash, ALICE)["soft/file"] == "soft"
        failure(os.listdir, top / "soft")


def test_groups_and_acls_count(mount):
    top, trash = mount.path, trash_of(mount)
    plant(plant(top / "team", mode=0o750, group=TEAM) / "file", "team").unlink()
    plant(plant(top / "barred", mode=0o705, group=TEAM) / "file", "barred").unlink()
    plant(plant(top / "blind", mode=0o711) / "file", "blind").unlink()
    run("setfacl", "-m", f"u:{ALICE}:rx", plant(top / "named", mode=0o700))
    run("setfacl", "-m", f"u:{ALICE}:r", plant(top / "named/yes", "yes", 0o600))
    run("setfacl", "-m", f"u:{ALICE}:-", plant(top / "named/no", "no"))
    run("rm", "-r", top / "named")

    assert view(trash, ALICE, [5, TEAM]) == {"team": None, "team/file": "team", "blind": None,
                                             "named": None, "named/yes": "yes", "named/no": "EACCES"}
    assert view(trash, BOB) == {"barred": None, "barred/file": "barred", "blind": None, "named": None}
    with acting_as(BOB):
        assert (trash / "blind/file").read_text() == "blind"


def test_another_users_descriptor_or_watch_shows_no_more(mount, stack):
    plant(plant(mount.path / "d", mode=0o700) / "secret", "secret")
    run("rm", "-r", mount.path / "d")
    plant(plant(mount.path / "d") / "open", "open").unlink()
    libc, place = ctypes.CDLL(None), trash_of(mount) / "d"
    stack.callback(os.close, watch := libc.inotify_init1(os.O_CLOEXEC))
    with acting_as(BOB):
        assert libc.inotify_add_watch(watch, bytes(place), IN_OPEN) >= 0
    assert (place / "secret").read_text() == "secret"
    assert select.select([watch], [], [], 0)[0] == []

    stack.callback(os.close, fd := os.open(place, os.O_RDONLY))
    assert os.stat("secret", dir_fd=fd).st_size == 6
    with acting_as(BOB):
        assert failure(lambda: os.stat("secret", dir_fd=fd)) in ("ENOENT", "EACCES")


@pytest.mark.skipif(platforms.KERNEL < (6, 12), reason="needs Linux 6.12")
def test_a_mapped_user_sees_only_what_was_open_to_all(make_mount, stack):
    mount = make_mount("allow_other", "allow_idmap")
    plant(plant(mount.path / "private", mode=0o700, owner=SHIFT + ALICE) / "file", "private").unlink()
    plant(plant(mount.path / "public") / "file", "hers", 0o600, ALICE).unlink()
    trash = stack.enter_context(bound(mount.path, id_mapped=True)) / ".kvfs/trash"
    assert view(trash, SHIFT + ALICE) == {"public": None, "public/file": "hers"}
    assert view(trash, SHIFT + BOB) == {"public": None, "public/file": "EACCES"}


def test_a_link_shows_nothing_that_came_after_its_removal(mount):
    top, trash = mount.path, trash_of(mount)
    plant(top / "private", mode=0o700)
    for name in "survives", "changes":
        os.link(plant(top / name, "old"), top / "private" / name)
        (top / name).unlink()
        with open(top / "private" / name, "a") as f:
            f.write(" and secret")
    (top / "private/changes").unlink()
    for order in "ab", "ba":
        os.link(plant(top / f"{order}-a", order), top / f"{order}-b")
        for name in order:
            (top / f"{order}-{name}").unlink()
    soon(lambda: view(trash, BOB), {"ab-a": "ab", "ab-b": "ab", "ba-a": "ba", "ba-b": "ba"})  # aliases go later


def test_nothing_gives_privileges(make_mount):
    mount = make_mount("allow_other", "allow_suid", "allow_dev")
    program = plant(mount.path / "program", "#!/bin/sh", 0o6755)
    os.setxattr(program, "security.capability", bytes([1, 0, 0, 2, 0x80]) + bytes(15))
    os.mknod(mount.path / "device", stat.S_IFCHR | 0o666, os.makedev(1, 3))
    run("rm", program, mount.path / "device")
    assert os.listdir(trash_of(mount)) == ["program"]
    assert (mode_of(trash_of(mount) / "program"), os.listxattr(trash_of(mount) / "program")) == (0o755, [])


class TestTenants:
    @pytest.fixture
    def cluster(self, make_cluster):
        return make_cluster(SecuredCluster)

    def test_a_subdir_or_token_shows_nothing_of_its_predecessor(self, cluster, mount, make_mount, tmp_path):
        top = mount.path
        plant(plant(plant(top / "site") / "home") / "former", "former")
        former = make_mount("subdir=site/home")
        run("rm", "-r", top / "site")
        plant(plant(plant(top / "site") / "home") / "before-token", "1").unlink()
        plant(top / "site/outside", "outside").unlink()
        (tmp_path / "token").write_text(token_with_trash(cluster, "tenant", "--prefix", "site/home/"))
        plant(top / "site/home/own", "2").unlink()

        assert view(trash_of(make_mount("subdir=site/home"))) == {"before-token": "1", "own": "2"}
        assert view(trash_of(make_mount("subdir=site/home", f"token_file={tmp_path}/token"))) == {"own": "2"}
        assert failure(os.listdir, trash_of(former)) == "ESTALE"
        kvctl(cluster, "snapshot", "create", "now")
        assert os.listdir(trash_of(make_mount("snapshot=now"))) == []


def test_an_open_file_outlasts_a_restart_and_never_gets_other_bytes(cluster, make_mount):
    mount = make_mount("allow_other", "restart")
    run("setfacl", "-m", f"u:{ALICE}:rx", plant(mount.path / "d", mode=0o700))
    (mount.path / "d/file").write_bytes(old := os.urandom(4 << 20))
    run("rm", "-r", mount.path / "d")
    with acting_as(ALICE):
        f = open(trash_of(mount) / "d/file", "rb", buffering=0)
    with f:
        plant(plant(mount.path / "d") / "file", "newer").unlink()
        assert restarts.crash(mount)
        assert os.pread(f.fileno(), 100, 1 << 20) == old[1 << 20:][:100]
        kvctl(cluster, "trash", "empty", "--yes")
        assert failure(open, f"/proc/self/fd/{f.fileno()}") == "ESTALE"
    kvctl(cluster, "trash", "off")
    plant(mount.path / "bare", "bare").unlink()
    assert os.listdir(trash_of(mount)) == []


def test_a_lookup_costs_the_same_in_a_large_directory(cluster, mount):
    def requests_for(name):
        before = requests_sent(mount.path)
        assert (trash_of(mount) / name).read_text() == "x"
        return requests_sent(mount.path) - before

    for directory, n in ("few", 1), ("many", 300):
        plant(mount.path / directory)
        for i in range(n):
            (mount.path / f"{directory}/{i}").write_text("x")
        run("rm", "-r", mount.path / directory)
    assert requests_for("many/1") < 2 * requests_for("few/0")
    assert len(os.listdir(trash_of(mount) / "many")) == 300
