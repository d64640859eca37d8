"""kvctl snapshot, and snapshots over HTTP: their contents, errors, schedule and space, and what they survive."""
import base64
import os
import random
import subprocess
import time

from clusters.clocks import ClockedCluster
from features import wire
from features.backups import MIB, files_of, paused_backup, tar_of
from clusters.disks import SmallDiskCluster
from clusters.elastic import join, refusal
from kvctl import kvctl, problems, run
from clusters.kvredis import RedisCluster
from kvtest import Claims, Cluster, eq, soon, wait_until
from ports import free_ports
from clusters.tokens import TokenCluster

BASE = free_ports()
rng = random.Random(1)
FILES = {"a/empty": b"", "a/tiny": b"x", "a/small": rng.randbytes(3000), "a/two-blocks": rng.randbytes(50_000),
         "a/zeros": bytes(1000), "a/large": rng.randbytes(3 * MIB + 1), "b/" + "k" * 200: b"long",
         **{f"many/{n:04}": rng.randbytes(40) for n in range(1100)}}


class OneClock(ClockedCluster):
    def __init__(self, **how):
        super().__init__(**how)
        self.clocks.set("all", -time.time() % 3600 + 60)  # no hour ends unless the test says so

    def clock_of(self, i):
        return "all"

    def pass_hours(self, n):
        self.clocks.set("all", self.clocks.off["all"] + n * 3600)


def store(c, files):
    kvctl(c, "restore", "--overwrite", "-", input=tar_of(*files.items()))


def contents(c, *options):
    return files_of(kvctl(c, "backup", "-", *options).stdout)


def names(c):
    return [s["name"] for s in run(c, "snapshot", "list")["snapshots"]]


def snapshot_keys(c):
    return c.http("GET", "/kv?prefix_base64=AHNuYXAv&limit=10000").json()["keys"]


def n_snapshot_keys(c):
    """Without those of deleted snapshots."""
    c.wait("snapshots")
    return len(snapshot_keys(c))


def check_held(c, low, high):
    c.wait("repaired", "snapshots")
    assert all(low <= node["snapshot_bytes"] < high for node in run(c, "status")["nodes"])


def change(c):
    store(c, {"a/small": b"new", "a/large": b"new", "a/extra": b"new", "many/0007": b"new"})
    for key in ("a/tiny", "a/two-blocks", "many/1050"):
        eq(c.http("DELETE", f"/kv/{key}").status, 204)


def reading(t, c):
    store(c, FILES)
    longest = "/kv/" + "z" * 4096
    eq(c.http("PUT", longest, b"z" * 100, {"Content-Type": "text/z"}).status, 201)
    eq(run(c, "snapshot", "create", "one")["keys"], len(FILES) + 1)
    eq(c.http("DELETE", longest).status, 204)
    run(c, "snapshot", "create", "part", "--prefix", "a/")
    change(c)
    with t.claim("GET and HEAD read a snapshot, also in ranges"):
        for key in list(FILES)[:8]:
            assert c.http("GET", f"/kv/{key}?snapshot=one", node=2).body == FILES[key], key
        response = c.http("GET", longest + "?snapshot=one")
        eq((response.body, response.headers["Content-Type"]), (b"z" * 100, "text/z"))
        eq(c.http("HEAD", "/kv/a/small?snapshot=part").headers["Content-Length"], "3000")
        eq(c.http("GET", "/kv/a/two-blocks?snapshot=one", None, {"Range": "bytes=32760-32779"}).body,
           FILES["a/two-blocks"][32760:32780])
        eq([c.http(method, path).status for method, path in (
            ("GET", "/kv/a/extra?snapshot=one"), ("GET", "/kv/many/0001?snapshot=part"), ("GET", "/kv?snapshot=no"),
            ("GET", "/kv/a/small?snapshot=../x"), ("GET", "/kv?snapshot="), ("DELETE", "/kv/a/small?snapshot=one"))],
           [404, 404, 404, 400, 400, 400])
    with t.claim("a listing of a snapshot has the keys' own names, in pages"):
        eq(c.http("GET", "/kv?snapshot=one&delimiter=/").json()["prefixes"], ["a/", "b/", "many/"])
        first = c.http("GET", "/kv?snapshot=one&prefix=many/").json()
        rest = c.http("GET", f"/kv?snapshot=one&prefix=many/&cursor={first['cursor']}").json()
        eq((first["next"], [e["key"] for e in first["keys"] + rest["keys"]]), ("many/0999", list(FILES)[7:]))
        eq([(s["name"], s["prefix"], s["keys"]) for s in c.http("GET", "/snapshots").json()["snapshots"]],
           [("one", "", len(FILES) + 1), ("part", "a/", 6)])
    with t.claim("backup saves a snapshot, and fails if that is deleted meanwhile"):
        assert contents(c, "--snapshot=part") == dict(list(FILES.items())[:6])
        assert "only keys" in refusal(c, "backup", "-", "--snapshot=part", "--prefix=b/")
        result = []
        with paused_backup(c, "a/", result, "--snapshot=part"):
            run(c, "snapshot", "delete", "part")
        eq(result[0], 1)


