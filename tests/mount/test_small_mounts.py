"""A mount with 256 MiB makes any number of programs and files wait, and is not killed. With -s they print its peak."""
import concurrent.futures
import contextlib
import errno
import os
import pathlib
import random
import re
import resource
import signal
import subprocess
import time

import pytest

from failures.outages import await_calls, error_of, opened, outage, proceed, program
from failures.restarts import reload
from host.cgroups import MemoryGroup
from features.writebehind import workplace
from kvctl import kvctl
from kvtest import KVFS, Mount, need_fuse, not_on, soon, unavailable, unavailable_on_host, wait_until

MIB = 1 << 20
LIMIT_S = 120
WITHHELD_S = 9.5  # an unfinished overwrite is published after this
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


def test_calls_that_wait_for_other_files_do_not_hold_up_those_with_a_quorum(make_cluster):
    def commit(file, length):
        assert file.write(contents(0, length)) == length
        os.fsync(file)

    cluster = make_cluster(n=5, rf=3, store="memory")
    stuck, spared = [], []
    for name in map(str, range(10000)):
        owners = cluster.http("GET", f"/replicas/{name}").body
        (stuck if b'"node-4"' in owners and b'"node-5"' in owners else spared).append(name)
        if len(stuck) >= 160 and spared:
            break
    assert len(stuck) >= 160
    for name in *stuck, spared[0]:
        assert cluster.http("PUT", f"/kv/{name}", b"old").status == 201
    with small_mount(cluster, "hard", "timeout=2") as m, contextlib.ExitStack() as stack:
        files = [opened(stack, m.path / name) for name in stuck]
        healthy = opened(stack, m.path / spared[0])
        for file in *files, healthy:  # the kernel sends a GETXATTR before a file's first write
            commit(file, 1)
        with concurrent.futures.ThreadPoolExecutor(len(files) + 1) as pool, outage(cluster, [4, 5]):
            calls = [pool.submit(commit, file, 10) for file in files]
            soon(lambda: m.status()["n_calls"] > len(files), True)
            for length in 10, MIB:
                pool.submit(commit, healthy, length).result(30)
            assert cluster.http("GET", f"/kv/{spared[0]}").body.endswith(contents(0, MIB))
            assert not any(call.done() for call in calls)
        assert [call.exception() for call in calls] == [None] * len(files)


@pytest.mark.parametrize("count, length, mode", [
    (1500, 200000, "rw"),
    (1500, 200000, "writebehind"),
    pytest.param(1500, 200000, "overwrite=inplace", marks=pytest.mark.soak),
    pytest.param(15000, 20000, "rw", marks=pytest.mark.soak),
    pytest.param(15000, 20000, "writebehind", marks=pytest.mark.soak),
    pytest.param(5000, 60000, "overwrite=inplace", marks=pytest.mark.soak)])
def test_a_job_overwrites_many_open_files(node, count, length, mode):
    if resource.getrlimit(resource.RLIMIT_NOFILE)[0] < count + 100:
        unavailable("more descriptors")
    put_old_files(node, count, "top/")
    with small_mount(node, mode, "timeout=30") as m, contextlib.ExitStack() as stack:
        top = workplace(m, "top")
        began = time.monotonic()
        files = [opened(stack, top / str(i), "wb") for i in range(count)]
        for i, file in enumerate(files):
            assert file.write(contents(i, length)) == length
        for i in range(count if mode == "rw" else 0):
            body = node.http("GET", f"/kv/top/{i}").body
            assert body == b"old" or (time.monotonic() - began >= WITHHELD_S and contents(i, length).startswith(body))
        for file in files:
            file.close()
    assert all(node.http("GET", f"/kv/top/{i}").body == contents(i, length) for i in range(count))


@pytest.mark.parametrize("mode", ["rw", pytest.param("writebehind", marks=pytest.mark.soak)])
def test_a_job_fills_many_unlinked_files(node, mode):
    with small_mount(node, mode, "timeout=30") as m, contextlib.ExitStack() as stack:
        top = workplace(m, "top")
        files = [opened(stack, top / str(i), "w+b") for i in range(1500)]
        for i, file in enumerate(files):
            os.unlink(file.name)
            file.write(contents(i, 200000))
        for i, file in enumerate(files):
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            assert os.pread(file.fileno(), MIB, 0) == contents(i, 200000)
        assert not os.listdir(top)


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


# --- the contents of open files -------------------------------------------------------------------


def put_files(node, count, length, shift=0, prefix=""):
    if resource.getrlimit(resource.RLIMIT_NOFILE)[0] < count + 100:
        unavailable("more descriptors")
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        statuses = pool.map(lambda i: node.http("PUT", f"/kv/{prefix}{i}", contents(i + shift, length)).status,
                            range(count))
        assert set(statuses) <= {200, 201}


def wrong_files(files, length):
    for file in files:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return [i for i, file in enumerate(files) if os.pread(file.fileno(), length + 1, 0) != contents(i, length)]


def temporary_bytes(pid):
    """Returns the disk space of the nameless files that the process has mapped."""
    sizes = {}
    for mapping in pathlib.Path(f"/proc/{pid}/map_files").iterdir():
        with contextlib.suppress(FileNotFoundError):  # it has been unmapped
            if os.readlink(mapping).startswith("/var/tmp/") and (st := mapping.stat()).st_nlink == 0:
                sizes[st.st_ino] = st.st_blocks * 512
    return sum(sizes.values())


