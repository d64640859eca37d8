"""test_failover_command.py - kvctl failover, against a stand-in for systemctl. test_failover_guide.py boots systemd."""
import json
import re
import shutil
import subprocess

import pytest

from fake_systemd import FakeSystemd, listed
from kvctl import KVCTL
from kvtest import ROOT
from clusters.tokens import TokenCluster

pytestmark = pytest.mark.root

UP_TO_DATE = "This machine is up to date.\n"


class Machine(FakeSystemd):
    def enable(self, *arguments, options="subdir=app", path=None, code=0):
        return self.run(KVCTL, "failover", "enable", path or self.mount_point, *arguments, "--options", options,
                        code=code)

    def disable(self, *arguments, code=0):
        return self.run(KVCTL, "failover", "disable", self.mount_point, *arguments, code=code)

    def files(self):
        return {path: path.is_file() and path.read_text() for path in (self.root / "etc").rglob("*")}

    def drop_ins(self):
        return {path.parent.stem: path.read_text() for path in self.root.rglob("*kvfs-failover.conf")}

    def analyze(self, *arguments):
        """Runs systemd-analyze with its default search path, and this machine's /etc/systemd."""
        return subprocess.run(["unshare", "--mount", "sh", "-ec",
                               'mount --bind etc/systemd /etc/systemd; exec systemd-analyze "$@"', "-", *arguments],
                              cwd=self.root, capture_output=True, text=True, check=False)

    def would_start(self):
        done = self.analyze("condition", "--unit=app.service")
        assert done.returncode == 0 or ".active failed" in done.stdout + done.stderr, done
        return done.returncode == 0

    def write(self, name, text):
        path = self.root / "etc/systemd/system" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)

    def revert(self, *units):
        subprocess.run(["systemctl", f"--root={self.root}", "revert", *units], check=True)

    def enable_as(self, release):
        """Leaves the drop-ins of an earlier release, and returns those of this one."""
        self.enable("app")
        current = self.drop_ins()
        shutil.rmtree(self.root / "etc/systemd/system.attached")
        head = f"# Written by 'kvctl failover enable' for {self.mount_point}\n[Unit]\n"
        condition = f"{head}ConditionPathExists=/run/kvfs-exclusive/{self.instance}.active\n"
        self.write("app.service.d/kvfs-failover.conf", f"{condition}PartOf={self.failover}\nAfter={self.failover}\n")
        self.write(f"{self.failover}.d/kvfs-failover.conf", f"{head}Wants=app.service\n")
        self.write(f"{self.mount}.d/kvfs-failover.conf", f"{head}Upholds={self.failover}\n")
        if release == "0.7.0":
            self.write("app.service.d/~kvfs-standby.conf", condition)
        return current

    def maintain(self, script, *arguments):
        """Runs a maintainer script of the package."""
        shutil.copytree(ROOT / "packaging/systemd", self.root / "usr/libexec/kvfs", dirs_exist_ok=True)
        self.run("env", f"DPKG_ROOT={self.root}", "sh", ROOT / "debian" / script, *arguments)

    def refuses(self, *arguments, code=1, **how):
        before = self.files(), self.calls()
        output = self.enable(*arguments, code=code, **how)
        assert (self.files(), self.calls()) == before
        return output


@pytest.fixture(scope="module")
def cluster():
    with TokenCluster(fsync="never") as made:
        made.start()
        made.create("mount")
        made.create("reader", "--role", "read-only")
        made.create("other", "--prefix", "other/")
        assert made.call("admin", "PUT", "/kv/app/f", b"data").status < 300
        yield made


@pytest.fixture
def machine(cluster, tmp_path_factory):
    made = Machine(tmp_path_factory.mktemp("m"))
    shutil.copy(cluster.config_path, made.root / "etc/kvfs/cluster.json")
    shutil.copy(cluster.file("mount"), made.root / "etc/kvfs")
    made.unit("app.service")
    return made


