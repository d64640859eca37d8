"""An off-site job that a release has enabled: fixtures/COMMIT-job.tar.xz has its cluster, and COMMIT-vault.tar.xz its
repository and the options that it keeps beside cluster.json. The job has a sparse file, and an unfinished restore."""
import contextlib
import os
import pathlib
import shutil
from unittest import mock

import archive
import dataset
from features import offsite
from features.offsite import LIMIT_S, Proxy, Repository
from kvtest import eq

PORT = 32600
VAULT = pathlib.Path(f"/tmp/kvfs-vault-{PORT}")  # the records name the repository by its path
FILES = {"team/small": b"small", "team/streamed": dataset.pattern(1 << 20)}
IMAGE_SIZE, IMAGE_OFFSET, IMAGE_DATA = 1 << 40, 1 << 39, b"between two holes"
RESTORE = "restore", "--path=team", "--into=back"


@contextlib.contextmanager
def site(old_build=None):
    """Yields a cluster that has not started, and an empty repository."""
    with dataset.single_node(PORT, old_build) as c:
        shutil.rmtree(VAULT, ignore_errors=True)
        VAULT.mkdir(0o700)
        try:
            yield c, Repository(VAULT)
        finally:
            shutil.rmtree(VAULT)


def interrupt_restore(c, repository):
    with Proxy(repository).held(c, *RESTORE, "--space=1M", at="streamed") as restore:
        restore.terminate()
        restore.wait(LIMIT_S)


def write(release):
    with site(release.build()) as (c, repository), c.old_kvctl(), \
            mock.patch.object(offsite, "KVCTL", release.build() / "ctl/kvctl"):
        c.start()
        offsite.put(c, FILES)
        with c.old_mount() as mount:
            with open(mount.path / "image", "wb") as image:
                image.truncate(IMAGE_SIZE)
                os.pwrite(image.fileno(), IMAGE_DATA, IMAGE_OFFSET)
            eq(mount.stop(), 0)
        repository.create().offsite(c, "enable", "--no-timer", "--sparse", "--keep=last=1", "--password-file",
                                    repository.password_file)
        backup = repository.json(c, "run")["id"]
        interrupt_restore(c, repository)
        eq(offsite.unfinished_restores(c), {("team", "back/"): backup})
        eq(c.stop(), [0])
        archive.save(c, release.commit, "job")
        archive.describe(release.commit, "job", {"backup": backup})
        options, = c.dir.glob("offsite-*.json")
        archive.run("tar", "--owner=0", "--group=0", "--sort=name", "-cJf",
                    archive.path(release.commit, "vault", "tar.xz"), "-C", VAULT, "password", "repository",
                    "-C", c.dir, options.name)


@contextlib.contextmanager
def reopened(release):
    """Yields the running cluster, its repository, and the id of its one backup."""
    with site() as (c, repository):
        archive.restore(c, release.commit, "job")
        archive.run("tar", "-C", VAULT, "-xf", archive.path(release.commit, "vault", "tar.xz"))
        shutil.move(next(VAULT.glob("offsite-*.json")), c.dir)
        c.start()
        yield c, repository, archive.description(release.commit, "job")["backup"]
