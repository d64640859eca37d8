"""test_permissions.py - a mount without options allows and denies what a local disk does."""
import ast
import contextlib
import os
import shutil
import subprocess
import sys

import pytest

import platforms
from host.users import ALICE, BOB
from kvctl import kvctl
from kvtest import (KVFS, Mount, Threads, may_create_namespaces, not_on, requests_sent, soon, unavailable_on_host,
                    wait_feed)

pytestmark = pytest.mark.root
USER = platforms.MOUNT_USER
EXTRA_GROUP = 61003
WITHOUT_CAPABILITIES = ["setpriv", "--bounding-set", "-all", "--inh-caps", "-all"]
AS_USER = ["setpriv", "--reuid", str(USER), "--regid", str(USER)]

# Each call gets the caller's file `own`, and a directory `d` with the entries `file`, `sub`, `fifo` and `link`.
CALLS = """
stat('d/missing'); listdir('d'); chdir('d'); close(open('d/file', O_RDONLY)); close(open('d/file', O_WRONLY | O_TRUNC))
close(open('d/file', O_RDWR)); close(open('d/new', O_CREAT | O_WRONLY, 0)); close(open('d', O_TMPFILE | O_WRONLY))
truncate('d/file', 1); mkdir('d/new'); symlink('x', 'd/new'); unlink('d/file'); rmdir('d/sub'); link('own', 'd/new')
rename('d/file', 'd/new'); rename('own', 'd/file'); rename('d/sub', 'd/new'); rename('d/sub', 'new')
chmod('d/file', 0o2755) or stat('d/file').st_mode; chown('d/file', getuid(), -1); chown('d/file', -1, 61003)
chown('d/file', -1, 61002); utime('d/file'); utime('d/file', (1, 1)); getxattr('d/file', 'user.a')
setxattr('d/file', 'user.a', b'b'); [access('d/file', wanted) for wanted in (R_OK, W_OK, X_OK)]
spawnl(P_WAIT, 'd/file', 'file'); link('d/file', 'new')
close(open('d/file', O_RDONLY | O_TRUNC)) or stat('d/file').st_size
chown('d/file', -1, getgid()) or stat('d/file').st_mode; close(open('d/fifo', O_RDWR))
close(open('d/link', O_CREAT | O_NOFOLLOW | O_WRONLY)); stat('d/link').st_size
""".replace("\n", "; ").strip("; ").split("; ")
RUN = """
from os import *
import errno, sys
top, results = open('.', O_PATH), []
for i, call in enumerate(sys.argv[1:]):
    fchdir(top)
    chdir(str(i))
    try:
        results.append(eval(call))
    except OSError as e:
        results.append(errno.errorcode[e.errno])
print([sorted(r) if call.startswith('listdir') and type(r) is list else r for r, call in zip(results, sys.argv[1:])])
"""


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(fsync="everysec", args=["--open"])


def own_mount(cluster, stack, monkeypatch, *options):
    """Returns a mount that USER has started."""
    not_on("container", "that platform starts kvfs as root")
    if not may_create_namespaces():
        unavailable_on_host("a mount namespace")
    if platforms.NAME != "user":
        platforms.open_fuse_to_users()
        stack.callback(subprocess.run, ["umount", "-l", "/dev/fuse", "/etc/fuse.conf"], check=True)
    with monkeypatch.context() as patched:
        patched.setattr(platforms, "NAME", "user")
        return cluster.mount("own", options)


def plant(top, caller, owner, group, dir_mode, file_mode, acl):
    for i in range(len(CALLS)):
        d = top / str(i) / "d"
        (d / "sub").mkdir(parents=True)
        (d / "file").write_text("#!/bin/sh\n")
        os.setxattr(d / "file", "user.a", b"a")
        (d.parent / "own").touch()
        os.mkfifo(d / "fifo")
        (d / "link").symlink_to("../own")
        os.lchown(d / "link", BOB, BOB)
        for path in d.parent, d.parent / "own":
            os.chown(path, caller, caller)
        for path, mode in (d / "file", file_mode), (d / "sub", file_mode), (d / "fifo", file_mode), (d, dir_mode):
            os.chown(path, owner, group)
            os.chmod(path, mode)
    if acl:
        subprocess.run(["setfacl", "-m", acl, *top.glob("*/d/file"), *top.glob("*/d")], check=True)


