"""The mount keeps its inodes within max_names, and programs do not notice."""
import ctypes
import os
import select
import subprocess

import pytest

import platforms
from clusters.costs import listing_cost
from kvtest import connect, soon, wait_feed, wait_until, with_steady_feed

BUDGET, N_FILES = 100, 600
IN_MODIFY = 2
needs_pruning = pytest.mark.skipif(not platforms.KERNEL_PRUNES, reason="this kernel cannot prune inodes")
libc = ctypes.CDLL(None)


class Dirent(ctypes.Structure):
    _fields_ = [("ino", ctypes.c_uint64), ("off", ctypes.c_int64), ("len", ctypes.c_uint16),
                ("type", ctypes.c_uint8), ("name", ctypes.c_char * 256)]


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(n=1, rf=1, store="memory")


def fill(cluster, n_files):
    conn = connect(cluster.port(1))
    for i in range(n_files):
        assert cluster.http("PUT", f"/kv/many/{i:05}", b"x", conn=conn).status < 300
    conn.close()


def scan_until_pruned(mount):
    wait_feed(mount.path, 1)
    assert sum(path.stat().st_size for path in (mount.path / "many").iterdir()) == N_FILES
    wait_until(lambda: mount.metric("kvfs_inodes") < BUDGET + 30, 30, "the inodes are within the budget")


@needs_pruning
@pytest.mark.parametrize("mode", ["rw", "nocto", "writebehind", "restart"])
def test_pruning_spares_what_programs_use(cluster, make_mount, stack, mode):
    fill(cluster, N_FILES)
    mount = make_mount(f"max_names={BUDGET}", mode)
    cwd, opened, watched, closed = (mount.path / name for name in ("a/cwd", "opened", "watched", "closed"))
    cwd.mkdir(parents=True)
    for path in opened, watched, closed:
        path.write_text("data")
    number = closed.stat().st_ino
    shell = stack.enter_context(subprocess.Popen(["sh", "-c", "read x; /bin/pwd -P"], cwd=cwd, text=True,
                                                 stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    file = stack.enter_context(open(opened))
    inotify = libc.inotify_init()
    stack.callback(os.close, inotify)
    assert libc.inotify_add_watch(inotify, bytes(watched), IN_MODIFY) > 0

    scan_until_pruned(mount)

    assert shell.communicate("\n")[0] == f"{cwd}\n"
    assert (os.readlink(f"/proc/self/fd/{file.fileno()}"), file.read()) == (str(opened), "data")
    assert (closed.stat().st_ino, closed.read_text()) == (number, "data")
    assert not select.select([inotify], [], [], 0)[0]
    watched.write_text("new")
    assert select.select([inotify], [], [], 10)[0]


@needs_pruning
@pytest.mark.root
def test_pruning_spares_mounts(cluster, make_mount, stack):
    fill(cluster, N_FILES)
    mount = make_mount(f"max_names={BUDGET}")
    source, directory, file = (mount.path / name for name in ("source", "a/directory", "file"))
    source.mkdir()
    directory.mkdir(parents=True)
    (source / "f").write_text("bound")
    file.touch()
    for what, where in (source, directory), (source / "f", file):
        subprocess.run(["mount", "--bind", what, where], check=True)
        stack.callback(subprocess.run, ["umount", "-i", where], check=True)

    scan_until_pruned(mount)

    assert (directory / "f").read_text() == file.read_text() == "bound"


@pytest.mark.parametrize("mode", ["rw", "nocto", "writebehind"])
def test_a_listing_of_several_pages_is_cached_and_misses_no_change(cluster, make_mount, mode):
    fill(cluster, 2500)
    mount = make_mount(mode)
    many = mount.path / "many"
    wait_feed(mount.path, 1)
    with os.scandir(many) as reader:
        next(reader)
        cluster.http("PUT", "/kv/many/00000-theirs", b"x")
        cluster.http("DELETE", "/kv/many/00001")
        (many / "00000-ours").touch()
        list(reader)
    expected = {"00000-theirs", "00000-ours", *(f"{i:05}" for i in range(2500) if i != 1)}
    soon(lambda: set(os.listdir(many)), expected)
    assert with_steady_feed(mount.path, 1, lambda: listing_cost(mount.path, many, 20)) < 1
    assert set(os.listdir(many)) == expected


def test_seekdir_returns_to_entries_whose_attributes_were_freed(cluster, mount, stack):
    def read_rest():
        entries = []
        while entry := libc.readdir64(stream):
            entries.append((entry[0].off, entry[0].name, entry[0].ino, entry[0].type))
        return entries

    fill(cluster, 10_100)
    libc.opendir.restype, libc.readdir64.restype = ctypes.c_void_p, ctypes.POINTER(Dirent)
    stream = ctypes.c_void_p(libc.opendir(bytes(mount.path / "many")))
    stack.callback(libc.closedir, stream)
    entries = read_rest()
    assert len(entries) == 10_102
    libc.seekdir(stream, ctypes.c_long(entries[5][0]))
    assert read_rest() == entries[6:]
