"""Nodes keep text compressed, however it has arrived, and --compress is remembered."""
import json
import os
import subprocess

import pytest

from clusters.keys import check_heals
from clusters.s3 import OpenS3
from features.compression import MIB, pack_bytes, packs, saved, text, wait_compressed
from kvctl import kvctl
from kvtest import KVNODE, wait_until

SIZE = 12 * MIB + 5


def put(c, key, data):
    assert c.http("PUT", f"/kv/{key}", data).status == 201
    c.wait_same([key], 30, "all nodes have it")


def compressing(c):
    return [node["compresses"] for node in json.loads(kvctl(c, "status", "--json").stdout)["nodes"]]


@pytest.mark.parametrize("interface", ["http", "s3", "mount"])
def test_text_takes_less_and_random_bytes_no_more(make_cluster, interface):
    c, values = make_cluster(OpenS3), {"random": os.urandom(SIZE), "text": text(SIZE)}
    assert c.s3().put("box").status == 200
    top = c.mount().path / "box" if interface == "mount" else None
    for name, data in values.items():
        if interface == "s3":
            c.s3().store(f"box/{name}", data)
        elif interface == "mount":
            (top / name).write_bytes(data)
        else:
            put(c, f"box/{name}", data)
        if name == "random":
            c.wait_same(["box/random"], 30, "all nodes have it")
            wait_until(lambda: min(pack_bytes(c, i) for i in c.nodes()) >= 0.95 * SIZE, 30, "all have its blocks")
            assert max(pack_bytes(c, i) for i in c.nodes()) <= SIZE
    wait_compressed(c, SIZE, beside=SIZE)
    for name, data in values.items():
        assert c.http("GET", f"/kv/box/{name}").body == c.replica(2, f"box/{name}")[2] == data
        assert c.http("GET", f"/kv/box/{name}", headers={"Range": "bytes=40000-40099"}).body == data[40000:40100]


def test_users_see_plain_sizes_and_admins_the_saving(make_cluster):
    c = make_cluster(args=["--block-lease", "2"])
    put(c, "d/text", text(SIZE))
    wait_compressed(c, SIZE)
    assert (c.mount().path / "d/text").stat().st_blocks * 512 >= SIZE
    assert b"%d" % SIZE in kvctl(c, "du", "--json", "d/").stdout
    heading, row = (line.split() for line in kvctl(c, "status", text=True).stdout.splitlines()[:2])
    assert heading[5:7] == ["USED", "SAVED"] and row[8] == "MiB" and 0.7 * SIZE < float(row[7]) * MIB < SIZE
    before = saved(c, 1)
    c.crash(1)
    assert saved(c, 1) >= before
    assert c.http("DELETE", "/kv/d/text").status == 204
    kvctl(c, "trash", "empty")
    wait_until(lambda: (saved(c, 2), pack_bytes(c, 2)) == (0, 0), 60, "the blocks are collected")


def test_the_setting_is_remembered_and_old_data_stays_readable(make_cluster):
    c = make_cluster(n=1, rf=1)
    put(c, "first", text(SIZE))
    wait_compressed(c, SIZE)
    for option, is_on in (["--compress", "off"], False), ([], False), (["--compress", "on"], True), ([], True):
        c.restart(extra=option)
        assert compressing(c) == [is_on] and c.http("GET", "/kv/first").body == text(SIZE)


def test_a_directory_that_never_compressed_waits_for_the_option(make_cluster):
    c = make_cluster(start=False)
    c.start(1, 2, wait=False)
    c.start(3, extra=["--compress", "off"])
    c.restart(3)
    put(c, "text", text(SIZE))
    wait_compressed(c, SIZE, [1, 2])
    assert compressing(c) == [True, True, False] and saved(c, 3) == 0 and pack_bytes(c, 3) > 0.95 * SIZE


def test_a_damaged_setting_is_named(make_cluster):
    c = make_cluster(n=1, rf=1)
    c.stop()
    (c.data_dir(1) / "compress").write_text("maybe")
    assert "compress is damaged: give --compress on or off" in c.refused_start(1)
    c.start(extra=["--compress", "off"])
    assert compressing(c) == [False]


@pytest.mark.parametrize("words, message", [
    (["--id", "a", "--compress", "yes"], "--compress yes: must be on or off"),
    (["--id", "a", "--compress", "on", "--store", "memory"], "is for nodes with --store rocksdb"),
    (["--id", "a", "--compress", "on", "--store", "redis://localhost:1/0"], "is for nodes with --store rocksdb"),
    (["--gateway", "localhost:1", "--compress", "on"], "a gateway has no --compress"),
])
def test_a_wrong_use_is_refused(tmp_path, words, message):
    done = subprocess.run([KVNODE, *words], capture_output=True, text=True, cwd=tmp_path, timeout=30, check=False)
    assert done.returncode == 2 and message in done.stderr


def test_damaged_packs_are_never_served_and_are_repaired(cluster):
    put(cluster, "text", text(SIZE))
    wait_compressed(cluster, SIZE)
    for path in packs(cluster, 1):
        with open(path, "r+b") as pack:
            pack.seek(path.stat().st_size // 2)
            pack.write(b"damage")
    for i in cluster.nodes():
        assert cluster.http("GET", "/kv/text", node=i).body == text(SIZE)
    check_heals(cluster, 1, "text", text(SIZE))


def test_a_node_that_is_killed_while_it_compresses_loses_nothing(make_cluster):
    c, data = make_cluster(n=1, rf=1, fsync="always"), text(64 * MIB)
    put(c, "text", data)
    for _ in range(3):
        before = saved(c, 1)
        wait_until(lambda: saved(c, 1) > min(before, 0.7 * len(data)), 60, "it compresses more", interval_s=0.002)
        c.crash()
        assert c.http("GET", "/kv/text").body == data
    wait_compressed(c, len(data))


def test_a_new_disk_is_filled_and_compressed(cluster):
    put(cluster, "text", text(SIZE))
    wait_compressed(cluster, SIZE)
    cluster.replace_disk(3)
    wait_compressed(cluster, SIZE)
    assert cluster.replica(3, "text")[2] == text(SIZE)
