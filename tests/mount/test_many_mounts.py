"""test_many_mounts.py - dozens of clients of one key: no call fails, and sharing costs a bounded number of messages."""
import errno
import os

import pytest

from workloads import sharing
from kvctl import kvctl
from kvtest import Threads, meanwhile, wait_feed, wait_until
from clusters.machines import Wire
from clusters.networked import CLIENT, NetworkedCluster
from failures.outages import error_of
from features.quotas import set_quota
from clusters.s3 import OpenS3
from clusters.tokens import TokenCluster

N_LINES = 5
SOME = 12  # mounts
FAR = Wire(delay_s=0.015)


def turns_of(cluster):
    return {i: cluster.metric(i, "kvfs_turns_total") for i in cluster.procs}


def start_mounts(cluster, n, mount_one):
    mounts = [mount_one(f"mnt{i}") for i in range(n)]
    for mount in mounts:
        wait_feed(mount.path, cluster.n)
    return mounts


@pytest.fixture(params=[pytest.param((20, None), id="20"), pytest.param((50, None), id="50", marks=pytest.mark.soak),
                        pytest.param((50, FAR), id="50-far", marks=[pytest.mark.soak, pytest.mark.root])])
def crowd(request, make_cluster, make_mount):
    n, wire = request.param
    if wire is None:
        return start_mounts(request.getfixturevalue("cluster"), n, lambda _: make_mount())
    far = make_cluster(NetworkedCluster, wires={CLIENT: wire})
    return start_mounts(far, n, lambda name: far.mount_on_client(name=name))


@pytest.fixture
def mounts(cluster, make_mount):
    made = start_mounts(cluster, SOME, lambda _: make_mount())
    (made[0].path / "log").touch()
    return made


def test_one_log_and_one_lock(crowd):
    top, n = crowd[0].path, len(crowd)
    for name in "shared", *range(n):
        (top / f"{name}.log").touch()
        sharing.make_counter(top, name)

    alone = sharing.append_lines(crowd, lambda i: f"{i}.log", N_LINES)
    shared = sharing.append_lines(crowd, lambda _: "shared.log", N_LINES)
    print(f"messages for an append: {alone:.1f} alone, {shared:.1f} shared")
    sharing.check_lines((top / "shared.log").read_text(), n, N_LINES)
    assert shared <= 3 * alone

    alone = sharing.count_up(crowd, lambda i: i)
    shared = sharing.count_up(crowd, lambda _: "shared")
    print(f"messages for a lock: {alone:.1f} alone, {shared:.1f} shared")
    assert (top / "shared.count").read_text() == str(n)
    assert shared <= 10 * alone


def test_a_large_log_with_two_names_during_snapshots(cluster, mounts):
    top, start = mounts[0].path, "x" * 200_000 + "\n"
    (top / "log").write_text(start)
    os.link(top / "log", top / "link")

    def take_snapshot(_, k):
        kvctl(cluster, "snapshot", "create", f"s{k}")

    with meanwhile(1, take_snapshot):
        sharing.append_lines(mounts, lambda i: ("log", "link")[i % 2], N_LINES)
    sharing.check_lines((top / "link").read_text().removeprefix(start), SOME, N_LINES)


def test_all_replace_one_file(mounts):
    def replace(i, top):
        for _ in range(N_LINES):
            (top / f"new{i}").write_text(f"from {i}")
            (top / f"new{i}").replace(top / "log")
            (top / "other").write_text(f"from {i:02}")

    sharing.on_each(mounts, replace)
    assert sorted(os.listdir(mounts[0].path)) == ["log", "other"]
    assert (mounts[0].path / "other").read_text() in {f"from {i:02}" for i in range(SOME)}


def test_the_arbiter_is_killed(cluster, mounts):
    n_lines = 40
    writers = Threads(1, lambda _: sharing.append_lines(mounts, lambda _: "log", n_lines))
    arbiter = wait_until(lambda: [i for i, n in turns_of(cluster).items() if n >= SOME], 60, "turns are granted")[0]
    cluster.kill9(arbiter)
    writers.join(sharing.LIMIT_S)
    sharing.check_lines((mounts[0].path / "log").read_text(), SOME, n_lines)
    assert sum(turns_of(cluster).values()) > 0


def test_a_live_arbiter_does_not_hide_a_dead_majority(cluster, mounts):
    def append_until_error(i):
        while not (error := error_of(sharing.append, mounts[i].path / "log", "line")):
            pass
        return error

    writers = Threads(SOME, append_until_error)
    arbiter = wait_until(lambda: [i for i, n in turns_of(cluster).items() if n >= SOME], 60, "turns are granted")[0]
    others = [i for i in cluster.nodes() if i != arbiter]
    cluster.kill9(*others)
    assert set(writers.join(40)) == {errno.EHOSTDOWN}  # sooner than a wait for a turn may last
    cluster.start(*others)


def test_http_appends_stop_at_a_quota(cluster):
    line = b"x" * 99 + b"\n"
    set_quota(cluster, "team", "--bytes=16K")

    def append_until_full(i):
        n = 0
        while (status := cluster.http("POST", "/kv/team/log?append", line, node=1 + i % cluster.n).status) < 300:
            n += 1
        assert status == 507
        return n

    stored = sum(Threads(SOME, append_until_full).join())
    assert cluster.http("GET", "/kv/team/log").body == line * stored


def test_compare_and_swap_and_s3_through_all_nodes(make_cluster):
    cluster = make_cluster(OpenS3)
    assert cluster.s3().put("bucket").status == 200
    assert cluster.http("PUT", "/kv/count", b"0").status == 201

    def add_and_put(i):
        node = 1 + i % cluster.n
        for _ in range(N_LINES):
            cluster.s3(node).store("bucket/object", b"%d" % i)
            status = 412
            while status == 412:
                got = cluster.http("GET", "/kv/count", node=node)
                status = cluster.http("PUT", "/kv/count", b"%d" % (int(got.body) + 1),
                                      {"If-Match": got.headers["ETag"]}, node).status
            assert status < 300

    Threads(2 * SOME, add_and_put).join(sharing.LIMIT_S)
    assert int(cluster.http("GET", "/kv/count").body) == 2 * SOME * N_LINES
    assert sum(turns_of(cluster).values()) > 0


def test_a_compare_and_swap_that_has_lost_takes_no_turn(cluster):
    stale = {"If-Match": cluster.http("PUT", "/kv/count", b"0").headers["ETag"]}
    assert cluster.http("PUT", "/kv/count", b"1").status < 300

    def lose(i):
        for _ in range(4 * N_LINES):
            assert cluster.http("PUT", "/kv/count", b"2", stale, 1 + i % cluster.n).status == 412

    Threads(2 * SOME, lose).join(sharing.LIMIT_S)
    assert sum(turns_of(cluster).values()) < 2 * SOME


def test_mounts_with_a_prefix_token_take_turns(make_cluster):
    cluster = make_cluster(TokenCluster)
    cluster.start(*cluster.nodes())
    cluster.create("team", "--prefix", "team/")
    assert cluster.call("admin", "PUT", "/kv/team/log", b"").status == 201
    options = f"token_file={cluster.file('team')}", "subdir=team"
    mounts = [cluster.mount(f"mnt{i}", options) for i in range(SOME)]
    sharing.append_lines(mounts, lambda _: "log", 2 * N_LINES)
    sharing.check_lines((mounts[0].path / "log").read_text(), SOME, 2 * N_LINES)
    assert any(b"\nkvfs_turns_total 0\n" not in cluster.call("admin", "GET", "/metrics", node=i).body
               for i in cluster.nodes())
