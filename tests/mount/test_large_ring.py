"""A mount of more nodes than replicas: what its lookups cost, and what works while a replica set is down.

The mounts that are measured have no timers (costs.py), so the counts are exact."""
import itertools
import json
import os
import shutil
import urllib.request

from clusters import elastic
from clusters.costs import TimelessMount, check_costs, costs_of, entered
from host.users import failure
from kvctl import kvctl
from kvtest import Claims, Cluster, eq, need_fuse, requests_sent, soon, wait_feed
from platform_marks import CONTAINER, fails_on
from ports import free_ports
from clusters.tokens import TokenCluster

PORT = free_ports()
MIXED = {"hash": "fnv1a-mix"}
NAMES = [f"f{i:02}" for i in range(40)]
DEAD = {1, 2}


def each(mount, operation):
    with entered(mount.path / "d") as inside:
        return costs_of(lambda: requests_sent(mount.path), operation, [inside / name for name in NAMES])


def spend_checks(mount):
    """Read repair checks the third replica of 50 reads a second, and for this mount the second does not end."""
    for i in range(50):
        absent(mount.path / f"d/spent-{i}")


def absent(path):
    eq(path.with_suffix(".absent").exists(), False)


def costs(t, c, a, b):
    (a.path / "d").mkdir()
    with t.claim("a create in a series takes 7 messages, and 4 to check its directory"), \
            TimelessMount(c, "counted") as writer:
        spend_checks(writer)
        # A check is free if the marker's replicas have just responded, and so is one by a clock that stands still.
        costs = each(writer, lambda path: path.write_bytes(path.name.encode()))
        eq((set(costs[:3]) - {9, 11, 13}, set(costs[3:]) - {7, 9, 11}), (set(), set()))
    with t.claim("a first read takes 4 messages, a reread 2, an absent name 4"), TimelessMount(c, "counted") as reader:
        spend_checks(reader)
        for messages in (4, 2):
            with fails_on(CONTAINER if messages == 4 else (), r"got \[\(40, 6\)\]",
                          "an open cannot use what its lookup brought"):
                check_costs(each(reader, lambda path: eq(path.read_bytes(), path.name.encode())), (40, messages))
        check_costs(each(reader, absent), (40, 4))
    with t.claim("an open that follows a stat, or a refused open, sees the last write"):
        for i, look in enumerate((os.stat, lambda path: failure(os.open, f"{path}/x", os.O_RDONLY)) * 20):
            c.http("PUT", f"/kv/fresh-{i}", b"old")
            look(b.path / f"fresh-{i}")
            c.http("PUT", f"/kv/fresh-{i}", b"new")
            eq((b.path / f"fresh-{i}").read_bytes(), b"new")


def parents(t, c, b):
    with t.claim("parent records make directories, and show in no watch, listing or count"):
        count = sum(elastic.status(c, i)["live_keys"] for i in c.nodes())
        streams = [urllib.request.urlopen(c.url(i, "/watch?prefix=x"), timeout=30) for i in elastic.owners(c, "x/")]
        key = next(key for i in itertools.count() if elastic.owners(c, key := f"x/y/{i}") == elastic.owners(c, "x/"))
        eq(c.http("PUT", f"/kv/{key}", b"v").status, 201)
        for stream in streams:
            with stream:
                eq(next(line["key"] for line in map(json.loads, stream) if "key" in line), key)
        eq((b.path / key).read_bytes(), b"v")
        eq([entry["key"] for entry in c.http("GET", "/kv?prefix=x").json()["keys"]], [key])
        soon(lambda: sum(elastic.status(c, i)["live_keys"] for i in c.nodes()), count + 3)
        c.http("DELETE", f"/kv/{key}")
        soon((b.path / "x").exists, False)
    with t.claim("a key may have 500 parents"):
        eq(c.http("PUT", "/kv/" + "p/" * 500 + "deep", b"v").status, 201)
        eq((b.path / ("p/" * 20)).is_dir(), True)


