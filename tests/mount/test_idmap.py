"""ID-mapped mounts. With allow_idmap the kernel hides the callers' ids, and nobody may gain anything by that."""
import errno
import fcntl
import os
import struct
import subprocess

import pytest

import kvtest
import platforms
from failures import restarts
from features.late_feed import late_mount
from host.bind_mounts import SHIFT, bound
from failures.outages import error_of, opened
from host.files import mode_of
from host.users import ALICE, BOB, acting_as, failure

pytestmark = [pytest.mark.root, pytest.mark.skipif(platforms.KERNEL < (6, 12), reason="needs Linux 6.12")]
OPTIONS = "allow_other", "allow_idmap", "timeout=30"
RELOAD_BEGIN, RELOAD_STATUS_LEN = 0x82186be0, 536  # see fs/base/reload.h
ACL = struct.pack("<I" + "HHi" * 4, 2, 0x01, 7, -1, 0x04, 5, -1, 0x10, 5, -1, 0x20, 5, -1)  # 0755, with a mask


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(args=["--open"])  # the proxy connects as whichever user a test acts as


@pytest.fixture
def mount(make_mount):
    return make_mount(*OPTIONS, "restart")


@pytest.fixture
def mapped(mount, stack):
    mount.path.chmod(0o777)
    return stack.enter_context(bound(mount.path, id_mapped=True))


@pytest.fixture
def late(cluster, stack):
    """An ID-mapped mount whose kernel hears late of the changes that other mounts make."""
    made = late_mount(cluster, stack, *OPTIONS)
    return stack.enter_context(bound(made.path, id_mapped=True))


def make_file(path, owner, mode):
    path.write_text("old")
    os.chown(path, owner, owner)
    path.chmod(mode)


def test_new_files_get_the_ids_of_the_container(mount, mapped):
    for user in 0, ALICE:
        with acting_as(SHIFT + user):
            (directory := mapped / str(user)).mkdir(0o700)
            (directory / "file").write_text("hello")
            (directory / "link").symlink_to("file")
            os.mkfifo(directory / "fifo")
        for name in ".", "file", "link", "fifo":
            st = (mount.path / str(user) / name).lstat()
            assert (st.st_uid, st.st_gid, (directory / name).lstat().st_uid) == (user, user, SHIFT + user)
    with acting_as(SHIFT):
        assert failure((mapped / f"{ALICE}/file").read_text) == "EACCES"


def test_a_user_without_a_mapping_creates_nothing(mapped):
    with acting_as(ALICE):
        assert failure((mapped / "file").touch) == "EOVERFLOW"
        assert failure(os.open, mapped, os.O_TMPFILE | os.O_WRONLY) == "EOVERFLOW"


def test_it_takes_the_option_and_the_kernels_permission_checks(cluster, make_mount, stack):
    assert failure(stack.enter_context, bound(make_mount("allow_other").path, id_mapped=True)) == "EINVAL"
    for options in "allow_idmap,no_permissions", "allow_idmap,allow_root":
        done = subprocess.run([kvtest.KVFS, cluster.config_path, cluster.dir / "absent", "-o", options],
                              capture_output=True, text=True, check=False)
        assert done.returncode != 0 and "allow_idmap" in done.stderr and "cannot be combined" in done.stderr


CHANGES = {"write": (0, lambda fd: os.write(fd, b"new")),
           "append": (os.O_APPEND, lambda fd: os.write(fd, b"new")),
           "truncate": (0, lambda fd: os.ftruncate(fd, 1)),
           "overwrite": (os.O_TRUNC, lambda fd: None),
           "fallocate": (0, lambda fd: os.posix_fallocate(fd, 0, 100)),
           "copy": (0, lambda fd: os.copy_file_range(fd, fd, 3, 0, 3))}


def test_only_the_hosts_root_keeps_set_id_bits(mount, mapped, stack):
    plain = stack.enter_context(bound(mount.path))
    for name, (flags, change) in CHANGES.items():
        for top, user in (mapped, SHIFT), (mapped, SHIFT + BOB), (mapped, ALICE), (plain, BOB), (plain, 0):
            for mode in 0o6777, 0o2767:
                make_file(plain / name, ALICE, mode)
                with acting_as(user), open(os.open(top / name, os.O_RDWR | flags), "rb") as f:
                    change(f.fileno())
                    os.fsync(f)
                keeps = user == 0 and name not in ("fallocate", "copy")
                assert mode_of(plain / name) == (mode if keeps else mode & 0o777), (name, user)


