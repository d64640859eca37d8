"""Setting an ACL, as cp -a does, leaves the set-group-ID bit only to members of the group."""
import os
import subprocess
import unittest.mock

import pytest

import platforms
from failures import restarts
from host.users import ALICE, BOB

TEAM = 61003

pytestmark = pytest.mark.root


def run_as(user, groups, directory, script):
    return subprocess.run(["sh", "-ec", f'umask 007; cd "$0"; {script}', directory], user=user, group=user,
                          extra_groups=groups, stdout=subprocess.PIPE, check=True).stdout


@pytest.fixture
def make_team(cluster, make_mount):
    def make(place, *options):
        cluster.dir.chmod(0o755)
        with unittest.mock.patch.object(platforms, "NAME", place):
            mount = make_mount("allow_other", *options)
        (mount.path / "team").mkdir()
        os.chown(mount.path / "team", ALICE, TEAM)
        (mount.path / "team").chmod(0o2770)
        return mount

    return make


def check_bits(team):
    run_as(ALICE, [TEAM], team, "mkdir template; cp -a template project; echo text >project/plan")
    assert (team / "project").stat().st_mode & 0o7777 == 0o2770
    assert run_as(BOB, [TEAM], team, "cat project/plan") == b"text\n"
    run_as(ALICE, [], team, f"setfacl -m u:{BOB}:r template")
    assert (team / "template").stat().st_mode & 0o7777 == 0o770


@pytest.mark.parametrize("place", ["host", "container"])
def test_a_supplementary_group_keeps_the_bit(make_team, place):
    check_bits(make_team(place).path / "team")


def test_so_it_does_after_a_reload(make_team):
    mount = make_team("host", "restart")
    restarts.reload(mount)
    check_bits(mount.path / "team")
