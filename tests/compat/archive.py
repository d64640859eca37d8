"""Saves and restores the stores of a stopped cluster: fixtures/COMMIT-STORE.tar.xz, described by COMMIT-STORE.json."""
import json
import pathlib

from kvtest import wait_until
from release import COMMIT, run


def path(store, suffix):
    return pathlib.Path(__file__).resolve().parent / f"fixtures/{COMMIT}-{store}.{suffix}"


def redis_servers(c):
    return getattr(c, "redis", {}).values()


def save(c, store, expected):
    members = [c.data_dir(i).name for i in c.nodes()]
    for redis in redis_servers(c):
        redis.ask("CONFIG", "SET", "rdbcompression", "no")  # xz does better
        redis.ask("SAVE")
        members.append(f"{redis.path.name}/dump.rdb")
    # Neither the disk space reserve nor RocksDB's text log holds data.
    run("tar", "-C", c.dir, "--exclude=reserve", "--exclude=LOG*", "--owner=0", "--group=0", "--sort=name",
        "-I", "xz -0", "-cf", path(store, "tar.xz"), *members)
    path(store, "json").write_text(json.dumps(expected, indent=1, sort_keys=True) + "\n")


def restore(c, store):
    """Fills a cluster whose nodes have never started. Returns what dataset.describe() saw before it was saved."""
    run("tar", "-C", c.dir, "-xf", path(store, "tar.xz"))
    for redis in redis_servers(c):
        redis.kill9()
        redis.start("--appendonly", "no")  # otherwise Redis ignores the dump
        redis.ask("CONFIG", "SET", "appendonly", "yes")
        wait_until(lambda: b"aof_rewrite_in_progress:0" in redis.ask("INFO"), 60, "Redis has written its log")
    return json.loads(path(store, "json").read_text())