def test_an_acl_leaves_set_group_id_only_to_members_of_the_mapped_group(mount, mapped):
    (mount.path / "dir").mkdir()
    os.chown(mount.path / "dir", ALICE, BOB)
    for group, mode in (SHIFT + BOB, 0o2755), (BOB, 0o755):
        (mount.path / "dir").chmod(0o2700)
        with acting_as(SHIFT + ALICE, [group]):
            os.setxattr(mapped / "dir", "system.posix_acl_access", ACL)
        assert mode_of(mount.path / "dir") == mode


def test_only_the_hosts_root_reloads_and_lists_trusted_attributes(mount, mapped, stack):
    (mount.path / "file").touch()
    os.setxattr(mount.path / "file", "trusted.a", b"1")
    assert os.listxattr(mount.path / "file") == ([] if platforms.NAME == "container" else ["trusted.a"])
    control = os.open(mapped / ".kvfs", os.O_RDONLY)
    stack.callback(os.close, control)
    with acting_as(SHIFT):
        assert os.listxattr(mapped / "file") == []
        assert error_of(fcntl.ioctl, control, RELOAD_BEGIN, bytes(RELOAD_STATUS_LEN)) == errno.EPERM


@pytest.mark.parametrize("replace_worker", [restarts.reload, restarts.crash])
def test_a_new_worker_continues(mount, mapped, stack, replace_worker):
    kvtest.not_on("container", "kvfs cannot recognize root")
    make_file(mount.path / "file", 0, 0o4755)
    f = opened(stack, mapped / "file")
    assert replace_worker(mount)
    f.write(b"new")
    assert mode_of(mapped / "file") == 0o4755
    with acting_as(SHIFT):
        f.write(b"er")
        os.setxattr(mapped / "file", "user.long", value := os.urandom(3000))
        assert (mode_of(mapped / "file"), os.getxattr(mapped / "file", "user.long")) == (0o755, value)


def test_owners_remove_their_files_from_a_sticky_directory(mount, mapped):
    mount.path.chmod(0o1777)
    with acting_as(SHIFT + ALICE):
        for name in "abc":
            (mapped / name).write_text(name)
        (mapped / "a").rename(mapped / "b")
        for name in "de":
            os.link(mapped / "b", mapped / name)
        (mapped / "d").rename(mapped / "c")
        (mapped / "b").unlink()
    with acting_as(SHIFT):  # owns the directory
        (mapped / "c").unlink()
    (mount.path / "e").unlink()
    assert os.listdir(mapped) == []


@pytest.mark.parametrize("user", [0, ALICE])
def test_a_cached_name_does_not_remove_another_users_file(mount, late, user):
    (mount.path / "tmp").mkdir()
    os.chown(mount.path / "tmp", BOB, BOB)
    (mount.path / "tmp").chmod(0o1777)
    make_file(mount.path / "tmp/own", user, 0o644)
    for i, remove in enumerate([os.unlink, lambda path: path.rename(late / "tmp/taken"), (late / "tmp/own").rename]):
        make_file(mount.path / f"tmp/{i}", user, 0o644)
        make_file(mount.path / "draft", BOB, 0o644)
        (late / f"tmp/{i}").stat()
        (mount.path / "draft").rename(mount.path / f"tmp/{i}")
        with acting_as(SHIFT + user):
            assert failure(remove, late / f"tmp/{i}") == "EPERM"


@pytest.mark.parametrize("user", [0, ALICE])
def test_cached_rights_give_no_access(mount, late, user):
    for name, call, error in ("a", lambda path: path.write_text("new"), "EACCES"), \
                             ("b", lambda path: path.chmod(0o666), "EPERM"):
        make_file(mount.path / name, user, 0o644)
        (late / name).stat()
        os.chown(mount.path / name, BOB, BOB)
        with acting_as(SHIFT + user):
            assert failure(call, late / name) == error


def test_a_mapped_root_does_not_join_another_users_new_file(make_mount, stack):
    slow, other = make_mount(*OPTIONS, "writeback=3600"), make_mount()
    top = stack.enter_context(bound(slow.path, id_mapped=True))
    with acting_as(SHIFT):
        f = opened(stack, top / "file", "wb")
        f.write(b"new")
    make_file(other.path / "file", BOB, 0o600)
    assert failure(os.fsync, f) == "ESTALE"
    assert (other.path / "file").read_text() == "old"
