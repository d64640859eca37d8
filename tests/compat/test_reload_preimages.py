"""A reload from the previous release keeps the overwritten versions that readers hold."""
import os

import pytest

import kvtest
from cases import with_previous_release
from failures import restarts
from failures.outages import opened
from test_reload import make_old_mount, upgrade  # noqa: F401 (a fixture)


def contents(f):
    os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return os.pread(f.fileno(), 1 << 20, 0)


@with_previous_release
def test_old_readers_keep_their_versions_and_writers_share_one_view(cluster, make_old_mount, stack):  # noqa: F811
    mount = make_old_mount()
    path, versions, readers = mount.path / "f", [os.urandom(size) for size in (100000, 50, 9000)], []
    for data in versions:
        cluster.http("PUT", "/kv/f", data)
        readers.append(opened(stack, path, "rb"))
    cluster.http("PUT", "/kv/f", b"fourth")
    earlier = opened(stack, path)
    with open(path, "rb", 0) as passing:
        cluster.http("PUT", "/kv/f", b"fifth")
        later = opened(stack, path)
        assert contents(passing) == b"fourth"

    upgrade(mount)
    for _ in "of the release", "of the new program":
        kvtest.eq([contents(reader) for reader in readers], versions)
        for writer, data in (earlier, b"E"), (later, b"L"):
            os.pwrite(writer.fileno(), data, 0)
            assert contents(earlier) == contents(later) == path.read_bytes() == data + b"ifth"
        restarts.reload(mount)
    assert cluster.http("GET", "/kv/f").body == b"Lifth"


@with_previous_release
@pytest.mark.parametrize("has_proxy", [False, True])
def test_a_writer_leaves_the_preimage_of_a_reader(cluster, make_old_mount, stack, has_proxy):  # noqa: F811
    mount = make_old_mount()
    path, oldest = mount.path / "f", os.urandom(100000)
    cluster.http("PUT", "/kv/f", oldest)
    alone = opened(stack, path, "rb") if has_proxy else None
    cluster.http("PUT", "/kv/f", b"second version")
    writer, beside = opened(stack, path), opened(stack, path, "rb")
    cluster.http("PUT", "/kv/f", b"third")
    assert path.read_bytes() == b"third"
    assert os.pread(writer.fileno(), 100, 0) == b"second version"

    upgrade(mount)
    kvtest.soon(lambda: os.pread(writer.fileno(), 100, 0), b"third")
    os.pwrite(writer.fileno(), b"T", 0)
    os.fsync(writer)
    assert contents(beside) == path.read_bytes() == cluster.http("GET", "/kv/f").body == b"Third"
    if alone:
        kvtest.eq(contents(alone), oldest)
