"""Reloads between a release and this program, for mounts with subdir=."""
import shutil

import kvtest
from failures import restarts
from cases import with_previous_release
from test_reload import make_old_mount, upgrade  # noqa: F401 (a fixture)
from host.users import failure


def install(cluster, program):
    (cluster.dir / "kvfs").unlink(missing_ok=True)
    return str(shutil.copy(program, cluster.dir / "kvfs"))


@with_previous_release
def test_a_subdir_mount_goes_back_and_forth_and_ends_with_its_directory(release, cluster, mount, request):
    (mount.path / "volume").mkdir()
    inner = request.getfixturevalue("make_old_mount")("subdir=volume")
    upgrade(inner)
    for program in release.build() / "fs/kvfs", kvtest.KVFS:
        install(cluster, program)
        restarts.reload(inner)
        (inner.path / "file").write_text("x")
    shutil.rmtree(mount.path / "volume")
    assert failure((inner.path / "new").mkdir) == "ESTALE"
