"""To a reader, a PUT or copy over HTTP or S3 is a rename. Locks, writers and bind mounts stay with the name."""
import errno
import fcntl
import os
import subprocess

import pytest

from clusters.s3 import OpenS3, md5_etag
from failures.outages import error_of, opened
from failures.restarts import reload
from features.writebehind import workplace
from kvtest import eq, soon

OLD, NEW = b"old " * 50000, b"new " * 40000


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(OpenS3)


def put(cluster, data=NEW, key="b/f"):
    assert cluster.http("PUT", f"/kv/{key}", data).status in (200, 201)


def copy(cluster):
    put(cluster, key="b/source")
    assert cluster.http("POST", "/kv/b/f?copy_from=b/source", b"").status == 200


def s3_copy(cluster):
    put(cluster, key="b/source")
    assert cluster.s3().copy("b/source", "b/f").status == 200


def s3_multipart(cluster):
    s3 = cluster.s3()
    upload = s3.begin_upload("b/f")
    s3.store("b/f", NEW, partNumber=1, uploadId=upload)
    assert s3.complete("b/f", upload, {1: md5_etag(NEW)}).status == 200


UPLOADS = {"put": put, "copy": copy, "s3_put": lambda cluster: cluster.s3().store("b/f", NEW), "s3_copy": s3_copy,
           "s3_multipart": s3_multipart}


def file_on(mount, data=OLD):
    (mount.path / "b").mkdir(exist_ok=True)
    (mount.path / "b/f").write_bytes(data)
    return mount.path / "b/f"


@pytest.fixture
def path(mount):
    return file_on(mount)


def contents(f):
    os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return os.pread(f.fileno(), 1 << 20, 0)


def number_of(f):
    return os.fstat(f.fileno()).st_ino


def listed_number(path):
    return {entry.name: entry.inode() for entry in os.scandir(path.parent)}[path.name]


@pytest.mark.parametrize("upload", UPLOADS.values(), ids=UPLOADS)
def test_a_reader_finishes_the_old_file_and_the_name_has_another_number(cluster, make_mount, path, stack, upload):
    reader = opened(stack, path, "rb")
    first, head = number_of(reader), reader.read(10)
    upload(cluster)
    eq(path.read_bytes(), NEW)
    eq(head + reader.readall(), OLD)
    number = path.stat().st_ino
    assert number_of(reader) == first != number
    elsewhere = make_mount().path / "b/f"
    assert listed_number(elsewhere) == elsewhere.stat().st_ino == number


@pytest.mark.parametrize("options", [(), ("writebehind",)], ids=str)
def test_only_an_upload_changes_the_number(no_quiet_time, cluster, make_mount, options):
    mount = make_mount(*options)
    put(cluster, OLD)
    path, numbers = mount.path / "b/f", set()
    for data in b"1", b"2", b"3":
        put(cluster, data)
        soon(path.read_bytes, data)
        numbers.add(number := path.stat().st_ino)
        workplace(mount, "b")
        path.write_bytes(b"overwritten")
        os.truncate(path, 0)
        path.rename(path.with_name("g")).rename(path)
        with open(path, "ab", 0) as f:
            f.write(b"a")
            os.fsync(f)
        cluster.http("POST", "/kv/b/f?append", b"b")
        soon(path.read_bytes, b"ab")
        assert path.stat().st_ino == number
    assert len(numbers) == 3


def test_an_overwrite_that_follows_at_once_does_not_hide_the_upload(cluster, make_mount, stack):
    there, mount = make_mount(), make_mount("attr_timeout=0")
    reader = opened(stack, file_on(mount), "rb")
    put(cluster)
    (there.path / "b/f").write_bytes(b"third")
    assert (mount.path / "b/f").read_bytes() == b"third"
    eq(contents(reader), OLD)


def test_a_file_with_hard_links_is_overwritten_in_place(cluster, path, stack):
    os.link(path, path.with_name("link"))
    reader = opened(stack, path, "rb")
    number = number_of(reader)
    put(cluster)
    soon(lambda: contents(reader) == NEW, True)
    assert path.stat().st_ino == path.with_name("link").stat().st_ino == number_of(reader) == number


