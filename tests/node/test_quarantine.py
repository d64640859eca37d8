"""test_quarantine.py - kvnode --salvage exports what is readable of quarantined stores."""
import os
import random
import subprocess
import tarfile

import pytest

from elastic import run
from kvctl import kvctl
from kvtest import wait_until

LARGE = random.Random(1).randbytes(3 << 20)


def put(cluster, values):
    for key, value in values.items():
        assert cluster.http("PUT", f"/kv/{key}", value).status in (200, 201)
    return values


def flip(path, part):
    data = bytearray(path.read_bytes())
    data[int(len(data) * part)] ^= 1
    path.write_bytes(data)


def contents(dirs):
    return {path: path.read_bytes() for top in dirs for path in top.glob("*/**/*") if path.is_file()}


@pytest.fixture
def export(make_cluster):
    def export(*dirs):
        """Returns the files of the archive, and the log."""
        before = contents(dirs)
        new = make_cluster(n=1, rf=1, args=["--salvage", *map(str, dirs)])
        kvctl(new, "backup", new.dir / "all.tar")
        assert contents(dirs) == before
        with tarfile.open(new.dir / "all.tar") as tar:
            return {member.name: tar.extractfile(member).read() for member in tar if not member.isdir()}, new.log(1)
    return export


@pytest.fixture
def stopped(make_cluster):
    """The directory of a node with keys in tables and in its log, and those keys."""
    cluster = make_cluster(n=1, rf=1)
    values = put(cluster, {f"key-{i:04}": b"%d" % i for i in range(400)} | {"large": LARGE})
    cluster.stop()
    cluster.start()
    values |= put(cluster, {"recent": b"in the log"})
    cluster.stop()
    return cluster.data_dir(1), values


def test_the_stores_of_a_quarantined_cluster_complete_each_other(make_cluster, export):
    cluster = make_cluster(n=3)
    run(cluster, "ring", "set", "copy_rate=1G")
    values = put(cluster, {"changed": b"old", "deleted": b"x", "large": LARGE, "file": b"linked"})
    cluster.wait_same(values, 30, "all nodes have the keys")
    mount = cluster.mount()
    os.link(mount.path / "file", mount.path / "link")
    mount.stop()
    kvctl(cluster, "snapshot", "create", "before")
    cluster.stop(3)
    values |= put(cluster, {"changed": b"new"}) | {"link": b"linked"}
    assert cluster.http("DELETE", "/kv/deleted").status == 204
    del values["deleted"]
    cluster.stop()
    for i in cluster.nodes():
        (cluster.data_dir(i) / "db/CURRENT").unlink()
        flip(max(cluster.data_dir(i).glob("values/*/*"), key=os.path.getsize), i / 4)
    cluster.start(wait=False)
    wait_until(lambda: all("see --salvage" in cluster.log(i) for i in cluster.nodes()), 30, "all nodes wait")
    dirs = [next(cluster.data_dir(i).glob("damaged-*")) for i in (3, 1, 2)]
    files, log = export(*dirs)
    assert files == values and "unreadable=0 gaps=0" in log
    assert cluster.http("GET", "/health").status == 503

    cluster.stop()
    (dirs[1] / "node-id").write_text("node-1\n")
    refused = subprocess.run(cluster.command(1, ["--data", dirs[1]]), capture_output=True, timeout=30)
    assert refused.returncode == 1 and b"must not serve again" in refused.stderr


@pytest.mark.parametrize("pattern, damage, lost", [
    ("db/MANIFEST-*", os.unlink, []),
    ("db/MANIFEST-*", lambda path: os.truncate(path, path.stat().st_size // 2), []),
    ("db/*.log", os.unlink, ["recent"]),
    ("values/*/*", lambda path: flip(path, 0.5), ["large"]),
])
def test_a_damaged_file_costs_only_its_own_keys(stopped, export, pattern, damage, lost):
    top, values = stopped
    for path in top.glob(pattern):
        damage(path)
    files, log = export(top)
    assert files == {key: value for key, value in values.items() if key not in lost}
    assert ("key-lost key=large" in log) == ("large" in lost)


def test_the_keys_behind_a_corrupt_part_of_a_table_are_found(stopped, export):
    top, values = stopped
    flip(max(top.glob("db/*.sst"), key=os.path.getsize), 0.3)
    files, log = export(top)
    assert files.items() < values.items() and len(files) > len(values) - 50
    assert "salvage-gap after=key-0" in log


def test_a_store_in_format_1_is_exported(make_cluster, export):
    cluster = make_cluster(n=1, rf=1, args=["--format", "1"])
    values = put(cluster, {"empty": b"", "dir/small": b"v", "large": LARGE})
    cluster.stop()
    assert export(cluster.data_dir(1))[0] == values


def test_a_salvage_refuses_to_mix_clusters(make_cluster, stopped):
    def refusal(cluster, *dirs):
        done = subprocess.run(cluster.command(1, ["--salvage", *dirs]), capture_output=True, text=True, timeout=30)
        assert done.returncode in (1, 2)
        return done.stderr

    top, other, new = stopped[0], make_cluster(n=1, rf=1), make_cluster(n=1, rf=1, start=False)
    assert "in use" in refusal(new, other.data_dir(1))
    other.stop()
    assert "another cluster" in refusal(new, top, other.data_dir(1))
    assert "has been used" in refusal(other, top)
    assert "one node" in refusal(make_cluster(n=3, start=False), top)
    assert "No such file" in refusal(new, top / "nothing")
    assert "needs the directories" in refusal(new)
