"""kvctl restore --delete of the archives of `tar -g` leaves what GNU tar leaves when it unpacks them."""
import os
import random
import shutil
import subprocess

import pytest

from features.offsite import keys_of, put, stored
from kvctl import KVCTL, restore
from kvtest import wait_until

pytestmark = pytest.mark.parametrize("form", ["gnu", "posix"])

LONG = "long" * 40  # needs a header of its own


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(n=1, rf=1, store="memory")


class Server:
    """The old machine. Each archive is also unpacked by tar, into `control`."""

    def __init__(self, work, form, *names):
        self.work, self.form, self.top, self.control = work, form, work / "old", work / "control"
        self.control.mkdir()
        self.write(*names)

    def write(self, *names):
        for name in names:
            (self.top / name).parent.mkdir(parents=True, exist_ok=True)
            (self.top / name).write_bytes(random.randbytes(700))

    def await_tick(self):
        """tar saves a file again if it has changed in the same tick as the last archive."""
        def now():
            (self.work / "clock").touch()
            return (self.work / "clock").stat().st_ctime_ns
        began = now()
        wait_until(lambda: now() > began, 60, "the file system's clock advances")

    def archive(self, *options, top="p"):
        self.await_tick()
        made = subprocess.check_output(["tar", "-C", self.top, "-H", self.form, "-g", self.work / "state", *options,
                                        "-c", top])
        subprocess.run(["tar", "-C", self.control, "-g", os.devnull, "-x"], input=made, check=True)
        self.await_tick()
        return made

    def check(self, cluster):
        paths = {str(path.relative_to(self.control)): path for path in self.control.rglob("*")}
        assert set(keys_of(cluster)) == {name + "/" * path.is_dir() for name, path in paths.items()}
        assert stored(cluster) == {name: path.read_bytes() for name, path in paths.items() if path.is_file()}


@pytest.mark.parametrize("top", ["p", "."])
def test_only_what_the_lists_lack_is_deleted(cluster, tmp_path, form, top):
    server = Server(tmp_path, form, "p/same", "p/changed", "p/gone", "p/to-dir", "p/to-file/a", "p/tree/sub/a",
                    f"p/{LONG}/same", f"p/{LONG}/gone", "p/deep/er/same", "p/deep/er/gone", "p/skipped/sub/a",
                    "p/new\nline")
    restore(cluster, server.archive(top=top))
    (server.top / "p/to-dir").unlink()
    server.write("p/changed", "p/new/a", "p/to-dir/a")
    for name in "to-file", "tree":
        shutil.rmtree(server.top / "p" / name)
    server.write("p/to-file")
    for name in "gone", f"{LONG}/gone", "deep/er/gone":
        (server.top / "p" / name).unlink()
    later = server.archive("--exclude=skipped", top=top)

    assert b"same" not in restore(cluster, later, "--overwrite", code=1).stderr  # for p/to-file
    restore(cluster, later, "--delete")
    server.check(cluster)
    assert {"p/same", "p/skipped/sub/a"} <= stored(cluster).keys()


def test_a_full_archive_deletes_all_that_it_lacks(cluster, tmp_path, form):
    server = Server(tmp_path, form, "p/a", "p/sub/b")
    put(cluster, {"p/old": b"", "p/sub/old": b"", "p/a/old": b"", "p/tree/old": b""})
    restore(cluster, server.archive(), "--delete")
    server.check(cluster)


def test_a_list_may_arrive_in_any_pieces(cluster, tmp_path, form):
    names = [f"p/{directory}/{i:02}{LONG}" for directory in "abc" for i in range(30)]
    server = Server(tmp_path, form, *names)
    restore(cluster, server.archive())
    server.write(*names[::7])
    for name in names[::11]:
        (server.top / name).unlink()
    later, rng = server.archive(), random.Random(1)
    source, sink = os.pipe2(os.O_DIRECT)  # each read returns one write
    with subprocess.Popen([KVCTL, "--config", cluster.config_path, "restore", "--delete", "-"], stdin=source) as run:
        os.close(source)
        while later:
            later = later[os.write(sink, later[:rng.randint(1, 900)]):]
        os.close(sink)
    assert run.returncode == 0
    server.check(cluster)


def test_nothing_is_deleted_if_a_directory_was_renamed(cluster, tmp_path, form):
    server = Server(tmp_path, form, "p/before/same", "p/gone")
    restore(cluster, server.archive())
    files = stored(cluster)
    (server.top / "p/before").rename(server.top / "p/after")
    (server.top / "p/gone").unlink()
    assert b"renames the directory 'p/before'" in restore(cluster, server.archive(), "--delete", code=5).stderr
    assert stored(cluster).keys() >= files.keys()


def test_nothing_is_deleted_if_a_list_is_malformed(cluster, tmp_path, form):
    server = Server(tmp_path, form, "p/a", "p/same")
    restore(cluster, server.archive())
    later = server.archive()
    assert later.count(b"Na\0Nsame\0") == 1
    errors = restore(cluster, later.replace(b"Na\0Nsame\0", b"\1a\0Nsame\0"), "--delete", code=5).stderr
    assert b"names in 'p/' is malformed" in errors
    server.check(cluster)
