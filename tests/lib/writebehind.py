"""writebehind.py - what the tests of -o writebehind share."""
import os

from kvtest import metric, wait_until
from quotas import set_quota


def barrier(directory):
    fd = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def unstored(mount):
    return mount.status()["write_behind"]


def gauge(mount, name):
    return metric((mount.path / ".kvfs/metrics").read_text(), name)


def contents(root):
    """Returns the bytes of all files below root, by relative path."""
    return {str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()}


def fill_quota(c, prefix, headers=None):
    """Sets a quota of one byte. A batch asks any one node, so this waits until each has heard.

    Mount afterwards: a running mount takes a moment to learn that there are quotas."""
    set_quota(c, prefix, "--bytes=1")
    for i in c.nodes():
        wait_until(lambda: f'kvfs_quota_limit_bytes{{prefix="{prefix}/"}} 1\n'.encode()
                   in c.http("GET", "/metrics", headers=headers, node=i).body, 30, f"node {i} has the quota")
