"""Stores that pass between a release built on Debian 13, whose RocksDB is newer, and the programs under test.

The cluster has one node, so no repair can hide what its store has lost."""
import os
import pathlib
import shlex
import subprocess

import archive
from dataset import pattern, single_node
from kvtest import ROOT, eq

PORT = 32400
ENDINGS = "stopped", "killed"
FIXTURE_ROUNDS, FIXTURE_KEYS = 7, 40  # each start writes a table, and four of those cause a compaction
SIZES = 0, 10, 3000, 70_000
IMAGE = pathlib.Path(os.environ.get("KVTEST_IMAGES", ROOT / "build-images")) / "debian-13"


def build_on_debian_13(release, directory):
    """Returns a directory like a build's, whose kvnode is the release's with the libraries of Debian 13."""
    script = f"""mkdir -p build/{release.name}; cd build/{release.name}; tar -x
        [ -e build/build.ninja ] || meson setup build -Doptimization=0 -Ddebug=false -Dtests=false -Dcsi=disabled
        ninja -C build --quiet node/kvnode"""
    subprocess.run([ROOT / "tests/platform/debian.sh", "13", "sh", "-ec", script], check=True,
                   input=subprocess.check_output(["git", "archive", release.commit], cwd=ROOT))
    loader, = IMAGE.glob("usr/lib/*-linux-gnu/ld-linux*")
    program = ROOT / f"build-images/debian-13-build/{release.name}/build/node/kvnode"
    wrapper = directory / "node/kvnode"
    wrapper.parent.mkdir()
    command = shlex.join(map(str, [loader, "--library-path", loader.parent, program]))
    wrapper.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    wrapper.chmod(0o755)
    return directory


def changes(number, n_keys):
    """Returns the round's value for each key, or None to delete it. It overlaps half of the round before."""
    first = number * n_keys // 2
    return {f"key-{i}": None if (i + number) % 5 == 0 else b"%d %d" % (number, i) + pattern(SIZES[i % len(SIZES)])
            for i in range(first, first + n_keys)}


def change(c, number, n_keys):
    for key, value in changes(number, n_keys).items():
        answer = c.http("DELETE" if value is None else "PUT", f"/kv/{key}", value)
        assert answer.status in ((204, 404) if value is None else (200, 201)), answer


def check(c, n_rounds, n_keys):
    values = {key: value for number in range(n_rounds) for key, value in changes(number, n_keys).items()}
    c.check_stores_kept()
    for key, value in values.items():
        answer = c.http("GET", f"/kv/{key}")
        assert answer.status == 404 if value is None else (answer.status, answer.body) == (200, value), key
    eq({entry["key"] for entry in c.http("GET", "/kv?limit=10000").json()["keys"]},
       {key for key, value in values.items() if value is not None})


def end(c, ending):
    if ending == "killed":
        c.kill9()
    else:
        eq(c.stop(), [0])


def rocksdb_version(c):
    """Returns that of the program which opened the store last."""
    newest = max(c.data_dir(1).rglob("OPTIONS-*"))
    version = newest.read_text().partition("rocksdb_version=")[2].split()[0]
    return tuple(map(int, version.split(".")))


def write(release):
    for ending in ENDINGS:
        with single_node(PORT) as c:
            c.old_build = build_on_debian_13(release, c.dir)
            for number in range(FIXTURE_ROUNDS):
                c.start()
                change(c, number, FIXTURE_KEYS)
                end(c, ending)
            archive.save(c, release.commit, f"debian13-{ending}")
