"""A subdir= mount follows a rename of its directory, as a bind mount does."""
import os

import pytest

from clusters.tokens import TokenCluster
from failures import restarts
from failures.outages import opened
from features.late_feed import late_mount
from host.users import failure
from kvtest import meanwhile, soon

OPTIONS = "subdir=org/team", "timeout=30"
RENAMES = {"itself": ("org/team", "org/team-2026", "org/team-2026"), "parent": ("org", "firm", "firm/team")}
FILES = ["dir/inner", "file"]


@pytest.fixture
def whole(make_mount):
    return make_mount("timeout=30", "attr_timeout=0").path


def plant(cluster, whole, made_by="mkdir"):
    if made_by == "mkdir":
        (whole / "org/team/dir").mkdir(parents=True)
    for name in FILES:
        cluster.http("PUT", f"/kv/org/team/{name}", b"old")
    if made_by == "chmod":
        (whole / "org/team").chmod(0o750)


def files_in(top):
    def fail(error):
        raise error

    return sorted(os.path.relpath(f"{at}/{name}", top) for at, _, names in os.walk(top, onerror=fail) for name in names)


@pytest.mark.parametrize("rename", RENAMES)
@pytest.mark.parametrize("made_by, mode", [("mkdir", "rw"), ("mkdir", "nocto"), ("mkdir", "attr_timeout=0"),
                                           ("mkdir", "restart"), ("http", "rw"), ("http", "restart"), ("chmod", "rw")])
def test_the_mount_keeps_its_files_and_ignores_a_successor(cluster, whole, make_mount, stack, made_by, mode, rename):
    plant(cluster, whole, made_by)
    mount = make_mount(*OPTIONS, mode)
    assert files_in(mount.path) == FILES
    log = opened(stack, mount.path / "file", "ab")
    source, target, moved = (whole / path for path in RENAMES[rename])
    source.rename(target)
    (whole / "org/team").mkdir(parents=True)
    (whole / "org/team/secret").touch()
    soon(lambda: (files_in(mount.path), "subdir-moved" in mount.log()), (FILES, True))
    log.write(b"er")
    os.fsync(log)
    if mode == "restart":
        assert restarts.crash(mount) and restarts.reload(mount)
    (mount.path / "dir/new").write_text("new")
    assert files_in(mount.path) == files_in(moved) == ["dir/inner", "dir/new", "file"]
    assert (moved / "file").read_text() == "older"
    assert files_in(whole / "org/team") == ["secret"]


@pytest.mark.parametrize("rename", RENAMES)
@pytest.mark.parametrize("made_by", ["mkdir", "http"])
def test_no_listing_misses_a_file_while_the_directory_moves(cluster, whole, make_mount, made_by, rename):
    plant(cluster, whole, made_by)
    names = sorted([*FILES, *(f"f{i}" for i in range(50))])
    for name in names:
        cluster.http("PUT", f"/kv/org/team/{name}", b"old")
    mount = make_mount(*OPTIONS)
    source, target, _ = (whole / path for path in RENAMES[rename])

    def look(*_):
        assert files_in(mount.path) == names

    with meanwhile(2, look):
        for n_moves in range(1, 7):
            source.rename(target)
            source, target = target, source
            soon(lambda: mount.log().count("subdir-moved"), n_moves)


def test_a_new_file_goes_along_before_the_feed_reports_the_move(cluster, whole, stack):
    plant(cluster, whole)
    mount = late_mount(cluster, stack, *OPTIONS)
    assert files_in(mount.path) == FILES
    (whole / "org/team").rename(whole / "org/moved")
    (mount.path / "dir/new").write_text("new")
    (mount.path / "new").mkdir()
    assert os.listdir(whole / "org") == ["moved"]
    assert sorted(os.listdir(whole / "org/moved")) == ["dir", "file", "new"]
    assert (whole / "org/moved/dir/new").read_text() == "new"


def test_an_earlier_directory_of_the_name_is_not_followed(cluster, whole, make_mount):
    plant(cluster, whole)
    (whole / "org/team").rename(whole / "org/earlier")
    cluster.http("PUT", "/kv/org/team/later", b"x")
    mount = make_mount(*OPTIONS)
    assert files_in(mount.path) == ["later"]
    cluster.http("DELETE", "/kv/org/team/later")
    soon(lambda: failure(os.listdir, mount.path), "ESTALE")


@pytest.mark.parametrize("prefix, follows", [("org/", True), ("org/team/", False)])
def test_it_follows_only_within_the_prefix_of_its_token(stack, prefix, follows):
    cluster = stack.enter_context(TokenCluster(store="memory"))
    cluster.start()
    whole = cluster.mount().path
    (whole / "org/team").mkdir(parents=True)
    (whole / "org/team/file").touch()
    cluster.create("team", "--prefix", prefix)
    mount = cluster.mount("team", [*OPTIONS, f"token_file={cluster.file('team')}"])
    assert os.listdir(mount.path) == ["file"]
    (whole / "org/team").rename(whole / "org/moved")
    soon(lambda: ("subdir-moved" if follows else "subdir-removed") in mount.log(), True)
    assert os.listdir(mount.path) == ["file"] if follows else failure(os.listdir, mount.path) == "ESTALE"
