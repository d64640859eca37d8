"""test_delegations.py - write-behind mounts share a tree with each other and with all other clients.

The nodes keep no quiet time, which would hide races. Only barriers and recalls flush."""
import contextlib
import fcntl
import itertools
import os
import shutil
import subprocess

import pytest

from clusters.disks import SmallDiskCluster
from clusters.networked import CLIENT, NetworkedCluster
from clusters.s3 import OpenS3
from clusters.tokens import TokenCluster
from features.late_feed import late_mount
from features.writebehind import barrier, contents, hold, holds, peek, unstored
from host.files import append
from host.users import ALICE, acting_as, failure
from kvctl import kvctl
from kvtest import EVENT_LIMIT_S, Threads, following, meanwhile, soon, wait_until

pytestmark = pytest.mark.usefixtures("no_quiet_time")
BEHIND = "writebehind", "writeback=600"
MIB = 1 << 20
# Any speed: the short one has the marker.
timeouts = pytest.mark.parametrize("timeout", ["timeout=5", pytest.param("timeout=1", marks=pytest.mark.real_time)])


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(OpenS3)


@pytest.fixture
def a(make_mount):
    return following(make_mount(*BEHIND))


@pytest.fixture
def b(make_mount):
    return following(make_mount(*BEHIND))


def on_both(a, b, work):
    return Threads(2, lambda i: work((a, b)[i].path)).join()


def assert_no_conflicts(*mounts):
    for mount in mounts:
        barrier(mount.path)
        assert unstored(mount)["conflicts"] == []


def test_every_client_sees_what_the_holder_has_closed(cluster, a, b, mount):
    """Each mount has cached the directory before. Its listing may lag, but only a recall can bring the new name."""
    def once_listed(directory):
        return wait_until(lambda: "new" in os.listdir(directory), EVENT_LIMIT_S, "the new name shows") and b"closed"

    s3 = cluster.s3()
    readers = {
        "write-behind": lambda d: (b.path / d / "f").read_bytes(),
        "ordinary": lambda d: (mount.path / d / "f").read_bytes(),
        "new-name": lambda d: (mount.path / d / "new").read_bytes(),
        "listing": lambda d: once_listed(mount.path / d),
        "write-behind-listing": lambda d: once_listed(b.path / d),
        "http": lambda d: cluster.http("GET", f"/kv/{d}/f").body,
        "http-listing": lambda d: b"/new" in cluster.http("GET", f"/kv?prefix={d}").body and b"closed",
        "s3-get": lambda d: s3.get(f"{d}/f").body,
        "s3-listing": lambda d: "new" in s3.keys(d) and b"closed",
    }
    for d, read in readers.items():
        (mount.path / d).mkdir()
        (mount.path / d / "f").write_bytes(b"old")
        assert contents(b.path / d) == contents(mount.path / d) == {"f": b"old"}
        barrier(mount.path / d)  # a mount stores a directory's new time late, and that would flush the holder
        here = hold(a, d)
        (here / "f").write_bytes(b"closed")
        assert peek(cluster, f"{d}/f") == b"old", d
        (here / "new").write_bytes(b"closed")
        assert read(d) == b"closed", d
        (b.path / d / "f").write_bytes(b"the reply")
        assert (here / "f").read_bytes() == b"the reply", d
        barrier(here)
    assert_no_conflicts(a, b)


def test_a_new_directory_has_its_files_before_the_feed_reports_them(cluster, stack):
    late = late_mount(cluster, stack, *BEHIND)
    for i in range(5):
        hold(late, "top")
        assert len(os.listdir(late.path / "top")) == i
        cluster.http("PUT", f"/kv/top/{i}/f", b"v")
        assert os.listdir(late.path / f"top/{i}") == ["f"]


def test_each_race_has_one_winner(a, b, mount):
    def race(root):
        here, errors = root / d, []
        for i in range(n_names):
            errors += [failure(lambda: (here / f"x{i}").touch(exist_ok=False)), failure(os.mkdir, here / f"d{i}"),
                       failure(os.rename, here / f"job{i}", here / f"job{i}.{root.name}")]
            append(here / "log", f"{root.name}-{i}\n".encode())
        return errors

    n_names = 10
    for trial in range(12):
        first = (a, b)[trial % 2]
        d = f"race{trial}"
        here = hold(first, d) if trial % 3 else first.path / d  # or the race itself asks for it
        here.mkdir(exist_ok=True)
        for i in range(n_names):
            (here / f"job{i}").touch()
        outcomes = [set(pair) for pair in zip(*on_both(a, b, race))]
        assert outcomes == [{None, "EEXIST"}, {None, "EEXIST"}, {None, "ENOENT"}] * n_names
        lines = (mount.path / d / "log").read_text().split()
        assert len(lines) == len(set(lines)) == 2 * n_names
    assert unstored(a)["n_recalls"] and unstored(b)["n_recalls"]
    assert_no_conflicts(a, b)


