"""Nodes and mounts of each release work beside new ones, through a rolling upgrade under load."""
import pytest

import data_quotas
import dataset
import mixed
from cases import with_programs_of
from data_quotas import Quotas
from kvtest import Threads, need_fuse
from load import roll_with_an_open_file, roll_with_open_files


@with_programs_of(lambda release: True, stores=lambda data: data.upgrade_clusters)
def test_rolling_upgrade(make_cluster, release, store):
    def work_together():
        data.work_together(c, old, new, expected)

    need_fuse()
    data = release.data
    c = make_cluster(data.upgrade_clusters[store], old_build=release.build(), fsync="always", start=False,
                     **data.cluster_options(store))
    expected = data.fill(c)
    old, new = c.old_mount(options=["timeout=60"]), c.mount("new", ["timeout=60"])
    data.check(c, new, expected)

    roll = roll_with_an_open_file if release.format == 1 else roll_with_open_files
    roll(c, old, new, work_together)
    assert c.upgraded == set(c.nodes())
    c.check_stores_kept()
    if release.format < 3:  # with hard links, a node's copy of a name is not the file
        for i in c.nodes():
            dataset.check_replica(c, i, expected)
    for mount in old, new:
        data.check(c, mount, expected)
    work_together()
    data.finish_upgrade(c, old, expected)
    assert [old.stop(), new.stop(), *c.stop()] == [0] * 5


@with_programs_of(lambda release: release.is_at_least("0.4.0-pre"))
def test_going_back_after_a_clean_stop(make_cluster, release):
    """0.4.0-pre takes zeros in any log but the last for damage. The values fill several write buffers."""
    c = make_cluster(mixed.Mixed, old_build=release.build(), start=False)
    values = {f"/kv/{i}": i.to_bytes(4, "big") * 3000 for i in range(2000)}
    c.upgraded.update(c.nodes())
    c.start()
    c.http("PUT", "/kv/first", b"")
    logs = set(c.data_dir(1).glob("db/*.log"))
    statuses = Threads(4, lambda n: {c.http("PUT", *item).status for item in list(values.items())[n::4]}).join()
    assert statuses == [{201}] * 4
    assert set(c.data_dir(1).glob("db/*.log")) - logs, "no second log was started"
    assert c.stop() == [0] * c.n

    c.upgraded.clear()
    c.start()
    c.check_stores_kept()
    assert [path for path, value in values.items() if c.http("GET", path).body != value] == []


@with_programs_of(lambda release: release.has(Quotas))
@pytest.mark.parametrize("old", ["nodes", "mount"])
def test_an_abandoned_batch_is_replayed_by_the_other_version(make_cluster, release, old):
    c = make_cluster(mixed.Mixed, old_build=release.build(), start=False)
    if old == "mount":
        c.upgraded.update(c.nodes())
    c.start()
    for tree in (f"tree{i}" for i in range(20)):
        was_interrupted = data_quotas.abandon_batch(c, c.old_mount if old == "mount" else c.mount, tree)
        data_quotas.check_batch(c, tree)
        if was_interrupted:
            return
    pytest.fail("no kill interrupted a batch")
