"""Nobody gains access by a backup, a restore, an import or tar, and a backup warns if it will not fit back."""
import os
import subprocess

import pytest

from clusters.secured import SecuredCluster
from features.backups import MIB
from host.files import mode_of
from host.users import ALICE, BOB
from kvctl import kvctl
from kvtest import soon

pytestmark = pytest.mark.root
PATHS = ".", ".early", "team", "team/wages", "team/link", "team/masked", "team/barred", "team/sub", "team/sub/plain"
TAR = "tar", "--acls", "--xattrs", "--numeric-owner"


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(n=1, rf=1)


@pytest.fixture
def target(make_cluster):
    return make_cluster(n=1, rf=1, store="memory")


def run(*command, **how):
    done = subprocess.run(command, capture_output=True, check=False, **how)
    assert (done.returncode, done.stderr) == (0, b"")
    return done.stdout


def rights(top, paths=PATHS):
    return run("getfacl", "-n", *paths, cwd=top).decode()


def make_tree(top):
    """The default ACLs come last, so that no entry has inherited them."""
    (top / "team/sub").mkdir(parents=True)
    for name in ".early", "team/wages", "team/masked", "team/barred", "team/sub/plain":
        (top / name).write_text("secret")
    os.link(top / "team/wages", top / "team/link")
    os.chown(top, ALICE, ALICE)
    for name, acl in {"team/wages": f"u:{BOB}:rw,g:4000000000:r,u:daemon:r,g::-,o::-", "team/masked": "g::rw,m::r,o::-",
                      "team/barred": f"u:{BOB}:-,g::r,o::r", "team": f"u:{BOB}:x,o::-,d:u:{BOB}:rwx",
                      ".": f"u:{BOB}:rx,g::-,o::-,d:g:{BOB}:rwx"}.items():
        run("setfacl", "-m", acl, top / name)
    return top


def test_tar_unpacks_the_same_rights(cluster, mount, tmp_path):
    implicit = "implicit", "team/implicit", "zone"
    for name in implicit:
        assert cluster.http("PUT", f"/kv/{name}/object", b"x").status == 201
    make_tree(mount.path)
    run(*TAR, "-C", tmp_path, "-xpf", "-", input=kvctl(cluster, "backup", "-").stdout, umask=0o022)
    assert rights(tmp_path) == rights(mount.path)
    assert str(BOB) not in rights(tmp_path, implicit)
    assert sorted(os.listdir(tmp_path)) == sorted(os.listdir(mount.path))


def give_values_to_directories(cluster):
    for name in "team/", "team/sub/":
        assert cluster.http("PUT", f"/kv/{name}", b"secret").status == 200


def test_tar_protects_the_keys_that_have_no_path(cluster, mount, tmp_path, stack):
    stack.callback(run, "rm", "-rf", tmp_path / "team")  # too deep for pytest's recursive cleanup
    make_tree(mount.path)
    give_values_to_directories(cluster)
    escaped = "team/z" + "/" * 1000  # its path is four times as long
    assert cluster.http("PUT", f"/kv/{escaped}{'f' * 200}", b"secret").status == 201
    deep = os.open(mount.path / ("team/z" + "/%00" * 999), os.O_PATH)
    os.link(mount.path / "team/sub/plain", "l" * 200, dst_dir_fd=deep)
    os.symlink("secret", "s" * 200, dir_fd=deep)
    os.close(deep)
    run(*TAR, "-C", tmp_path, "-xpf", "-", input=kvctl(cluster, "backup", "-").stdout, umask=0o022)
    assert rights(tmp_path) == rights(mount.path)
    spare = list((tmp_path / "%00key").iterdir())
    assert {(path.lstat().st_mode, path.lstat().st_uid) for path in spare if not path.is_dir()} == {(0o100600, 0)}
    assert sorted(path.read_text() for path in spare if not path.is_dir()) == ["", *["secret"] * 4]


def test_tar_without_acls_admits_nobody_new(cluster, mount, tmp_path):
    make_tree(mount.path)
    run("tar", "-C", tmp_path, "-xpf", "-", input=kvctl(cluster, "backup", "-").stdout)
    assert [mode_of(tmp_path / "team" / name) for name in ("..", "wages", "masked", "barred")] == [
        0o700, 0o600, 0o640, 0o600]


def test_an_import_keeps_the_rights_of_its_top_directory(cluster, make_mount, tmp_path):
    kvctl(cluster, "restore", "-", input=run(*TAR, "--sparse", "-C", make_tree(tmp_path), "-cf", "-", "."))
    assert rights(make_mount().path) == rights(tmp_path)


def test_an_import_does_not_open_the_root(cluster, make_mount, tmp_path):
    (tmp_path / "file").touch()
    for imported, expected in (0o777, 0o755), (0o700, 0o700), (0o770, 0o700):
        tmp_path.chmod(imported)
        kvctl(cluster, "restore", "--overwrite", "-", input=run("tar", "-C", tmp_path, "-c", "."))
        assert mode_of(make_mount().path) == expected


@pytest.mark.parametrize("saving, restoring", [(["--prefix=team/sub/"], []), ([], ["--prefix=team/sub/"]),
                                               (["--snapshot=part"], [])])
@pytest.mark.parametrize("has_values", [False, True])
def test_a_part_comes_back_below_the_same_rights(cluster, mount, target, saving, restoring, has_values):
    above = ".", "team", "team/sub", "team/sub/plain"
    make_tree(mount.path)
    if has_values:
        give_values_to_directories(cluster)
    kvctl(cluster, "snapshot", "create", "part", "--prefix=team/sub/")
    soon((mount.path / ".kvfs/snapshots/part").exists, True)
    assert rights(mount.path / ".kvfs/snapshots/part", above) == rights(mount.path, above)
    kvctl(target, "restore", *restoring, "-", input=kvctl(cluster, "backup", *saving, "-").stdout)
    assert rights(target.mount().path, above) == rights(mount.path, above)


def test_a_token_for_a_prefix_needs_no_access_to_the_root(cluster, mount, make_cluster):
    make_tree(mount.path)
    secured = make_cluster(SecuredCluster, n=1, store="memory")
    token = secured.dir / "team.token"
    token.write_bytes(kvctl(secured, "token", "create", "team", "--role=read-write", "--prefix=team/").stdout)
    as_team = secured, "--token-file", token
    kvctl(*as_team, "restore", "-", input=kvctl(cluster, "backup", "--prefix=team/", "-").stdout)
    assert b"--token-file" in kvctl(*as_team, "restore", "-", input=kvctl(cluster, "backup", "-").stdout, code=4).stderr
    assert b"--prefix" in kvctl(*as_team, "backup", "-", code=4).stderr


def test_only_shared_blocks_cause_a_warning_about_room(cluster, mount):
    template = mount.path / "template"
    template.write_bytes(os.urandom(8 * MIB))
    for n in range(8):
        os.link(template, mount.path / f"link{n}")
    (mount.path / "sparse").write_bytes(b"data")
    os.truncate(mount.path / "sparse", 1 << 30)
    assert kvctl(cluster, "backup", "/dev/null").stderr == b""
    for n in range(8):
        with open(template, "rb") as source, open(mount.path / f"copy{n}", "wb") as copy:
            assert os.copy_file_range(source.fileno(), copy.fileno(), 8 * MIB) == 8 * MIB
    assert b"needs at least 72" in kvctl(cluster, "backup", "/dev/null").stderr
