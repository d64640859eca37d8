"""Open files that another mount renames or deletes, appends that the kernel splits, and readers of a log."""
import errno
import fcntl
import mmap
import os
import subprocess
import threading
import time

import pytest

import platforms
from failures.outages import outage
from host.files import fails
from kvtest import KVFS, Threads, soon

MIB = 1 << 20


@pytest.fixture
def here(make_mount):
    return make_mount("writeback=60").path


@pytest.fixture
def there(make_mount):
    return make_mount().path


def append_line(path):
    with open(path, "ab") as log:
        log.write(b"line\n")


def rename_directory(top):
    (top / "d").rename(top / "e")
    return "e/log"


def rename_file(top):
    (top / "d/log").rename(top / "d/log.1")
    return "d/log.1"


def link_and_unlink(top):
    os.link(top / "d/log", top / "d/link")
    (top / "d/log").unlink()
    return "d/link"


@pytest.fixture(params=[rename_directory, rename_file, link_and_unlink])
def rename(request):
    return request.param


@pytest.fixture
def log(here):
    (here / "d").mkdir()
    with open(here / "d/log", "ab", 0) as file:
        file.write(b"first\n")
        os.fsync(file)
        yield file


@pytest.mark.parametrize("pause_s", [0, 3])
def test_both_names_of_a_log_have_the_same_unflushed_lines(here, there, log, rename, pause_s):
    name = rename(there)
    time.sleep(pause_s)
    log.write(b"second\n")
    assert (here / name).stat().st_size == len("first\nsecond\n")
    assert (here / name).read_bytes() == b"first\nsecond\n"
    log.write(b"third\n")
    os.truncate(here / name, 0)
    log.close()
    assert (there / name).read_bytes() == b""


def test_descriptors_of_both_names_see_each_other_without_a_flush(cluster, here, there, log, rename):
    with open(here / "d/log", "r+b", 0) as old:
        assert old.read() == b"first\n"
        name = rename(there)
        with open(here / name, "r+b", 0) as new, mmap.mmap(new.fileno(), 0) as mapped:
            assert mapped[:] == b"first\n"
            os.pwrite(new.fileno(), b"F", 0)
            soon(lambda: os.pread(old.fileno(), 5, 0), b"First")
            os.pwrite(old.fileno(), b"T", 4)
            soon(lambda: mapped[:], b"FirsT\n")
            assert cluster.http("GET", f"/kv/{name}").body == b"first\n"


def test_a_file_that_its_mount_deletes_by_its_new_name_stays_usable(here, there, log, rename):
    (here / rename(there)).unlink()
    log.write(b"second\n")
    os.fsync(log)


def test_a_descriptor_works_just_after_a_link_and_a_move_of_its_directory(here, log):
    os.link(here / "d/log", here / "link")
    rename_directory(here)
    os.fchmod(log.fileno(), 0o600)
    assert (here / "link").stat().st_mode & 0o777 == 0o600


def test_a_reload_keeps_both_names_on_one_file(make_mount, there):
    mount = make_mount("restart", "writeback=60")
    (mount.path / "old").write_bytes(b"first")
    with open(mount.path / "old", "r+b", 0) as old:
        (there / "old").rename(there / "new")
        with open(mount.path / "new", "r+b", 0) as new:
            subprocess.run([KVFS, "--reload", mount.path], check=True)
            old.write(b"second")
            assert new.read() == b"second"


def write_whole(log, record):
    assert log.write(record) == len(record)


def write_in_buffers(log, record):
    assert os.writev(log.fileno(), [record[at:at + 4200] for at in range(0, len(record), 4200)]) == len(record)


@pytest.mark.parametrize("write", [write_whole, pytest.param(write_in_buffers, marks=pytest.mark.skipif(
    platforms.BLIND, reason="only /proc shows that a short request is a piece of a writev"))])
