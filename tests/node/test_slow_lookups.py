"""test_slow_lookups.py - a name lookup that outlasts a program's timeouts is no outage."""
import contextlib
import subprocess

import pytest

from clusters.named import BEFORE_GIVING_UP_S, NamedCluster
from kvtest import KVFS, connect, together, wait_until

SLOW_MS = 5200  # a dead first name server adds 5 s
NEVER_MS = 3_600_000


@pytest.fixture
def cluster(make_cluster, request):
    made = make_cluster(NamedCluster, n=getattr(request, "param", 3), config={"hash": "fnv1a-mix"})
    made.start()
    assert made.http("PUT", "/kv/k", b"the value").status == 201
    return made


def assert_programs_work(cluster, states, *more):
    seen, saved, read, *_ = together(lambda: cluster.states(5 if "down" in states else 0),
                                     lambda: cluster.kvctl("backup", "-"),
                                     lambda: (cluster.mount().path / "k").read_bytes(), *more)
    assert (seen, read) == (states, b"the value") and read in saved


@pytest.mark.parametrize("cluster", [7], indirect=True)
def test_slow_names_are_looked_up_at_once(cluster):
    running = cluster.mount("running", ["restart"])
    cluster.delay(SLOW_MS, *cluster.nodes())
    assert_programs_work(cluster, ["up"] * 7, lambda: cluster.kvctl("du"), lambda: cluster.kvctl("ring", "status"),
                         lambda: subprocess.run([KVFS, "--reload", running.path], check=True, timeout=60))
    assert (running.path / "k").read_bytes() == b"the value"


def test_a_name_that_no_quorum_needs_holds_up_nothing(cluster):
    cluster.delay(NEVER_MS, 1)
    assert_programs_work(cluster, ["down", "up", "up"], lambda: cluster.kvctl("du"))


def test_a_slow_name_is_awaited_if_a_quick_one_leads_to_no_node(cluster):
    cluster.stop(1)
    cluster.delay(8000, 3)
    assert_programs_work(cluster, ["down", "up", "up"])


def test_a_starting_node_serves_its_first_request(cluster):
    cluster.stop(1)
    cluster.delay(8000, 2, 3)
    cluster.start(1, wait=False)
    cluster.wait_logged(1, " listening ", BEFORE_GIVING_UP_S)
    assert cluster.http("GET", "/kv/k").body == b"the value"


def test_a_node_serves_others_while_its_own_lookups_hang(cluster):
    mount = cluster.mount()
    cluster.stop(1)
    cluster.delay(NEVER_MS, 2, 3)
    cluster.start(1, wait=False)
    cluster.wait_logged(1, " listening ", BEFORE_GIVING_UP_S / 2)
    assert cluster.http("GET", "/status").status == 200
    assert (mount.path / "k").read_bytes() == b"the value"
    with contextlib.closing(connect(cluster.port(1))) as waiting:
        waiting.request("GET", "/kv/k")
        cluster.http("GET", "/status")
        assert cluster.stop(1) == [0]


def test_a_stop_signal_ends_the_wait(cluster):
    def is_looking_up():
        return "resolver" in subprocess.check_output(["ps", "-To", "comm", "-p", str(cluster.pid(1))], text=True)

    cluster.stop(1)
    cluster.delay(NEVER_MS, 2, 3)
    cluster.start(1, wait=False)
    wait_until(is_looking_up, BEFORE_GIVING_UP_S, "node-1 looks its peers up")
    assert cluster.stop(1) == [0]