def results(prefix, top):
    output = subprocess.check_output([*prefix, sys.executable, "-I", "-c", RUN, *CALLS], cwd=top, text=True)
    return dict(zip(CALLS, ast.literal_eval(output)))


@pytest.mark.parametrize("who", ["user", "root_without_capabilities", "root"])
def test_each_call_is_decided_as_on_a_local_disk(cluster, mount, stack, monkeypatch, who):
    not_on("container", "kvfs cannot see the capabilities and groups of its callers")
    if shutil.which("setfacl") is None:
        unavailable_on_host("setfacl")
    me = USER if who == "user" else 0
    prefix = [*{"user": AS_USER, "root": ["setpriv"]}.get(who, WITHOUT_CAPABILITIES), "--groups", str(EXTRA_GROUP)]
    cases = [(me, me, 0o755, 0o444, None), (me, BOB, 0o555, 0o300, None), (me, me, 0o300, 0o077, None),
             (me, me, 0o600, 0o777, None), (ALICE, ALICE, 0o755, 0o644, None), (ALICE, ALICE, 0o1777, 0o666, None),
             (ALICE, EXTRA_GROUP, 0o770, 0o750, None), (ALICE, me, 0o717, 0o607, None),
             (ALICE, ALICE, 0o700, 0o600, f"u:{me}:rwx"), (ALICE, ALICE, 0o777, 0o777, f"g:{EXTRA_GROUP}:x"),
             (ALICE, ALICE, 0o700, 0o600, f"u:{me}:rwx,m:rx"), (me, BOB, 0o755, 0o2644, None)]
    for top in mount.path, cluster.dir:
        Threads(len(cases), lambda i: plant(top / f"case{i}", me, *cases[i])).join()
    tested = own_mount(cluster, stack, monkeypatch) if who == "user" else cluster.mount("other", ["noacl"])
    for i, case in enumerate(cases):
        assert results(prefix, tested.path / f"case{i}") == results(prefix, cluster.dir / f"case{i}"), case


def fails(prefix, directory, script):
    return subprocess.run([*prefix, "sh", "-c", script], cwd=directory, capture_output=True).returncode != 0


def test_an_open_obeys_a_chmod_of_another_mount_at_once(mount, make_mount):
    other = make_mount()
    (mount.path / "file").write_text("kept")
    for mode, is_denied in [(0o644, False), (0o444, True)] * 3:
        os.chmod(other.path / "file", mode)
        assert fails(WITHOUT_CAPABILITIES, mount.path, "printf kept >file") == is_denied
        assert (other.path / "file").read_text() == "kept"


def test_cached_names_end_with_the_right_to_search(cluster, mount, stack, monkeypatch):
    prefix = [*AS_USER, "--clear-groups"]
    os.chown(mount.path, USER, USER)
    top = own_mount(cluster, stack, monkeypatch).path
    assert not fails(prefix, top, "mkdir -p a/b && touch a/file a/b/file && cat a/file a/b/file")
    assert fails(prefix, top, "chmod a-x a && exec <a/file")
    assert fails(prefix, top, "stat a/file") and fails(prefix, top, "cat a/b/file")
    assert not fails(prefix, top, "chmod u+x a && cat a/file a/b/file")


def test_a_process_lacks_the_groups_of_kvfs(cluster, mount):
    (mount.path / "team").mkdir()
    os.chown(mount.path / "team", ALICE, EXTRA_GROUP)
    os.chmod(mount.path / "team", 0o770)
    in_group = ["--groups", str(EXTRA_GROUP)]
    with Mount(cluster.config_path, cluster.dir / "member", prefix=["setpriv", *in_group]) as member:
        assert not fails([*WITHOUT_CAPABILITIES, *in_group], member.path, "ls team")
        assert fails([*WITHOUT_CAPABILITIES, "--clear-groups"], member.path, "ls team")


