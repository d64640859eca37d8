"""Stores of format 1 or 2 with more nodes than copies, in epoch 0: fixtures/COMMIT-wide-STORE.tar.xz.

Only HTTP has made their directories, so those have no key of their own."""
import archive
import dataset
import mixed
from clusters.keys import create_all
from kvtest import eq

N_NODES = 5
DIRECTORIES = [f"data/dir-{i}/below" for i in range(40)]
VALUES = {f"{directory}/file": directory.encode() for directory in DIRECTORIES}


def write(release):
    for store, kind in mixed.CLUSTERS.items():
        with kind(release.build(), n=N_NODES) as c:
            create_all(c, VALUES)
            expected = {"keys": dataset.describe_keys(c)}
            eq(c.stop(), [0] * N_NODES)
            archive.save(c, release.commit, f"wide-{store}")
            archive.describe(release.commit, f"wide-{store}", expected)


def restore(c, release, store):
    """Fills a cluster of N_NODES that has never started, and returns the description of its keys."""
    archive.restore(c, release.commit, f"wide-{store}")
    return archive.description(release.commit, f"wide-{store}")


def missing_directories(mount):
    """Looks each one up. A listing of its parent would find it by other means."""
    return [directory for directory in DIRECTORIES if not (mount.path / directory).is_dir()]