def test_a_reload_changes_no_number(cluster, make_mount, stack):
    mount = make_mount("restart")
    path = file_on(mount)
    put(cluster, b"second")
    reader = opened(stack, path, "rb")
    put(cluster, b"third")
    writer = opened(stack, path)
    put(cluster)
    numbers = number_of(reader), number_of(writer)
    reload(mount)
    assert (number_of(reader), number_of(writer)) == numbers and numbers[0] != numbers[1]
    assert contents(reader) == b"second"
    soon(lambda: contents(writer) == NEW, True)


@pytest.mark.parametrize("lock", [fcntl.flock, fcntl.lockf])
def test_a_lock_still_excludes_others(cluster, make_mount, path, stack, lock):
    holder = opened(stack, path)
    lock(holder, fcntl.LOCK_EX)
    put(cluster)
    rival = opened(stack, make_mount().path / "b/f")
    assert error_of(lock, rival, fcntl.LOCK_EX | fcntl.LOCK_NB) == errno.EAGAIN
    lock(holder, fcntl.LOCK_UN)
    lock(rival, fcntl.LOCK_EX)


@pytest.mark.parametrize("has_locked", [False, True])
def test_the_holder_of_a_lock_reads_the_new_contents(cluster, path, stack, has_locked):
    reader = opened(stack, path, "rb")
    if has_locked:
        fcntl.flock(reader, fcntl.LOCK_EX)
        fcntl.flock(reader, fcntl.LOCK_UN)
    put(cluster)
    eq(path.read_bytes(), NEW)
    eq(contents(reader), OLD)
    fcntl.flock(reader, fcntl.LOCK_EX)
    eq(os.pread(reader.fileno(), 1 << 20, 0), NEW)
    assert number_of(reader) == path.stat().st_ino


@pytest.mark.parametrize("is_dirty", [False, True])
def test_a_writer_continues_in_the_new_contents(cluster, make_mount, is_dirty):
    path = file_on(make_mount("writeback=60"))
    with open(path, "ab", 0) as writer:
        number = number_of(writer)
        before = b"before" * is_dirty
        writer.write(before)
        put(cluster)
        soon(lambda: path.stat().st_size, len(NEW + before))
        writer.write(b"after")
        assert number_of(writer) == number
    eq(cluster.http("GET", "/kv/b/f").body, NEW + before + b"after")


@pytest.mark.parametrize("old_size, new_size", [(len(OLD), len(NEW)), (20000, 36000), (20000, 20000), (20000, 3)])
def test_with_follow_a_reader_sees_the_upload(cluster, make_mount, stack, old_size, new_size):
    path = file_on(make_mount("overwrite=follow"), OLD[:old_size])
    reader = opened(stack, path, "rb")
    number = number_of(reader)
    eq(reader.readall(), OLD[:old_size])
    put(cluster, NEW[:new_size])
    soon(lambda: os.pread(reader.fileno(), 3, 0), b"new")
    assert os.fstat(reader.fileno()).st_size == new_size
    eq(os.pread(reader.fileno(), 1 << 20, 0), NEW[:new_size])
    assert number_of(reader) == path.stat().st_ino == number


@pytest.mark.root
@pytest.mark.parametrize("options", [(), ("overwrite=follow",)], ids=str)
def test_a_bind_mount_of_the_file_stays_usable(cluster, make_mount, stack, tmp_path, options):
    path, bound = file_on(make_mount(*options)), tmp_path / "bound"
    bound.touch()
    subprocess.run(["mount", "--bind", path, bound], check=True)
    stack.callback(subprocess.run, ["umount", "-l", bound], check=True)
    put(cluster, b"second")
    assert bound.read_bytes() == path.read_bytes() == b"second"
    with open(bound, "rb", 0) as reader:
        put(cluster, b"the third")
        assert path.read_bytes() == b"the third"
        shown = b"the third" if options else b"second"  # as after a rename, but only while the reader stays
        assert bound.read_bytes() == contents(reader) == shown
    soon(bound.read_bytes, b"the third")
    with open(bound, "ab") as writer:
        writer.write(b"!")
    assert path.read_bytes() == cluster.http("GET", "/kv/b/f").body == b"the third!"
