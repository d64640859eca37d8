"""The fault run of parity: files are sharded after a second, while a mount changes them and one disk at a time fails.

    PARITY_SECONDS=3600 pytest -s -m soak tests/mount/test_parity_faults.py -k 5

By default each fault happens once. KVTEST_SEED repeats the choices, but not the timing."""
import collections
import contextlib
import io
import os
import random
import subprocess
import tarfile
import threading
import time

import pytest

from clusters.elastic import join
from clusters.power import LoopCluster
from features.compression import packs
from features.parity import MIB, figures, settle, total, turn_on, wait_released, wrong_keys
from kvctl import kvctl, run
from kvtest import Mount, flip_bit, meanwhile, wait_until

pytestmark = [pytest.mark.root, pytest.mark.soak]

SECONDS = float(os.environ.get("PARITY_SECONDS", 0))
SEED = int(os.environ.get("KVTEST_SEED", random.randrange(1 << 30)))
N_FILES = 12
PAUSE_S = 0.3


class Site(LoopCluster):
    """It has a machine to spare."""

    def __init__(self, n, **how):
        self.members, self.spare = set(range(1, n + 1)), n + 1
        super().__init__(n=n, **how)

    def nodes(self):
        return sorted(self.members)

    def mountpoints(self):
        return [self.data_dir(i).parent for i in range(1, self.n + 2)]

    def data_dir(self, i):
        return self.dir / f"disk-{i}/data"

    def sync(self, i):
        """Otherwise a later power cut would undo what the test has done to that disk."""
        subprocess.run(["sync", "--file-system", self.data_dir(i).parent], check=True)

    def wipe(self, i):
        super().wipe(i)
        self.sync(i)


class Load:
    """Changes files through a mount that outlasts every fault. `files` has their contents, under `lock`."""

    def __init__(self, top):
        self.top, self.files, self.lock, self.rng = top, {}, threading.Lock(), random.Random(SEED)

    def step(self, _, k):
        time.sleep(PAUSE_S)
        with self.lock:
            if len(self.files) < N_FILES:
                self.files[f"f{k}"] = self.rng.randbytes(self.rng.choice([300_000, MIB, 2 * MIB + 1]))
                (self.top / f"f{k}").write_bytes(self.files[f"f{k}"])
            else:
                change = self.rng.choice([self.patch, self.patch, self.rename, self.rename, self.delete, self.read])
                change(self.rng.choice(sorted(self.files)), f"f{k}")

    def patch(self, name, _):
        old, data = self.files[name], self.rng.randbytes(self.rng.choice([4096, 400_000]))
        at = self.rng.randrange(min(len(old), 2 * MIB))
        with open(self.top / name, "r+b") as f:
            f.seek(at)
            f.write(data)
        self.files[name] = old[:at] + data + old[at + len(data):]

    def rename(self, name, new):
        (self.top / name).rename(self.top / new)
        self.files[new] = self.files.pop(name)

    def delete(self, name, _):
        (self.top / name).unlink()
        del self.files[name]

    def read(self, name, _):
        assert (self.top / name).read_bytes() == self.files[name], name


class Faults:
    def __init__(self, c):
        self.c, self.rng = c, random.Random(SEED)
        self.all = [self.kill, self.freeze, self.power_cut, self.wipe, self.revert, self.damage, self.ring_change]

    def linger(self):
        time.sleep(self.rng.uniform(0, 6))

    def kill(self, i):
        self.c.kill9(i)
        self.linger()
        self.c.start(i)

    def freeze(self, i):
        self.c.sigstop(i)
        self.linger()
        self.c.sigcont(i)

    def power_cut(self, _):
        self.c.cut_power(freeze=self.rng.random() < 0.5)
        self.c.plug_in("ext4")
        self.c.start()

    def wipe(self, i):
        self.c.replace_disk(i)

    def revert(self, i):
        copy = self.c.dir / "copy"
        self.c.kill9(i)
        subprocess.run(["cp", "-a", self.c.data_dir(i), copy], check=True)
        self.c.start(i)
        self.linger()
        self.c.kill9(i)
        self.c.wipe(i)
        subprocess.run(["mv", copy, self.c.data_dir(i)], check=True)
        self.c.sync(i)
        self.c.start(i)
        self.c.wait_logged(i, "reverted")

    def damage(self, i):
        self.c.kill9(i)
        for path in packs(self.c, i):
            if path.stat().st_size and self.rng.random() < 0.3:
                flip_bit(path, self.rng.randrange(path.stat().st_size))
        self.c.sync(i)
        self.c.start(i)
        self.c.wait("scrub")

    def ring_change(self, i):
        """Replaces the node by the spare one. It may be dead by then, which counts as a lost disk."""
        c = self.c
        run(c, "node", "add", *join(c, c.spare))
        c.members.add(c.spare)
        c.config = run(c, "config", "--write")
        c.wait()
        if self.rng.random() < 0.5:
            c.kill9(i)
        run(c, "node", "remove", f"node-{i}")
        if i in c.procs:
            c.kill9(i)
        c.wipe(i)
        c.members.remove(i)
        c.spare, c.config = i, run(c, "config", "--write")


def snapshot_files(c, name):
    with tarfile.open(fileobj=io.BytesIO(kvctl(c, "backup", "--snapshot", name, "-").stdout)) as tar:
        return {member.name: tar.extractfile(member).read() for member in tar if member.isfile()}


def survive(c, load, fault, rng):
    """Afterwards the files, a snapshot and the trash must do without any other node."""
    with load.lock:
        kvctl(c, "snapshot", "create", "before")
        before, deleted = dict(load.files), rng.choice(sorted(load.files))
        load.delete(deleted, None)
    fault(rng.choice(c.nodes()))
    c.wait("repaired", "stoppable", limit_s=300)
    c.kill9(missing := rng.choice(c.nodes()))
    with load.lock:
        kvctl(c, "undo", deleted, "--yes")
        load.files[deleted] = before[deleted]
        assert wrong_keys(c, load.files) == [], f"without node-{missing}"
        assert sorted(key for key, _ in snapshot_files(c, "before").items() ^ before.items()) == []
    c.start(missing)
    kvctl(c, "snapshot", "delete", "before")
    kvctl(c, "trash", "empty", "--yes")
    c.wait()


@pytest.mark.parametrize("n", [3, 5])
def test_nothing_is_lost(make_cluster, n):
    print(f"seed {SEED}")
    c = make_cluster(Site, n=n, fsync="always", args=["--block-lease", "4"], config={"hash": "fnv1a-mix"}, start=False)
    c.plug_in("ext4")
    c.start()
    turn_on(c, "1s")
    faults, counts, end = Faults(c), collections.Counter(), time.monotonic() + SECONDS
    with contextlib.closing(Mount(c.config_path, c.dir / "mnt", ["hard"])) as mount:
        load = Load(mount.path)
        with meanwhile(1, load.step):
            wait_until(lambda: len(load.files) >= N_FILES and figures(c)["shard_bytes"], 60, "files are sharded")
            while not counts or time.monotonic() < end:
                for fault in faults.rng.sample(faults.all, len(faults.all)):
                    print(fault.__name__, figures(c), flush=True)
                    survive(c, load, fault, faults.rng)
                    counts[fault.__name__] += 1
    kvctl(c, "trash", "empty", "--yes")
    settle(c)
    wait_until(lambda: figures(c)["shard_bytes"] < 1.55 * total(load.files), 120, "the garbage is collected")
    wait_released(c)
    print(dict(counts), figures(c), f"for {total(load.files)} bytes")
    assert wrong_keys(c, load.files) == []
