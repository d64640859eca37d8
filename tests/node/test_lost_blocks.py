"""test_lost_blocks.py - a recovery that may lose data ends although the blocks of a key's newest record are lost."""
import os


def test_a_record_that_one_node_has_without_its_blocks_is_given_up(make_cluster):
    cluster = make_cluster(n=3)
    assert cluster.http("PUT", "/kv/kept", b"small").status == 201
    cluster.stop(1)
    assert cluster.http("PUT", "/kv/lost", os.urandom(1_500_000), node=2).status == 201
    cluster.stop()
    files = [path for path in (cluster.data_dir(2) / "values").rglob("*") if path.is_file()]
    assert files
    for path in files:
        os.truncate(path, 0)
    cluster.wipe(3)
    cluster.start(wait=False, extra=["--accept-data-loss"])
    cluster.wait_logged(3, "key-lost key=lost", 90)
    cluster.wait("started", nodes=[3])
    assert cluster.http("GET", "/kv/kept", node=3).body == b"small"
