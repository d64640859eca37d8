"""Reloads between a release and this program, for mounts with subdir= or allow_idmap."""
import shutil

import kvtest
from failures import restarts
from cases import with_programs_of
from test_reload import make_old_mount, upgrade  # noqa: F401 (a fixture)
from host.users import failure


def install(cluster, program):
    (cluster.dir / "kvfs").unlink(missing_ok=True)
    return str(shutil.copy(program, cluster.dir / "kvfs"))


@with_programs_of(lambda release: release.is_at_least("0.4.0"))
def test_a_subdir_mount_goes_back_and_forth_and_ends_with_its_directory(release, cluster, mount, request):
    (mount.path / "volume").mkdir()
    inner = request.getfixturevalue("make_old_mount")("subdir=volume", "default_permissions")
    upgrade(inner)
    for program in release.build() / "fs/kvfs", kvtest.KVFS:
        install(cluster, program)
        restarts.reload(inner)
        (inner.path / "file").write_text("x")
    shutil.rmtree(mount.path / "volume")
    assert failure((inner.path / "new").mkdir) == "ENOENT"


@with_programs_of(lambda release: release.name in ("0.4.0", "0.5.0"))
def test_a_release_that_needs_the_callers_ids_does_not_take_over(release, cluster, make_mount, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(kvtest, "KVFS", install(cluster, kvtest.KVFS))
        mount = make_mount("restart", "default_permissions", "allow_idmap")
    install(cluster, release.build() / "fs/kvfs")
    assert restarts.try_reload(mount).returncode == 32
    (mount.path / "file").write_text("x")
