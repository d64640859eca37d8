"""Nodes and mounts of the previous release work beside new ones, through a rolling upgrade under load and back."""
import itertools
import json
import pathlib
import random
import shutil
from unittest import mock

import pytest

import data_quotas
import kvtest
import mixed
from cases import with_previous_release
from failures import restarts
from kvctl import kvctl, run
from kvtest import Threads, need_fuse, soon
from load import roll_with_open_files


@with_previous_release
def test_rolling_upgrade_and_the_way_back(make_cluster, release):
    def install(program):
        installed.unlink(missing_ok=True)
        return str(shutil.copy(program, installed))

    def reload(is_upgrade):
        install(kvtest.KVFS if is_upgrade else release.build() / "fs/kvfs")
        restarts.reload(old)
        soon(lambda: pathlib.Path(f"/proc/{restarts.worker_of(old)}/exe").samefile(installed), True)

    def check_and_work_together():
        if not c.upgraded or c.upgraded == set(c.nodes()):
            for mount in old, new:
                data.check(c, mount, expected)
        data.work_together(c, old, new, expected)

    need_fuse()
    data = release.data
    c = make_cluster(data.clusters["rocksdb"], old_build=release.build(), fsync="always", start=False,
                     **data.cluster_options("rocksdb"))
    expected, installed = data.fill(c), c.dir / "kvfs"
    with mock.patch.object(kvtest, "KVFS", install(release.build() / "fs/kvfs")):
        old = c.mount("old", ["restart", "default_permissions", "timeout=60"])
    new = c.mount("new", ["timeout=60"])

    roll_with_open_files(c, old, new, check_and_work_together, reload)
    c.check_stores_kept()
    for mount in old, new:
        data.check(c, mount, expected)
    data.finish_upgrade(c, old, expected)
    assert old.status()["restart"]["n_crashes"] == 0
    assert [old.stop(), new.stop(), *c.stop()] == [0] * 5


@with_previous_release
def test_problems_are_found_beside_the_previous_release(make_cluster, release):
    def found(report):
        return [(p["node"], p["kind"]) for p in report["problems"] if p["kind"] != "mixed_versions"]

    c = make_cluster(mixed.Mixed, old_build=release.build())
    c.kill9(3)
    assert found(run(c, "status", code=5)) == [("node-3", "down")]
    c.upgrade_node(1)
    soon(lambda: found(c.http("GET", "/problems").json()), [("node-3", "down")])
    assert c.http("GET", "/problems").json()["stopping"][-1].startswith("Do not stop node-1 or node-2")


@with_previous_release
def test_ranges_are_read_through_and_from_both_versions(make_cluster, release):
    c = make_cluster(mixed.Mixed, old_build=release.build())
    value = random.Random(1).randbytes(3 << 20)
    assert c.http("PUT", "/kv/large", value).status == 201
    c.wait_repaired(["large"])
    for upgraded in c.nodes():
        c.upgrade_node(upgraded)
        for node, first in itertools.product(c.nodes(), (5, 70_000, (1 << 20) - 50, (3 << 20) - 100)):
            got = c.http("GET", "/kv/large", headers={"Range": f"bytes={first}-{first + 99}"}, node=node)
            assert got.body == value[first:first + 100]


@with_previous_release
def test_going_back_after_a_clean_stop(make_cluster, release):
    """The values fill several write buffers."""
    c = make_cluster(mixed.Mixed, old_build=release.build())
    values = {f"/kv/{i}": i.to_bytes(4, "big") * 3000 for i in range(2000)}
    assert c.stop() == [0] * c.n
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


@with_previous_release
def test_a_batch_that_an_old_mount_has_abandoned_is_replayed(make_cluster, release):
    c = make_cluster(mixed.Mixed, old_build=release.build(), start=False)
    c.upgraded.update(c.nodes())
    c.start()
    for tree in (f"tree{i}" for i in range(20)):
        was_interrupted = data_quotas.abandon_batch(c, c.old_mount, tree)
        data_quotas.check_batch(c, tree)
        if was_interrupted:
            return
    pytest.fail("no kill interrupted a batch")


@with_previous_release
def test_nodes_of_both_versions_confirm_a_revocation(make_cluster, release):
    c = make_cluster(mixed.Secured, old_build=release.build())
    c.start()
    c.upgrade_node(1)
    for name, unconfirmed in ("first", []), ("second", ["node-3"]):
        c.create(name)
        if unconfirmed:
            c.sigstop(3)
        done = kvctl(c, "--json", "token", "revoke", name, code=5 if unconfirmed else 0)
        assert json.loads(done.stdout)["unconfirmed"] == unconfirmed
        assert [c.call(name, "GET", "/token", node=i).status for i in (1, 2)] == [401, 401]
