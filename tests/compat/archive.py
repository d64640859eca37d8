"""Saves and restores the stores of a stopped cluster: fixtures/COMMIT-STORE.tar.xz, described by COMMIT-STORE.json."""
import json
import pathlib
import subprocess

from kvtest import wait_until

FIXTURES = pathlib.Path(__file__).resolve().parent / "fixtures"


def run(*command):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == 0, f"{command[0]} failed: {done.stdout[-2000:]}"


def path(commit, store, suffix):
    return FIXTURES / f"{commit}-{store}.{suffix}"


def backup_path(commit):
    """Written by that release's kvctl, from the cluster with RocksDB."""
    return path(commit, "backup", "tar.xz")


def describe(commit, store, expected):
    path(commit, store, "json").write_text(json.dumps(expected, indent=1, sort_keys=True) + "\n")


def description(commit, store):
    return json.loads(path(commit, store, "json").read_text())


def redis_servers(c):
    return getattr(c, "redis", {}).values()


def save(c, commit, store):
    members = sorted(entry.name for entry in c.dir.glob("node-*") if entry.is_dir())
    for redis in redis_servers(c):
        redis.ask("CONFIG", "SET", "rdbcompression", "no")  # xz does better
        redis.ask("SAVE")
        members.append(f"{redis.path.name}/dump.rdb")
    # Neither the disk space reserve nor RocksDB's text log holds data.
    run("tar", "-C", c.dir, "--exclude=reserve", "--exclude=LOG*", "--owner=0", "--group=0", "--sort=name",
        "-I", "xz -0", "-cf", path(commit, store, "tar.xz"), *members)


def restore(c, commit, store):
    """Fills a cluster whose nodes have never started."""
    run("tar", "-C", c.dir, "-xf", path(commit, store, "tar.xz"))
    for redis in redis_servers(c):
        redis.kill9()
        redis.start("--appendonly", "no")  # otherwise Redis ignores the dump
        redis.ask("CONFIG", "SET", "appendonly", "yes")
        wait_until(lambda: b"aof_rewrite_in_progress:0" in redis.ask("INFO"), 60, "Redis has written its log")


def check_stores(release, store):
    with release.data.fixture_cluster(store) as c:
        restore(c, release.commit, store)
        expected = description(release.commit, store)
        c.adopt_tokens(expected["tokens"])
        release.data.check_fixture(c, expected)
        c.check_stores_kept()