def test_a_few_files_of_each_burst_do_not_hold_the_disk_space_of_all(node):
    length, rng, kept = 30000, random.Random(1), {}
    put_files(node, 1500, length)
    with small_mount(node, "timeout=30") as m, contextlib.ExitStack() as stack:
        for _ in range(12):
            burst = [(i, opened(stack, m.path / str(i), "rb")) for i in rng.sample(range(1500), 900)]
            assert temporary_bytes(m.proc.pid) > 10 * MIB
            rng.shuffle(burst)
            kept.update((file, i) for i, file in burst[:5])
            for _, file in burst[5:]:
                file.close()
        wait_until(lambda: temporary_bytes(m.proc.pid) < 10 * MIB, LIMIT_S, "the space is returned")
        for file, i in kept.items():
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            assert file.read() == contents(i, length)


@pytest.mark.parametrize("count, length, mode", [
    (5000, 60000, "rw"),
    pytest.param(15000, 20000, "rw", marks=pytest.mark.soak),
    pytest.param(15000, 20000, "writebehind", marks=pytest.mark.soak)])
def test_readers_keep_their_versions(node, count, length, mode):
    put_files(node, count, length, prefix="top/")
    with small_mount(node, mode, "timeout=30") as m, contextlib.ExitStack() as stack:
        top = workplace(m, "top")
        files = [opened(stack, top / str(i), "rb") for i in range(count)]
        print(re.search(r"VmHWM.*", pathlib.Path(f"/proc/{m.proc.pid}/status").read_text())[0], "before any read")
        put_files(node, count, 10, shift=1, prefix="top/")
        soon((top / "0").read_bytes, contents(1, 10))
        assert not wrong_files(files, length)


@pytest.mark.soak
@pytest.mark.parametrize("count, length, mode, access", [
    (5000, 60000, "writebehind", "wb"), (5000, 60000, "rw", "w+b"), (15000, 20000, "writebehind", "w+b")])
def test_writers_keep_many_files_open(node, count, length, mode, access):
    put_files(node, count, length, shift=1, prefix="top/")
    with small_mount(node, mode, "timeout=30") as m, contextlib.ExitStack() as stack:
        top = workplace(m, "top")
        files = [opened(stack, top / str(i), access) for i in range(count)]
        for i, file in enumerate(files):
            assert file.write(contents(i, length)) == length
        for file in files:
            os.fsync(file)
        assert access == "wb" or not wrong_files(files, length)
    assert all(node.http("GET", f"/kv/top/{i}").body == contents(i, length) for i in range(count))


@pytest.mark.soak
def test_a_reload_with_many_open_files(node):
    put_files(node, 5000, 60000)
    with small_mount(node, "restart", "timeout=30") as m, contextlib.ExitStack() as stack:
        files = [opened(stack, m.path / str(i), "rb") for i in range(5000)]
        reload(m)
        assert not wrong_files(files, 60000)
        assert m.status()["restart"]["n_reloads"] == 1


@pytest.mark.soak
def test_many_open_files_of_a_snapshot(node):
    put_files(node, 5000, 60000)
    kvctl(node, "snapshot", "create", "s")
    with small_mount(node, "snapshot=s", "timeout=30") as m, contextlib.ExitStack() as stack:
        assert not wrong_files([opened(stack, m.path / str(i), "rb") for i in range(5000)], 60000)


def open_until_refused(stack, paths, code):
    files = []
    with pytest.raises(OSError) as refusal:
        for path in paths:
            files.append(opened(stack, path, "rb"))
    assert refusal.value.errno == code
    return files


def test_without_a_disk_for_temporary_files_small_files_are_refused_in_time(node):
    put_files(node, 1200, 60000)
    assert node.http("PUT", "/kv/large", NOISE).status == 201
    with small_mount(node, "timeout=30", temporary=node.dir / "missing") as m, contextlib.ExitStack() as stack:
        writer = opened(stack, m.path / "new", "w+b")
        files = open_until_refused(stack, (m.path / str(i) for i in range(1200)), errno.ENOMEM)
        assert len(files) > 1100 and not wrong_files(files, 60000)
        assert error_of(writer.write, b"x") == errno.ENOMEM
        assert (m.path / "large").read_bytes() == NOISE
        files.pop().close()
        soon(lambda: error_of((m.path / "1199").read_bytes), 0)


def test_opens_beyond_the_limit_fail_and_create_nothing(node):
    put_files(node, 100, 10)
    if resource.getrlimit(resource.RLIMIT_NOFILE)[0] < 9000:
        unavailable("more descriptors")
    with small_mount(node, "memory=64M") as m, contextlib.ExitStack() as stack:
        files = open_until_refused(stack, (m.path / str(i % 100) for i in range(8193)), errno.ENFILE)
        assert len(files) > 8100 and m.status()
        assert error_of(os.listdir, m.path) == error_of((m.path / "new").touch) == errno.ENFILE
        files.pop().close()
        soon(lambda: error_of(os.listdir, m.path), 0)
        assert not (m.path / "new").exists()


def test_a_mount_at_its_limit_of_opens_says_so_and_can_be_synced(node):
    if resource.getrlimit(resource.RLIMIT_NOFILE)[0] < 9000:
        unavailable("more descriptors")
    with small_mount(node, "memory=64M", "writeback=60") as m, contextlib.ExitStack() as stack:
        stack.enter_context(open(m.path / "log", "ab", 0)).write(b"line")
        with pytest.raises(OSError, match=os.strerror(errno.ENFILE)):
            for _ in range(8192):
                stack.callback(os.close, os.open(m.path, os.O_DIRECTORY))
        assert error_of(os.listdir, m.path) == errno.ENFILE
        assert re.findall(r"too-many-open-files limit=(\d+)", m.log()) == ["8192"]
        assert m.status()["files"]["n_open"] == 8192
        subprocess.run([KVFS, "--sync", m.path], check=True)
        assert node.http("GET", "/kv/log").body == b"line"
