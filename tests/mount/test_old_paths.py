"""Once a directory's rename has returned, its old path no longer leads to its files, and its new path does."""
import contextlib
import os
import pathlib
import socket
import subprocess
import time

import pytest

from clusters.keys import keys_below
from failures.outages import outage
from failures.tripwire import Tripwire
from features.wire import message
from host.users import failure
from kvtest import Mount, Threads, following, soon, wait_feed, wait_until

OLD_PATH_LASTS_S = 2  # at worst, by the manual
FILES = list("abcde")
DEEP_KEY = "d/" * 80 + "deep"  # a rename moves one level at a time


@pytest.fixture
def wire(cluster, stack):
    return stack.enter_context(contextlib.closing(Tripwire(cluster)))


@pytest.fixture
def make_wired(cluster, wire, stack):
    def make(*options):
        return following(stack.enter_context(Mount(wire.config_path, cluster.dir / "wired", options)))

    return make


@pytest.fixture
def there(cluster, stack):
    return cluster.mount("there").path


def waits_for_a_lock(process):
    """A wait for the mount can be interrupted, and so has the state S."""
    return pathlib.Path(f"/proc/{process.pid}/stat").read_text().rsplit(") ", 1)[1].startswith("D")


def test_the_old_path_ends_although_a_slow_rename_keeps_the_parent_locked(cluster, wire, make_wired, there, stack):
    (there / "top/d").mkdir(parents=True)
    (there / "top/d/f").write_text("precious")
    (there / "top/part").touch()
    top = make_wired("timeout=60").path / "top"
    assert (top / "d/f").read_text() == "precious"
    with wire.holding(b"top/whole") as held:
        slow = Threads(1, lambda _: (top / "part").rename(top / "whole"))
        assert held.wait(30)
        (there / "top/d").rename(there / "top/old")
        (there / "top/d").mkdir()
        time.sleep(OLD_PATH_LASTS_S + 1)
        writer = stack.enter_context(subprocess.Popen(["sh", "-c", 'printf mine >"$0"', top / "d/f"]))
        wait_until(lambda: writer.poll() is not None or waits_for_a_lock(writer), 30, "the call ends or waits")
    slow.join()
    assert writer.wait(60) == 0
    assert [cluster.http("GET", f"/kv/top/{name}/f").body for name in ("old", "d")] == [b"precious", b"mine"]


def test_rm_of_the_old_path_deletes_nothing_although_the_feed_is_late(cluster, wire, make_wired, there):
    for job in range(3):
        (there / f"job{job}/staging").mkdir(parents=True)
        for name in FILES:
            (there / f"job{job}/staging" / name).touch()
    here = make_wired("timeout=60").path
    for job in range(3):
        wait_feed(here, cluster.n)
        subprocess.run(["ls", "-l", here / f"job{job}/staging"], stdout=subprocess.DEVNULL, check=True)
        with wire.holding_feed():
            (there / f"job{job}/staging").rename(there / f"job{job}/release")
            removal = subprocess.run(["rm", "-rf", here / f"job{job}/staging"], check=False)
        assert keys_below(cluster, f"job{job}/release/") == ["", *FILES]
        assert removal.returncode == 0


@pytest.mark.parametrize("by_name", [False, True], ids=["cached_name", "expired_name"])
def test_opendir_fails_after_one_timeout_in_an_outage(cluster, make_mount, stack, by_name):
    timeout_s = 4
    directory = make_mount(f"timeout={timeout_s}").path / "d"
    wait_feed(directory.parent, cluster.n)
    directory.mkdir()
    fd = os.open(directory, os.O_PATH)
    stack.callback(os.close, fd)
    assert os.listdir(directory) == []
    if by_name:
        time.sleep(OLD_PATH_LASTS_S)
    with outage(cluster, list(cluster.nodes())):
        begun = time.monotonic()
        assert failure(os.open, directory if by_name else f"/proc/self/fd/{fd}", os.O_DIRECTORY) == "EHOSTDOWN"
        assert time.monotonic() - begun < 2 * timeout_s


@pytest.fixture
def deep_tree(cluster, there):
    """Its times are stored, so none reaches a parent during the test."""
    for directory in "left/old", "right":
        (there / directory).mkdir(parents=True)
    (there / "left/old/log").write_bytes(b"moved")
    (there / "left/old/d").mkdir(0o700)
    subprocess.run(["sync", there / "left", there / "left/old"], check=True)
    stored_ns = (there / "left/old/d").stat().st_mtime_ns
    cluster.http("PUT", f"/kv/left/old/{DEEP_KEY}", b"")
    wait_until(lambda: (there / "left/old/d").stat().st_mtime_ns > stored_ns, 60, "the node has stored the PUT's time")


def rename_slowly(wire, top):
    """The call returns early, because another one comes. Write-behind does not defer it: unlisted keys get longer."""
    wire.write_delay_s = 0.05
    rename = Threads(1, lambda _: (top / "left/old").rename(top / "right/new"))
    wait_until(lambda: not (top / "absent").exists() and not rename.running(), 60, "the rename returns")
    rename.join()


