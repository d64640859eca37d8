"""FUSE features that need care from the request loop or its handlers, in each way of running a mount."""
import mmap
import os
import re
import subprocess

import pytest

from kvtest import KVFS
from failures.outages import await_calls, opened, outage, proceed, program
from failures.restarts import LIMIT_S, reload

LINUX = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))


@pytest.fixture(params=["standalone", "reloaded"])
def mount(request, make_mount):
    if request.param == "standalone":
        return make_mount("hard")
    made = make_mount("hard", "restart")
    reload(made)
    return made


def n_getxattrs(mount):
    lines = (mount.path / ".kvfs/metrics").read_text().splitlines()
    return sum(int(line.split()[-1]) for line in lines if '_total{' in line and '"getxattr"' in line)


def test_kvfs_does_not_need_the_custom_io_that_libfuse_disables():
    imports = subprocess.check_output(["nm", "--dynamic", KVFS], text=True)
    assert "fuse_session_mount" in imports
    assert "fuse_session_custom_io" not in imports


def test_lookups_in_one_directory_run_in_parallel(cluster, mount, stack):
    programs = [program(stack, mount, "", f"assert not os.path.exists('{name}')") for name in "abc"]
    with outage(cluster):
        proceed(*programs)
        await_calls(mount, 3, 100)
        assert [c["call"] for c in mount.status()["calls"]].count("lookup") == 3
    assert [p.wait(LIMIT_S) for p in programs] == [0, 0, 0]


def test_only_the_first_write_asks_for_capabilities(mount, stack):
    f = opened(stack, mount.path / "f", "wb")
    f.write(b"x")
    before = n_getxattrs(mount)
    for _ in range(20):
        f.write(b"x")
    assert n_getxattrs(mount) == before > 0


@pytest.mark.skipif(LINUX < (6, 6), reason="needs Linux 6.6")
def test_a_descriptor_that_appends_can_be_mapped(mount, stack):
    f = opened(stack, mount.path / "f", "a+b")
    f.write(b"appended")
    with mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ) as pages:
        assert pages[:] == b"appended"


def test_a_file_can_be_created_without_a_name(mount):
    with open(os.open(mount.path, os.O_TMPFILE | os.O_RDWR), "r+b", 0) as f:
        f.write(b"nameless")
        assert os.pread(f.fileno(), 100, 0) == b"nameless"
        assert os.listdir(mount.path) == []


def test_each_open_control_file_can_be_spliced(mount, stack, tmp_path):
    files = [opened(stack, mount.path / ".kvfs" / name, "rb") for name in 2 * ["status", "metrics", "locks", "version"]]
    os.fstat(files[0].fileno())
    os.stat(files[0].name)
    for f in files:
        with open(tmp_path / "sent", "wb") as out:
            while os.sendfile(out.fileno(), f.fileno(), None, 1 << 20):
                pass
        assert (tmp_path / "sent").read_bytes() == os.pread(f.fileno(), 1 << 20, 0) != b""
