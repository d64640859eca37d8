"""test_trash_space.py - df counts the trash as free, and a writer gets all that df has promised."""
import os
import shutil

import pytest

from clusters.disks import SmallDiskCluster
from features.trash_space import discard, entries, held, summary
from kvctl import kvctl
from kvtest import soon

pytestmark = pytest.mark.root

MIB = 1 << 20
DISK_MIB = 256


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(SmallDiskCluster, size=DISK_MIB)


def available(mount):
    st = os.statvfs(mount.path)
    return st.f_bavail * st.f_frsize


def write(path, size):
    with open(path, "wb", buffering=0) as f:
        for _ in range(size // MIB):
            f.write(os.urandom(MIB))


def fill_trash(cluster, mount, n_files, contents):
    (mount.path / "old").mkdir()
    for i in range(n_files):
        (mount.path / f"old/{i}").write_bytes(contents())
    shutil.rmtree(mount.path / "old")
    assert not summary(cluster)["nodes_omitting_contents"]


def states_of_copying(cluster):
    return {task["state"] for i in cluster.procs for task in cluster.status(i)["tasks"] if task["name"] == "trash-copy"}


def promise_with_trash(cluster, mount, least_mib):
    soon(lambda: states_of_copying(cluster), {"idle"}, 60)  # held() writes, which would slow it down
    soon(lambda: held(cluster) > least_mib * MIB, True, 60)
    raw = shutil.disk_usage(cluster.inside(1, "")).free
    soon(lambda: shutil.disk_usage(mount.path).total - shutil.disk_usage(mount.path).used > raw + least_mib * MIB, True)
    return available(mount)


@pytest.mark.parametrize("n_files, contents, least_mib", [
    (12, lambda: os.urandom(10 * MIB), 115),
    (12, lambda: os.urandom(5 * MIB).hex().encode(), 55),
    (400, lambda: os.urandom(50_000), 15),
], ids=["large", "compressible", "small"])
def test_a_fast_writer_gets_all_that_df_has_promised(cluster, mount, n_files, contents, least_mib):
    fill_trash(cluster, mount, n_files, contents)
    promised = promise_with_trash(cluster, mount, least_mib)
    with pytest.raises(OSError, match="No space"):
        write(mount.path / "new", DISK_MIB * MIB)
    assert (mount.path / "new").stat().st_size >= promised - MIB  # its own records take some room
    assert summary(cluster)["shortened"]["reason"] == "disk"
    assert min(cluster.status(i)["trash"]["held_bytes"] for i in cluster.nodes()) < MIB


def test_the_promise_holds_if_another_has_erased_the_small_files(cluster, mount):
    """The nodes then follow a horizon, as they do that of a peer whose disk has filled first."""
    fill_trash(cluster, mount, 400, lambda: os.urandom(50_000))
    promised = promise_with_trash(cluster, mount, 15)
    kvctl(cluster, "trash", "empty")
    with pytest.raises(OSError, match="No space"):
        write(mount.path / "new", DISK_MIB * MIB)
    assert (mount.path / "new").stat().st_size >= promised - MIB


def test_one_full_node_erases_the_oldest_alone_and_the_others_follow(cluster):
    for i in range(8):
        discard(cluster, f"{7 - i}", os.urandom(8 * MIB))
        assert entries(cluster) == {i + 1}
    cluster.sigstop(2)
    cluster.sigstop(3)
    room = cluster.status()["nodes"][0]["disk_room"] - cluster.status()["trash"]["held_bytes"]
    cluster.fill(1, shutil.disk_usage(cluster.inside(1, "")).free - room + 20 * MIB)
    soon(lambda: cluster.status()["trash"]["entries"] < 8, True)
    cluster.sigcont(2)
    cluster.sigcont(3)
    cluster.wait("started")
    (left,) = entries(cluster)
    assert 4 <= left < 8
    listed = kvctl(cluster, "deletions", "--list", text=True, code=None).stdout
    assert [name for name in "01234567" if f"deleted {name}\n" in listed] == list("01234567"[:left])
    assert "node-1 shortened the trash" in kvctl(cluster, "trash", text=True).stdout


def test_a_disk_that_stays_short_keeps_only_authors(cluster, mount):
    write(mount.path / "small", MIB)
    write(mount.path / "large", available(mount) - 8 * MIB)
    soon(lambda: len(summary(cluster)["nodes_omitting_contents"]), 3)
    (mount.path / "small").unlink()
    assert entries(cluster) == {1} and held(cluster) < MIB / 10
