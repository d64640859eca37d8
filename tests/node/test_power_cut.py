"""test_power_cut.py - all nodes lose power at once, under writes over HTTP, through a mount and with write-behind."""
import contextlib
import http.client
import itertools
import os
import random

import pytest

from clusters.power import LoopCluster
from kvtest import Threads, need_fuse, wait_until

pytestmark = pytest.mark.root

SEED = os.environ.get("KVTEST_SEED", "1")
SIZES = [30] * 12 + [3000] * 12 + [50_000] * 4 + [200_000, 200_000, 1_500_000, 9_000_000]  # the last has stripes
N_CUTS = 3
CHANGES_PER_WRITER = 40


class Writer:
    """Changes its own keys until a call fails. `allowed` has the values that each may have then; None is absence."""

    def __init__(self, cluster, prefix):
        self.cluster, self.prefix, self.rng = cluster, prefix, random.Random(SEED + prefix)
        self.allowed, self.n_acknowledged = {}, 0

    def work(self):
        with contextlib.suppress(OSError, http.client.HTTPException):
            for n in itertools.count():
                self.step(f"f{n}")

    def step(self, fresh):
        values = {name: value for name, (value,) in self.allowed.items() if value is not None}
        kind = self.rng.choice(["create"] * 3 + ["put", "append", "delete", "move"]) if values else "create"
        name = fresh if kind == "create" else self.rng.choice(list(values))
        old, data = values.get(name, b""), self.rng.randbytes(self.rng.choice(SIZES))
        after = {"append": {name: old + data}, "delete": {name: None},
                 "move": {name: None, fresh: old}}.get(kind, {name: data})
        self.allowed.update({key: [values.get(key), value] for key, value in after.items()})
        self.change(kind, name, fresh, data)
        self.allowed.update({key: [value] for key, value in after.items()})
        self.n_acknowledged += 1

    def change(self, kind, name, fresh, data):
        method, target, body = {"append": ("POST", f"{name}?append", data), "delete": ("DELETE", name, None),
                                "move": ("POST", f"{fresh}?move_from={self.prefix}{name}", None)
                                }.get(kind, ("PUT", name, data))
        if self.cluster.http(method, f"/kv/{self.prefix}{target}", body, node=self.rng.randint(1, 3)).status >= 300:
            raise OSError("not acknowledged")

    def allows(self, name, value):
        return value in self.allowed[name]

    def describe(self, name, response):
        sizes = [None if value is None else len(value) for value in self.allowed[name]]
        return (f"{self.prefix}{name}: status {response.status} and {len(response.body)} bytes, beginning with "
                f"{response.body[:80]}; allowed sizes: {sizes}; {self.n_acknowledged} changes were acknowledged")

    def wrong_keys(self):
        responses = ((name, self.cluster.http("GET", f"/kv/{self.prefix}{name}")) for name in self.allowed)
        return [self.describe(name, r) for name, r in responses
                if not self.allows(name, None if r.status == 404 else r.body)]


class MountWriter(Writer):
    def __init__(self, cluster, prefix, *options):
        super().__init__(cluster, prefix)
        assert cluster.http("PUT", f"/kv/{prefix}", b"").status == 201
        # Paths lead through this descriptor, so that they never reach the bare mount point.
        self.root = os.open(cluster.mount(prefix[:-1], [f"subdir={prefix[:-1]}", *options]).path, os.O_RDONLY)

    def work(self):
        super().work()
        os.close(self.root)

    def change(self, kind, name, fresh, data):
        root = f"/proc/self/fd/{self.root}/"
        if kind == "delete":
            os.unlink(root + name)
        elif kind == "move":
            os.rename(root + name, root + fresh)
        else:
            with open(root + name, "ab" if kind == "append" else "wb") as file:
                file.write(data)
        os.fsync(self.root)

    def allows(self, name, value):
        """A mount may have flushed the beginning of an unfinished write."""
        old, *new = self.allowed[name]
        if super().allows(name, value):
            return True
        if value is None or not any(new) or not new[0].startswith(value):
            return False
        return not old or not new[0].startswith(old) or value.startswith(old)


def write_until_cut(cluster, n):
    need_fuse()
    writers = [*(Writer(cluster, f"http{n}-{i}/") for i in range(4)), MountWriter(cluster, f"mount{n}/"),
               MountWriter(cluster, f"behind{n}/", "writebehind")]
    threads = Threads(len(writers), lambda i: writers[i].work())
    wait_until(lambda: all(w.n_acknowledged >= CHANGES_PER_WRITER for w in writers), 120, "all writers make progress")
    cluster.cut_power(freeze=n % 2 == 0)
    threads.join()
    return writers


@pytest.mark.parametrize("filesystem", ["ext4", "xfs"])
def test_the_nodes_start_by_themselves_with_every_acknowledged_change(make_cluster, filesystem):
    cluster = make_cluster(LoopCluster, fsync="always", start=False)
    cluster.plug_in(filesystem)
    cluster.start()
    writers = []
    for n in range(N_CUTS):
        writers += write_until_cut(cluster, n)
        cluster.plug_in(filesystem)
        cluster.start()
        assert [key for writer in writers for key in writer.wrong_keys()] == []


def test_the_same_cut_loses_changes_without_fsync(make_cluster):
    cluster = make_cluster(LoopCluster, fsync="never", start=False)
    cluster.plug_in("ext4")
    cluster.start()
    writers = write_until_cut(cluster, 0)
    cluster.plug_in("ext4")
    cluster.start(extra=["--accept-data-loss"])
    assert any(writer.wrong_keys() for writer in writers)
