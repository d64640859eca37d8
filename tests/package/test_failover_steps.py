"""test_failover_steps.py - the steps of kvfs-exclusive@ and kvfs-failover@, against a stand-in for systemctl."""
import pytest

from fake_systemd import FakeSystemd, listed
from kvtest import ROOT

pytestmark = pytest.mark.root

STEPS = ROOT / "packaging/systemd/kvfs-exclusive"
APP = r"app@a\x2db.service"


@pytest.fixture
def machine(tmp_path_factory):
    made = FakeSystemd(tmp_path_factory.mktemp("m"))
    made.program("sleep", '#!/bin/sh\necho "$1" >>slept\n')
    made.program("fusermount3", "#!/bin/sh\necho unmount >>calls\n")
    return made


def step(machine, name, code=0):
    return machine.run(STEPS, name, machine.instance, code=code)


def go_through(machine, states):
    path = machine.root / f"units/{APP}.next"
    path.write_text("".join(f"InactiveExitTimestampMonotonic=9 ActiveState={state}\n" for state in states))
    return path


def test_the_options_of_a_dashed_path_are_where_systemd_looks(machine):
    machine.options_file.write_text("KVFS_OPTIONS=subdir=app\n")
    step(machine, "prepare")
    unit = (ROOT / "packaging/systemd/kvfs-exclusive@.service.in").read_text()
    pattern = unit.split("EnvironmentFile=-")[1].strip().replace("%i", machine.instance)
    assert machine.run("sh", "-c", f"cat {pattern}") == "KVFS_OPTIONS=subdir=app\n"


def test_nothing_is_mounted_without_its_options(machine):
    assert f"/etc/kvfs/{machine.instance}.env" in step(machine, "check", code=1)
    machine.options_file.write_text("# KVFS_OPTIONS=subdir=app\n")
    step(machine, "check")
    machine.options_file.write_text("KVFS_OPTIONS=subdir=app\n")
    step(machine, "check", code=1)
    machine.run("env", "KVFS_OPTIONS=subdir=app", STEPS, "check", machine.instance)


@pytest.mark.parametrize("chattr", ["#!/bin/false\n", "#!/missing\n"], ids=["fails", "missing"])
def test_the_mount_point_need_not_become_immutable(machine, chattr):
    machine.program("chattr", chattr)
    assert f"<4>cannot make {machine.mount_point} immutable" in step(machine, "prepare")
    assert machine.mount_point.is_dir()


@pytest.mark.parametrize("states, reason", [
    (["active", "inactive", "failed Job=7", "", "active", "failed"], "has failed"),
    ([f"inactive InactiveExitTimestampMonotonic=1 Job={job}" for job in ("7", "")], "cannot start"),
    ([f"activating NRestarts={n}" for n in range(6)], "keeps crashing"),
    ([f"active NRestarts={n}" for n in [4] * 31 + [8, 9]], "keeps crashing"),
    ([f"active NRestarts={n}" for n in [4] * 31 + [0, 4, 5]], "keeps crashing"),
], ids=["failed", "unstarted", "loop", "forgiven", "restarted"])
def test_the_tree_is_given_up_at_the_last_of_these_states(machine, states, reason):
    machine.unit(machine.mount, InactiveExitTimestampMonotonic=5)
    machine.unit(machine.failover, Wants=listed(APP))
    remaining = go_through(machine, states)
    assert f"{APP} {reason}" in step(machine, "watch")
    assert remaining.read_text() == ""
    assert machine.calls() == [f"try-restart --no-block --job-mode=fail -- {machine.mount}"]
    (machine.root / "slept").unlink()
    step(machine, "prepare")
    step(machine, "prepare")
    assert (machine.root / "slept").read_text() == "10\n"


@pytest.mark.parametrize("by_hand", [False, True])
def test_a_service_is_killed_before_its_dead_mount_is_removed(machine, by_hand):
    machine.unit(machine.mount, BoundBy=listed(APP if by_hand else machine.failover))
    machine.unit(machine.failover, ConsistsOf="" if by_hand else listed(APP, "app.socket"))
    step(machine, "admit")
    marker, = machine.root.glob("run/*/*.active")
    go_through(machine, ["deactivating SubState=stop"] * 31 + ["failed SubState=failed"])
    step(machine, "clean-up")
    kills = [f"kill --signal=KILL --kill-who={whom} -- {APP}" for whom in ["main"] * 30 + ["all"] * 2]
    assert [call for call in machine.calls() if not call.startswith("reset-failed")] == [*kills, "unmount"]
    assert not marker.exists()
