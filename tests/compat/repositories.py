"""A restic repository that a release's `kvctl offsite` has filled: fixtures/COMMIT-restic.tar.xz."""
import pathlib
import tempfile

import archive
import data_links
import dataset
import mixed
from features.offsite import Repository
from kvtest import eq

# No path leads to this value, so a backup stores it beside the files.
DIRECTORY, DIRECTORY_VALUE = "data/http/folder/", b"a directory's value"


def write(release):
    """Leaves two backups. Only the first has the keys of dataset.DELETED."""
    with tempfile.TemporaryDirectory() as work, mixed.Mixed(release.build(), n=1, rf=1) as c, c.old_kvctl():
        repository = Repository(pathlib.Path(work)).create()
        dataset.populate(c)
        with c.old_mount("linker") as mount:
            data_links.write_links_and_acls(mount)
            eq(mount.stop(), 0)  # stores the times of directories
        eq(c.http("PUT", f"/kv/{DIRECTORY}", DIRECTORY_VALUE).status, 201)
        repository.offsite(c, "run")
        dataset.delete_keys(c)
        repository.offsite(c, "run")
        expected = dataset.describe(c)
        with c.old_mount("reader") as mount:
            expected["links"] = data_links.describe_links(mount)
        for want in expected["keys"].values():
            del want["etag"]  # a restored key has a new version
        archive.describe(release.commit, "restic", {**expected, "backups": repository.backups()})
        archive.run("tar", "-C", work, "--owner=0", "--group=0", "--sort=name", "-cJf",
                    archive.path(release.commit, "restic", "tar.xz"), "password", "repository")


def unpack(release, directory):
    """Returns the repository, and the description of its backups and of the data in the latest."""
    archive.run("tar", "-C", directory, "-xf", archive.path(release.commit, "restic", "tar.xz"))
    return Repository(directory), archive.description(release.commit, "restic")