def restoring(t, c):
    changed = contents(c)
    with t.claim("restore shows its plan, and changes nothing if the answer is no"):
        master, terminal = os.openpty()
        os.write(master, b"n\n")
        plan = kvctl(c, "snapshot", "restore", "one", "--prefix=a/", stdin=terminal, stderr=terminal, code=1).stdout
        eq(plan.decode().split(), "To return a/ to the snapshot one, this will: bring back 2 keys a/tiny a/two-blocks "
                                  "replace 2 keys a/large a/small delete 1 key a/extra".split())
        eq(run(c, "snapshot", "restore", "one", "--dry-run")["applied"], False)
        assert contents(c) == changed
    with t.claim("restore makes the keys below a prefix what they were, and then finds nothing to do"):
        stored = c.metric(1, "kvnode_block_bytes_stored_total")
        run(c, "snapshot", "restore", "one", "--prefix=a/")
        assert c.metric(1, "kvnode_block_bytes_stored_total") - stored < MIB
        eq(c.http("GET", "/kv/many/0007").body, b"new")
        run(c, "snapshot", "restore", "one", "--prefix=many/")
        assert contents(c) == FILES
        eq(run(c, "snapshot", "restore", "one", "--dry-run"),
           {"unchanged": len(FILES), "created": 1, "replaced": 0, "deleted": 0, "applied": False})


def space_and_errors(t, c):
    with t.claim("a second snapshot of the same files stores no block"):
        run(c, "snapshot", "create", "two")
        stored = {i: c.metric(i, "kvnode_blocks_stored_total") for i in c.nodes()}
        run(c, "snapshot", "create", "three")
        # A node outside the quorum may still have been storing those of "two".
        eq(min(c.metric(i, "kvnode_blocks_stored_total") - stored[i] for i in c.nodes()), 0)
    with t.claim("status counts a snapshot at once, and shows the space of files that only snapshots have"):
        assert b"3 snapshots hold" in kvctl(c, "status").stdout
        check_held(c, 0, MIB)
        eq(c.http("DELETE", "/kv/a/large").status, 204)
        check_held(c, 3 * MIB, 5 * MIB)
    with t.claim("bad names and duplicates are refused, and leave nothing behind"):
        for name in ("", "a/b", "..", "-", "n" * 65, "caf\u00e9", "hourly-x"):
            assert "name" in refusal(c, "snapshot", "create", "--", name, code=2), name
        assert "already" in refusal(c, "snapshot", "create", "one")
        for command in ("delete", "restore"):
            assert "no snapshot 'four'" in refusal(c, "snapshot", command, "four")
        for words in (["hourly"], ["hourly=0"], ["daily=1", "daily=2"], ["off", "daily=1"], ["hourly=900", "daily=1"]):
            kvctl(c, "snapshot", "schedule", *words, code=2)
        eq(names(c), ["one", "two", "three"])
        eq(n_snapshot_keys(c), 3 * len(FILES) + 1)


def surviving(t, c):
    with t.claim("a snapshot outlives the one that it shares blocks with"):
        for name in ("one", "two"):
            run(c, "snapshot", "delete", name)
        eq(n_snapshot_keys(c), len(FILES))
    with t.claim("the scrub repairs a file that only a snapshot has, with another block corrupt on each node"):
        c.stop()
        for i in c.nodes():
            sample = FILES["a/large"][i * MIB - 1000:][:64]
            pack, = (path for path in (c.data_dir(i) / "values").rglob("*")
                     if path.is_file() and sample in path.read_bytes())
            pack.write_bytes(pack.read_bytes().replace(sample, bytes(64)))
        c.start()
        c.wait("scrub")
        for i in c.nodes():
            c.wait_logged(i, "healed")
    with t.claim("it outlives the loss of each disk in turn, and a change of the ring"):
        for i in c.nodes():
            c.replace_disk(i)
        run(c, "node", "add", *join(c, 4))
        c.kill9(2)
        assert contents(c, "--snapshot=three") == FILES
    with t.claim("a snapshot is made while a node is down"):
        run(c, "snapshot", "create", "four", "--prefix=a/")
        eq(c.http("GET", "/kv/a/small?snapshot=four").body, FILES["a/small"])


