"""What open and newly opened files show after another client has overwritten them."""
import errno
import mmap
import os
import shutil
import subprocess
import time

import pytest

from failures.outages import outage
from host.files import fails, opened
from kvtest import soon

OLD = b"old " * 5000


@pytest.fixture(params=[b"new " * 9000, b"new " * 5000, b"new"], ids=["longer", "equal", "shorter"])
def new(request):
    return request.param


@pytest.mark.real_time
def test_stat_shows_the_overwrite_below_a_write_beside_an_old_reader(cluster, make_mount, new):
    path = make_mount("writeback=30").path / "f"
    path.write_bytes(OLD)
    with open(path, "rb", buffering=0) as reader, open(path, "r+b", buffering=0) as writer:
        assert reader.read(4) == b"old "
        cluster.http("PUT", "/kv/f", new)
        time.sleep(1)  # the longest that a cache may lag; a stat would displace the inode
        writer.write(b"N")
        soon(lambda: path.stat().st_size, len(new), 15)
        soon(lambda: (os.fstat(writer.fileno()).st_size, os.pread(writer.fileno(), 3, 0)), (len(new), b"New"))


def read_without_fstat(path):
    with opened(path, os.O_RDONLY) as descriptor:
        return b"".join(iter(lambda: os.read(descriptor, 128 << 10), b""))


def test_read_ahead_adds_no_zeros_to_a_file_that_has_shrunk(cluster, mount):
    """Only a short read tells the kernel the new size, and an empty read further on can overtake that one."""
    for length in range(100, 600_000, 50_000):
        path, shorter = mount.path / f"f{length}", os.urandom(length)
        path.write_bytes(bytes(1 << 20))
        name = os.open(path, os.O_PATH)  # spares the open a lookup, as a late change feed does
        cluster.http("PUT", f"/kv/{path.name}", shorter)
        found = read_without_fstat(f"/proc/self/fd/{name}")
        os.close(name)
        assert len(found) == length
        assert found == shorter


def test_one_page_beyond_the_new_end_does_not_overtake_the_last_page(cluster, make_mount):
    mount = make_mount("hard")
    path, last_page = mount.path / "f", 4 << 20
    path.touch()
    os.truncate(path, 2 * last_page)
    name = os.open(path, os.O_PATH)
    cluster.http("PUT", "/kv/f", os.urandom(last_page) + b"end")
    reader = os.open(f"/proc/self/fd/{name}", os.O_RDONLY)
    os.close(name)

    def n_reads():
        return [call["call"] for call in mount.status()["calls"]].count("read")

    with outage(cluster, cluster.nodes()):
        for offset in last_page, last_page + 2 * mmap.PAGESIZE:
            os.posix_fadvise(reader, offset, mmap.PAGESIZE, os.POSIX_FADV_WILLNEED)
            soon(n_reads, 1)
    found = os.pread(reader, 10, last_page)
    os.close(reader)
    assert found == b"end"


@pytest.fixture
def there(make_mount):
    return make_mount().path / "f"


@pytest.fixture
def bound(mount, tmp_path):
    target = tmp_path / "bound"
    target.touch()
    (mount.path / "f").write_bytes(OLD)
    subprocess.run(["mount", "--bind", mount.path / "f", target], check=True)
    yield target
    subprocess.run(["umount", "-l", target], check=True)


@pytest.mark.root
def test_a_bind_mount_shows_the_overwrite_beside_a_reader(there, bound, tmp_path, new):
    with open(bound, "rb", buffering=0) as reader:
        assert reader.read(4) == b"old "
        there.write_bytes(new)
        with open(bound, "rb", buffering=0) as later:
            assert os.fstat(later.fileno()).st_size == len(new)
            assert later.read() == new
            assert later.seek(0, os.SEEK_END) == len(new)
            with mmap.mmap(later.fileno(), 0, prot=mmap.PROT_READ) as mapping:
                assert mapping[:] == new
        subprocess.run(["cp", bound, tmp_path / "copy"], check=True)
        assert (tmp_path / "copy").read_bytes() == new
        assert shutil.copyfile(bound, tmp_path / "sent").read_bytes() == new
        assert reader.read() == new[4:]


@pytest.mark.root
def test_a_bind_mount_of_a_deleted_file_lets_no_writer_end_the_version_of_a_reader(cluster, mount, bound):
    with open(bound, "rb", buffering=0) as reader:
        assert reader.read(4) == b"old "
        cluster.http("PUT", "/kv/f", b"new")
        assert (mount.path / "f").read_bytes() == b"new"
        (mount.path / "f").unlink()
        fails(errno.ESTALE, open, bound, "r+b")
        assert reader.read() == OLD[4:]
