"""A release's off-site job goes on by its recorded options, and its unfinished restore protects a backup."""
import json
import os

import pytest

import jobs
from cases import with_data_of
from features.offsite import stored, unfinished_restores
from kvctl import kvctl
from kvtest import need_fuse

pytestmark = [pytest.mark.root, with_data_of(lambda release: jobs in release.extras)]


@pytest.fixture
def reopened(release):
    need_fuse()
    with jobs.reopened(release) as found:
        yield found


def test_the_job_keeps_its_options_and_spares_the_backup_until_its_restore_has_finished(reopened):
    cluster, repository, backup = reopened
    assert unfinished_restores(cluster) == {("team", "back/"): backup}
    without_password = {name: value for name, value in repository.variables.items() if name != "RESTIC_PASSWORD_FILE"}
    assert b"stays for an unfinished restore" in kvctl(cluster, "offsite", "run", env=without_password).stderr
    assert sum("kvfs-sparse" in found["tags"] for found in json.loads(repository.restic("snapshots", "--json"))) == 2

    repository.offsite(cluster, *jobs.RESTORE, "--overwrite")
    assert (stored(cluster, "back/"), unfinished_restores(cluster)) == (jobs.FILES, {})
    assert backup in repository.json(cluster, "run")["removed"]


def test_the_sparse_file_is_restored_with_its_holes(reopened):
    cluster, repository, _ = reopened
    repository.offsite(cluster, "restore", "--into=all")
    assert stored(cluster, "all/team/") == {key.removeprefix("team/"): data for key, data in jobs.FILES.items()}
    with open(cluster.mount().path / "all/image", "rb") as image:
        st, around = os.fstat(image.fileno()), os.pread(image.fileno(), len(jobs.IMAGE_DATA) + 2, jobs.IMAGE_OFFSET - 1)
    assert (st.st_size, around) == (jobs.IMAGE_SIZE, b"\0" + jobs.IMAGE_DATA + b"\0") and st.st_blocks * 512 <= 1 << 20