@pytest.mark.parametrize("mode", ["nocto", "writebehind"])
@pytest.mark.usefixtures("deep_tree")
def test_the_key_cache_shows_a_long_rename_as_soon_as_it_returns(wire, make_wired, mode):
    top = make_wired(mode, "timeout=60").path
    assert [os.listdir(top / name) for name in ("left", "right")] == [["old"], []]
    with wire.holding_feed():
        rename_slowly(wire, top)
        wire.write_delay_s = 0
        assert [os.listdir(top / name) for name in ("right", "left")] == [["new"], []]


@pytest.mark.usefixtures("deep_tree")
def test_a_long_rename_changes_the_times_of_both_parents_when_it_returns_and_not_later(cluster, wire, make_wired):
    top = make_wired("timeout=60").path
    began_ns = time.time_ns()
    rename_slowly(wire, top)
    shown_ns = [(top / name).stat().st_mtime_ns for name in ("left", "right")]
    assert min(shown_ns) >= began_ns
    wire.write_delay_s = 0
    assert (top / "right/new" / DEEP_KEY).exists()  # it waits for the move to end
    subprocess.run(["sync", top / "left", top / "right"], check=True)
    fresh = cluster.mount("fresh").path
    assert [(fresh / name).stat().st_mtime_ns for name in ("left", "right")] == shown_ns


class TestUnfinishedRename:
    """A long rename has returned early, and its mount is then cut off. Write-behind caches names for longest."""

    @pytest.fixture
    def cut_off(self, wire, make_wired, deep_tree):
        mount = make_wired("writebehind", "timeout=2", "lock_lease=600")
        assert (mount.path / "left/old/log").read_bytes() == b"moved"
        rename_slowly(wire, mount.path)
        wire.arm(0)
        wire.write_delay_s = 0
        return mount

    @staticmethod
    def reconnect(cluster, wire, mount):
        mount.wait_logged("move-unfinished")
        wire.arm(None)
        mount.wait_alive(*cluster.nodes())
        wait_feed(mount.path, cluster.n)

    def test_the_new_path_has_all_files_once_the_nodes_have_completed_it(self, cluster, wire, cut_off):
        soon(lambda: keys_below(cluster, "left/"), [""], 60)
        self.reconnect(cluster, wire, cut_off)
        assert os.listdir(cut_off.path / "left") == []
        assert not (cut_off.path / "left/old").exists()
        assert sorted(os.listdir(cut_off.path / "right/new")) == ["d", "log"]
        assert (cut_off.path / "right/new/log").read_bytes() == b"moved"

    def test_the_new_path_does_not_lead_to_the_old_files_once_it_is_withdrawn(self, cluster, wire, cut_off):
        # A PUT would wait for the move. This is the write of one that had checked before the move began.
        ring = int(cluster.http("GET", "/status").json()["ring"]["fingerprint"], 16)
        late = message(ring, "ACCEPT", f"right/new/{DEEP_KEY}".encode(), value=b"theirs")
        assert all(cluster.http("POST", "/replica", late, node=i).status == 200 for i in cluster.nodes())
        self.reconnect(cluster, wire, cut_off)
        soon((cut_off.path / "right/new" / DEEP_KEY).read_bytes, b"theirs")
        assert cluster.http("GET", f"/kv/left/old/{DEEP_KEY}").status == 200
        fresh = cluster.mount("fresh").path
        assert [(fresh / name / "d").stat().st_mode & 0o777 for name in ("left/old", "right/new")] == [0o700] * 2


class TestBind:
    """The kernel does not repeat bind(2) after ESTALE."""

    @staticmethod
    def bind(path):
        with socket.socket(socket.AF_UNIX) as server:
            return failure(server.bind, path)

    def test_it_works_in_a_moved_working_directory_with_attr_timeout_0(self, cluster, make_mount, there, monkeypatch):
        here = make_mount("attr_timeout=0").path
        for i, pause_s in enumerate((0, 0.5)):
            (here / f"app{i}.new").mkdir()
            with monkeypatch.context() as patch:
                patch.chdir(here / f"app{i}.new")
                (there / f"app{i}.new").rename(there / f"app{i}")
                time.sleep(pause_s)
                assert self.bind("socket") is None
            soon(lambda i=i: keys_below(cluster, f"app{i}/"), ["", "socket"])

    def test_by_default_it_works_at_the_latest_when_the_program_repeats_it(self, cluster, mount, there, monkeypatch):
        wait_feed(mount.path, cluster.n)
        (there / "app.new").mkdir()
        with monkeypatch.context() as patch:
            patch.chdir(mount.path / "app.new")
            (there / "app.new").rename(there / "app")
            error = self.bind("socket")
            assert error is None or (error, self.bind("socket")) == ("ESTALE", None)
        soon(lambda: keys_below(cluster, "app"), ["/", "/socket"])
