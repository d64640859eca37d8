"""kvctl du: its rows add up, by path, owner and age, and for what only a snapshot holds."""
import json
import os
import random
import shutil

import pytest

from clusters.tokens import TokenCluster
from features.backups import tar_of
from kvctl import kvctl
from kvtest import soon

LARGE = 200_000


def du(cluster, *args):
    """Maps the name of each row to its bytes and keys. The total has the name None."""
    report = json.loads(kvctl(cluster, "--json", "du", *args).stdout)
    rows = {None: report, "(other)": report["other"],
            **{row["prefix"]: row for row in report.get("directories", [])},
            **{row["key"]: row for row in report.get("files", [])},
            **{row.get("uid", "nobody"): row for row in report.get("owners", [])}}
    return {name: (row["bytes"], row["keys"]) for name, row in rows.items() if row["bytes"] or row["keys"]}


def write(top, sizes):
    for name, size in sizes.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_bytes(random.Random(name).randbytes(size))


def test_rows_include_files_and_add_up(cluster, mount):
    write(mount.path, {"t/big": LARGE, "t/small": 10, "t/sub/a": 500, "t/sub/in/b": 50, "t-beside": 1})
    os.link(mount.path / "t/big", mount.path / "t/link")
    os.link(mount.path / "t/sub/a", mount.path / "t/sub/in/link")
    top = {None: (LARGE + 560, 9), "t/big": (LARGE, 1), "t/link": (0, 1), "t/small": (10, 1), "t/sub/": (550, 5),
           "(other)": (0, 1)}
    soon(lambda: du(cluster, "t"), top)
    deeper = du(cluster, "t/", "--depth=2")
    assert deeper.keys() - top.keys() == {"t/sub/a", "t/sub/in/"} and top.items() <= deeper.items()
    assert deeper["t/sub/a"][0] + deeper["t/sub/in/"][0] == 550
    assert du(cluster, "t", "--limit=1") == {
        None: top[None], "t/big": (LARGE, 1), "t/sub/": (550, 5), "(other)": (10, 3)}
    lines = kvctl(cluster, "du", "t", text=True).stdout.splitlines()
    assert [line.split()[-1] for line in lines[1:]] == ["t/", "t/big", "t/sub/", "t/small", "t/link", "(other)"]
    assert du(cluster, "t/link") == {None: (LARGE, 1)}


@pytest.mark.parametrize("name", ["film", "new/year/film"])
def test_a_linked_file_counts_in_each_directory_that_is_asked_for(cluster, mount, name):
    write(mount.path, {f"downloads/{name}": LARGE, "library/new/year/note": 7})
    os.link(mount.path / "downloads" / name, mount.path / "library" / name)
    row = name.partition("/")[0] + "/" * ("/" in name)
    soon(lambda: du(cluster)[None][0], LARGE + 7)
    soon(lambda: [du(cluster, top)[None][0] for top in ("downloads", "library")], [LARGE, LARGE + 7])
    assert du(cluster, "downloads")[f"downloads/{row}"][0] == LARGE
    assert du(cluster, "library", "--limit=1")[f"library/{row}"][0] >= LARGE


@pytest.mark.parametrize("options", [[], ["--by-owner"], ["--older-than=1d"], ["--snapshot=s"]])
def test_a_path_must_exist(cluster, options):
    assert du(cluster) == {}
    cluster.http("PUT", "/kv/dir/file", b"x")
    kvctl(cluster, "snapshot", "create", "s")
    for path in "di", "dir/fil", "dir/file/", "none":
        assert path in kvctl(cluster, "du", path, *options, code=1, text=True).stderr
    for path in "dir", "dir/file", "/":
        kvctl(cluster, "du", path, *options)


@pytest.mark.root
def test_by_owner_and_age(cluster, mount):
    write(mount.path, {"t/old": 1000, "t/new": 200, "t/a/old": 30, "t/a/b/old": 4, "t/z/new": 5})
    os.link(mount.path / "t/old", mount.path / "t/z/old-link")
    for name in "t/old", "t/a/old", "t/a/b/old", "t/a":
        os.utime(mount.path / name, (0, (mount.path / "t/new").stat().st_mtime - 10 * 86400))
    for name in "t/old", "t/new":
        os.chown(mount.path / name, 1234, 0)
    cluster.http("PUT", "/kv/t/http", b"1234567")
    assert du(cluster, "t", "--by-owner") == {None: (1246, 11), 1234: (1200, 3), 0: (39, 7), "nobody": (7, 1)}
    assert du(cluster, "t", "--older-than=1w", "--depth=2") == {
        None: (1034, 4), "t/old": (1000, 1), "t/a/": (34, 2), "t/a/old": (30, 1), "t/a/b/": (4, 1), "t/z/": (0, 1),
        "t/z/old-link": (0, 1)}
    assert du(cluster, "t", "--older-than=239h", "--by-owner") == {None: (1034, 4), 1234: (1000, 2), 0: (34, 2)}
    assert du(cluster, "t", "--older-than=11d") == {}
    assert "0 (root)" in kvctl(cluster, "du", "--by-owner", text=True).stdout
    for age in "90", "d", "-1d", "1dd", "201y", "":
        assert "not an age" in kvctl(cluster, "du", f"--older-than={age}", code=2, text=True).stderr


def test_what_only_a_snapshot_holds(cluster, mount):
    top = mount.path
    write(top, {"t/gone/a": LARGE, "t/gone/b": 100, "t/changed": 1000, "t/same": LARGE, "t/chmod": 70,
                "t/moved/large": LARGE, "t/moved/small": 300})
    os.link(top / "t/gone/a", top / "t/gone/link")
    kvctl(cluster, "snapshot", "create", "s")
    assert du(cluster, "--snapshot=s") == {}
    shutil.rmtree(top / "t/gone")
    (top / "t/changed").write_text("new")
    (top / "t/chmod").chmod(0o600)
    (top / "t/moved").rename(top / "elsewhere")
    assert du(cluster, "t", "--snapshot=s") == {
        None: (LARGE + 1100, 5), "t/gone/": (LARGE + 100, 4), "t/changed": (1000, 1)}
    assert du(cluster, "t/gone/b", "--snapshot=s") == {None: (100, 1)}
    kvctl(cluster, "du", "--snapshot=none", code=1)


def test_a_token_sees_only_its_prefix(make_cluster):
    cluster = make_cluster(TokenCluster)
    cluster.start()
    cluster.create("team", "--role=read-only", "--prefix=team/")
    token = f"--token-file={cluster.file('team')}"
    kvctl(cluster, "restore", "-", input=tar_of(("team/a", b"a"), ("team/b", b"bb"), ("other/a", b"secret")))
    kvctl(cluster, "snapshot", "create", "s")
    for key in "team/b", "other/a":
        cluster.call("admin", "DELETE", f"/kv/{key}")
    soon(lambda: du(cluster, token), {None: (1, 1), "team/a": (1, 1)})
    assert du(cluster, token, "--by-owner") == {None: (1, 1), 0: (1, 1)}
    assert du(cluster, token, "--snapshot=s") == {None: (2, 1), "team/b": (2, 1)}
    for options in [], ["--by-owner"], ["--snapshot=s"]:
        kvctl(cluster, token, "du", "other", *options, code=4)
