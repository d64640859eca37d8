"""The off-site backups that a release has made are listed, restored whole, and continued by new ones."""
import os

import pytest

import data_links
import dataset
import repositories
from cases import with_data_of
from kvtest import need_fuse

pytestmark = [pytest.mark.root, with_data_of(lambda release: repositories in release.extras)]


@pytest.fixture
def cluster(make_cluster):
    need_fuse()
    return make_cluster(n=1, rf=1)


def test_the_latest_backup_restores_everything(cluster, make_mount, release, tmp_path):
    repository, expected = repositories.unpack(release, tmp_path)
    dataset.compare(dict(enumerate(repository.backups())), dict(enumerate(expected["backups"])))
    repository.offsite(cluster, "restore")
    dataset.check_keys(cluster, expected)
    data_links.check_files(make_mount(), expected)
    assert cluster.http("GET", f"/kv/{repositories.DIRECTORY}").body == repositories.DIRECTORY_VALUE


def test_an_earlier_backup_outlives_a_run_of_another_cluster(cluster, release, tmp_path):
    repository, expected = repositories.unpack(release, tmp_path)
    assert cluster.http("PUT", "/kv/new", b"new").status == 201
    repository.offsite(cluster, "run")
    assert [backup["complete"] for backup in repository.backups()] == [True] * 3

    key = dataset.DELETED[1]
    repository.offsite(cluster, "restore", f"--backup={expected['backups'][0]['id']}", f"--path={key}")
    assert dataset.digest(cluster.http("GET", f"/kv/{key}").body) == dataset.digest(dataset.pattern(2 << 20))


def test_a_backup_that_a_repair_has_cut_replaces_no_file(cluster, release, tmp_path):
    repository, _ = repositories.unpack(release, tmp_path)
    key = "data/files/large"
    assert cluster.http("PUT", f"/kv/{key}", b"present").status == 201
    with repository.rewriting() as tree:
        os.truncate(tree / "files" / key, 99_999)
    refusal = repository.offsite(cluster, "restore", f"--path={key}", "--overwrite", code=1).stderr
    assert (key if release.is_at_least("0.10.0") else "--salvage") in refusal  # earlier backups list no sizes
    assert cluster.http("GET", f"/kv/{key}").body == b"present"