def two_dead(t, c, a, b):
    def has_quorum(key):
        return not DEAD <= elastic.owners(c, key)

    def first(pattern, wanted):
        return next(name for i in itertools.count() if wanted(name := pattern.format(i)))

    made = first("made-{}", lambda name: not has_quorum(name) and has_quorum(name + "/"))
    implicit = first("implicit-{}", lambda name: has_quorum(name + "/"))
    (a.path / made).mkdir()
    lost = first(made + "/lost-{}", lambda name: not has_quorum(name))
    unsure = first(made + "/unsure-{}", lambda name: has_quorum(name) and not has_quorum(name + "/"))
    unknown = first(made + "/unknown-{}", lambda name: has_quorum(name) and not has_quorum(name + "/"))
    files = [key for top in (made, implicit) for name in NAMES if has_quorum(key := f"{top}/{name}")] + [unsure]
    new = [key for name in NAMES if has_quorum(key := f"{made}/{name}.new") and has_quorum(key + "/")]
    for key in (*files, lost):
        c.http("PUT", f"/kv/{key}", key.encode())
    c.kill9(*DEAD)
    with t.claim("two nodes dead: the mount reads and writes every file whose path has its quorums"):
        for key in files:
            eq((b.path / key).read_bytes(), key.encode())
        for key in files + new:
            (b.path / key).write_bytes(b"written")
            eq(c.http("GET", f"/kv/{key}", node=3).body, b"written")
        os.rename(b.path / new[0], b.path / new[1])
        os.unlink(b.path / new[1])
        eq([(a.path / key).exists() for key in new[:3]], [False, False, True])
    with t.claim("what cannot be known fails, and is never absent or incomplete"):
        eq([failure(os.stat, b.path / key) for key in (lost, unknown)], ["EHOSTDOWN"] * 2)
        eq(failure(os.listdir, b.path / made), "EHOSTDOWN")
    with t.claim("the cache still serves stat, and still hears of changes"):
        def stat_cost():
            before = requests_sent(a.path)
            os.stat(a.path / files[0])
            return requests_sent(a.path) - before

        soon(stat_cost, 0)
        eq(a.metric("kvfs_feed_live"), 0)
        c.http("PUT", f"/kv/{files[0]}", b"1", node=3)
        soon(lambda: os.stat(a.path / files[0]).st_size, 1)
    with t.claim("a new mount starts, and reads what a running one reads"), c.mount("new", ["timeout=2"]) as late:
        eq([(late.path / key).read_bytes() for key in files[1:]], [b"written"] * len(files[1:]))


def finds_old_and_new(c, mount):
    eq((mount.path / "old/below/key").read_bytes(), b"v")
    (mount.path / "d").mkdir()
    c.wait("ring")
    with TimelessMount(c, "counted") as counted:
        spend_checks(counted)
        check_costs(each(counted, absent), (40, 4))
    c.http("PUT", "/kv/new/below/key", b"v")
    eq((mount.path / "new/below/key").read_bytes(), b"v")


def turning_on(t):
    with t.claim("the growth of a cluster in which every node held every key gives older keys their parents"), \
            Cluster(3, PORT, store="memory", config=MIXED) as c:
        c.http("PUT", "/kv/old/below/key", b"v")
        mount = c.mount()
        elastic.run(c, "node", "add", *elastic.join(c, 4, 5, 6, 7))
        finds_old_and_new(c, mount)


def special_cases(t):
    with t.claim("a token that may not write the parents has a node store them"), \
            TokenCluster(n=5, base_port=PORT, store="memory") as c:
        c.start()
        c.create("team", "--prefix", "org/team/")
        root = c.mount().path
        for i in c.nodes():  # as an older program would, which stores no parents
            c.send("team", "ACCEPT", b"org/team/", to=i)
        eq((root / "org").exists(), False)
        team = c.mount("team", [f"token_file={c.file('team')}", "subdir=org/team/"])
        (team.path / "file").write_bytes(b"v")
        eq((root / "org/team/file").read_bytes(), b"v")
    with t.claim("parents that were lost with their only replica are stored again"), \
            Cluster(3, PORT, rf=1, store="memory", config=MIXED) as c:
        soon(lambda: {elastic.status(c, i)["format"] for i in c.nodes()}, {3})
        (holder,) = elastic.owners(c, "dir/")
        key = next(key for name in NAMES if holder not in elastic.owners(c, key := f"dir/{name}"))
        c.http("PUT", f"/kv/{key}", b"v")
        c.kill9(holder)
        c.start(holder)
        soon((c.mount().path / key).exists, True)
    with t.claim("so are those that were lost while all nodes were down"), \
            Cluster(3, PORT, rf=1, config=MIXED) as c:
        soon(lambda: {elastic.status(c, i)["format"] for i in c.nodes()}, {3})
        c.http("PUT", f"/kv/{key}", b"v")
        c.kill9()
        shutil.rmtree(c.data_dir(holder))
        c.start()
        soon((c.mount().path / key).exists, True)


def linked_snapshot(t, c, mount):
    with t.claim("a snapshot has a large file under links that share no replica with its data"):
        data, top = os.urandom(200_000), mount.path / "linked"
        top.mkdir()
        (top / "file").write_bytes(data)
        for name in NAMES[:10]:
            os.link(top / "file", top / name)
        kvctl(c, "snapshot", "create", "linked")
        eq([name for name in NAMES[:10] if c.http("GET", f"/kv/linked/{name}?snapshot=linked").body != data], [])


with Claims() as t:
    need_fuse()
    with Cluster(12, PORT, store="memory", config=MIXED) as c:
        soon(lambda: {elastic.status(c, i)["format"] for i in c.nodes()}, {3})
        mounts = [c.mount(name, ["timeout=2"]) for name in "ab"]
        for mount in mounts:
            wait_feed(mount.path, 12)
        costs(t, c, *mounts)
        parents(t, c, mounts[1])
        linked_snapshot(t, c, mounts[0])
        two_dead(t, c, *mounts)
    turning_on(t)
    special_cases(t)
