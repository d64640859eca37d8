"""Clients that check every result while a cluster is being upgraded."""
import contextlib
import os
import threading

from clusters.keys import list_keys
from dataset import MIB, pattern
from kvtest import Threads, eq, wait_until
from workloads.lockers import Lockers

LARGE = pattern(9 * MIB)
SIZES = (100, 70_000, 0, MIB + 1)


def value(n):
    return b"%d;" % n + pattern(SIZES[n % len(SIZES)])


def key_client(c, name, node):
    """Returns a step that works over HTTP, through the node whose number node() returns."""
    def step(n):
        via, path = node(), f"/kv/{name}/value"
        eq(c.http("PUT", path, value(n), {"If-None-Match": "*"}, node=via).status, 201)
        got = c.http("GET", path, node=via)
        eq(got.body, value(n))
        deleted = c.http("DELETE", path, headers={"If-Match": got.headers["ETag"]}, node=via)
        if deleted.status == 412:  # repair of a returning node settled the same value under a new version
            assert deleted.headers["ETag"] > got.headers["ETag"], deleted
            eq(c.http("GET", path, node=via).body, value(n))
            deleted = c.http("DELETE", path, headers={"If-Match": "*"}, node=via)
        eq(deleted.status, 204)
        eq(c.http("POST", f"/kv/{name}/log?append", b"%d;" % n, node=via).status // 100, 2)
        eq(list_keys(c, f"prefix={name}/", node=via), [f"{name}/log"])
    return step


def file_client(name, writer, reader):
    """Returns a step that writes through one mount and reads through another."""
    top = writer.path / name
    top.mkdir()

    def step(n):
        (top / "draft").write_bytes(value(n))
        os.setxattr(top / "draft", "user.step", b"%d" % n)
        (top / "draft").rename(top / "value")
        with open(reader.path / name / "value", "rb") as f:
            eq((f.read(), os.getxattr(f.fileno(), "user.step")), (value(n), b"%d" % n))
        with open(top / "log", "ab") as f:
            f.write(b"%d;" % n)
        eq(sorted(os.listdir(top)), ["log", "value"])
    return step


class Load:
    """Repeats each of the named steps in its own thread until the `with` block ends, then raises the first failure."""

    def __init__(self, steps):
        self.steps, self.done, self.stop = steps, dict.fromkeys(steps, 0), threading.Event()

    def __enter__(self):
        self.threads = Threads(len(self.steps), lambda i: self._repeat(list(self.steps)[i]))
        return self

    def __exit__(self, *_):
        self.stop.set()
        self.threads.join()

    def _repeat(self, name):
        while not self.stop.wait(0.01):
            try:
                self.steps[name](self.done[name])
            except Exception as e:
                self.stop.set()
                raise AssertionError(f"{name}, step {self.done[name]}: {e!r}") from e
            self.done[name] += 1

    def advance(self):
        """Waits until every client has begun and finished a step with each size of value."""
        goal = {name: n + len(SIZES) for name, n in self.done.items()}
        wait_until(lambda: self.stop.is_set() or all(self.done[name] > n for name, n in goal.items()), 120,
                   "all clients make progress")
        assert not self.stop.is_set(), "a client failed"

    def check_logs(self, c):
        """After the block: each append was applied exactly once."""
        for name, done in self.done.items():
            eq(c.http("GET", f"/kv/{name}/log").body, b"".join(b"%d;" % n for n in range(done)), name)


def roll(c, old, new, before_stop, reload):
    """Upgrades the nodes in turn and then the old mount, and goes back. reload(is_upgrade) replaces its program.

    While node 2 is down, every quorum has one node of each version."""
    serving = [2, 3]
    with Load({
        "http-a": key_client(c, "http-a", lambda: serving[0]),
        "http-b": key_client(c, "http-b", lambda: serving[1]),
        "old-mount": file_client("old-mount", old, new),
        "new-mount": file_client("new-mount", new, old),
    }) as load:
        for is_upgrade in True, False:
            for i in c.nodes():
                serving[:] = [k for k in c.nodes() if k != i]
                load.advance()
                before_stop()
                eq(c.stop(i), [0])
                load.advance()
                c.upgraded ^= {i}
                c.start(i)
            eq(c.upgraded, set(c.nodes()) if is_upgrade else set())
            load.advance()
            before_stop()
            reload(is_upgrade)
        load.advance()
    load.check_logs(c)


def roll_with_open_files(c, old, new, before_stop, reload):
    """No operation fails during a rolling restart, locks exclude, and open files stay usable."""
    (old.path / "counter").write_text("0")
    (old.path / "deleted").write_bytes(LARGE)
    with open(old.path / "open", "wb", buffering=0) as writer, open(old.path / "deleted", "rb") as reader, \
            contextlib.closing(Lockers([mount.path / "counter" for mount in (old, new)])) as lockers:
        writer.write(LARGE)
        os.unlink(new.path / "deleted")
        roll(c, old, new, before_stop, reload)
        writer.write(b"after")
        assert reader.read() == LARGE
        lockers.stop()
        assert lockers.values() and not lockers.violations()
    assert c.http("GET", "/kv/open").body == LARGE + b"after"
