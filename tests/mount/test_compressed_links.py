"""On a link with a rate, text travels compressed to and from the nodes that compress, and to no others."""
import os

import pytest

from clusters.elastic import replicated
from clusters.networked import CLIENT, NetworkedCluster
from features.compression import MIB, pack_bytes, packs, saved, text, wait_compressed
from kvtest import need_fuse

pytestmark = pytest.mark.root

SIZE = 16 * MIB


@pytest.fixture
def cluster(make_cluster):
    need_fuse()
    made = make_cluster(NetworkedCluster)
    made.machines.limit(CLIENT, 400)
    return made


def carried(c, machine, work):
    before = c.machines.bytes_carried(machine)
    work()
    return c.machines.bytes_carried(machine) - before


def new_mount(c):
    mount = c.mount_on_client(name=f"mnt{len(c.mounts)}")
    mount.wait_alive(*c.nodes())
    return mount.path


def write(c, top, data):
    (top / "file").write_bytes(data)
    replicated(c, "file")


def read(top, data):
    assert (top / "file").read_bytes() == data


@pytest.mark.parametrize("make, low, high", [(text, 0.05, 0.35), (os.urandom, 1, 1.5)], ids=["text", "random"])
def test_the_bytes_on_the_link(cluster, make, low, high):
    data, writer, reader = make(SIZE), new_mount(cluster), new_mount(cluster)
    assert low < carried(cluster, CLIENT, lambda: write(cluster, writer, data)) / SIZE < high
    assert low < carried(cluster, CLIENT, lambda: read(reader, data)) / SIZE < high
    assert all(low * 0.95 < pack_bytes(cluster, i) / SIZE < high for i in cluster.nodes())


def test_slices_are_cut_by_their_compressed_length(cluster):
    """Shorter ones would not measure the link, and so would never grow."""
    write(cluster, new_mount(cluster), text(SIZE))
    assert pack_bytes(cluster, 1) / len(packs(cluster, 1)) > 128 << 10


def test_a_node_that_stops_compressing_under_a_mount_gets_plain_blocks(cluster):
    top, data = new_mount(cluster), text(SIZE)
    cluster.stop(3)
    cluster.start(3, extra=["--compress", "off"])
    write(cluster, top, data)
    assert saved(cluster, 3) == 0 and pack_bytes(cluster, 3) > 0.9 * SIZE
    wait_compressed(cluster, SIZE, [1, 2])
    cluster.kill9(1)
    read(cluster.mount_on_client(name="last").path, data)


def test_patches_of_compressed_blocks(cluster):
    top, data = new_mount(cluster), bytearray(text(SIZE))
    write(cluster, top, data)
    with open(top / "file", "r+b", buffering=0) as file:
        for at in range(4096, SIZE, 300_000 // 4096 * 4096):
            data[at:at + 4096] = page = os.urandom(4096)
            os.pwrite(file.fileno(), page, at)
            os.fsync(file.fileno())
    assert cluster.metric(1, "kvnode_block_deltas_total") > 0
    reader = new_mount(cluster)
    with open(reader / "file", "rb", buffering=0) as file:
        assert all(os.pread(file.fileno(), 4096, at) == data[at:at + 4096] for at in range(SIZE - 4096, 0, -MIB))
    read(reader, data)
