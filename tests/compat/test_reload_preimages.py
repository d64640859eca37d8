"""A reload from a release that gave one file several views merges them, and a reload back waits for their end."""
import os
import shutil

import pytest

import kvtest
from cases import with_programs_of
from failures import restarts
from failures.outages import opened
from test_reload import make_old_mount, upgrade  # noqa: F401 (a fixture)

WITH_TWINS = with_programs_of(lambda release: release.name == "0.8.0")
SINCE_TWINS = with_programs_of(lambda release: release.is_at_least("0.8.0"))


def contents(f):
    os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return os.pread(f.fileno(), 1 << 20, 0)


@SINCE_TWINS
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


@with_programs_of(lambda release: release.name == "0.9.0")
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


@WITH_TWINS
def test_a_reload_back_is_refused_while_the_old_reader_is_open(release, cluster, make_old_mount, stack):  # noqa: F811
    mount = make_old_mount()
    upgrade(mount)
    cluster.http("PUT", "/kv/f", b"old")
    reader = opened(stack, mount.path / "f", "rb")
    cluster.http("PUT", "/kv/f", b"new")
    assert (mount.path / "f").read_bytes() == b"new"
    worker, installed = restarts.worker_of(mount), mount.path.parent / "kvfs"
    installed.unlink()
    shutil.copy(release.build() / "fs/kvfs", installed)

    refused = restarts.try_reload(mount)
    assert refused.returncode == 32 and "file f: it was overwritten or renamed" in refused.stderr
    assert restarts.worker_of(mount) == worker and mount.status()["restart"]["n_crashes"] == 0
    assert contents(reader) == b"old"

    reader.close()
    restarts.reload(mount)
    assert restarts.worker_of(mount) != worker and mount.status()["restart"]["n_crashes"] == 0
    assert (mount.path / "f").read_bytes() == b"new"
