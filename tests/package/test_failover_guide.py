"""test_failover_guide.py - the commands of failover.md move services between two machines that boot systemd.

Needs KVTEST_DEPLOY, like test_deploy.py. The tests share the machines, and each leaves one active and one standby."""
import re
import shlex

import pytest

from containers import download
from deployment import ADDRESSES, deployment, get_package, image_for, in_parallel
from kvtest import ROOT, wait_until
from clusters.machines import Machines

pytestmark = pytest.mark.root

PAGE = (ROOT / "docs/guide/failover.md").read_text()
UNITS = "kvfs-exclusive@srv-pg kvfs-exclusive@srv-redis"
LIMIT_S = 180
POSTGRES_SERVES, REDIS_SERVES = "pg_isready -p 5433", "[[ $(redis-cli ping) == PONG ]]"


def blocks_of(heading):
    section, = (s for s in re.split(r"\n##+ ", PAGE) if s.startswith(heading))
    blocks = re.findall(r"```sh\n# on (.*?)\n(.*?)```", section, re.S)
    assert blocks, heading
    return blocks


(_, SWITCH_OVER), (_, STAND_BY) = blocks_of("Switch over")


def holds(machine, condition):
    return machine.sh(f"if {{ {condition}; }} >&2; then echo yes; fi") == "yes\n"


def expect(machine, condition):
    wait_until(lambda: holds(machine, condition), LIMIT_S, f"on {machine.machine.name}: {condition}", interval_s=0.5)


def expect_waiting(machine, unit):
    expect(machine, f"[[ $(systemctl show -P SubState {unit}) == start ]]")


class Pair:
    def __init__(self, network, machines):
        self.network, self.machines, self.n_rows = network, machines, 0
        self.active, self.other = machines["kv1"], machines["kv2"]

    def follow(self, heading):
        for where, script in blocks_of(heading):
            in_parallel(lambda machine: machine.sh(script), [self.machines[name] for name in where.split(" and ")])

    def sql(self, statement):
        return self.active.sh(f"cd /; runuser -u postgres -- psql -p 5433 -XAtqc '{statement}'").strip()

    def commit(self):
        self.sql("create table if not exists t (n int); insert into t values (1)")
        self.n_rows += 1
        assert self.sql("select count(*) from t") == str(self.n_rows)
        assert self.active.sh("redis-cli incr n") == f"{self.n_rows}\n"

    def expect_takeover(self):
        self.active, self.other = self.other, self.active
        expect(self.active, f"{POSTGRES_SERVES} && {REDIS_SERVES}")
        self.commit()

    def expect_standby(self):
        for unit in UNITS.split():
            expect_waiting(self.other, unit)
        assert not holds(self.other, f"{POSTGRES_SERVES} || redis-cli ping")
        assert "not permitted" in self.other.sh("! touch /srv/pg/f 2>&1")
        self.commit()


@pytest.fixture(scope="module")
def deployed(tmp_path_factory):
    package = get_package()
    image = image_for(package)
    download(image, ["postgresql", "redis-server"])
    network = Machines(ADDRESSES, {})
    with deployment(network, image, package, tmp_path_factory.mktemp("machines")) as machines:
        pair = Pair(network, machines)
        pair.follow("Prepare the services")
        (_, enable), = blocks_of("Enable failover")
        pair.other.sh(enable)  # first, so that it gets both trees
        pair.expect_takeover()
        pair.other.sh(enable)
        yield pair
        for machine in pair.other, pair.active:  # PostgreSQL can stop only while there is a quorum
            machine.power_off()


@pytest.fixture
def pair(deployed):
    deployed.expect_standby()
    yield deployed
    for machine in deployed.active, deployed.other:
        print(machine.sh("journalctl -n 60"))  # shown if the test has failed


@pytest.mark.parametrize("direction", ["there", "back"])
def test_a_planned_switch_over(pair, direction):
    pair.active.sh(SWITCH_OVER)
    assert pair.active.sh(f"systemctl show -P Result {UNITS} redis-server").split() == ["success"] * 3
    pair.expect_takeover()
    pair.other.sh(STAND_BY)
    pair.expect_standby()


