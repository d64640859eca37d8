"""Nodes and mounts of the fourth and fifth releases work beside new ones, through a rolling restart under load."""
import pytest

import fourth_dataset
import release
import third_dataset
from kvtest import Threads, wait_until
from mixing import roll_with_open_files, share_names, take_snapshots
from users import failure

pytestmark = pytest.mark.root


@pytest.fixture(scope="module", params=[pytest.param(release.FOURTH, marks=pytest.mark.soak), release.FIFTH])
def old_build(request):
    return release.build(request.param)


def test_rolling_restart(make_cluster, old_build):
    c = make_cluster(third_dataset.OnRocksDB, old_build=old_build)
    expected = fourth_dataset.fill(c)
    old, new = c.old_mount(options=["timeout=60"]), c.mount("new", ["timeout=60"])

    def work_together(c, _=None):
        share_names(c, (old.path, new.path))
        take_snapshots(c, (old.path, new.path))
        fourth_dataset.check_quotas(c, expected)
        for i in c.nodes():
            fourth_dataset.check_cors(c.s3(expected["credentials"], i))
            wait_until(lambda: b"kvfs_quota_limit_bytes{" in c.http("GET", "/metrics", node=i).body, 30,
                       f"node-{i} has loaded the quota")
        for mount in old, new:
            assert failure((mount.path / fourth_dataset.QUOTA / "used").write_bytes, bytes(2000)) == "EDQUOT"

    third_dataset.check_all(c, new, expected)
    roll_with_open_files(c, old, new, work_together)
    assert c.upgraded == set(c.nodes())
    c.check_stores_kept()
    for mount in old, new:
        third_dataset.check_all(c, mount, expected)
    work_together(c)
    assert [old.stop(), new.stop(), *c.stop()] == [0] * 5


def test_going_back_after_a_clean_stop(make_cluster, old_build):
    """The fourth release takes zeros in any log but the last for damage. The values fill several write buffers."""
    c = make_cluster(release.Mixed, old_build=old_build, start=False)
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


@pytest.mark.parametrize("old", ["nodes", "mount"])
def test_an_abandoned_batch_is_replayed_by_the_other_version(make_cluster, old_build, old):
    c = make_cluster(release.Mixed, old_build=old_build, start=False)
    if old == "mount":
        c.upgraded.update(c.nodes())
    c.start()
    for tree in (f"tree{i}" for i in range(20)):
        was_interrupted = fourth_dataset.abandon_batch(c, c.old_mount if old == "mount" else c.mount, tree)
        fourth_dataset.check_batch(c, tree)
        if was_interrupted:
            return
    pytest.fail("no kill interrupted a batch")
