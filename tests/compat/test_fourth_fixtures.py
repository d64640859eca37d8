"""The stores and the backups that the fourth and fifth releases wrote (make_fixtures.py) open whole."""
import lzma

import pytest

import archive
import dataset
import fourth_dataset
import release
import third_dataset
from kvctl import kvctl
from s3 import OpenS3
from users import failure

pytestmark = pytest.mark.root  # to see trusted.* attributes


@pytest.fixture(scope="module", params=[release.FOURTH, release.FIFTH])
def commit(request):
    return request.param


@pytest.fixture(scope="module", params=release.SECURED_CLUSTERS)
def expected(request, commit):
    return {**archive.description(commit, request.param), "store": request.param}


@pytest.fixture(scope="module")
def restored(commit, expected):
    with fourth_dataset.open_cluster(expected["store"]) as c:
        archive.restore(c, commit, expected["store"])
        c.adopt_tokens(expected["tokens"])
        c.start(1)  # alone, it cannot replay anything
        assert c.replica(1, "behind/deleted")[0] == 200, "the fixture's batch is applied already; write it again"
        c.start(2, 3)
        yield c
        c.check_stores_kept()


def test_files_links_snapshots_and_objects_are_unchanged(restored, expected):
    with restored.mount() as mount:
        third_dataset.check_all(restored, mount, expected)


def test_the_abandoned_batch_is_replayed(restored):
    fourth_dataset.check_batch(restored, "behind")


def test_cors_rules_apply(restored, expected):
    fourth_dataset.check_cors(restored.s3(expected["credentials"]))


def test_the_quota_is_counted_and_enforced(restored, expected):
    fourth_dataset.check_quotas(restored, expected)
    key = f"{fourth_dataset.QUOTA}more"
    assert restored.http("PUT", f"/kv/{key}", bytes(200)).status == 507
    with restored.mount() as mount:
        assert failure((mount.path / key).write_bytes, bytes(200)) == "EDQUOT"
        (mount.path / key).write_bytes(bytes(50))


def test_the_backup_restores_keys_files_and_cors_rules(make_cluster, commit):
    c, described = make_cluster(OpenS3, store="memory"), archive.description(commit, "rocksdb")
    backup = c.dir / "backup.tar"
    backup.write_bytes(lzma.decompress(archive.backup_path(commit).read_bytes()))
    kvctl(None, "verify", backup)
    kvctl(c, "restore", backup)
    for want in described["keys"].values():
        del want["etag"]
    dataset.check_keys(c, described)
    third_dataset.check_files(c.mount(), described)
    fourth_dataset.check_cors(c.s3())
