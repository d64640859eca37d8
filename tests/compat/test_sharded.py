"""Sharded stores open whole. The previous release refuses them, and its clients keep working."""
import archive
import sharded
from cases import with_data_of, with_previous_release
from features.parity import (MIB, figures, random_files, settle, store_sharded, total, turn_on, wait_released,
                             wrong_keys)
from kvctl import kvctl
from mixed import Mixed


@with_data_of(lambda release: sharded in release.extras)
def test_the_fixture_opens_whole(release):
    files = sharded.SHARDED | sharded.WAITING
    with sharded.cluster() as c:
        archive.restore(c, release.commit, sharded.STORE)
        c.start(1, 2)
        assert wrong_keys(c, files) == []
        assert figures(c)["after_s"] > 86400 and figures(c)["retired_bytes"] > MIB
        c.start(3)
        c.check_stores_kept()
        turn_on(c)
        settle(c)
        wait_released(c)
        assert figures(c)["shard_bytes"] > 1.49 * total(files)
        c.kill9(1)
        assert wrong_keys(c, files) == []


@with_previous_release
def test_old_nodes_are_refused_and_old_clients_read_and_write(make_cluster, release):
    c, files = make_cluster(Mixed, old_build=release.build(), fsync="always"), random_files(3 * MIB)
    for node in 1, 2:
        c.upgrade_node(node)
    assert b"node-3 has no parity" in kvctl(c, "parity", "on", "--yes", code=1).stderr
    c.upgrade_node(3)
    store_sharded(c, files)
    c.stop(3)
    with open(c.old_mount().path / "f0", "r+b") as f:
        assert f.read() == files["f0"]
        f.seek(MIB)
        f.write(b"patch")
    assert c.http("GET", "/kv/f0").body == files["f0"][:MIB] + b"patch" + files["f0"][MIB + 5:]
    c.upgraded.remove(3)
    assert "written by a newer kvnode" in c.refused_start(3)