def test_a_machine_that_was_cut_off_stops_its_server_and_stands_by(pair):
    name = pair.active.machine.name
    pair.network.unplug(name)
    pair.expect_takeover()
    pair.network.plug(name)
    pair.expect_standby()


def test_a_reload_keeps_the_server_running(pair):
    started = pair.sql("select pg_postmaster_start_time()")
    pair.active.sh(f"systemctl reload {UNITS}")
    pair.commit()
    assert pair.sql("select pg_postmaster_start_time()") == started


def test_a_reboot_moves_the_service_and_finishes(pair):
    pair.active.power_off()
    pair.expect_takeover()
    pair.other.boot()
    pair.expect_standby()
    assert "database system is shut down" in pair.other.sh("tail -1 /var/log/postgresql/*-ha.log")


def test_a_start_on_the_standby_is_skipped_and_a_restart_keeps_the_tree(pair):
    pair.other.sh("systemctl restart redis-server postgresql")
    pair.active.sh("systemctl restart redis-server")
    pair.expect_standby()


def test_an_upgrade_keeps_the_server_running_and_protects_it_from_a_revert(pair):
    pid = pair.active.sh("systemctl show -P MainPID redis-server")
    for machine in pair.active, pair.other:
        machine.sh("""cd /etc/systemd/system.attached # move the drop-ins to where 0.7.0 wrote them
            for dir in *.d; do
                mkdir -p "../system/$dir"; mv "$dir/~kvfs-failover.conf" "../system/$dir/kvfs-failover.conf"
            done
            cd -; systemctl daemon-reload
            test -e /etc/systemd/system/redis-server.service.d/kvfs-failover.conf
            dpkg -i kvfs_*.deb; systemctl revert redis-server; systemctl start redis-server""")
    pair.expect_standby()
    assert pair.active.sh("systemctl show -P MainPID redis-server") == pid


class App:
    """Units named NAME.* on both machines, with a tree of their own on an awkward path."""

    def __init__(self, pair, name, units):
        self.name, self.first, self.second = name, pair.active, pair.other
        self.dir = shlex.quote(f'/srv/my-{name} "ä" 5%n')
        self.instance = shlex.quote(self.first.sh(f"systemd-escape --path {self.dir}").strip())
        self.mount = f"kvfs-exclusive@{self.instance}.service"
        self.first.sh(f"mkdir /mnt/kv/{name}")
        for machine in self.first, self.second:
            for suffix, text in units.items():
                (machine.root / f"etc/systemd/system/{name}{suffix}").write_text(text + "\n")
            machine.sh(f"ln -s {self.dir} /{name}; systemctl daemon-reload")

    def enable(self, unit):
        command = f"kvctl failover enable {self.dir} {unit} --options subdir={self.name}"
        self.first.sh(command)
        expect(self.first, f"systemctl is-active {unit}")
        self.second.sh(command)
        expect_waiting(self.second, self.mount)
        assert self.first.sh(command) == self.second.sh(command) == "This machine is up to date.\n"

    def disable(self):
        for machine in self.second, self.first:
            machine.sh(f"kvctl failover disable {self.dir}; rmdir {self.dir}")
            assert machine.sh(f"find /etc/systemd /etc/kvfs -name '*x2d{self.name}*' -o -name '{self.name}*.d'") == ""


@pytest.mark.parametrize("name, settings", [("once", "Restart=no"), ("fast", "Restart=always"),
                                            ("slow", "Restart=always\nRestartSec=3")], ids=["once", "fast", "slow"])
def test_a_failing_service_moves(pair, name, settings):
    script = f"test ! -e /{name}.broken; echo %H >>/{name}/ran; exec sleep infinity"
    app = App(pair, name, {".service": f"[Service]\nExecStart=sh -ec '{script}'\nProtectSystem=strict\n{settings}"})
    app.enable(name)
    app.first.sh(f"touch /{name}.broken; systemctl kill -s KILL {name}")
    expect(app.second, f"grep $HOSTNAME /{name}/ran")
    expect_waiting(app.first, app.mount)
    app.first.sh(f"rm /{name}.broken; timeout {LIMIT_S} systemctl start {name}")
    app.second.sh(f"kvctl failover disable {app.dir}")
    expect(app.first, f"tail -1 /{name}/ran | grep $HOSTNAME")
    app.disable()