def erasing(t, c):
    def send(i, *message, **fields):
        response = c.http("POST", "/replica", wire.message(ring, *message, **fields), node=i)
        eq(response.status, 200)
        return response.body

    def has(i, key, value):
        return wire.checksum(value) in send(i, "READ", key)  # the response has the record, with the value's checksum

    with t.claim("a node that has erased a deleted snapshot does not store its keys again"):
        ring = c.fingerprint(1)
        store(c, {"key": b"first value"})
        for name in "deleted", "kept":
            run(c, "snapshot", "create", name)
        deleted, kept = (base64.b64decode(entry["key_base64"]) for entry in snapshot_keys(c))
        c.wait("repaired")
        assert all(has(i, deleted, b"first value") for i in c.nodes())
        run(c, "snapshot", "delete", "deleted")
        for i in c.nodes():
            wait_until(lambda i=i: not has(i, deleted, b"first value"), 60, f"node-{i} erases the key")
            for key in deleted, kept:
                send(i, "ACCEPT", key, "RESTORE", value=b"late copy", ahead_s=1)
            eq([has(i, key, b"late copy") for key in (deleted, kept)], [False, True])


def scheduling(t, c):
    def hourly():
        return [s["name"] for s in c.http("GET", "/snapshots", node=2).json()["snapshots"]
                if s["tier"] == "hourly" and s["state"] == "complete"]

    with t.claim("the nodes run the schedule, also without the first, and keep the last snapshots"):
        c.start()
        store(c, {"key": b"value"})
        eq(run(c, "snapshot", "schedule", "hourly=2")["schedule"], {"hourly": 2})
        first, = wait_until(hourly, 60, "the first snapshot is made")
        c.kill9(1)
        c.pass_hours(1)
        wait_until(lambda: len(hourly()) == 2, 60, "the second is made")
        c.pass_hours(1)
        wait_until(lambda: first not in hourly(), 60, "the first is deleted")
        eq([c.http("GET", f"/kv/key?snapshot={name}", node=2).body for name in hourly()], [b"value"] * 2)


def overdue(t, c):
    with t.claim("a node that holds neither the catalog nor a key of a snapshot counts it too"):
        c.start()
        run(c, "snapshot", "create", "empty")
        soon(lambda: [c.metric(i, "kvfs_snapshots") for i in c.nodes()], [1] * 3, 60)
    with t.claim("a snapshot that cannot be made shows as overdue"):
        store(c, {f"key-{n}": b"" for n in range(30)})
        run(c, "snapshot", "schedule", "hourly=2")
        soon(lambda: [c.metric(1, f"kvfs_{name}") for name in ("snapshots", "snapshot_overdue_seconds")], [2, 0], 60)
        c.kill9(3)
        c.pass_hours(3)
        wait_until(lambda: c.metric(1, "kvfs_snapshot_overdue_seconds") > 3600, 20, "the metric rises")
        assert "snapshot_overdue" in problems(c, code=3)


def full_disk(t, c):
    with t.claim("a snapshot that does not fit leaves nothing behind, and status names the others"):
        run(c, "snapshot", "create", "early")
        n = 0
        while c.http("PUT", f"/kv/{n}", rng.randbytes(60_000)).status == 201:
            n += 1
        assert "space" in refusal(c, "snapshot", "create", "late")
        eq(names(c), ["early"])
        eq(n_snapshot_keys(c), 0)
        problem, = run(c, "status", code=5)["problems"]
        assert "snapshots hold" in problem["cause"], problem
        run(c, "snapshot", "delete", "early")


