"""A store names its features. A release that lacks one refuses it, and leaves it whole."""
import re
import subprocess

import pytest

from cases import with_previous_release
from kvtest import BUILD
from mixed import CLUSTERS, Mixed, own_status

LACKS = "it uses features that this kvnode lacks: later_a. It is unchanged; use the release that last ran on it"
on_each_store = pytest.mark.parametrize("store", CLUSTERS)


def use_later_feature(c):
    """Opens the stopped node's store as a later release, which must succeed."""
    redis = [c.store_url(1)] if hasattr(c, "redis") else []
    subprocess.run([BUILD / "tests/test_features", "--use", c.data_dir(1), "node-1", *redis], check=True)


def stopped_node(make_cluster, store, **arguments):
    c = make_cluster(CLUSTERS[store], n=1, rf=1, **arguments)
    assert c.http("PUT", "/kv/k", b"v").status == 201
    assert c.stop() == [0]
    return c


def contents(c):
    files = {path: path.is_file() and path.read_bytes() for path in c.data_dir(1).rglob("*")}
    redis = getattr(c, "redis", {}).values()
    return files, [re.search(rb"rdb_changes_since_last_save:(\d+)", r.ask("INFO", "persistence"))[1] for r in redis]


@on_each_store
def test_an_unknown_feature_is_refused_before_anything_changes(make_cluster, store):
    c = stopped_node(make_cluster, store)
    use_later_feature(c)
    before = contents(c)
    for options in [], ["--upgrade"], ["--separate"], ["--reinstate"], ["--accept-data-loss"]:
        assert LACKS in c.refused_start(1, *options)
        assert contents(c) == before, options


def test_such_a_store_is_neither_set_aside_nor_salvaged(make_cluster):
    c = stopped_node(make_cluster, "rocksdb")
    use_later_feature(c)
    (c.data_dir(1) / "only-copy").write_text("no\n")
    (c.data_dir(1) / "db/CURRENT").write_text("what only a later release understands\n")
    before = contents(c)
    assert LACKS in c.refused_start(1)
    new = make_cluster(n=1, rf=1, start=False)
    assert f"{c.data_dir(1)}: {LACKS}" in new.refused_start(1, "--salvage", c.data_dir(1))
    assert contents(c) == before


@with_previous_release
@on_each_store
def test_the_previous_release_refuses_a_later_feature(make_cluster, release, store):
    c = stopped_node(make_cluster, store, old_build=release.build())
    use_later_feature(c)
    for options in [], ["--upgrade"]:
        assert "written by a newer kvnode" in c.refused_start(1, *options)
    use_later_feature(c)
    c.check_stores_kept()


@with_previous_release
@pytest.mark.parametrize("store, options, features", [
    ("rocksdb", [], ["compression"]), ("rocksdb", ["--compress", "off"], []), ("redis", [], [])])
def test_an_upgrade_adds_no_feature_and_can_go_back(make_cluster, release, store, options, features):
    c = stopped_node(make_cluster, store, old_build=release.build(), args=options)
    c.start_upgraded(1)
    assert own_status(c, 1)["features"] == features
    assert c.http("PUT", "/kv/large", bytes(300_000)).status == 201
    assert c.stop() == [0]
    c.upgraded.clear()
    c.start()
    assert (c.http("GET", "/kv/k").body, c.http("GET", "/kv/large").body) == (b"v", bytes(300_000))


@with_previous_release
def test_the_previous_release_opens_a_new_store_that_compresses(make_cluster, release):
    c = stopped_node(make_cluster, "rocksdb")
    c.old_build = release.build()
    c.start()
    assert c.http("GET", "/kv/k").body == b"v"


def test_a_raised_format_is_no_other_format_to_the_cluster(make_cluster):
    """With no later feature yet, the list names the only one that this release knows."""
    c = make_cluster(Mixed, n=3)
    assert c.stop(1) == [0]
    use_later_feature(c)
    (c.data_dir(1) / "db/features").write_text("compression\n")
    c.start(1)
    assert c.stop(2) == [0]
    assert c.http("PUT", "/kv/k", b"v", node=3).status == 201
    status = own_status(c, 1)
    assert (status["format"], status["max_format"], status["features"]) == (3, 3, ["compression"])
