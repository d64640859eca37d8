"""The threads that bring open files up to date."""
import contextlib
import os

from failures.outages import opened
from failures.tripwire import Tripwire
from kvtest import Mount, soon, wait_feed


def test_an_open_file_follows_changes_while_the_refresh_of_another_is_stuck(cluster, stack):
    wire = stack.enter_context(contextlib.closing(Tripwire(cluster)))
    mount = stack.enter_context(Mount(wire.config_path, cluster.dir / "slow", ["hard", "timeout=600"]))
    wait_feed(mount.path, cluster.n)
    for name in "stuck", "other":
        (mount.path / name).write_bytes(b"old")
    stuck, other = (opened(stack, mount.path / name, "rb") for name in ("stuck", "other"))
    assert stuck.read() == other.read() == b"old"
    second = cluster.mount("second")
    with wire.holding(b"stuck", reads_too=True) as held:
        for name in "stuck", "other":
            with open(second.path / name, "r+b") as writer:
                writer.write(b"new")
            assert held.wait(60)
        soon(lambda: os.pread(other.fileno(), 3, 0), b"new")
    soon(lambda: os.pread(stuck.fileno(), 3, 0), b"new")
