"""A mount with 256 MiB makes any number of programs and files wait, and is not killed. With -s they print its peak."""
import concurrent.futures
import contextlib
import errno
import os
import pathlib
import re
import resource
import signal
import subprocess

import pytest

from failures.outages import await_calls, error_of, opened, outage, proceed, program
from host.cgroups import MemoryGroup
from kvtest import Mount, need_fuse, not_on, soon, unavailable, unavailable_on_host, wait_until

MIB = 1 << 20
LIMIT_S = 120
N_PROGRAMS = 500
N_WRITERS = 300  # their requests alone exceed the memory
NOISE = os.urandom(2 * MIB)

pytestmark = pytest.mark.root


def contents(i, length):
    return NOISE[i:i + length]


@contextlib.contextmanager
def small_mount(cluster, *options, temporary="/var/tmp"):
    need_fuse()
    not_on("container", "the mount must join a cgroup of the host")
    if os.environ.get("KVFS_TEST_SANITIZED"):
        pytest.skip("sanitizers multiply the memory")
    try:
        group = MemoryGroup(256)
    except OSError as error:
        unavailable_on_host(f"a cgroup with a memory limit: {error}")
    prefix = [*group.prefix, "env", f"TMPDIR={temporary}"]
    with contextlib.closing(group), Mount(cluster.config_path, cluster.dir / "mnt", options, prefix=prefix) as mount:
        yield mount
        assert mount.proc.poll() is None
        print(re.search(r"VmHWM.*", pathlib.Path(f"/proc/{mount.proc.pid}/status").read_text())[0])


@pytest.fixture
def node(make_cluster, stack):
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
    stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
    return make_cluster(n=1, rf=1)


def put_old_files(node, count, prefix=""):
    for i in range(count):
        assert node.http("PUT", f"/kv/{prefix}{i}", b"old").status == 201


@pytest.mark.parametrize("temporary", ["/var/tmp", "/dev/shm"])
def test_a_hard_mount_carries_500_programs_through_an_outage(node, temporary):
    def write(i):
        with files[i]:
            assert files[i].write(contents(i, MIB)) == MIB

    def read(i):
        with open(os.open(str(i - N_WRITERS), os.O_RDONLY, dir_fd=unread), "rb") as file:
            assert file.read() == b"old"

    has_disk = subprocess.check_output(["stat", "-fc%T", temporary]) != b"tmpfs\n"
    put_old_files(node, N_WRITERS)
    put_old_files(node, N_PROGRAMS - N_WRITERS, "unread/")
    with small_mount(node, "hard", "timeout=2", temporary=temporary) as m, contextlib.ExitStack() as stack:
        victim = program(stack, m, "os.chdir('unread')", "os.stat('missing')")
        unread = os.open(m.path / "unread", os.O_PATH)  # no revocation of a cached name holds up lookups there
        stack.callback(os.close, unread)
        files = [opened(stack, m.path / str(i), "wb") for i in range(N_WRITERS)]
        for file in files:  # the kernel sends a GETXATTR before a file's first write
            os.pwrite(file.fileno(), b"0", 0)
        with concurrent.futures.ThreadPoolExecutor(N_PROGRAMS) as pool, outage(node, [1]):
            soon(lambda: m.status()["feed_live"], False)
            proceed(victim)
            await_calls(m, 1, 700)
            order = [*range(30), *reversed(range(30, N_PROGRAMS))]  # both kinds get threads, and both are queued
            calls = [pool.submit(write if i < N_WRITERS else read, i) for i in order]
            if has_disk:
                wait_until(lambda: m.status()["n_calls"] > N_PROGRAMS, LIMIT_S, "the status shows all calls")
            assert not concurrent.futures.wait(calls, 4, concurrent.futures.FIRST_COMPLETED).done
            victim.kill()
            assert victim.wait(LIMIT_S) == -signal.SIGKILL
        assert [call.exception() for call in calls] == [None] * N_PROGRAMS
    assert all(node.http("GET", f"/kv/{i}").body == contents(i, MIB) for i in range(N_WRITERS))


@pytest.mark.parametrize("count, length, mode", [
    (1500, 200000, "rw"),
    (1500, 200000, "writebehind"),
    pytest.param(1500, 200000, "overwrite=inplace", marks=pytest.mark.soak),
    pytest.param(15000, 20000, "rw", marks=pytest.mark.soak),
    pytest.param(5000, 60000, "overwrite=inplace", marks=pytest.mark.soak)])
def test_a_job_overwrites_many_open_files(node, count, length, mode):
    if resource.getrlimit(resource.RLIMIT_NOFILE)[0] < count + 100:
        unavailable("more descriptors")
    put_old_files(node, count)
    with small_mount(node, mode, "timeout=30") as m, contextlib.ExitStack() as stack:
        files = [opened(stack, m.path / str(i), "wb") for i in range(count)]
        for i, file in enumerate(files):
            assert file.write(contents(i, length)) == length
        if mode == "rw":
            assert {node.http("GET", f"/kv/{i}").body for i in range(count)} == {b"old"}
        for file in files:
            file.close()
    assert all(node.http("GET", f"/kv/{i}").body == contents(i, length) for i in range(count))


@pytest.mark.parametrize("mode", ["rw", pytest.param("writebehind", marks=pytest.mark.soak)])
def test_a_job_fills_many_unlinked_files(node, mode):
    with small_mount(node, mode, "timeout=30") as m, contextlib.ExitStack() as stack:
        files = [opened(stack, m.path / str(i), "w+b") for i in range(1500)]
        for i, file in enumerate(files):
            os.unlink(file.name)
            file.write(contents(i, 200000))
        for i, file in enumerate(files):
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            assert os.pread(file.fileno(), MIB, 0) == contents(i, 200000)
        assert not os.listdir(m.path)


def test_without_hard_many_writers_fail_in_an_outage_and_accepted_data_is_kept(node):
    put_old_files(node, N_WRITERS)
    with small_mount(node, "timeout=1") as m, contextlib.ExitStack() as stack:
        files = [opened(stack, m.path / str(i), "wb") for i in range(N_WRITERS)]
        with outage(node, [1]), concurrent.futures.ThreadPoolExecutor(N_WRITERS) as pool:
            errors = list(pool.map(lambda i: error_of(files[i].write, contents(i, 1000000)), range(N_WRITERS)))
        assert set(errors) == {0, errno.EHOSTDOWN} and errors.count(0) >= 64
        m.wait_alive(1)
        stack.close()
        wait_until(lambda: all(node.http("GET", f"/kv/{i}").body == (b"old" if errors[i] else contents(i, 1000000))
                               for i in range(N_WRITERS)), LIMIT_S, "the accepted writes are stored")