def test_a_lock_guards_a_counter(a, b, mount):
    def count(root):
        for _ in range(50):
            with open(root / "d/lock", "a") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
                (root / "d/n").write_text(str(int((root / "d/n").read_text()) + 1))

    (hold(a, "d") / "n").write_text("0")
    on_both(a, b, count)
    assert (mount.path / "d/n").read_text() == "100"


def test_links_and_renames_cross_the_boundary(a, b):
    (b.path / "up/in").mkdir(parents=True)
    inside = hold(a, "up/in")
    (inside / "f").write_bytes(b"1")
    os.link(inside / "f", a.path / "link")
    (inside / "f").write_bytes(b"2")
    (inside / "g").write_bytes(b"3")
    (hold(b, "out") / "theirs").write_bytes(b"4")
    (inside / "g").rename(a.path / "out/g")
    (hold(a, "up/in") / "last").write_bytes(b"5")
    (b.path / "up").rename(b.path / "moved")
    want = {"link": b"2", "moved/in/f": b"2", "out/g": b"3", "out/theirs": b"4", "moved/in/last": b"5"}
    for mount in b, a:
        assert {name: (mount.path / name).read_bytes() for name in want} == want
    assert failure((inside / "last").read_bytes) == "ENOENT"
    assert_no_conflicts(a, b)


def test_a_change_outside_waits_for_the_earlier_ones(cluster, a):
    (hold(a, "d") / "result").write_bytes(b"v")
    (a.path / "flag").mkdir()
    assert peek(cluster, "d/result") == b"v"


def test_a_snapshot_has_all_closed_files(cluster, a, b, mount):
    want = {f"{holder.path.name}/{i}": b"%d" % i for holder in (a, b) for i in range(30)}
    for holder in a, b:
        here = hold(holder, holder.path.name)
        for i in range(30):
            (here / str(i)).write_text(str(i))
    kvctl(cluster, "snapshot", "create", "s")
    assert contents(mount.path / ".kvfs/snapshots/s") == want


@timeouts
def test_a_dead_holder_costs_no_error_and_leaves_a_prefix(a, make_mount, timeout):
    other = following(make_mount(timeout))
    places = hold(a, "even"), hold(a, "odd")
    for i in range(40):
        (places[i % 2] / str(i)).write_text(str(i))
        if i == 20:
            barrier(a.path)
    a.kill9()
    (other.path / "even/theirs").mkdir()
    found = sorted(map(int, contents(other.path).values()))
    assert found == list(range(len(found))) and len(found) > 20


@timeouts
def test_a_paused_holder_costs_no_error_and_overwrites_nothing(a, make_mount, timeout):
    other = following(make_mount(timeout))
    here, there = hold(a, "d"), other.path / "d"
    for name in "both", "mine":
        (here / name).write_bytes(b"late")
    with a.frozen(), open(there / "both", "xb") as f:
        f.write(b"theirs")
    assert [failure(barrier, here), failure(barrier, here)] == ["ESTALE", None]
    copy, = there.glob("both.conflict-*")
    assert contents(there) == contents(here) == {"both": b"theirs", copy.name: b"late", "mine": b"late"}


def private_directory(a):
    """Returns a delegated directory that only its parent's mode protects. It has the file "old"."""
    (a.path / "p").mkdir(0o700)
    (hold(a, "p/d") / "old").write_text("old")
    barrier(a.path)
    return hold(a, "p/d")


def readable_by_all(root):
    def search(directory):
        for path in directory.iterdir():
            if path.stat().st_mode & 0o004:
                yield from search(path) if path.is_dir() else [path.name]

    return list(search(root))


@pytest.mark.parametrize("name", ["moved", "p"], ids=["renamed", "removed"])
def test_late_files_stay_below_their_private_directory(a, make_mount, name):
    here, other = private_directory(a), make_mount("attr_timeout=0").path
    (here / "sub").mkdir()
    for file in "f", "sub/g":
        (here / file).write_text("late")
    with a.frozen():
        (other / "p").rename(other / name) if name != "p" else shutil.rmtree(other / "p")
    barrier(a.path)

    def walk():
        with contextlib.suppress(FileNotFoundError):  # the old name may go during the walk
            return {path for path, data in contents(other).items() if data == b"late"}, readable_by_all(other)

    soon(walk, ({f"{name}/d/f", f"{name}/d/sub/g"}, []))


@pytest.mark.parametrize("ours", ["rm old", "mv old new", "echo more >>old"])
@pytest.mark.parametrize("theirs", ["mv p moved", "chmod 600 p/d/old; chmod 755 p"])
def test_a_late_change_of_a_moved_or_closed_file_is_reported_and_exposes_nothing(a, make_mount, ours, theirs):
    here, other = private_directory(a), make_mount("attr_timeout=0").path
    subprocess.run(ours, shell=True, cwd=here, check=True)
    with a.frozen():
        subprocess.run(theirs, shell=True, cwd=other, check=True)
    assert failure(barrier, a.path) == "ESTALE"
    files = contents(other)
    assert [data for path, data in files.items() if path.endswith("/old")] == [b"old"]
    assert len({(other / path).stat().st_ino for path in files}) == len(files) == (1 if ours == "rm old" else 2)
    assert readable_by_all(other) == []


