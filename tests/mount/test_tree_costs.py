"""test_tree_costs.py - what making, moving and removing a tree costs, and that the shortcuts of rm -r are safe.

Rounds are counted as in test_costs.py: with one node each is one message, and the mount has no timers.
Messages that are sent ahead are not awaited, and go out with only some of the operations."""
# Needs real time: the kernel's caches expire by the true clock, and slow calls then need more.
import errno
import os
import statistics
import subprocess

from clusters.costs import TimelessMount, check_costs, check_waste, entered
from features.writebehind import barrier
from host.files import fails
from kvtest import Claims, Cluster, eq, following, requests_sent

DIRS = [f"d{i:02}" for i in range(40)]
FILES = ["a", "b", "c"]
N_KEYS = len(DIRS) * (1 + len(FILES))


def mounted(cluster):
    return following(cluster.mount("a")).path


def messages(call, *args):
    before = requests_sent(top)
    call(*args)
    return requests_sent(top) - before


def filled(name):
    """Returns a private directory with FILES, which the mount has listed."""
    (top / name).mkdir(0o700)
    for file in FILES:
        (top / name / file).write_bytes(b"contents")
    eq(sorted(os.listdir(top / name)), FILES)
    return top / name


def fill_tree(tree):
    for name in DIRS:
        (tree / name).mkdir(parents=True, exist_ok=True)
        for file in FILES:
            (tree / name / file).write_bytes(b"contents")
    return tree


def cold_trees(cluster, *names):
    """Stores the trees through another mount, so that none of their keys has a reservation."""
    with cluster.mount("filler") as filler:
        for name in names:
            fill_tree(filler.path / name)


def remove_like_rm(tree):
    """Returns the messages of each directory's calls: its listing, each unlink, and rmdir."""
    costs = []
    outer = os.open(tree, os.O_RDONLY)
    for name in os.listdir(outer):
        inner = os.open(tree / name, os.O_RDONLY)
        cost = [messages(os.listdir, inner), *(messages(os.unlink, tree / name / file) for file in FILES)]
        os.close(inner)
        costs.append([*cost, messages(os.rmdir, tree / name)])
    os.close(outer)
    return costs


with Claims() as t, Cluster(n=1, rf=1, fsync="never") as c:
    cold_trees(c, "moved", "removed", "rm", "listed")
    c.http("PUT", "/kv/old/", b"")
    top = TimelessMount(c, "counted").path
    for directory in top, top / "old":
        directory.stat()

    with t.claim("rounds of mkdir: 3, with the lookup"), entered(top / "old") as old:
        check_costs([messages(os.mkdir, old / name) for name in DIRS], (40, 3))

    with t.claim("rounds of a directory's first listing: 1, with its opendir"), entered(top / "listed") as listed:
        eq(sorted(os.listdir(listed)), DIRS)
        for name in DIRS:
            (listed / name).stat()
        check_costs([messages(os.listdir, listed / name) for name in DIRS], (40, 1))

    with t.claim("a move takes 5 messages a key, and few for the directory"):
        eq(messages(os.rename, top / "moved", top / "there"), 5 * N_KEYS + 15)

    with t.claim("rounds of rm -r: none to list a directory, 1 for each unlink, and 3 for rmdir"):
        costs = remove_like_rm(top / "removed")
        eq([statistics.mode(column) for column in zip(*costs)], [0, 1, 1, 1, 3])
        eq(os.listdir(top / "removed"), [])

    with t.claim("little that rm -r sends ahead is wasted: 2 messages a key, 3 more a directory, and 1 to open that"):
        check_waste(messages(subprocess.check_call, ["rm", "-r", top / "rm"]), 2 * N_KEYS + 3 * len(DIRS),
                    n_checks=1 + len(DIRS))

    other, top = top, mounted(c)
    with t.claim("rmdir leaves the marker alone if another client has just added a name"):
        for i in range(20):
            path = filled(f"raced{i}")
            for file in FILES:
                os.unlink(path / file)
            barrier(path)  # stores its time
            etag = c.http("GET", f"/kv/raced{i}/").headers["ETag"]
            (other / path.name / "late").write_bytes(b"")  # a node would store the time of a PUT at any moment
            fails(errno.ENOTEMPTY, os.rmdir, path)
            eq(c.http("GET", f"/kv/raced{i}/").headers["ETag"], etag)

    with t.claim("with three replicas a move takes 12 messages a key"), Cluster(3, fsync="never") as c:
        cold_trees(c, "moved")
        top = TimelessMount(c, "counted").path
        # Not exact: an ACCEPT to the slowest replica is dropped if the next one overtakes it.
        assert 9 * N_KEYS <= (cost := messages(os.rename, top / "moved", top / "there")) < 13 * N_KEYS, cost
