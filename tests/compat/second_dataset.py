"""What a cluster of the second release can store beyond dataset.py: tokens, a changed ring, locks and a backup."""
import fcntl
import lzma
import os

import dataset
import elastic
import release
from kvctl import kvctl
from kvtest import eq, wait_until

PORT = 27180  # the stored layout has the nodes' addresses
NODES = (1, 2, 3, 4)
TOKENS = {"reader": ["--role", "read-only"], "team": ["--prefix", "data/files/"], "revoked": []}
LOCKED = "data/files/script"


def open_cluster(store, old_build=None):
    """Returns a cluster that has not started, and whose cluster.json names three of its four nodes."""
    return release.SECURED_CLUSTERS[store](old_build, base_port=PORT, **({"on": NODES} if store == "redis" else {}))


def write_renames_and_patches(mount):
    """Leaves forwards and receipts, and trees that share blocks."""
    top = mount.path / "data/files"
    (top / "first").write_bytes(dataset.pattern(200_000))
    (top / "third").write_bytes(b"replaced")
    (top / "first").rename(top / "second")
    (top / "second").rename(top / "third")
    (top / "first").write_bytes(b"created over a forward")
    with open(top / "third", "rb") as source, open(top / "copy", "wb") as copy:
        os.copy_file_range(source.fileno(), copy.fileno(), 200_000)
        os.pwrite(copy.fileno(), b"patched", 100_000)


def leave_lock(c):
    holder = c.old_mount("holder", ["lock_lease=1.5"])
    fd = os.open(holder.path / LOCKED, os.O_RDONLY)
    fcntl.flock(fd, fcntl.LOCK_EX)
    holder.kill9()
    os.closerange(fd, fd + 1)  # ignores the error of the dead mount


def populate(c):
    """Fills the cluster with the release's programs. Returns a description, and an archive of `kvctl backup`."""
    c.start()
    dataset.populate(c)
    dataset.delete_keys(c)
    with c.old_mount("renamer") as mount:
        write_renames_and_patches(mount)
    with c.old_kvctl():
        for name, options in TOKENS.items():
            c.create(name, *options)
        kvctl(c, "token", "revoke", "revoked")
        elastic.run(c, "node", "add", "--yes", *elastic.join(c, 4))
        backup = lzma.compress(kvctl(c, "backup", "-").stdout)
    expected = dataset.describe(c)
    expected["tokens"] = {name: token for name, token in c.tokens.items() if token}
    expected["owners"] = {key: sorted(elastic.owners(c, key)) for key in expected["keys"]}
    expected["epoch"] = elastic.status(c, 1)["epoch"]
    for key, owners in expected["owners"].items():
        wait_until(lambda: len({c.replica(i, key) for i in owners}) == 1, 120, f"the replicas of {key} agree")
    leave_lock(c)
    eq(c.stop(*NODES), [0] * len(NODES))
    return expected, backup
