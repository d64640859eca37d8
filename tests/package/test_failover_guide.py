"""test_failover_guide.py - the commands of failover.md move PostgreSQL between two machines that boot systemd.

Needs KVTEST_DEPLOY, like test_deploy.py. The tests share the machines, and each leaves one active and one standby."""
import os
import re

import pytest

from containers import download
from deployment import ADDRESSES, deployment, get_package, image_for, in_parallel
from kvtest import ROOT, wait_until
from machines import Machines

pytestmark = pytest.mark.root

PAGE = (ROOT / "docs/guide/failover.md").read_text()
UNIT = "kvfs-exclusive@srv-pg"
LIMIT_S = 180


class Pair:
    def __init__(self, network, machines):
        self.network, self.machines, self.n_rows = network, machines, 0
        self.active, self.other = machines["kv1"], machines["kv2"]

    def follow(self, heading):
        places = {"kv1": [self.machines["kv1"]], "kv1 and kv2": [self.active, self.other],
                  "the active machine": [self.active], "the other machine": [self.other]}
        section, = (s for s in re.split(r"\n##+ ", PAGE) if s.startswith(heading))
        blocks = re.findall(r"```sh\n# on (.*?)\n(.*?)```", section, re.S)
        assert blocks, heading
        for where, script in blocks:
            in_parallel(lambda machine: machine.sh(script), places[where])

    def sql(self, statement):
        return self.active.sh(f"cd /; runuser -u postgres -- psql -p 5433 -XAtqc '{statement}'").strip()

    def commit(self):
        self.sql("create table if not exists t (n int); insert into t values (1)")
        self.n_rows += 1
        assert self.sql("select count(*) from t") == str(self.n_rows)

    def expect_takeover(self):
        self.active, self.other = self.other, self.active
        wait_until(lambda: serves(self.active), LIMIT_S, "the standby serves", interval_s=0.5)
        self.commit()

    def expect_standby(self):
        wait_until(lambda: self.other.sh(f"systemctl show -P SubState {UNIT}") == "start\n", LIMIT_S, "it stands by",
                   interval_s=0.5)
        assert not serves(self.other)
        assert "not permitted" in self.other.sh("! touch /srv/pg/f 2>&1")
        self.commit()


def serves(machine):
    return "accepting" in machine.sh("pg_isready -p 5433 || true")


@pytest.fixture(scope="module")
def deployed(tmp_path_factory):
    if not os.environ.get("KVTEST_DEPLOY"):
        pytest.skip("needs KVTEST_DEPLOY=1")
    package = get_package()
    image = image_for(package)
    download(image, ["postgresql"])
    network = Machines(ADDRESSES, {})
    with deployment(network, image, package, tmp_path_factory.mktemp("machines")) as machines:
        pair = Pair(network, machines)
        pair.follow("Create the tree")
        pair.follow("Bind the service")
        wait_until(lambda: serves(pair.active) or serves(pair.other), LIMIT_S, "one serves", interval_s=0.5)
        if serves(pair.other):
            pair.expect_takeover()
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
    pair.follow("Switch over")
    assert pair.active.sh(f"systemctl show -P Result {UNIT}") == "success\n"
    pair.expect_takeover()
    pair.follow("Stand by again")
    pair.expect_standby()


def test_a_machine_that_was_cut_off_stops_its_server_and_stands_by(pair):
    name = pair.active.machine.name
    pair.network.unplug(name)
    pair.expect_takeover()
    pair.network.plug(name)
    pair.expect_standby()


def test_a_reload_keeps_the_server_running(pair):
    started = pair.sql("select pg_postmaster_start_time()")
    pair.active.sh(f"systemctl reload {UNIT}")
    pair.commit()
    assert pair.sql("select pg_postmaster_start_time()") == started


def test_a_reboot_moves_the_service_and_finishes(pair):
    pair.active.power_off()
    pair.expect_takeover()
    pair.other.boot()
    pair.expect_standby()
    assert "database system is shut down" in pair.other.sh("tail -1 /var/log/postgresql/*-ha.log")