def test_the_root_obeys_a_chmod_of_another_mount(mount, make_mount):
    other = make_mount("attr_timeout=3600")
    for mode, is_denied in [(0o755, False), (0o600, True)] * 2:
        os.chmod(mount.path, mode)
        soon(lambda: fails(WITHOUT_CAPABILITIES, "/", f"stat {other.path}/."), is_denied)


def test_a_path_walk_asks_for_no_directory(cluster, mount):
    (mount.path / "a/b").mkdir(parents=True)
    (file := mount.path / "a/b/file").touch()
    wait_feed(mount.path, cluster.n)

    def n_getattrs():
        return mount.metric('kvfs_call_seconds_count{call="getattr"}')

    before = n_getattrs()
    for _ in range(500):
        file.stat()
    assert n_getattrs() - before < 600


@pytest.mark.parametrize("options, flags", [
    ("suid,dev", {"nosuid", "nodev"}), ("allow_suid,suid,dev", {"nodev"}), ("allow_dev", {"nosuid"}),
    ("nosuid,allow_suid,allow_dev", {"nosuid"})])
def test_only_our_own_options_enable_suid_and_dev(make_mount, options, flags):
    """mount(8) adds suid and dev, also to a remount."""
    not_on("user", "only root can enable them")
    not_on("container", "the mount is in another namespace")
    mount = make_mount(options)

    def restrictions():
        bits = os.statvfs(mount.path).f_flag
        return {name for name, bit in (("nosuid", os.ST_NOSUID), ("nodev", os.ST_NODEV)) if bits & bit}

    assert restrictions() == flags
    assert ("option-ignored" in mount.log()) == ("suid,dev" in options)
    subprocess.run([KVFS, "-", mount.path, "-o", "remount,ro,suid,dev"], check=True)
    assert restrictions() == flags


def test_a_snapshot_keeps_its_modes(cluster, mount):
    (mount.path / "closed").mkdir(0o600)
    for name, mode in ("open", 0o400), ("secret", 0o200), ("closed/file", 0o400):
        (mount.path / name).touch(mode)
    kvctl(cluster, "snapshot", "create", "s")
    top = mount.path / ".kvfs/snapshots/s"
    soon(top.exists, True)
    assert [fails(WITHOUT_CAPABILITIES, top, f"cat {name}") for name in ("open", "secret", "closed/file")] == [0, 1, 1]


def test_no_permissions_turns_the_checks_off(cluster, make_mount):
    top = make_mount("no_permissions").path
    (top / "dir").mkdir(0)
    (top / "dir/file").touch(0)
    assert not fails(WITHOUT_CAPABILITIES, top, "echo x >dir/file && cat dir/file && rm dir/file")
    refused = subprocess.run([KVFS, cluster.config_path, top / "dir", "-o", "no_permissions,allow_other"],
                             capture_output=True, text=True)
    assert refused.returncode != 0 and "cannot be combined" in refused.stderr


@pytest.mark.parametrize("owner, mode", [(USER, 0o644), (ALICE, 0o666)], ids=["own", "foreign"])
def test_the_checks_cost_no_request(make_cluster, stack, monkeypatch, owner, mode):
    cluster = make_cluster(n=1, rf=1, fsync="everysec", args=["--open"])  # a read of several replicas may be hedged
    mount = cluster.mount("root")

    def cost(name, *options):
        (mount.path / name).mkdir()
        for i in range(100):
            (mount.path / name / f"old{i}").write_bytes(b"x")
        for path in mount.path / name, *(mount.path / name).iterdir():
            os.chown(path, owner, owner)
            os.chmod(path, mode | 0o111 * path.is_dir())
        with contextlib.ExitStack() as mounted:
            top = mounted.enter_context(own_mount(cluster, stack, monkeypatch, *options)).path
            wait_feed(top, cluster.n)
            before = requests_sent(top)
            assert not fails([*AS_USER, "--clear-groups"], top / name,
                             "cat old* old* && for i in $(seq 100); do echo x >new$i; done && ls -l &&"
                             "for f in old*; do cat $f && unlink $f; done")
            return requests_sent(top) - before

    assert cost("checked") < cost("unchecked", "no_permissions") * 1.05
