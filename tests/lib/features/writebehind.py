"""writebehind.py - what the tests of -o writebehind share."""
import os

from host.files import opened


def barrier(directory):
    with opened(directory, os.O_RDONLY) as fd:
        os.fsync(fd)


def unstored(mount):
    return mount.status()["write_behind"]


def contents(root):
    """Returns the bytes of all files below root, by relative path."""
    return {str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()}
