"""bind_mounts.py - bind mounts, plain and ID-mapped. They are attached nowhere, and end with their descriptor."""
import contextlib
import os
import pathlib
import struct
import subprocess

from host.files import syscall
from kvtest import unavailable_on_host

OPEN_TREE, MOUNT_SETATTR = 428, 442  # the same on all architectures
AT_FDCWD, AT_EMPTY_PATH, OPEN_TREE_CLONE, MOUNT_ATTR_IDMAP = -100, 0x1000, 1, 0x100000
SHIFT = 100_000  # through an ID-mapped mount, the host's user SHIFT + N owns the files that are stored with N


def map_ids(tree):
    with subprocess.Popen(["unshare", "--user", "sh", "-c", "echo; read line"], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as member:
        if not member.stdout.readline():
            unavailable_on_host("user namespaces")
        for name in "uid_map", "gid_map":
            pathlib.Path(f"/proc/{member.pid}/{name}").write_text(f"0 {SHIFT} 65536")
        with open(f"/proc/{member.pid}/ns/user", "rb") as namespace:
            attributes = struct.pack("4Q", MOUNT_ATTR_IDMAP, 0, 0, namespace.fileno())
            syscall(MOUNT_SETATTR, tree, b"", AT_EMPTY_PATH, attributes, len(attributes))


@contextlib.contextmanager
def bound(directory, id_mapped=False):
    """Yields the path of the new mount, which is valid only in this process."""
    tree = syscall(OPEN_TREE, AT_FDCWD, os.fsencode(directory), OPEN_TREE_CLONE | os.O_CLOEXEC)
    try:
        if id_mapped:
            map_ids(tree)
        yield pathlib.Path(f"/proc/self/fd/{tree}")
    finally:
        os.close(tree)
