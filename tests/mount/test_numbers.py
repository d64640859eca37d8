"""Inode numbers fit a signed 64-bit integer, and a file handle never opens another file."""
import ctypes
import errno
import os
import struct

import pytest

from kvctl import kvctl

AT_FDCWD = -100
HANDLE_LEN = 128
LIBC = ctypes.CDLL(None, use_errno=True)


def test_inode_numbers_are_below_2_to_the_63(cluster, mount):
    for i in range(24):
        (mount.path / f"directory{i}").mkdir()
        (mount.path / f"file{i}").touch()
        for key in (f"implicit{i}/upload", f"marked{i}/"):
            assert cluster.http("PUT", f"/kv/{key}", b"").status < 300
        (mount.path / f"marked{i}").rename(mount.path / f"moved{i}")
    kvctl(cluster, "snapshot", "create", "one")
    for top in (mount.path, mount.path / ".kvfs/snapshots/one"):
        numbers = {path.stat().st_ino for path in top.rglob("*")}
        assert len(numbers) == 5 * 24
        assert max(numbers) < 1 << 63
        assert {entry.inode() for entry in os.scandir(top)} <= numbers


@pytest.mark.skipif(os.geteuid() != 0, reason="open_by_handle_at needs root")
def test_a_handle_from_before_a_remount_is_stale(mount):
    def read_by_handle():
        root = os.open(mount.path, os.O_RDONLY)
        fd = LIBC.open_by_handle_at(root, handle, os.O_RDONLY)
        os.close(root)
        if fd < 0:
            return ctypes.get_errno()
        with open(fd) as file:
            return file.read()

    for name in ("first", "second"):
        (mount.path / name).write_text(name)
    handle = ctypes.create_string_buffer(struct.pack("I", HANDLE_LEN), 8 + HANDLE_LEN)
    assert LIBC.name_to_handle_at(AT_FDCWD, bytes(mount.path / "first"), handle, ctypes.byref(ctypes.c_int()), 0) == 0
    assert read_by_handle() == "first"
    mount.stop()
    mount.start()
    (mount.path / "second").stat()
    assert read_by_handle() == errno.ESTALE
