"""test_block_repair.py - nodes catch up on, repair, recover and collect the blocks of a value."""
# Needs real time: uploads must end within a lease of five seconds, which then expires.
import random

from kvtest import Claims, Cluster, eq, wait_until

BLOCK = 32 << 10
VALUE = random.Random(1).randbytes(6 << 20)


def files_with(c, i, sample):
    found = []
    for path in c.data_dir(i).rglob("*"):
        try:
            if path.is_file() and path.name != "reserve" and sample in path.read_bytes():
                found.append(path)
        except FileNotFoundError:
            continue
    return found


def corrupt(c, i, block):
    sample = VALUE[block * BLOCK:][:64]
    [path] = files_with(c, i, sample)
    path.write_bytes(path.read_bytes().replace(sample, bytes(64)))


with Claims() as t, Cluster(3, args=["--block-lease", "5"], trash=False) as c:
    eq(c.http("PUT", "/kv/k", VALUE).status, 201)
    c.wait_same(["k"], 60, "all replicas have the value")

    with t.claim("a replica that missed an append receives only the new blocks"):
        c.stop(3)
        assert c.http("POST", "/kv/k?append", b"tail").status < 300
        c.start(3)
        copy = c.wait_repaired(["k"])["k"]
        eq(copy[2], VALUE + b"tail")
        assert 0 < c.metric(3, "kvnode_block_bytes_stored_total") < 2 * BLOCK

    with t.claim("the scrub repairs a value of which every replica has another block damaged"):
        c.stop()
        for i in c.nodes():
            corrupt(c, i, 40 * i)
        c.start()
        c.wait("scrub")
        for i in c.nodes():
            c.wait_logged(i, "healed")
            eq(c.metric(i, "kvnode_blocks_stored_total"), 1)
            eq(c.replica(i, "k"), copy)

    with t.claim("a node that lost its disk has the value before it votes"):
        c.replace_disk(2)
        eq(c.replica(2, "k"), copy)

    with t.claim("the blocks of a deleted value leave the disk"):
        eq(c.http("DELETE", "/kv/k").status, 204)
        for i in c.nodes():
            wait_until(lambda: c.metric(i, "kvnode_blocks_collected_total") > len(VALUE) // BLOCK, 120,
                       f"node-{i} collects")
            wait_until(lambda: not files_with(c, i, VALUE[:64]), 60, f"node-{i} frees the space")