def test_a_machine_that_cannot_start_the_service_passes_it_on(pair):
    app = App(pair, "picky", {".service": "[Unit]\nAssertPathExists=!/unfit\n[Service]\nExecStart=sleep infinity"})
    app.enable("picky")
    app.second.sh("touch /unfit")
    app.first.sh(f"systemctl stop {app.mount}")
    expect(app.second, "journalctl -u 'kvfs-failover@*' | grep 'picky.service cannot start'")
    app.first.sh(f"systemctl start kvfs-standby@{app.instance}")
    expect(app.first, "systemctl is-active picky")
    app.disable()


def test_a_socket_listens_only_on_the_active_machine(pair):
    app = App(pair, "greet", {".socket": "[Socket]\nListenStream=127.0.0.1:7\nAccept=yes",
                              "@.service": "[Service]\nExecStart=sh -c 'echo hi >>/greet/f; cat /greet/f'\n"
                                           "StandardOutput=socket\nProtectSystem=strict"})
    call = "cat </dev/tcp/127.0.0.1/7"
    app.enable("greet.socket")
    app.second.sh("systemctl start greet.socket")
    assert app.first.sh(call) == "hi\n" and not holds(app.second, call)
    app.first.sh(f"systemctl stop {app.mount}")
    expect(app.second, "systemctl is-active greet.socket")
    assert app.second.sh(call) == "hi\nhi\n" and not holds(app.first, call)
    app.disable()


def test_an_enabled_socket_follows_its_failed_service(pair):
    app = App(pair, "lazy", {".socket": "[Socket]\nListenStream=127.0.0.1:9\n[Install]\nWantedBy=sockets.target",
                             ".service": "[Service]\nExecStart=sleep infinity"})
    for machine in app.first, app.second:
        machine.sh("systemctl enable lazy.socket")
    app.enable("lazy")
    app.first.sh("systemctl is-active lazy.socket; systemctl kill -s KILL lazy")
    expect(app.second, "systemctl is-active lazy.socket && systemctl is-active lazy")
    expect(app.first, "! systemctl is-active lazy.socket")
    assert app.first.sh(f"systemctl stop {app.mount}; systemctl show -P ActiveState {app.mount}") == "inactive\n"
    app.disable()


def test_a_timer_moves_with_its_job(pair):
    app = App(pair, "job", {".timer": "[Timer]\nOnCalendar=*:*:0/3\nAccuracySec=1",
                            ".service": "[Service]\nType=oneshot\nExecStart=touch /job/%H"})
    app.enable("job.timer")
    for machine in app.first, app.second:
        expect(machine, "test -e /job/$HOSTNAME")
        machine.sh(f"systemctl stop {app.mount}; ! systemctl is-active job.timer")
    app.disable()


def test_a_service_that_is_bound_by_hand_and_never_stops_ends_with_its_mount(pair):
    app = App(pair, "deaf", {".service": "[Service]\nExecStart=env --ignore-signal=TERM sleep infinity\n"
                                         "TimeoutStopSec=0\nRestart=always\nExecStopPost=touch /cleaned"})
    app.first.sh(f"""cd /etc/systemd/system; mkdir {app.mount}.d deaf.service.d
        echo KVFS_OPTIONS=subdir=deaf,token_file=/etc/kvfs/mount.token >/etc/kvfs/{app.instance}.env
        printf '[Unit]\nUpholds=deaf.service\n' >{app.mount}.d/service.conf
        printf '[Unit]\nBindsTo=%s\nAfter=%s\n' {app.mount} {app.mount} >deaf.service.d/mount.conf
        systemctl daemon-reload; systemctl start kvfs-standby@{app.instance}""")
    for before in ":", f"systemctl stop --no-block {app.mount}":
        expect(app.first, "systemctl is-active deaf")
        pid = app.first.sh("systemctl show -P MainPID deaf").strip()
        app.first.sh(f"{before}; systemctl kill -s KILL {app.mount}")
        expect(app.first, f"! kill -0 {pid} && rm /cleaned")
