"""test_quarantine.py - kvnode --salvage exports what is readable of quarantined stores.

A restart moves the writes in a node's log to tables."""
import os
import random
import re
import shutil
import subprocess
import tarfile

import pytest

from clusters.keys import put_all
from failures.doubtful_logs import KEYS, damage_last_write, fill
from kvctl import kvctl, run
from kvtest import flip_bit, wait_until

LARGE = random.Random(1).randbytes(3 << 20)


def flip(path, part):
    flip_bit(path, int(path.stat().st_size * part))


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
        new.stop()
        shutil.rmtree(new.data_dir(1))
        with tarfile.open(new.dir / "all.tar") as tar:
            return {member.name: tar.extractfile(member).read() for member in tar if not member.isdir()}, new.log(1)
    return export


@pytest.fixture
def stopped(make_cluster):
    """The directory of a node with keys in tables and in its log, and those keys."""
    cluster = make_cluster(n=1, rf=1)
    values = put_all(cluster, {f"key-{i:04}": b"%d" % i for i in range(400)} | {"large": LARGE})
    cluster.restart()
    values |= put_all(cluster, {"recent": b"in the log"})
    cluster.stop()
    return cluster.data_dir(1), values


def test_the_stores_of_a_quarantined_cluster_complete_each_other(make_cluster, export):
    cluster = make_cluster(n=3)
    run(cluster, "ring", "set", "copy_rate=1G")
    values = put_all(cluster, {"changed": b"old", "deleted": b"x", "large": LARGE, "file": b"linked"})
    cluster.wait_repaired(values)
    mount = cluster.mount()
    os.link(mount.path / "file", mount.path / "link")
    mount.stop()
    kvctl(cluster, "snapshot", "create", "before")
    cluster.stop(3)
    values |= put_all(cluster, {"changed": b"new"}) | {"link": b"linked"}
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
    assert "must not serve again" in cluster.refused_start(1, "--data", dirs[1])


def tables(top, family):
    return [path for path in sorted(top.glob("db/*.sst")) if family_of(path) == family]


def family_of(table):
    """Reads the property column.family.name, whose key shares all but `name` with the one before it."""
    return re.search(rb"name(default|meta|data)", table.read_bytes())[1].decode()


