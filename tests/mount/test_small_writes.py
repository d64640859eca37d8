"""test_small_writes.py - on a slow link, small reads and writes in a large file move little more than their bytes.

Speeds are left to the benchmark's group `small-writes`, and most faults to the simulations."""
import os
import random

import pytest

from clusters.networked import NetworkedCluster
from clusters.secured import SecuredCluster
from kvctl import kvctl
from workloads.pages import BLOCK, PAGE, Image

pytestmark = pytest.mark.root
MIB = 1 << 20


class SecuredNetworkedCluster(NetworkedCluster, SecuredCluster):
    pass


def total(cluster, name):
    return sum(cluster.metric(i, name) for i in cluster.nodes())


def test_pages_travel_without_their_blocks_with_tls_and_a_token_for_one_prefix(make_cluster):
    cluster = make_cluster(SecuredNetworkedCluster)
    token = cluster.dir / "vm.token"
    token.write_bytes(kvctl(cluster, "token", "create", "vm", "--role", "read-write", "--prefix", "vm/").stdout)
    image = Image(cluster, "vm/image")
    path = cluster.mount_on_client(["subdir=vm", f"token_file={token}"]).path / "image"
    image.warm_up(path, 1)
    # Whole blocks take 70 KiB for each such write, and 34 for each read.
    assert image.kib_carried(lambda: image.commit(path, 64)) / 64 < 24
    assert image.kib_carried(lambda: image.read_pages(path, 128)) / 128 < 14
    assert total(cluster, "kvnode_block_excerpts_total") >= 128
    image.check_replicas()


def test_the_pages_of_a_region_cost_two_requests_for_each_block_in_any_order(make_cluster):
    cluster = make_cluster(NetworkedCluster)
    image = Image(cluster, "image")
    path = cluster.mount_on_client().path / "image"
    pages = range(0, MIB // 2, PAGE)
    orders = {
        "interleaved": [start + at for at in pages[:len(pages) // 2] for start in (0, MIB // 4)],
        "by column": sorted(pages, key=lambda at: at % BLOCK),
        "shuffled": random.Random(1).sample(pages, len(pages)),
    }
    for i, (name, order) in enumerate(orders.items()):
        image.blocks = [block for block in image.blocks if block * BLOCK >= 4 * MIB]
        image.read_pages(path, 100)  # so that the mount expects isolated reads
        before = total(cluster, "kvnode_block_excerpts_total"), total(cluster, "kvnode_block_bytes_served_total")
        image.read_at(path, [(i + 1) * MIB + at for at in order])
        n_blocks = len(pages) * PAGE // BLOCK
        assert 0 < total(cluster, "kvnode_block_excerpts_total") - before[0] <= n_blocks, name
        assert total(cluster, "kvnode_block_bytes_served_total") - before[1] <= 2 * n_blocks * BLOCK, name


def test_a_random_reader_that_meets_a_block_again_gets_another_excerpt(make_cluster):
    cluster = make_cluster(NetworkedCluster)
    image = Image(cluster, "image")
    path = cluster.mount_on_client().path / "image"
    image.blocks = [block for block in image.blocks if 4 * MIB <= block * BLOCK < 12 * MIB]
    image.read_pages(path, 100)  # so that the mount expects isolated reads
    offsets = []
    for i in range(1, 6):
        far = [16 * MIB + (16 * i + j) * 2 * BLOCK for j in range(8)]
        offsets += [i * 2 * BLOCK, *far, i * 2 * BLOCK + 4 * PAGE]
    before = total(cluster, "kvnode_block_excerpts_total")
    image.read_at(path, offsets)
    assert total(cluster, "kvnode_block_excerpts_total") - before == len(offsets)


@pytest.mark.parametrize("flags", [0, os.O_DIRECT], ids=["cached", "direct"])
def test_reading_backwards_fetches_little_more_than_it_reads(cluster, mount, stack, flags):
    contents = random.Random(1).randbytes(32 * MIB)
    cluster.http("PUT", "/kv/log", contents)
    stack.callback(os.close, fd := os.open(mount.path / "log", os.O_RDONLY | flags))
    before = total(cluster, "kvnode_block_bytes_served_total")
    for at in range(10 * MIB - PAGE, 8 * MIB - PAGE, -PAGE):
        assert os.pread(fd, PAGE, at) == contents[at:at + PAGE]
    assert total(cluster, "kvnode_block_bytes_served_total") - before < 3 * MIB


def test_a_replica_that_has_missed_the_origins_takes_the_place_of_another(make_cluster):
    cluster = make_cluster(NetworkedCluster)
    image = Image(cluster, "image")
    mount = cluster.mount_on_client()
    image.warm_up(mount.path / "image", 1)
    image.blocks = image.blocks[:16]
    cluster.kill9(3)
    image.commit(mount.path / "image", 16)
    cluster.start(3)
    mount.wait_alive(*cluster.nodes())
    cluster.kill9(2)
    image.commit(mount.path / "image", 16)
    cluster.start(2)
    image.check_replicas()


def test_a_mount_on_the_nodes_machine_sends_whole_blocks(make_cluster):
    cluster = make_cluster()
    cluster.http("PUT", "/kv/image", b"x" * (16 << 20))
    with open(cluster.mount().path / "image", "r+b", buffering=0) as f:
        for i in range(40):
            f.seek(i * 300 << 10)
            f.write(b"y" * 4096)
            os.fsync(f)
    assert total(cluster, "kvnode_block_deltas_total") == total(cluster, "kvnode_block_excerpts_total") == 0
