"""Moves, links, appends and large files in a cluster that runs both the previous release and this one."""
import os
import random
import shutil

import pytest

import mixed
from cases import with_previous_release
from clusters.disks import SmallDiskCluster
from clusters.s3 import Client, ServesS3, md5_etag, texts
from host.users import failure
from kvtest import soon, wait_until

KIB, MIB = 1 << 10, 1 << 20
SIZES = 100, 3 * KIB, 60 * KIB, 64 * KIB - 100, 1500 * KIB  # the appends make blocks of the fourth
RESERVE = 12 * MIB


def text(size):
    rng = random.Random(size)
    lines = (f"{i:08} GET /items/{rng.randrange(1000)} 200\n" for i in range(size // 20 + 1))
    return "".join(lines).encode()[:size]


class Load:
    """Works in a directory of a mount, and knows what its files must hold. prefix: the keys of the mount's root."""

    def __init__(self, mount, name, prefix=""):
        self.mount, self.name, self.prefix = mount, name, prefix
        self.files = {f"{make.__name__}-{size}": make(size) for size in SIZES for make in (text, os.urandom)}
        self.path().mkdir()
        for file, data in self.files.items():
            self.path(file).write_bytes(data)

    def path(self, file="", mount=None):
        return (mount or self.mount).path / self.name / file

    def key(self, file):
        return f"{self.prefix}{self.name}/{file}"

    def append(self):
        for file in self.files:
            for line in text(80), os.urandom(80):
                with open(self.path(file), "ab") as f:
                    f.write(line)
                self.files[file] += line

    def move(self):
        for file in list(self.files):
            self.path(file).rename(self.path(file + "+"))
            self.files[file + "+"] = self.files.pop(file)
        self.path().rename(self.mount.path / (self.name + "+"))
        self.name += "+"

    def link(self):
        """Each file keeps its name, but its data moves twice."""
        copies = [self.mount.path / f"{self.name}.links{i}" for i in range(2)]
        for copy in copies:
            shutil.copytree(self.path(), copy, copy_function=os.link)
        for copy in copies:
            assert {entry.name: (entry.stat().st_size, entry.stat().st_nlink) for entry in os.scandir(copy)} == \
                {file: (len(data), 3) for file, data in self.files.items()}
        for copy in copies:
            shutil.rmtree(copy)

    def run(self):
        self.move()
        self.append()
        self.link()
        self.append()

    def check(self, cluster, *mounts):
        for file, data in self.files.items():
            for i in cluster.procs:
                assert cluster.http("GET", "/kv/" + self.key(file).replace("+", "%2B"), node=i).body == data, file
            for mount in self.mount, *mounts:
                assert self.path(file, mount).read_bytes() == data, file

    def check_copies(self, cluster):
        """Not for files with hard links, whose data may be under another key."""
        keys = {self.key(file).replace("+", "%2B"): data for file, data in self.files.items()}
        assert {key: copy[2] for key, copy in cluster.wait_repaired(keys).items()} == keys


@pytest.fixture
def make_mixed(make_cluster, release):
    def make(kind, upgraded, **arguments):
        made = make_cluster(kind, old_build=release.build(), start=False, **arguments)
        made.upgraded = set(upgraded)
        made.start()
        return made

    return make


@with_previous_release
@pytest.mark.parametrize("n_nodes, upgraded", [(3, [1]), (5, [1, 2, 4])])
def test_old_and_new_mounts_take_turns(make_mixed, n_nodes, upgraded):
    cluster = make_mixed(mixed.Mixed, upgraded, n=n_nodes)
    new, old = cluster.mount(), cluster.old_mount()
    load = Load(new, "d")
    load.run()
    load.check(cluster, old)
    load.mount = old
    load.run()
    load.check(cluster, new)


@with_previous_release
@pytest.mark.parametrize("lagging", [1, 3], ids=["new", "old"])
def test_a_replica_has_missed_changes(make_mixed, lagging):
    cluster = make_mixed(mixed.Mixed, [1, 2], n=3)
    mount = cluster.mount()
    load = Load(mount, "d")
    load.check_copies(cluster)
    cluster.stop(lagging)
    load.append()
    cluster.start(lagging)
    mount.wait_alive(lagging)
    cluster.stop(2)  # so that each quorum needs the one that is behind
    load.move()
    load.append()
    load.check(cluster)
    cluster.start(2)
    mount.wait_alive(2)
    load.append()
    load.move()
    load.check_copies(cluster)


class MixedSmallDisks(SmallDiskCluster, mixed.Mixed):
    pass


@with_previous_release
@pytest.mark.root
def test_disks_fill_up(make_mixed):
    cluster = make_mixed(MixedSmallDisks, [1, 2], n=3, size=8 * RESERVE // MIB)
    wait_until(lambda: all(cluster.inside(i, "reserve").stat().st_size == RESERVE for i in cluster.nodes()), 30,
               "the nodes have their reserves")
    load = Load(cluster.mount(), "d")
    cluster.fill(1, RESERVE * 3 // 4)
    load.append()
    load.move()
    load.check(cluster)

    for i in 2, 3:
        cluster.fill(i, RESERVE * 3 // 4)
    for file in load.files:
        if "-61440" in file:
            assert cluster.http("POST", f"/kv/{load.key(file)}?append".replace("+", "%2B"), b"more").status == 507
    assert failure((load.mount.path / "refused").write_bytes, os.urandom(MIB)) == "ENOSPC"
    load.check(cluster)

    for i in cluster.nodes():
        cluster.inside(i, "filler").unlink()
    soon(lambda: failure((load.mount.path / "accepted").write_bytes, os.urandom(MIB)), None)
    load.run()
    load.check(cluster)


@with_previous_release
def test_a_token_for_one_directory(make_mixed):
    cluster = make_mixed(mixed.Secured, [1, 2], n=3)
    admin = cluster.mount("admin")
    (admin.path / "team").mkdir()
    cluster.create("writer", "--prefix", "team/")
    options = ["subdir=team", f"token_file={cluster.file('writer')}"]
    load = Load(cluster.mount("new", options), "d", "team/")
    load.move()
    load.append()
    load.check_copies(cluster)
    load.run()
    load.check(cluster, cluster.old_mount("old", options))


class MixedS3(ServesS3, mixed.Mixed):
    pass


@with_previous_release
@pytest.mark.parametrize("upgraded", [[1], [1, 2]])
def test_s3_lists_the_same_etags_at_every_node(make_mixed, upgraded):
    cluster = make_mixed(MixedS3, upgraded, n=3)
    clients = [Client(cluster.s3_port(i), "any", "any secret") for i in cluster.nodes()]
    assert clients[0].call("PUT", "bucket").status == 200
    want = {}
    for size in 0, *SIZES:
        data = text(size)
        assert clients[size % 3].call("PUT", f"bucket/s3-{size}", data).status == 200
        cluster.http("PUT", f"/kv/bucket/kv-{size}", data)
        want[f"s3-{size}"] = md5_etag(data)
        want[f"kv-{size}"] = clients[2].call("HEAD", f"bucket/kv-{size}").headers["ETag"]
    for client in clients * 5:  # each listing asks two nodes at random
        listing = client.get("bucket", list_type=2)
        assert dict(zip(texts(listing, "Contents/Key"), texts(listing, "Contents/ETag"))) == want
