"""test_shared_blocks.py - a recovery or ring change moves and verifies each stored byte once, whatever shares it."""
import random

import pytest

from clusters.elastic import join, status
from clusters.keys import create_all
from kvctl import run

N_SNAPSHOTS = 12
KIB = 1 << 10
SIZES = pytest.mark.parametrize("n_files, size", [(20, 60 * KIB), (3, 3000 * KIB)], ids=["small", "large"])


def fill(cluster, n_files, size):
    """Each snapshot has another version of a large file. Returns the first versions, and the bytes of one copy."""
    rng = random.Random(1)
    values = {f"file-{rng.getrandbits(32)}": rng.randbytes(size) for _ in range(n_files)}
    create_all(cluster, values)
    is_small = size <= 64 * KIB
    for i in range(N_SNAPSHOTS):
        run(cluster, "snapshot", "create", f"s{i}")
        for key in values if not is_small else ():
            assert cluster.http("POST", f"/kv/{key}?append", b"more").status == 200
    return values, n_files * size * (2 if is_small else 1)  # snapshots share a copy of a small file


def served(cluster, i):
    return cluster.metric(i, 'kvfs_http_sent_bytes_total{route="replica"}')


def assert_has_first_snapshot(cluster, i, values):
    for other in cluster.procs.keys() - {1, i}:
        cluster.stop(other)
    for key, value in values.items():
        assert cluster.http("GET", f"/kv/{key}?snapshot=s0", node=i).body == value


@SIZES
@pytest.mark.parametrize("sources", [(1, 3), (1,)], ids=str)
def test_a_new_disk_gets_each_byte_once_and_reads_none_back(make_cluster, sources, n_files, size):
    """A hedged FETCH gets a block from both sources. With one, its limit is that of the whole traffic."""
    cluster = make_cluster(n=len(sources) + 1, rf=len(sources) + 1)
    values, stored = fill(cluster, n_files, size)
    cluster.stop(2)
    cluster.wipe(2)
    before = {i: served(cluster, i) for i in sources}
    cluster.start(2)
    cluster.wait_logged(2, " recovered ")
    sent = [served(cluster, i) - earlier for i, earlier in before.items()]
    assert stored <= sum(sent) and max(sent) < 1.25 * stored
    assert stored <= cluster.repair(2)["bytes_copied"] < 1.25 * stored
    assert served(cluster, 2) < 0.25 * stored
    assert_has_first_snapshot(cluster, 2, values)


@SIZES
def test_a_store_that_may_have_lost_writes_reads_each_block_back_once(make_cluster, n_files, size):
    cluster = make_cluster(fsync="everysec")
    values, _ = fill(cluster, n_files, size)
    cluster.kill9(2)
    (cluster.data_dir(2) / "in-use").write_text("01234567-89ab-cdef-0123-456789abcdef\n")  # the id of another boot
    cluster.start(2)
    cluster.wait_logged(2, " recovered ")
    assert n_files * size <= served(cluster, 2) < 1.5 * n_files * size
    assert_has_first_snapshot(cluster, 2, values)


@SIZES
@pytest.mark.parametrize("action", ["add", "remove"])
def test_a_ring_change_sends_what_its_plan_says(make_cluster, action, n_files, size):
    def copied():
        return sum(status(cluster, i).get("repair", {}).get("bytes_copied", 0) for i in gaining)

    cluster = make_cluster(n=3 if action == "add" else 4, config={"hash": "fnv1a-mix"})
    _, stored = fill(cluster, n_files, size)
    operand, gaining = (join(cluster, 4)[0] + ",weight=100", [4]) if action == "add" else ("node-4", [1, 2, 3])
    before = copied()
    planned = run(cluster, "node", action, operand, "--dry-run")["plan"]["bytes"]
    run(cluster, "node", action, operand)
    assert 0 < planned <= 1.25 * stored
    assert planned <= copied() - before <= 1.1 * planned
