"""test_sequential.py - what a long read asks of each replica.

The mount's clock stands still during a read, because on a busy machine it would ask a second replica."""
import os

from clusters.costs import PausableMount
from clusters.elastic import replicated
from kvtest import Claims, Cluster, eq, wait_feed, wait_until

MIB = 1 << 20
WANT = os.urandom(24 * MIB)


def served(nodes):
    return [c.metric(i, "kvnode_block_bytes_served_total") for i in nodes]


def read_shares(nodes):
    """Reads the file past the kernel's cache. Returns the MiB that each node served, in ascending order."""
    wait_feed(m, len(nodes))
    with open(m / "large", "rb") as f, mount.clock_stopped():
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        before = served(nodes)
        eq(f.read() == WANT, True)
        return sorted(round((n - was) / MIB) for n, was in zip(served(nodes), before))


with Claims() as t, Cluster(fsync="never") as c:
    mount = PausableMount(c, "m")
    m = mount.path
    (m / "large").write_bytes(WANT)
    eq(replicated(c, "large"), [WANT])

    with t.claim("a long read fetches each byte once, a third from each replica"):
        eq(read_shares([1, 2, 3]), [8, 8, 8])

    with t.claim("the others share the part of a replica that is down"):
        c.stop(3)
        wait_until(lambda: sum(node["alive"] for node in mount.status()["nodes"]) == 2, 60, "the mount notices")
        eq(read_shares([1, 2]), [12, 12])