def test_it_can_be_previewed_repeated_and_undone(machine):
    (machine.root / "etc/systemd/system/app.service.d").mkdir()
    (machine.root / "etc/systemd/system/app.service.d/own.conf").write_text("[Unit]\n")
    (machine.root / "etc/systemd/system.attached").mkdir()
    before = machine.files()
    plan = json.loads(machine.refuses("app", "--dry-run", "--json", code=0))
    assert plan["dry_run"] and not machine.mount_point.exists()
    done = [line for line in machine.enable("app").splitlines() if not line.startswith("kvctl:")]
    assert done == [f"{change['action']} {change['target']}" for change in plan["changes"]]
    assert machine.calls() == ["daemon-reload", f"enable {machine.standby}", f"start {machine.standby}"]
    assert machine.options_file.read_text() == "KVFS_OPTIONS='subdir=app,token_file=/etc/kvfs/mount.token'\n"
    for state in "activating", "active":
        machine.unit(machine.mount, ActiveState=state)
        assert machine.enable("app") == UP_TO_DATE
    assert "would remove" in machine.disable("--dry-run")
    machine.disable()
    assert machine.calls()[3:] == [f"disable {machine.standby}", f"stop {machine.standby}", f"stop {machine.mount}",
                                   "daemon-reload"]
    assert machine.files() == before
    machine.unit(machine.mount)
    assert UP_TO_DATE in machine.disable()


def assert_protected_until_disabled(machine):
    drop_ins = machine.drop_ins()
    machine.write("app.service", "[Service]\nExecStart=/bin/true\n")
    machine.write("app.service.d/zz-local.conf", "[Unit]\nConditionPathExists=\n")
    assert not machine.would_start()
    machine.revert(*drop_ins)
    assert not machine.would_start() and machine.drop_ins() == drop_ins
    machine.disable()
    assert machine.would_start()


def test_no_override_or_revert_lets_a_standby_start_the_service(machine):
    machine.enable("app")
    assert_protected_until_disabled(machine)


@pytest.mark.parametrize("release", ["0.6.0", "0.7.0"])
@pytest.mark.parametrize("way", ["package", "package after a revert", "enable"])
def test_an_upgrade_protects_an_earlier_failover_and_stops_nothing(machine, release, way):
    expected = machine.enable_as(release)
    machine.unit(machine.mount, ActiveState="active")
    if "revert" in way:
        machine.revert("app.service")
    if way == "enable":
        machine.enable("app")
    else:
        machine.maintain("postinst", "configure", release)
    assert machine.drop_ins() == expected and machine.enable("app") == UP_TO_DATE
    assert machine.calls()[3:] == (["daemon-reload"] if way == "enable" else [])
    assert_protected_until_disabled(machine)


def test_drop_ins_that_were_never_moved_still_count(machine):
    machine.enable_as("0.7.0")
    assert "another mount" in machine.refuses("app", path=machine.root / "other")
    machine.disable()
    assert not list(machine.root.rglob("*.conf"))


def test_a_removal_keeps_the_drop_ins(machine):
    machine.enable_as("0.6.0")
    machine.maintain("postinst", "configure", "0.6.0")
    current = machine.files()
    for step in ("prerm", "upgrade", "9.0"), ("postinst", "configure"), ("prerm", "remove"), ("postrm", "purge"):
        machine.maintain(*step)
        assert machine.files() == current


def test_an_interrupted_command_can_be_repeated(machine):
    (machine.root / "broken-daemon-reload").touch()
    machine.enable("app", code=1)
    (machine.root / "broken-daemon-reload").rename(machine.root / "broken-stop")
    machine.enable("app")
    assert machine.calls() == ["daemon-reload", f"enable {machine.standby}", f"start {machine.standby}"]
    machine.disable(code=1)
    assert "app.service" in machine.drop_ins()
    (machine.root / "broken-stop").unlink()
    machine.disable()
    assert not machine.drop_ins()


def test_only_a_standby_changes_its_units_and_options(machine):
    machine.options_file.write_text("TMPDIR=/big\nKVFS_OPTIONS=subdir=old\n")
    machine.unit("alias.service", Id="new@1.service")
    machine.enable("app")
    machine.unit(machine.mount, ActiveState="active")
    assert f"systemctl stop '{machine.mount}'" in machine.refuses("alias")
    machine.unit(machine.mount, ActiveState="activating")
    assert machine.enable("alias", options="subdir=/app/,lock_lease=30").startswith(f"stop {machine.mount}\n")
    assert set(machine.drop_ins()) == {"new@1.service", machine.mount, machine.failover}
    assert "lock_lease=30" in machine.options_file.read_text()
    machine.disable()
    assert machine.options_file.read_text() == "TMPDIR=/big\n"


