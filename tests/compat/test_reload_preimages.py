"""Readers keep the version from before an upload, through a reload from the previous release and back to it."""
import os
import shutil

import kvtest
from cases import with_previous_release
from failures import restarts
from failures.outages import opened
from test_reload import make_old_mount, upgrade  # noqa: F401 (a fixture)

pytestmark = with_previous_release


def contents(f):
    os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return os.pread(f.fileno(), 1 << 20, 0)


def test_old_readers_keep_their_versions_beside_writers(cluster, make_old_mount, stack):  # noqa: F811
    def change(data):
        cluster.http("PUT", "/kv/f", data)

    mount = make_old_mount()
    path, versions, readers = mount.path / "f", [os.urandom(size) for size in (100000, 50, 9000)], []
    for data in versions:
        change(data)
        readers.append(opened(stack, path, "rb"))
    change(b"fourth")
    earlier = opened(stack, path)
    change(b"fifth")
    later = opened(stack, path)
    numbers = [os.fstat(f.fileno()).st_ino for f in (*readers, earlier, later)]

    upgrade(mount)
    for _ in "of the release", "of the new program":
        kvtest.eq([contents(reader) for reader in readers], versions)
        for writer, data in (earlier, b"E"), (later, b"L"):
            os.pwrite(writer.fileno(), data, 0)
            assert contents(earlier) == contents(later) == path.read_bytes() == data + b"ifth"
        assert [os.fstat(f.fileno()).st_ino for f in (*readers, earlier, later)] == numbers
        restarts.reload(mount)
    assert cluster.http("GET", "/kv/f").body == b"Lifth"


def test_a_reader_from_before_the_reload_follows_a_later_overwrite(make_old_mount, make_mount, stack):  # noqa: F811
    mount, there = make_old_mount(), make_mount().path / "f"
    there.write_bytes(b"old")
    reader = opened(stack, mount.path / "f", "rb")
    assert reader.read(9) == b"old"
    upgrade(mount)
    there.write_bytes(b"the new")
    kvtest.soon(lambda: os.pread(reader.fileno(), 9, 0), b"the new")


def test_a_reload_back_keeps_the_version_from_before_an_upload(release, cluster, make_old_mount, stack):  # noqa: F811
    mount = make_old_mount()
    upgrade(mount)
    readers = []
    for data in b"first", b"second", b"the third":
        cluster.http("PUT", "/kv/f", data)
        readers.append(opened(stack, mount.path / "f", "rb"))
    worker, installed = restarts.worker_of(mount), mount.path.parent / "kvfs"
    installed.unlink()
    shutil.copy(release.build() / "fs/kvfs", installed)

    restarts.reload(mount)
    assert restarts.worker_of(mount) != worker and mount.status()["restart"]["n_crashes"] == 0
    assert [contents(reader) for reader in readers] == [b"first", b"second", b"the third"]
