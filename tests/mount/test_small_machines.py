"""A node and a mount with little memory make programs wait, or refuse their writes, and are not killed.

With -s the tests print each process's peak. KVTEST_MEMORY_MIB sets another limit.
KVTEST_REPLICAS gives the longest test that many nodes, each with its own limit."""
import concurrent.futures
import contextlib
import errno
import os
import pathlib
import re

import pytest

from clusters.networked import CLIENT, NODES, NetworkedCluster
from features.compression import saved
from host.cgroups import MemoryGroup
from kvtest import Cluster, Mount, need_fuse, unavailable_on_host, wait_until

MIB = 1 << 20
LIMIT_MIB = int(os.environ.get("KVTEST_MEMORY_MIB", 256))
N_REPLICAS = int(os.environ.get("KVTEST_REPLICAS", 1))
N_PROGRAMS = 64

pytestmark = pytest.mark.root


@contextlib.contextmanager
def small_machines(*options, n_nodes=1, has_link=False, **arguments):
    class SmallCluster(NetworkedCluster if has_link else Cluster):
        def command(self, i, extra=()):
            return of_nodes[i - 1].prefix + super().command(i, extra)

    need_fuse()
    if os.environ.get("KVFS_TEST_SANITIZED"):
        pytest.skip("sanitizers multiply the memory")
    with contextlib.ExitStack() as stack:
        try:
            of_mount, *of_nodes = [stack.enter_context(contextlib.closing(MemoryGroup(LIMIT_MIB)))
                                   for _ in range(1 + n_nodes)]
        except OSError as error:
            unavailable_on_host(f"a cgroup with a memory limit: {error}")
        nodes = {"nodes": NODES[:n_nodes]} if has_link else {"n": n_nodes}
        cluster = stack.enter_context(SmallCluster(rf=n_nodes, **nodes, **arguments))
        prefix = of_mount.prefix
        if has_link:
            cluster.machines.limit(CLIENT, 1000)
            prefix = prefix + cluster.machines[CLIENT].prefix()
        mount = stack.enter_context(Mount(cluster.config_path, cluster.dir / "mnt", options, prefix=prefix))
        yield cluster, mount.path
        for name, process in *(("node", node) for node in cluster.procs.values()), ("mount", mount.proc):
            assert process.poll() is None
            print(name, re.search(r"VmHWM.*", pathlib.Path(f"/proc/{process.pid}/status").read_text())[0])


def write_and_read_together(top, file_mib, alphabet=bytes(range(256))):
    pattern = os.urandom(file_mib * MIB + 2 * N_PROGRAMS).translate(alphabet)

    def pieces(i):
        """Each file begins at another offset, so they share no blocks."""
        return (pattern[i + at * MIB:i + (at + 1) * MIB] for at in range(file_mib))

    def write(i):
        with open(top / str(i), "wb") as file:
            file.writelines(pieces(i))

    def read(i):
        with open(top / str(i), "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            assert all(file.read(MIB) == piece for piece in pieces(i))

    with concurrent.futures.ThreadPoolExecutor(2 * N_PROGRAMS) as pool:
        list(pool.map(write, range(N_PROGRAMS)))
        for results in pool.map(read, range(N_PROGRAMS)), pool.map(write, range(N_PROGRAMS, 2 * N_PROGRAMS)):
            list(results)


def test_128_programs():
    with small_machines("timeout=30", fsync="never") as (_, top):
        write_and_read_together(top, 4)


def test_128_programs_whose_data_travels_compressed():
    """It shrinks only to a half, so the compressed copies are large too."""
    with small_machines("timeout=30", has_link=True, fsync="never") as (cluster, top):
        write_and_read_together(top, 4, b"0123456789abcdef" * 16)
        assert saved(cluster, 1) > N_PROGRAMS * MIB


@pytest.mark.soak
@pytest.mark.parametrize("mode", ["rw", "writebehind"])
def test_a_gigabyte_and_20000_files_and_128_programs(mode):
    with small_machines(mode, n_nodes=N_REPLICAS) as (_, root):
        (top := root / "top").mkdir()  # the root is never delegated
        with open(top / "large", "wb") as file:
            file.writelines(os.urandom(MIB) for _ in range(1024))
        for i in range(20000):
            (top / f"small{i}").write_bytes(bytes(1000))
        assert sum(path.stat().st_size for path in top.glob("small*")) == 20000 * 1000
        write_and_read_together(top, 8)


def test_the_memory_store_refuses_writes_until_files_are_deleted():
    with small_machines(store="memory", args=["--block-lease", "2"]) as (cluster, top):
        assert 0 < cluster.metric(1, "kvfs_store_disk_room_bytes") < LIMIT_MIB * MIB
        with pytest.raises(OSError) as refusal:
            for i in range(LIMIT_MIB):
                (top / f"file{i}").write_bytes(os.urandom(MIB))
        assert refusal.value.errno == errno.ENOSPC and i > LIMIT_MIB // 4
        assert len(cluster.http("GET", "/kv/file0").body) == MIB
        for path in top.glob("file*"):
            path.unlink()
        wait_until(lambda: cluster.http("PUT", "/kv/again", os.urandom(16 * MIB)).status != 507, 120, "there is room")
        assert (top / "again").stat().st_size == 16 * MIB