@pytest.mark.parametrize("named, started", [("app", {"app.service", "app.socket"}), ("app.socket", {"app.socket"})])
def test_the_units_that_activate_a_service_move_with_it(machine, named, started):
    timer = r"not\x2denabled.timer"
    machine.unit("app.service", TriggeredBy=listed("app.socket", timer))
    machine.unit("app.socket", Triggers="app.service", WantedBy="sockets.target")
    machine.unit(timer, Triggers="app.service")
    machine.unit("each.socket", Accept="yes")
    machine.unit("each@any.service")
    machine.enable(named, "each.socket")
    drop_ins = machine.drop_ins()
    assert set(re.findall("Wants=(.*)", drop_ins[machine.failover])) == {*started, "each.socket"}
    for unit in "app.service", "app.socket", timer, "each.socket", "each@.service":
        assert f"PartOf={machine.failover}\n" in drop_ins[unit] and "ReadWritePaths" not in drop_ins[unit]


def test_systemd_accepts_the_drop_ins_for_an_awkward_path(machine):
    units, path = machine.root / "etc/systemd/system", machine.root / '.a "ä" 5%'
    machine.unit("app.service", ProtectSystem="strict", TriggeredBy="app.socket")
    machine.unit("app.socket", WantedBy="sockets.target")
    machine.enable("app", path=path)
    assert f'ReadWritePaths="-{machine.root}/.a \\"ä\\" 5%%"\n' in machine.drop_ins()["app.service"]
    for template in (ROOT / "packaging/systemd").glob("*.in"):
        (units / template.stem).write_text(re.sub(r"@\w+@\S+", "/bin/true", template.read_text()))
    (units / "app.service").write_text("[Service]\nExecStart=/bin/true\n")
    (units / "app.socket").write_text("[Unit]\nWants=basic.target\n[Socket]\nListenStream=/run/app\n")
    mount = subprocess.check_output(["systemd-escape", "-p", "--template=kvfs-exclusive@.service", path], text=True)
    assert mount.strip() in machine.drop_ins()
    done = machine.analyze("verify", "--man=no", mount.strip())
    assert done.returncode == 0 and not re.search("kvfs|cycle", done.stderr), done.stderr


def test_unfit_units_are_refused(machine):
    machine.unit("masked.service", LoadState="masked")
    machine.unit("busy.service", ActiveState="active")
    machine.unit("bound.service", BindsTo=listed(machine.mount))
    machine.unit("all.target")
    machine.unit("kvnode@a.service")
    for unit, message in {"typo": "no unit typo.service", "masked": "cannot load masked.service: masked",
                          "busy": "busy.service is running", "bound": "hand-written", "all.target": "not a service",
                          "kvnode@a": "part of kvfs", "app@": "template", "../a": "not the name", "": "not the name",
                          "a*": "not the name", "a" * 300: "not the name"}.items():
        assert message in machine.refuses("app", unit)
    machine.enable("app", path=machine.root / "my-app2")
    assert "another mount" in machine.refuses("app")
    machine.unit(machine.mount, ActiveState="active")
    assert "set up by hand" in machine.disable(code=1)


def test_wrong_options_are_refused(cluster, machine):
    for options, code, message in [("hard", 2, "subdir=PATH"), ("subdir=app,hrad", 2, "hrad"),
                                   ("subdir=app,ro", 2, "cannot be combined"), ("subdir=a\nb", 2, "control"),
                                   ("subdir=app,token_file=t", 2, "absolute"), ("subdir=ap", 1, "no such directory"),
                                   ("subdir=app,token_file=/missing", 1, "/missing"),
                                   (f"subdir=app,token_file={cluster.file('reader')}", 4, "only read"),
                                   (f"subdir=app,token_file={cluster.file('other')}", 4, "subdir=app")]:
        assert message in machine.refuses("app", options=options, code=code)


def test_unfit_mount_points_are_refused(machine):
    (machine.root / "link").symlink_to("units")
    (machine.root / "etc/fstab").write_text(f"/c.json {machine.root}/listed fuse.kvfs _netdev 0 0\n")
    for name, code, message in [("units", 1, "not empty"), ("link", 1, "symlink"), ("listed", 1, "/etc/fstab"),
                                ("-" * 60, 2, "too long"), ("${a}", 2, "$, which")]:
        assert message in machine.refuses("app", path=machine.root / name, code=code)
    assert "absolute" in machine.refuses("app", path="relative", code=2)
