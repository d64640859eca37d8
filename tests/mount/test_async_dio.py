"""The option async_dio: one thread's direct requests run in parallel, and no append can be scrambled."""
import contextlib
import errno
import fcntl
import os
import random
import subprocess

import pytest

from failures.outages import await_calls, error_of, outage, proceed, program
from host import aio
from kvtest import KVFS

MIB, PAGE = 1 << 20, 4096
IMAGE = random.Random(1).randbytes(8 * MIB)
OFFSETS = range(2 * MIB, len(IMAGE), 64 << 10)


@pytest.fixture
def queue(cluster, stack):
    assert cluster.http("PUT", "/kv/image", IMAGE).status == 201
    return stack.enter_context(contextlib.closing(aio.Queue()))


def open_direct(stack, mount, flags=0):
    fd = os.open(mount.path / "image", os.O_RDWR | os.O_DIRECT | flags)
    stack.callback(error_of, os.close, fd)
    return fd


def submit_reads(queue, fd, offsets):
    for offset in offsets:
        queue.submit(aio.READ, fd, bytes(PAGE), offset)
    return [IMAGE[offset:offset + PAGE] for offset in offsets]


def test_one_thread_has_many_reads_under_way(cluster, make_mount, queue, stack):
    mount = make_mount("async_dio", "hard=60")
    fd = open_direct(stack, mount)
    with outage(cluster, list(cluster.nodes())):
        pages = submit_reads(queue, fd, OFFSETS[:16])
        await_calls(mount, 16, 200)
    assert queue.results() == pages


def test_more_requests_than_threads_pass_a_reload(make_mount, queue, stack):
    mount = make_mount("async_dio", "restart", "max_threads=16")
    fd = open_direct(stack, mount)
    with subprocess.Popen([KVFS, "--reload", mount.path]) as reload:
        has_ended = False
        while not has_ended:
            has_ended = reload.poll() is not None
            pages = submit_reads(queue, fd, OFFSETS)
            assert queue.results() == pages
    assert reload.returncode == 0


def test_a_killed_reader_ends_with_the_outage(cluster, make_mount, queue, stack):
    mount = make_mount("async_dio", "hard=60")
    reader = program(stack, mount, "fd = os.open('image', os.O_DIRECT)", f"os.pread(fd, {PAGE}, {OFFSETS[0]})")
    with outage(cluster, list(cluster.nodes())):
        proceed(reader)
        await_calls(mount, 1, 200)
        reader.kill()
    assert reader.wait(60) == -9
    assert (mount.path / "image").read_bytes() == IMAGE


def test_the_pieces_of_long_writes_land_at_their_offsets(cluster, make_mount, queue, stack):
    fd = open_direct(stack, make_mount("async_dio"))
    parts = [random.Random(i).randbytes(3 * MIB) for i in range(2, 6)]
    for i, part in enumerate(parts):
        queue.submit(aio.WRITE, fd, part, i * len(part))
    assert queue.results() == parts
    os.fsync(fd)
    assert cluster.http("GET", "/kv/image").body == b"".join(parts)


@pytest.mark.parametrize("open_flags, write_flags", [(os.O_DSYNC, 0), (0, os.RWF_DSYNC)], ids=["open", "write"])
def test_a_synchronous_write_is_stored_when_it_ends(cluster, make_mount, queue, stack, open_flags, write_flags):
    fd = open_direct(stack, make_mount("async_dio", "writeback=3600"), open_flags)
    queue.submit(aio.WRITE, fd, b"x" * PAGE, 0, write_flags)
    assert queue.results() == [b"x" * PAGE]
    assert cluster.http("GET", "/kv/image").body[:PAGE] == b"x" * PAGE


def test_appends_are_refused_and_change_nothing(cluster, make_mount, queue, stack):
    mount = make_mount("async_dio")
    for name in "image", "new":
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_TRUNC
        assert error_of(os.open, mount.path / name, flags) == errno.EOPNOTSUPP
    fd = open_direct(stack, mount)
    fcntl.fcntl(fd, fcntl.F_SETFL, os.O_APPEND | os.O_DIRECT)
    queue.submit(aio.WRITE, fd, bytes(4 * MIB), 0)
    assert queue.results() == [-errno.EOPNOTSUPP]
    os.fsync(fd)
    assert not (mount.path / "new").exists() and cluster.http("GET", "/kv/image").body == IMAGE
