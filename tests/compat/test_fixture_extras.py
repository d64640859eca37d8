"""The backups, bundles and marks that the releases with format 2 or 3 wrote (make_fixtures.py) still work."""
import lzma

import pytest

import archive
import bundles
import doubts
import retention
import tree_changes
from cases import with_data_of
from kvctl import kvctl
from clusters.s3 import OpenS3


@with_data_of(lambda release: release.format > 1)
def test_the_backup_is_valid_and_restores_everything(make_cluster, release):
    c, expected = make_cluster(OpenS3, store="memory"), archive.description(release.commit, "rocksdb")
    backup = c.dir / "backup.tar"
    backup.write_bytes(lzma.decompress(archive.backup_path(release.commit).read_bytes()))
    kvctl(None, "verify", backup)
    kvctl(c, "restore", backup)
    for want in expected["keys"].values():
        del want["etag"]
    release.data.check_backup(c, c.mount(), expected)


@with_data_of(lambda release: bundles in release.extras)
@pytest.mark.parametrize("name", bundles.NAMES)
def test_a_bundle_is_installed(tmp_path, release, name):
    bundles.check(release, name, tmp_path.resolve())


@with_data_of(lambda release: bundles in release.extras and release.is_at_least("0.9.0"))
def test_a_key_file_renews_its_certificate(release):
    bundles.check_renewals(release)


@with_data_of(lambda release: doubts in release.extras)
@pytest.mark.parametrize("mark", doubts.MARKS)
def test_a_mark_of_doubt_is_obeyed(release, mark):
    doubts.check(release, mark)


@with_data_of(lambda release: tree_changes in release.extras)
def test_deletions_stay_known_and_a_copy_resumes(release):
    tree_changes.check(release)


@with_data_of(lambda release: retention in release.extras)
def test_the_trash_the_expiry_rules_and_the_credentials_still_hold(release):
    retention.check_store(release)


@with_data_of(lambda release: retention in release.extras)
def test_a_backup_brings_the_trashs_policy_and_the_expiry_rules(make_cluster, release):
    retention.check_backup(release, make_cluster(n=1, rf=1))