def cut(path):
    os.truncate(path, path.stat().st_size // 2)


def zero(path):
    path.write_bytes(bytes(path.stat().st_size))


def reports_gap(log):
    return int(re.search(r"salvaged .* gaps=(\d+)", log)[1]) > 0 and "salvage-gap" in log


@pytest.mark.parametrize("damage, scope", [
    (cut, "newest"),
    *(pytest.param(damage, "all", marks=pytest.mark.soak) for damage in (os.unlink, cut, zero)),
])
def test_each_damaged_file_costs_only_its_own_keys_and_is_reported(make_cluster, export, damage, scope):
    cluster = make_cluster(n=1, rf=1)
    top = cluster.data_dir(1)
    old = put_all(cluster, {f"key-{i:02}": b"old %d" % i for i in range(20)} | {"large": LARGE[:300000]})
    cluster.restart()
    new = put_all(cluster, {"a": b"first", "key-07": b"changed", "z": b"last"})
    cluster.restart()
    recent = put_all(cluster, {"key-08": b"changed", "recent": b"in the log"})
    cluster.stop()
    values = old | new | recent
    owned = {max(top.glob("db/*.log")): recent, tables(top, "default")[0]: ["large"]}
    owned |= {path: ["large"] for path in top.glob("values/*/*")}
    for family in "meta", "data":
        owned |= dict(zip(tables(top, family), (old.keys() - new.keys() - recent.keys(), new), strict=True))
    (top / "reserve").unlink(missing_ok=True)  # large, and holds nothing
    every = [path for path in sorted(top.rglob("*")) if path.is_file() and path.stat().st_size > 0]
    newest = [tables(top, "meta")[-1], tables(top, "data")[-1], *top.glob("db/*.log"), *top.glob("db/MANIFEST-*")]

    for path in every if scope == "all" else newest:
        saved = path.read_bytes()
        damage(path)
        files, log = export(top)
        path.write_bytes(saved)
        wrong = {key for key in values if files.get(key) != values[key]}
        assert files.keys() <= values.keys() and wrong <= set(owned.get(path, [])), path
        assert all(files[key] == old[key] for key in wrong & files.keys()), path
        named = set(re.findall(r"key-(?:lost|outdated) key=(\S+)", log))
        assert named <= wrong and (named == wrong or reports_gap(log)), path
        if path.suffix not in (".sst", ".log") and not path.name.startswith(("MANIFEST", "high-water")):
            assert not reports_gap(log), path


@pytest.mark.parametrize("damage", [os.unlink, zero])
def test_a_lost_log_is_a_gap(stopped, export, damage):
    top, values = stopped
    damage(max(top.glob("db/*.log")))
    files, log = export(top)
    del values["recent"]
    assert files == values and reports_gap(log)


def test_a_log_that_is_lost_with_the_high_water_mark_is_a_gap(stopped, export):
    top, values = stopped
    for path in max(top.glob("db/*.log")), top / "high-water":
        path.unlink()
    files, log = export(top)
    del values["recent"]
    assert files == values and reports_gap(log) and "lost writes cannot be detected" in log


def test_a_corrupt_write_beyond_the_high_water_mark_is_a_gap(make_cluster, export):
    cluster = make_cluster(n=1, rf=1, fsync="always")
    fill(cluster)
    damage_last_write(cluster, 1)
    files, log = export(cluster.data_dir(1))
    assert files == dict.fromkeys(KEYS, b"old") and reports_gap(log) and "corrupt or incomplete" in log


def test_a_table_that_the_manifest_omits_is_exported(make_cluster, export):
    """An outdated MANIFEST reads the newer keys as absent, which must not count as their deletion."""
    cluster = make_cluster(n=1, rf=1)
    top = cluster.data_dir(1)
    values = put_all(cluster, {"first": b"1"})
    cluster.restart()
    cluster.stop()
    outdated = next(top.glob("db/MANIFEST-*")).read_bytes()
    cluster.start()
    values |= put_all(cluster, {"second": b"2"})
    cluster.restart()
    cluster.stop()
    next(top.glob("db/MANIFEST-*")).write_bytes(outdated)
    assert export(top)[0] == values


def test_a_corrupt_value_is_named(stopped, export):
    top, values = stopped
    for path in top.glob("values/*/*"):
        flip(path, 0.5)
    files, log = export(top)
    del values["large"]
    assert files == values and "key-lost key=large" in log


@pytest.mark.parametrize("family", ["meta", "data"])
def test_the_log_applies_to_a_family_without_tables(stopped, export, family):
    top, _ = stopped
    for path in *tables(top, family), *top.glob("db/MANIFEST-*"):
        path.unlink()
    files, log = export(top)
    assert files["recent"] == b"in the log" and reports_gap(log)


def test_tables_with_interleaved_sequence_numbers_are_read(stopped, export):
    """A compaction's output interleaves with its input."""
    top, values = stopped
    table, = tables(top, "meta")
    shutil.copy(table, top / "db/000100.sst")
    next(top.glob("db/MANIFEST-*")).unlink()
    assert export(top)[0] == values


def test_a_rebuilt_manifest_may_span_blocks(make_cluster, export):
    cluster = make_cluster(n=1, rf=1)
    top = cluster.data_dir(1)
    values = put_all(cluster, {"/".join([letter * 200] * 15): b"long" for letter in "az"})
    cluster.restart()
    cluster.stop()
    table, = tables(top, "meta")
    for number in range(100, 112):  # each takes 6 KB to describe
        shutil.copy(table, top / f"db/{number:06}.sst")
    next(top.glob("db/MANIFEST-*")).unlink()
    assert export(top)[0] == values


def test_an_outdated_row_does_not_hide_the_newest(make_cluster, export):
    """Without a MANIFEST, an obsolete log is replayed, and a lookup meets its rows first."""
    cluster = make_cluster(n=1, rf=1)
    top = cluster.data_dir(1)
    put_all(cluster, {"key": b"old"})
    log = max(top.glob("db/*.log"))
    obsolete = log.read_bytes()
    cluster.restart()
    values = put_all(cluster, {"key": b"new"})
    cluster.restart()
    cluster.stop()
    log.write_bytes(obsolete)
    next(top.glob("db/MANIFEST-*")).unlink()
    assert export(top)[0] == values


def test_the_keys_behind_a_corrupt_part_of_a_table_are_found(stopped, export):
    top, values = stopped
    flip(max(top.glob("db/*.sst"), key=os.path.getsize), 0.3)
    files, log = export(top)
    assert files.items() < values.items() and len(files) > len(values) - 50
    assert "salvage-gap after=key-0" in log


def test_a_deletion_in_the_readable_part_of_a_corrupt_table_holds(make_cluster, export):
    cluster = make_cluster(n=1, rf=1, args=["--tombstone-age", "1"], trash=False)
    put_all(cluster, {"removed": b""})  # only a record, so no deletion in another table hides it
    cluster.restart()
    assert cluster.http("DELETE", "/kv/removed").status == 204
    put_all(cluster, {f"key-{i:04}": b"%d" % i for i in range(400)})
    cluster.wait_metric(1, "kvfs_tombstones", 0)
    cluster.restart()
    cluster.stop()
    flip(tables(cluster.data_dir(1), "meta")[-1], 0.3)
    files, log = export(cluster.data_dir(1))
    assert "removed" not in files and "salvage-corrupt-table" in log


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
