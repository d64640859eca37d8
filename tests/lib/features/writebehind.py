"""writebehind.py - what the tests of -o writebehind share."""
import base64
import collections
import os
import re

from host.files import opened
from kvtest import EVENT_LIMIT_S, wait_until

WARM = ".warm"  # the file that hold() makes and removes


def barrier(directory):
    with opened(directory, os.O_RDONLY) as fd:
        os.fsync(fd)


def unstored(mount):
    return mount.status()["write_behind"]


def holds(mount, directory=""):
    """Whether this directory of the mount, or one above it, is delegated to it."""
    subdir = ["", *re.findall("subdir=([^,]*)", ",".join(mount.options))][-1]
    key = os.path.normpath(f"./{subdir}/{directory}") + "/"
    return any(key.startswith(d.get("prefix") or os.fsdecode(base64.b64decode(d["prefix_base64"])))
               for d in unstored(mount)["delegations"] if d["state"] == "held")


def hold(mount, directory=""):
    """Makes a directory if need be, and works in it until the mount defers changes there. Returns its path.

    It ends with a barrier. The cluster's root is never delegated, and any access by another client recalls."""
    def work():
        os.mknod(path / WARM)
        os.unlink(path / WARM)
        return holds(mount, directory)

    (path := mount.path / directory).mkdir(parents=True, exist_ok=True)
    if not holds(mount, directory):
        wait_until(work, EVENT_LIMIT_S, f"{path} is delegated")
    barrier(path)
    return path


def workplace(mount, directory=""):
    """Like hold(), for a test that also runs on mounts without write-behind."""
    if "writebehind" in ",".join(mount.options).split(","):
        return hold(mount, directory)
    (path := mount.path / directory).mkdir(parents=True, exist_ok=True)
    return path


def peek(cluster, key):
    """Returns the small value that most nodes have, or None. Unlike a GET, this recalls nothing."""
    token = getattr(cluster, "tokens", {}).get("admin")
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    copies = [cluster.http("GET", f"/replica/{key}", headers=headers, node=i) for i in cluster.nodes()]
    assert all(copy.status in (200, 404) for copy in copies), copies
    return collections.Counter(copy.body if copy.status == 200 else None for copy in copies).most_common(1)[0][0]


def contents(root):
    """Returns the bytes of all files below root, by relative path."""
    return {str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()}