def tokens(t, c):
    with t.claim("a token reads in a snapshot what it may read live, and changes no snapshot"):
        c.start()
        c.create("team", "--prefix=a/")
        store(c, {"a/f": b"ours", "b/f": b"theirs"})
        run(c, "snapshot", "create", "all")
        run(c, "snapshot", "create", "theirs", "--prefix=b/")
        eq([c.call("team", "GET", path).status for path in (
            "/kv/a/f?snapshot=all", "/kv?prefix=a/&snapshot=all", "/kv/b/f?snapshot=all", "/kv?snapshot=all")],
           [200, 200, 403, 403])
        eq([(s["name"], "keys" in s) for s in c.call("team", "GET", "/snapshots").json()["snapshots"]],
           [("all", False)])
        team = "--token-file", c.file("team")
        eq(run(c, *team, "snapshot", "list"), c.call("team", "GET", "/snapshots").json())
        eq(run(c, *team, "snapshot", "schedule"), c.call("team", "GET", "/snapshots").json())
        _, (name, _, *figures) = map(bytes.split, kvctl(c, *team, "snapshot", "list").stdout.splitlines())
        eq((name, figures), (b"all", [b"-", b"-"]))
        for command in (["create", "x"], ["delete", "all"], ["schedule", "daily=1"]):
            kvctl(c, "--token-file", c.file("team"), "snapshot", *command, code=4)
        store(c, {"a/f": b"mistake"})
        kvctl(c, "--token-file", c.file("team"), "snapshot", "restore", "all", "--prefix=a/")
        eq(c.call("team", "GET", "/kv/a/f").body, b"ours")
    with t.claim("a name whose file is beyond the prefix is as closed in a snapshot, and commands skip and name it"):
        eq(c.send("admin", "ACCEPT", b"b/home", value=b"theirs", links=wire.home(7, [1])).status, 200)
        eq(c.send("admin", "ACCEPT", b"a/link", links=wire.alias(7, b"b/home")).status, 200)
        run(c, "snapshot", "create", "linked")
        for query in "", "snapshot=linked":
            eq([c.call(who, "GET", f"/kv/a/link?{query}").status for who in ("team", "admin")], [403, 200])
            eq([[entry["size"] for entry in c.call(who, "GET", f"/kv?prefix=a/l&{query}").json()["keys"]]
                for who in ("team", "admin")], [[0], [6]])
        for options in [], ["--snapshot=linked"]:
            done = kvctl(c, *team, "backup", "-", "--prefix=a/", *options, code=4)
            eq((files_of(done.stdout), b"'a/link'" in done.stderr), ({"a/f": b"ours"}, True))
        for _ in "linked", "deleted":
            store(c, {"a/f": b"mistake"})
            assert b"a/link" in kvctl(c, *team, "snapshot", "restore", "linked", "--prefix=a/", code=5).stdout
            eq(c.call("team", "GET", "/kv/a/f").body, b"ours")
            c.call("admin", "DELETE", "/kv/a/link")
        eq(c.call("team", "GET", "/kv/a/link").status, 404)


def disputed_homes(t, c):
    with t.claim("the names of a linked file agree, although a write is under way to its home outside the prefix"):
        c.start()
        ids, homes, before = range(1, 41), {1: b"out/1", 2: b"out/2"}, int(time.time() * 1e6)
        for group, home in homes.items():
            for node in c.nodes():
                for n in ids:
                    name, alias = b"in/%02d-%d" % (n, group), wire.alias(group, home, n)
                    eq(c.send("admin", "ACCEPT", name, links=alias, to=node, counter=before).status, 200)
                eq(c.send("admin", "ACCEPT", home, value=b"old", links=wire.home(group, ids), to=node,
                          counter=before).status, 200)
        for group, home in homes.items():
            eq(c.send("admin", "ACCEPT", home, value=b"newer", links=wire.home(group, ids), to=group + 1).status, 200)
        run(c, "snapshot", "create", "in", "--prefix=in/")
        sizes = [entry["size"] for entry in c.call("admin", "GET", "/kv?snapshot=in").json()["keys"]]
        eq((len(sizes), len(set(sizes[::2])), len(set(sizes[1::2]))), (2 * len(ids), 1, 1))


def unknown_format(t, c):
    with t.claim("a gateway that has not heard from the nodes does not deny that there are snapshots"):
        with c.gateway() as gateway:
            gateway.wait_logged("listening")
            eq([gateway.http("GET", path).status for path in ("/snapshots", "/kv/key?snapshot=one")], [503, 503])


with Claims() as claims:
    with Cluster(base_port=BASE, fsync="never", config={"hash": "fnv1a-mix"}) as cluster:
        for part in reading, restoring, space_and_errors, surviving:
            part(claims, cluster)
    with Cluster(base_port=BASE, store="memory") as cluster:
        erasing(claims, cluster)
        cluster.stop()
        unknown_format(claims, cluster)
    with OneClock(base_port=BASE, store="memory") as cluster:
        scheduling(claims, cluster)
    with OneClock(base_port=BASE, store="memory", rf=1) as cluster:
        overdue(claims, cluster)
    with TokenCluster(n=1, rf=1, base_port=BASE, store="memory") as cluster:
        tokens(claims, cluster)
    with TokenCluster(base_port=BASE, store="memory") as cluster:
        disputed_homes(claims, cluster)
    with claims.claim("snapshots work with Redis"), RedisCluster(n=1, rf=1, base_port=BASE, fsync="never") as cluster:
        store(cluster, FILES)
        run(cluster, "snapshot", "create", "one")
        change(cluster)
        run(cluster, "snapshot", "restore", "one")
        assert contents(cluster) == FILES
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode == 0:
        with SmallDiskCluster(48, n=1, rf=1, base_port=BASE, fsync="never") as cluster:
            full_disk(claims, cluster)
