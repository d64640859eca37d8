"""pages.py - scattered small writes and reads in one large file, on a cluster whose client has a slow link."""
import mmap
import os
import random

from clusters.elastic import replicated
from clusters.networked import CLIENT

PAGE, BLOCK = 4096, 32768
FILE_LEN = 24 << 20
MBIT = 20  # a block takes 13 ms, far longer than a read from a busy machine's disk
WARM_UP_COMMITS_MAX = 40


class Image:
    """A file that is stored over HTTP, and its expected contents."""

    def __init__(self, cluster, key):
        self.cluster, self.key, self.random = cluster, key, random.Random(1)
        self.contents = bytearray(self.random.randbytes(FILE_LEN))
        self.blocks = self.random.sample(range(1, FILE_LEN // BLOCK), FILE_LEN // BLOCK - 1)
        assert cluster.http("PUT", f"/kv/{key}", bytes(self.contents)).status in (200, 201, 204)
        replicated(cluster, key)
        cluster.machines.limit(CLIENT, MBIT, burst_kib=8)

    def next_page(self):
        """Returns an offset in the block that has been left alone for longest."""
        self.blocks.append(self.blocks.pop(0))
        return self.blocks[-1] * BLOCK + PAGE * self.random.randrange(BLOCK // PAGE)

    def commit(self, path, n_pages):
        with open(path, "r+b", buffering=0) as f:
            for _ in range(n_pages):
                at = self.next_page()
                self.contents[at:at + PAGE] = self.random.randbytes(PAGE)
                os.pwrite(f.fileno(), self.contents[at:at + PAGE], at)
            os.fsync(f)

    def read_pages(self, path, n_pages):
        self.read_at(path, [self.next_page() for _ in range(n_pages)])

    def read_at(self, path, offsets):
        with open(os.open(path, os.O_RDONLY | os.O_DIRECT), "rb", buffering=0) as f, mmap.mmap(-1, PAGE) as page:
            for at in offsets:
                assert os.preadv(f.fileno(), [page], at) == PAGE and page[:] == self.contents[at:at + PAGE]

    def warm_up(self, path, node):
        """Writes until the mount has measured its link, and sends the node all changed blocks as deltas."""
        for _ in range(WARM_UP_COMMITS_MAX):
            before = self.cluster.metric(node, "kvnode_block_deltas_total")
            self.commit(path, 16)
            if self.cluster.metric(node, "kvnode_block_deltas_total") >= before + 16:
                return
        raise AssertionError("the mount does not use deltas")

    def kib_carried(self, action):
        before = self.cluster.machines.bytes_carried(CLIENT)
        action()
        return (self.cluster.machines.bytes_carried(CLIENT) - before) / 1024

    def check_replicas(self):
        """It compares booleans, since pytest would take minutes to explain a difference."""
        assert (replicated(self.cluster, self.key) == [self.contents]) is True
