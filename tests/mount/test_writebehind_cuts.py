"""test_writebehind_cuts.py - snapshots and backups hold whole batches, while a mount stores them back to back."""
import os

from features.backups import files_of
from kvctl import kvctl
from kvtest import Claims, eq, meanwhile, need_fuse, wait_until
from clusters.tokens import TokenCluster
from features.writebehind import barrier, hold

N_FILES = 100
N_CUTS = 3


def assert_whole(names):
    """A batch stores all new names before it deletes an old one, so a part of it has too many."""
    eq(sorted(int(name.rsplit("/", 1)[1].split("-")[0]) for name in names), list(range(N_FILES)))


os.environ["KVFS_NO_QUIET_TIME"] = "1"
with Claims() as t, TokenCluster(n=3) as c:
    need_fuse()
    c.start()
    eq(c.call("admin", "PUT", "/kv/team/", b"").status, 201)
    c.create("team", "--prefix=team/")
    c.create("reader", "--prefix=team/dir/", "--role=read-only")
    mount = c.mount("team", ["writebehind", "subdir=team", f"token_file={c.file('team')}"])
    directory = hold(mount, "dir")
    for n in range(N_FILES):
        (directory / f"{n}-0").write_text("x")
    barrier(directory)
    rounds = []

    def rename_all(*_):
        for i in range(N_FILES):
            (directory / f"{i}-{len(rounds)}").rename(directory / f"{i}-{len(rounds) + 1}")
        hold(mount, "")
        rounds.append(None)

    def amid_batches():
        for i in range(N_CUTS):
            goal = len(rounds) + 2
            wait_until(lambda goal=goal: len(rounds) >= goal, 30, "the mount goes on")
            yield i

    with meanwhile(1, rename_all):
        with t.claim("a snapshot holds whole batches"):
            for n in amid_batches():
                kvctl(c, "snapshot", "create", f"s{n}")
                listing = c.call("admin", "GET", f"/kv?prefix=team/dir/&snapshot=s{n}").json()
                assert_whole(entry["key"] for entry in listing["keys"] if entry["key"] != "team/dir/")

        with t.claim("so does the backup by a read-only token that cannot see the journal"):
            for _ in amid_batches():
                archive = kvctl(c, "--token-file", c.file("reader"), "backup", "--prefix=team/dir/", "-").stdout
                assert_whole(name for name in files_of(archive) if "team/dir/" in name)
