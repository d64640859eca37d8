"""test_moving_open_files.py - a mount renames a directory in which it has files open."""
import os
import pathlib
import sys

from failures.outages import opened, outage
from kvtest import Mount, requests_sent, wait_feed
from ports import free_ports

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "explore"))
import rig  # noqa: E402

N_FILES = 100


def test_open_files_keep_their_names_without_a_request_of_their_own(cluster, make_mount, stack):
    def cost(old, new):
        before = requests_sent(mount.path)
        os.rename(mount.path / old, mount.path / new)
        return requests_sent(mount.path) - before

    mount = make_mount("attr_timeout=0")
    (mount.path / "a").mkdir()
    for i in range(N_FILES):
        (mount.path / "a" / str(i)).write_bytes(b"x")
    closed = cost("a", "b")
    logs = [opened(stack, mount.path / "b" / str(i), "ab") for i in range(N_FILES)]
    assert cost("b", "c") < closed + 2 * N_FILES  # following each file by its forward takes four requests
    for i, log in enumerate(logs):
        assert os.readlink(f"/proc/self/fd/{log.fileno()}") == str(mount.path / "c" / str(i))


def test_a_writer_follows_a_file_that_had_left(cluster, mount, stack, monkeypatch):
    """The writer's mount hears of the first renames only after its own, and then meets an outage."""
    monkeypatch.setattr(rig, "FEED_DELAY_S", 0.6)
    proxy = stack.enter_context(rig.Proxy(cluster, free_ports()))
    late = stack.enter_context(Mount(proxy.config_path, cluster.dir / "late"))
    wait_feed(late.path, cluster.n)
    (mount.path / "a").mkdir()
    fates = {"leaves": "left", "changes": "b/changed", "stays": "b/stays"}
    for name in fates:
        (mount.path / "a" / name).touch()
    logs = [opened(stack, late.path / "a" / name, "ab") for name in fates]
    os.rename(mount.path / "a/leaves", mount.path / "left")
    os.rename(mount.path / "a/changes", mount.path / "a/changed")
    os.rename(late.path / "a", late.path / "b")
    with outage(cluster):
        for log in logs:
            log.write(b"line")
    for log in logs:
        log.close()
    assert [cluster.http("GET", f"/kv/{key}").body for key in fates.values()] == [b"line"] * len(fates)
