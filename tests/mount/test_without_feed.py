"""Without a change feed, a mount asks the nodes about its open files, and drops only pages that are outdated."""
import fcntl
import mmap
import os
import shutil
import socket
import subprocess
import time

import pytest

from clusters.costs import entered
from failures.outages import opened, outage
from kvtest import eq, metric, soon, wait_feed

OUTAGE_S = 60
DATA = os.urandom(3 << 20)


@pytest.fixture
def mount(make_mount):
    return make_mount("attr_timeout=0")


def n_read(mount):
    return mount.metric("kvfs_read_bytes_total")


@pytest.mark.parametrize("mode", ["ab", "r+b", "wb"], ids=["append", "patch", "overwrite"])
def test_readers_and_mappings_see_changes(cluster, make_mount, mount, stack, mode):
    there = make_mount().path
    for name in "read", "mapped":
        (there / name).write_bytes(b"old ")
    reader = opened(stack, mount.path / "read", "rb")
    mapping = stack.enter_context(mmap.mmap(opened(stack, mount.path / "mapped", "r+b").fileno(), 0))
    assert reader.read(4) == mapping[:] == b"old "
    for name in "read", "mapped":
        with open(there / name, "r+b" if name == "mapped" and mode == "ab" else mode) as f:
            f.write(b"new ")
    soon(lambda: os.pread(reader.fileno(), 4, 4 * (mode == "ab")), b"new ")
    soon(lambda: mapping[:], b"new ")


def test_a_reader_keeps_its_version_after_an_upload(cluster, mount, stack):
    cluster.http("PUT", "/kv/f", b"old")
    cluster.http("PUT", "/kv/log", b"")
    reader, follower = (opened(stack, mount.path / name, "rb") for name in ("f", "log"))
    cluster.http("PUT", "/kv/f", b"newer")
    for line in b"1", b"2":  # so that a whole round of polls has passed
        cluster.http("POST", "/kv/log?append", line)
        soon(lambda: follower.read(1), line)
    assert reader.read(9) == b"old"


def test_an_unchanged_file_costs_one_round_a_second_and_keeps_its_pages(cluster, mount, stack):
    cluster.http("PUT", "/kv/f", DATA[:500_000])
    reader = opened(stack, mount.path / "f", "rb")
    eq(reader.readall(), DATA[:500_000])
    status_files = stack.enter_context(entered(mount.path / ".kvfs"))  # a walk through the root costs a round

    def n_sent():
        return metric((status_files / "metrics").read_text(), "kvfs_peer_requests_total")

    n_bytes, began, before = n_read(mount), time.monotonic(), n_sent()

    def n_requests():
        for offset in 0, 499_990, 500_000:
            eq(os.pread(reader.fileno(), 100, offset), DATA[:500_000][offset:offset + 100])
        return n_sent() - before

    soon(lambda: n_requests() > 2 * cluster.n, True)
    assert n_requests() <= cluster.n * (time.monotonic() - began + 1)
    assert n_read(mount) == n_bytes


def test_programs_and_their_mappings_outlast_a_long_outage(cluster, make_mount, mount, stack):
    with open("/proc/self/maps") as maps:
        shutil.copy(next(line.split()[-1] for line in maps if "/libc.so" in line), mount.path / "libc.so.6")
    shutil.copy(shutil.which("cat"), mount.path / "cat")
    (mount.path / "data").write_bytes(DATA)
    users = []
    for path in mount.path, make_mount().path, make_mount("hard").path:
        program = subprocess.Popen([path / "cat"], env={"LD_PRELOAD": path / "libc.so.6"}, stdin=subprocess.PIPE,
                                   stdout=subprocess.PIPE, bufsize=0)
        stack.enter_context(program)
        stack.callback(program.kill)
        reader = opened(stack, path / "data", "rb")
        users.append((program, reader, stack.enter_context(mmap.mmap(reader.fileno(), 0, prot=mmap.PROT_READ))))

    def use_all():
        for program, reader, mapping in users:
            program.stdin.write(b"x")
            assert program.stdout.read(1) == b"x"
            eq(mapping[:], DATA)
            eq(os.pread(reader.fileno(), len(DATA) + 1, 0), DATA)

    use_all()
    with outage(cluster):
        end = time.monotonic() + OUTAGE_S
        while time.monotonic() < end:
            use_all()
            time.sleep(1)
    with open(mount.path / "data", "r+b") as f:
        f.write(b"new")
    soon(lambda: [mapping[:3] for _, _, mapping in users], [b"new"] * len(users))


def test_watchers_leave_a_new_mount_its_feed(cluster, make_mount, stack):
    for node in cluster.nodes():
        status = b"200"
        while status == b"200":
            watcher = stack.enter_context(socket.create_connection(("127.0.0.1", cluster.port(node))))
            watcher.sendall(b"GET /watch HTTP/1.1\r\nHost: localhost\r\n\r\n")
            status = watcher.recv(12, socket.MSG_WAITALL)[-3:]
        assert status == b"503"
    wait_feed(make_mount().path, cluster.n)


@pytest.mark.parametrize("create", [os.mkdir, lambda path: open(path, "x").close()], ids=["mkdir", "O_EXCL"])
def test_a_name_that_an_open_listing_shows_can_be_created_after_its_deletion(cluster, mount, create):
    cluster.http("PUT", "/kv/d/f", b"old")
    cluster.http("PUT", "/kv/d/g", b"")
    with os.scandir(mount.path / "d") as listing:
        assert next(listing).name == "f"
        cluster.http("DELETE", "/kv/d/f")
        create(mount.path / "d/f")


def test_a_lock_ends_the_attributes_that_came_with_an_open_listing(cluster, mount, stack):
    for name in "f", "lock":
        cluster.http("PUT", f"/kv/d/{name}", b"old")
    lock = opened(stack, mount.path / "d/lock", "rb")
    with os.scandir(mount.path / "d") as listing:
        assert next(listing).name == "f"
        cluster.http("PUT", "/kv/d/f", b"newer")
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert (mount.path / "d/f").stat().st_size == len(b"newer")