def test_a_close_of_another_descriptor_does_not_split_an_append(here, there, write):
    record = b"x" * (4 * MIB) + b"\n"
    with open(here / "log", "ab", 0) as log:
        os.fsync(log)
        for _ in range(10):
            script = os.open(here / "log", os.O_WRONLY | os.O_APPEND)
            os.write(script, b"line\n")
            closer = threading.Timer(0.002, os.close, [script])
            closer.start()
            write(log, record)
            closer.join()
            append_line(there / "log")
            os.fsync(log)
    assert (there / "log").read_bytes().splitlines(keepends=True).count(record) == 10


def test_a_waiter_can_close_a_deleted_lock_file(here, there):
    for i in range(10):
        first = os.open(there / f"lock{i}", os.O_RDWR | os.O_CREAT | os.O_TRUNC)
        fcntl.flock(first, fcntl.LOCK_EX)
        second = os.open(here / f"lock{i}", os.O_RDWR | os.O_CREAT | os.O_TRUNC)
        (there / f"lock{i}").unlink()
        os.close(first)
        fcntl.flock(second, fcntl.LOCK_EX)
        if i % 2:
            fcntl.flock(second, fcntl.LOCK_UN)
        os.close(second)
    assert '"n_discards":0' in (here / ".kvfs/status").read_text().replace(" ", "")


def test_a_deleted_file_fails_only_once_bytes_are_lost(here, there):
    (there / "f").write_bytes(b"old")
    fd = os.open(here / "f", os.O_RDWR | os.O_TRUNC)
    (there / "f").unlink()
    os.fsync(fd)
    assert (os.fstat(fd).st_size, os.read(fd, 3)) == (0, b"")
    os.write(fd, b"lost")
    fails(errno.ESTALE, os.close, fd)


def test_the_rotation_of_a_log_flushes_its_lines(there, log):
    log.write(b"second\n")
    soon((there / rename_file(there)).read_bytes, b"first\nsecond\n")


def test_a_reader_of_a_log_does_not_stop_its_writer_in_an_outage(cluster, make_mount):
    path = make_mount("hard").path / "log"
    append_line(path)

    def write_and_read(_):
        for _ in range(20):
            log.write(b"more\n")
            assert reader.read(5) == b"more\n"

    with open(path, "ab", 0) as log, open(path, "rb", 0) as reader:
        assert reader.read() == b"line\n"
        with outage(cluster, cluster.nodes()):
            service = Threads(1, write_and_read)
            soon(service.running, 0)
        service.join()


def test_fsync_beside_an_overwritten_version_flushes_every_descriptor(cluster, here):
    cluster.http("PUT", "/kv/f", b"old contents")
    with open(here / "f", "rb", 0) as reader, open(here / "f", "r+b", 0) as earlier:
        assert reader.read(3) == b"old"
        cluster.http("PUT", "/kv/f", b"new contents")
        with open(here / "f", "r+b", 0) as later:
            for writer, syncer, word in (later, earlier, b"one"), (earlier, later, b"two"):
                writer.write(word)
                os.fsync(syncer.fileno())
                assert cluster.http("GET", "/kv/f").body == word + b" contents"
                assert os.pread(later.fileno(), 3, 0) == word


@pytest.mark.parametrize("mode", ["ab", "a+b"])
@pytest.mark.parametrize("size", [100, 218_768, MIB + 5])
def test_a_log_that_another_client_has_emptied_ends_with_the_unflushed_lines(cluster, here, mode, size):
    lines = b"x" * size
    cluster.http("PUT", "/kv/log", b"sixteen old ones")
    with open(here / "log", mode, 0) as appender, open(here / "log", "r+b", 0) as reader:
        assert reader.read() == b"sixteen old ones"
        appender.write(lines)
        cluster.http("PUT", "/kv/log", b"")
        fd = os.open(here / "log", os.O_RDONLY)  # open() would call fstat, which lowers the kernel's size
        try:
            stored = b"".join(iter(lambda: os.read(fd, 128 << 10), b""))
        finally:
            os.close(fd)
        assert (len(stored), stored.strip(b"x")) == (size, b"")