def test_an_idle_mount_that_has_run_find_recalls_nothing(a, mount, make_mount):
    with make_mount() as writer:  # a client that still runs would store the directories' times at any moment
        for i, j in itertools.product(range(8), range(4)):
            (directory := writer.path / f"top/tree/{i}").mkdir(parents=True, exist_ok=True)
            (directory / str(j)).write_bytes(b"v")
    subprocess.run(["find", following(mount).path, "-ls"], check=True, stdout=subprocess.DEVNULL)
    shutil.rmtree(hold(a, "top") / "tree")
    barrier(a.path)
    (a.path / "flag").touch()
    soon(lambda: "flag" in os.listdir(mount.path), True)
    assert (unstored(a)["n_recalls"], unstored(a)["recalled_by"]) == (0, []) and holds(a, "top")


def test_a_token_with_a_prefix_suffices_on_five_nodes(make_cluster):
    cluster = make_cluster(TokenCluster, n=5)
    cluster.start()
    cluster.call("admin", "PUT", "/kv/team/", b"")
    cluster.create("team", "--prefix", "team/")
    cluster.create("reader", "--prefix", "team/d/", "--role", "read-only")
    holder = cluster.mount("team", [*BEHIND, "subdir=team", f"token_file={cluster.file('team')}"])
    for node in cluster.nodes():
        (hold(holder, "d") / str(node)).write_bytes(b"closed")
        assert unstored(holder)["n_keys"] > 0
        assert cluster.call("reader", "GET", f"/kv/team/d/{node}", node=node).body == b"closed"
    assert_no_conflicts(holder)


@pytest.mark.root
def test_the_status_names_delegations_and_recallers_only_to_the_owner(cluster, make_mount, mount):
    cluster.dir.chmod(0o755)
    holder = make_mount(*BEHIND, "allow_other")
    hold(holder, "kept")
    (hold(holder, "recalled") / "f").touch()
    (mount.path / "recalled/f").read_bytes()
    recaller, = wait_until(lambda: unstored(holder)["recalled_by"], EVENT_LIMIT_S, "the recaller shows")
    assert recaller["client"] and recaller["n_recalls"] == holder.metric("kvfs_delegations_recalled_total") == 1
    assert unstored(holder)["delegations"] == [{"prefix": "kept/", "state": "held"}]
    with acting_as(ALICE):
        shown = unstored(holder)
    assert (shown["delegations"], shown["recalled_by"], shown["n_recalls"]) == ([], [], 1)


@pytest.mark.root
@pytest.mark.real_time
def test_a_recall_at_10_mbit_gives_the_caller_no_error(make_cluster):
    """The link is fast at first, so the holder defers more than it can then flush within the caller's timeout."""
    cluster = make_cluster(NetworkedCluster)
    holder, other = cluster.mount_on_client(BEHIND), cluster.mount("other")
    here, want = hold(holder, "fast"), {str(i): os.urandom(20_000) for i in range(200)}
    for name, data in want.items():
        (here / name).write_bytes(data)
    here = hold(holder, "d")
    cluster.machines.limit(CLIENT, 10)
    for name, data in want.items():
        (here / name).write_bytes(data)
    assert unstored(holder)["n_keys"] > 0
    assert (other.path / "d/199").read_bytes() == want["199"]
    assert contents(other.path / "d") == want
    assert_no_conflicts(holder)


@pytest.mark.root
@pytest.mark.real_time
def test_a_holder_that_cannot_flush_lets_others_free_the_disk(make_cluster):
    cluster = make_cluster(SmallDiskCluster, size=128, n=1, rf=1)
    holder, other = cluster.mount("holder", BEHIND), cluster.mount("other")
    (other.path / "d").mkdir()
    (other.path / "d/ballast").write_bytes(os.urandom(40 * MIB))
    here, want = hold(holder, "d"), {str(i): os.urandom(20_000) for i in range(50)}
    for name, data in want.items():
        (here / name).write_bytes(data)
    cluster.fill(1, leaving=12 * MIB)
    wait_until(lambda: cluster.http("PUT", "/kv/refused", b"v").status == 507, EVENT_LIMIT_S, "the disk is full")
    assert os.listdir(other.path / "d") == ["ballast"]
    assert failure(barrier, here) == "ENOSPC"
    (other.path / "d/ballast").unlink()
    soon(lambda: failure(barrier, here), None, 4 * EVENT_LIMIT_S)
    assert contents(other.path / "d") == want
    assert_no_conflicts(holder)


@pytest.mark.real_time
def test_a_rolling_restart_gives_a_working_holder_no_error(cluster, make_mount, mount):
    def work(_, i):
        (here / "draft").write_text(str(i))
        (here / "draft").rename(here / str(i % 50))
        want[str(i % 50)] = b"%d" % i

    holder = make_mount("writebehind")
    here, want = hold(holder, "d"), {}
    with meanwhile(1, work):
        for node in cluster.nodes():
            cluster.restart(node)
            holder.wait_alive(node)
            soon(lambda: holds(holder, "d"), True)
    assert contents(mount.path / "d") == want
    assert_no_conflicts(holder)
