"""A lock keeps the metadata cache, and still shows all that other clients completed before it."""
import contextlib
import fcntl
import itertools
import os

import pytest

import rig
from clusters.costs import PausableMount
from kvtest import requests_sent, soon, wait_feed, with_steady_feed
from ports import free_ports

N_FILES = 150
KEEPS = "kvfs_lock_cache_keeps_total"
MODES = pytest.mark.parametrize("options", [(), ("nocto",), ("writebehind",)], ids=["default", "nocto", "writebehind"])


@pytest.fixture
def cluster(make_cluster):
    made = make_cluster()
    for key in ["lock", *(f"dir/{i}" for i in range(N_FILES))]:
        change(made, "PUT", key, b"x")
    return made


def change(cluster, method, key, body=None):
    assert cluster.http(method, f"/kv/{key}", body).status < 300


def lock(mount):
    with open(mount.path / "lock") as f:
        fcntl.flock(f, fcntl.LOCK_EX)


def sizes(mount):
    return {name: os.stat(mount.path / "dir" / name).st_size for name in os.listdir(mount.path / "dir")}


def check_freshness(cluster, mount, turn, fault=lambda: None, clock=contextlib.nullcontext):
    changed, removed, added = str(2 * turn), str(2 * turn + 1), f"new-{turn}"
    expected = {**sizes(mount), changed: 7, added: 3}
    del expected[removed]
    assert (mount.path / "dir" / changed).read_bytes() == b"x"
    assert not (mount.path / "dir" / added).exists()
    fault()
    with clock():
        change(cluster, "DELETE", f"dir/{removed}")
        change(cluster, "PUT", f"dir/{added}", b"new")
        change(cluster, "PUT", f"dir/{changed}", b"changed")
        lock(mount)
    assert (mount.path / "dir" / changed).stat().st_size == 7
    assert sizes(mount) == expected
    assert (mount.path / "dir" / changed).read_bytes() == b"changed"


def check_fresh_and_kept(cluster, mount, n_followed, first_turn, n_turns):
    """A lock gives up on the feed after 50 ms of the mount's clock, so that stands still until the lock is granted."""
    def n_kept_in_a_turn():
        before = mount.metric(KEEPS)
        check_freshness(cluster, mount, next(turns), clock=mount.clock_stopped)
        return mount.metric(KEEPS) - before

    turns = itertools.count(first_turn)
    assert [with_steady_feed(mount.path, n_followed, n_kept_in_a_turn) for _ in range(n_turns)] == [1] * n_turns


@MODES
def test_a_lock_keeps_the_cache(cluster, options):
    def cost():
        names = sizes(mount)
        with mount.clock_stopped():
            lock(mount)
        before = requests_sent(mount.path)
        for name in names:
            os.stat(mount.path / "dir" / name)
        return requests_sent(mount.path) - before

    mount = PausableMount(cluster, "mnt", options)
    assert with_steady_feed(mount.path, cluster.n, cost) < N_FILES / 3


def test_locks_do_not_wait_for_the_feed_when_little_is_cached(cluster, mount):
    wait_feed(mount.path, cluster.n)
    for _ in range(50):
        lock(mount)
    assert mount.metric(KEEPS) == 0


@MODES
@pytest.mark.parametrize("delay_s", [0.02, 0.4])  # a lock waits for the first, and gives up on the second
def test_a_lock_shows_changes_when_the_feed_is_late(cluster, stack, monkeypatch, options, delay_s):
    monkeypatch.setattr(rig, "FEED_DELAY_S", delay_s)
    proxy = stack.enter_context(rig.Proxy(cluster, free_ports()))
    mount = stack.enter_context(PausableMount(cluster, "late", options, proxy.config_path))
    wait_feed(mount.path, cluster.n)
    if delay_s < 0.05:
        check_fresh_and_kept(cluster, mount, cluster.n, first_turn=0, n_turns=5)
    else:
        for turn in range(5):
            check_freshness(cluster, mount, turn)


@pytest.mark.parametrize("fault", ["kill9", "sigstop"])
def test_a_lock_shows_changes_when_a_node_fails(cluster, stack, fault):
    mount = PausableMount(cluster, "mnt", ["nocto"])
    wait_feed(mount.path, cluster.n)
    if fault == "sigstop":
        stack.callback(cluster.sigcont, 2)
    check_freshness(cluster, mount, 0, lambda: getattr(cluster, fault)(2))
    # While its clock stands still, the mount could not give up on a request to that node.
    soon(lambda: [node["id"] for node in mount.status()["nodes"] if not node["alive"]], ["node-2"], 60)
    check_fresh_and_kept(cluster, mount, cluster.n - 1, first_turn=1, n_turns=3)
