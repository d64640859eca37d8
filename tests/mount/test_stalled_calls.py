"""Calls that stall in the kernel for longer than any of the mount's pauses. Another cluster's outage holds them up."""
import contextlib
import os
import subprocess

import pytest

import platforms
from failures.outages import await_calls, outage, proceed, program
from failures.tripwire import Tripwire
from host.users import failure
from kvtest import Mount, soon, wait_feed

MIB = 1 << 20
STALL_MS = 2500  # the mount's longest pause is 2 s

pytestmark = pytest.mark.skipif(platforms.BLIND, reason="only /proc shows that a call has stalled")


class Brake:
    """A mount that caches nothing, with a directory and a file."""

    def __init__(self, cluster):
        self.cluster = cluster
        assert cluster.http("PUT", "/kv/dir/file", b"x" * (4 * MIB)).status in (200, 201, 204)
        self.mount = cluster.mount("brake", ["hard", "attr_timeout=0"])
        self.dir = self.mount.path / "dir"

    @contextlib.contextmanager
    def stalling(self, caller):
        with outage(self.cluster, list(self.cluster.nodes())):
            proceed(caller)
            await_calls(self.mount, 1, 100)
            yield

    def hold_on(self):
        await_calls(self.mount, 1, max(call["for_ms"] for call in self.mount.status()["calls"]) + STALL_MS)


@pytest.fixture
def brake(make_cluster):
    return Brake(make_cluster())


def replace_directory(here, there):
    inode = (there / "d").stat().st_ino
    (there / "d").rename(there / "old")
    (there / "d").mkdir()
    (there / "d/f").write_bytes(b"new")
    soon(lambda: (here / "old").stat().st_ino, inode)


@pytest.fixture
def mounts(cluster, make_mount):
    here, there = make_mount(), make_mount()
    wait_feed(here.path, cluster.n)
    (here.path / "d").mkdir()
    (here.path / "d/f").write_bytes(b"old")
    return here, there


@pytest.mark.parametrize("call", ["link", "rename"])
def test_a_walk_does_not_end_in_a_directory_that_has_moved_since(cluster, make_mount, brake, stack, call):
    """The call begins after the rename has returned, but before the mount has heard of that."""
    wire = stack.enter_context(contextlib.closing(Tripwire(cluster)))
    here, there = stack.enter_context(Mount(wire.config_path, cluster.dir / "late")), make_mount()
    wait_feed(here.path, cluster.n)
    (here.path / "d").mkdir()
    (here.path / "d/f").write_bytes(b"old")
    detour = f"{brake.dir}/{os.path.relpath(here.path / 'g', brake.dir)}"
    caller = program(stack, here, "", f"os.{call}('d/f', {detour!r})")
    with outage(brake.cluster, list(brake.cluster.nodes())):
        inode = (there.path / "d").stat().st_ino
        assert failure((here.path / "d").mkdir) == "EEXIST"  # its lookup renews the cached name
        with wire.holding_feed():
            (there.path / "d").rename(there.path / "old")
            (there.path / "d").mkdir()
            (there.path / "d/f").write_bytes(b"new")
            proceed(caller)
            await_calls(brake.mount, 1, 100)
        soon(lambda: (here.path / "old").stat().st_ino, inode)
        brake.hold_on()
    assert caller.wait(60) == 0
    assert ((there.path / "g").read_bytes(), (there.path / "old/f").read_bytes()) == (b"new", b"old")


def test_programs_go_on_in_a_working_directory_that_has_moved(mounts, brake, stack):
    here, there = mounts
    calls = ["open('f', 'ab', 0).write(b'er')", "os.mkdir('sub')", "socket.socket(socket.AF_UNIX).bind('socket')"]
    workers = [program(stack, here, "import socket; os.chdir('d')", call) for call in calls]
    with brake.stalling(program(stack, brake.mount, "", "os.stat('dir')")):
        replace_directory(here.path, there.path)
        brake.hold_on()
    proceed(*workers)
    assert [worker.wait(60) for worker in workers] == [0, 0, 0]
    assert subprocess.check_output(["cat", here.path / "old/f"]) == b"older"
    soon(lambda: sorted(os.listdir(there.path / "old")), ["f", "socket", "sub"])


def test_an_open_from_outside_a_moved_directory_keeps_its_second_try(cluster, mounts, brake, stack):
    """The kernel repeats a call only once, and the next move may need that."""
    here, there = mounts
    cluster.http("PUT", "/kv/other/f", b"")
    caller = program(stack, here, "", "assert open('other/../old/f').read() == 'old'")
    with brake.stalling(program(stack, brake.mount, "", "os.stat('dir')")):
        replace_directory(here.path, there.path)
        brake.hold_on()
    (here.path / "old/f").stat()
    proceed(caller)
    assert caller.wait(60) == 0
    assert 'call="open",error="ESTALE"' not in (here.path / ".kvfs/metrics").read_text()


def appender(stack, mount, brake, calls):
    """`slow` is one byte that the kernel must first read from the brake."""
    return program(stack, mount, f"""
log = os.open('log', os.O_WRONLY | os.O_APPEND | os.O_CREAT)
os.fsync(log)
pages = mmap.mmap(os.open('{brake.dir}/file', os.O_RDONLY), 0, prot=mmap.PROT_READ)
pages.madvise(mmap.MADV_RANDOM)
slow = memoryview(pages)[-1:]""", calls)


@pytest.mark.parametrize("calls, length", [
    (f"os.writev(log, [b'x' * {2 * MIB}, slow])", 2 * MIB + 1),
    ("os.writev(log, [b'a'] * 300); os.writev(log, [b'x'] * 300 + [slow])", 301),
    ("os.write(log, b'a' * 300); os.writev(log, [b'x'] * 300 + [slow])", 301),
], ids=["long", "in_a_series", "after_a_write"])
def test_a_stalled_append_stays_whole(cluster, mount, brake, stack, calls, length):
    caller = appender(stack, mount, brake, calls)
    with brake.stalling(caller):
        brake.hold_on()
        assert cluster.http("GET", "/kv/log").body.count(b"x") == 0
    assert caller.wait(60) == 0
    assert cluster.http("GET", "/kv/log").body.count(b"x") == length


def test_a_stopping_mount_stores_what_it_has_of_a_stalled_append(cluster, mount, brake, stack):
    with brake.stalling(appender(stack, mount, brake, f"os.writev(log, [b'x' * {2 * MIB}, slow])")):
        assert mount.stop() == 0
    assert len(cluster.http("GET", "/kv/log").body) >= MIB
