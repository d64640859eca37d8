"""test_disk.py - nodes whose disks are damaged, return errors, or lose power.

DISK_CUTS=20 cuts the power more often.
"""
import contextlib
import errno
import http.client
import itertools
import os
import random
import shutil
import subprocess
import threading
import time

from clusters.disks import BUILD, ShimCluster
from kvctl import run
from kvtest import Claims, Cluster, eq, flip_bit, meanwhile, wait_until

POWER = BUILD / "tests/test_power"
CUTS = int(os.environ.get("DISK_CUTS", "2"))
SEED = int(os.environ.get("KVTEST_SEED", 1))
LARGE = 300_000  # bytes of a value that is stored in a file of its own


def value_of(i, size=2000):
    return (b"%d;" % i * (size // 2))[:size]


# --- damage below the records -----------------------------------------------------------------------


def flip_tables(c, node):
    """Flips one bit per 2 KiB in the first half of each table. What is needed to open the table is at its end."""
    n = 0
    for path in c.data_dir(node).glob("db/*.sst"):
        offsets = range(1024, path.stat().st_size // 2, 2048)
        flip_bit(path, *offsets)
        n += len(offsets)
    return n


def damage_under_a_running_node(t):
    with Cluster() as c:
        keys = [f"key-{i}" for i in range(200)]
        for i, key in enumerate(keys):
            assert c.http("PUT", f"/kv/{key}", value_of(i)).status == 201
        c.wait_repaired(keys)
        eq(c.stop(2), [0])
        c.start(2)  # moves the contents of its log into tables
        eq(c.stop(2), [0])  # so that it will read them from the disk
        pid = 0
        with t.claim("a node that finds its store damaged while it runs replaces it, and no read returns wrong data"):
            assert flip_tables(c, 2) > 50
            rng, reads, pause = random.Random(SEED), [], threading.Event()

            def read(*_):
                i, node = rng.randrange(len(keys)), rng.choice([1, 2, 3])
                with contextlib.suppress(OSError, http.client.HTTPException):  # node-2 reopens its store
                    a = c.http("GET", f"/kv/{keys[i]}", node=node)
                    if a.status != 503:
                        eq((a.status, a.body), (200, value_of(i)), f"{keys[i]} from node-{node}")
                        reads.append(node)
                pause.wait(0.01)

            with meanwhile(1, read):
                begun = time.monotonic()
                c.start(2, wait=False)
                pid = c.pid(2)
                c.wait_logged(2, "store-set-aside")
                c.wait("started", nodes=[2])
                took = time.monotonic() - begun
                c.wait("started")
                wait_until(lambda: len(reads) > 10 and 2 in reads, 20, "values are read, from node-2 as well")
            print(f"# set aside, and healthy again, {took:.1f} s after its start; {len(reads)} reads", flush=True)
        with t.claim("the node replaces its store without a restart, and keeps the damaged one with the reason"):
            eq(c.procs[2].poll(), None)
            eq(c.pid(2), pid)
            log = c.last_log(2)
            assert log.index("listening") < log.index("starts anew without it") < log.index("store-set-aside"), log
            (aside,) = c.data_dir(2).glob("damaged-*")
            assert "Corruption" in (aside / "REASON").read_text()
            assert (aside / "db/CURRENT").exists()
        with t.claim("afterwards every node returns the right value of every key"):
            for i, key in enumerate(keys):
                for node in c.nodes():
                    a = c.http("GET", f"/kv/{key}", node=node)
                    eq((a.status, a.body), (200, value_of(i)), key)
        with t.claim("damaged again soon after, the node stops with a reason instead of keeping a second damaged store"):
            eq(c.stop(2), [0])
            for path in c.data_dir(2).glob("db/CURRENT"):
                path.write_text("nonsense\n")
            c.start(2, wait=False)
            eq(c.wait_exit(2), 1)
            assert "check this machine's memory" in c.log(2), c.log(2)[-500:]
            eq(len(list(c.data_dir(2).glob("damaged-*"))), 1)


def senseless_store(t):
    with Cluster() as c, t.claim("a store with impossible internal data is set aside at start"):
        c.stop(1)
        subprocess.run([BUILD / "tests/test_store_damage", "--spoil", c.dir, c.data_dir(1), "0"], check=True)
        c.start(1)
        assert "starts anew without it" in c.log(1)
        (aside,) = c.data_dir(1).glob("damaged-*")
        assert "floor" in (aside / "REASON").read_text()
        eq(c.http("PUT", "/kv/k", b"v").status, 201)


def damage_at_start(t):
    """Each start makes a table of the log. The fourth begins a compaction, whose failure stops all writes."""
    with Cluster() as c, t.claim("a store whose damage keeps the node from starting is set aside"):
        run(c, "ring", "set", "copy_rate=100M")  # from then on every start stores the layout
        for n_tables in range(4):
            for i in range(100):
                assert c.http("PUT", f"/kv/k{i}", value_of(i)).status in (200, 201)
            eq(c.stop(2), [0])
            if n_tables == 3:
                assert flip_tables(c, 2) > 50
            c.start(2, wait=n_tables < 3)
        wait_until(lambda: "store-set-aside" in c.log(2) or c.procs[2].poll(), 30, "node-2 notices the damage")
        c.wait("started", nodes=[2])
        eq(c.replica(2, "k7")[2], value_of(7))


def spent_option(t):
    """A node that was started with --accept-data-loss finds its store damaged later, while another node is down."""
    with Cluster() as c:
        for i in range(200):
            eq(c.http("PUT", f"/kv/k{i}", value_of(i)).status, 201)
        c.stop(2)
        eq(c.http("PUT", "/kv/late", b"only 1 and 3 have this").status, 201)
        c.restart(1)  # moves the contents of its log into tables
        c.stop(1, 3)
        c.start(2, wait=False)
        assert flip_tables(c, 1) > 50
        c.start(1, wait=False, extra=["--accept-data-loss"])
        with t.claim("--accept-data-loss holds for one start: a node that replaces its store later waits for the others"):
            wait_until(lambda: "recovery-waits" in c.log(1).rpartition("store-set-aside")[2], 30, "it says what it waits for")
            log = c.last_log(1)
            assert "needless-option option=--accept-data-loss" in log, log
            assert "node-3: Connection refused; this store was quarantined" in log, log
            c.start(3)
            eq(c.http("GET", "/kv/late").body, b"only 1 and 3 have this")


# --- calls that fail --------------------------------------------------------------------------------

FAULTS = [  # what fails, the fault, size of the value, does the node stop accepting writes
    ("syncing the log", f"sync .log {errno.EIO}", 100, True),
    ("writing to the log", f"write .log {errno.EIO}", 100, True),
    ("syncing a large value", f"sync values/ {errno.EIO}", LARGE, True),
    ("writing a large value", f"write values/ {errno.EIO}", LARGE, True),
    ("creating the file of a large value", f"create values/ {errno.EIO}", LARGE, False),
]


def one_fault(c, fault, size, ends):
    path = f"/kv/{fault.replace(' ', '-').replace('/', '')}"
    old, new = b"o" * size, b"n" * size
    eq(c.http("PUT", path, old).status, 201, "before")
    c.fault(1, fault + "\n")
    a = c.http("PUT", path, new)
    assert a.status >= 500, a
    certain = b"nothing was stored" in a.body
    a = c.http("GET", path)
    eq((a.status, a.body), (200, old), "while it fails")
    if ends:
        c.wait_health(1, 503)
    c.no_fault(1)
    if ends:
        a = c.http("PUT", path, new)
        assert a.status >= 500, ("a later sync that succeeds proves nothing", a)
        eq(c.http("GET", path).body, old, "afterwards")
    c.restart(1)
    a = c.http("GET", path)
    assert a.status == 200 and a.body in ([old] if certain else [old, new]), (certain, a)
    eq(c.http("GET", path).body, a.body, "and again")
    eq(c.http("PUT", path, new).status, 200, "after a restart")
    eq(c.http("GET", path).body, new)


def failing_calls(t):
    with ShimCluster(n=1, rf=1) as c:
        c.start()
        for name, fault, size, ends in FAULTS:
            with t.claim(f"if {name} fails, the client gets an error, and the old value stays"):
                one_fault(c, fault, size, ends)
        c.kill9()
        with t.claim("a node whose database cannot be read or written at start exits, and changes nothing in it"):
            for call in ("open", "create"):
                c.fault(1, f"{call} db/ {errno.EIO}\n")
                c.start(1, wait=False)
                eq(c.wait_exit(1), 1, call)
                assert "nothing was changed" in c.last_log(1)
                c.no_fault(1)
            eq(list(c.data_dir(1).glob("damaged*")), [])
            c.start(1)
            eq(c.http("GET", f"/kv/{FAULTS[0][1].replace(' ', '-')}").status, 200)
    with ShimCluster(n=3) as c:
        c.start()
        with t.claim("a node whose disk fails drops out of the quorum, and no request fails"):
            c.fault(3, f"sync .log {errno.EIO}\n")
            for i in range(10):
                a = c.http("PUT", f"/kv/k{i}", value_of(i), node=1 + i % 3)
                eq(a.status, 201)
                rows = {r["node"]: r["status"] for r in a.json()["replications"]}
                assert rows.get("node-3") != "ok", rows
            c.wait_health(3, 503)
            for i in range(10):
                eq(c.http("GET", f"/kv/k{i}", node=1 + i % 3).body, value_of(i))


# --- loss of power ----------------------------------------------------------------------------------


def numbered(n):
    return value_of(n, LARGE if n % 9 == 0 else 300)


def lose_power(c, us, seed):
    for i in c.nodes():
        shutil.rmtree(c.data_dir(i))
        subprocess.run([POWER, "--cut", c.trace_path(i), str(us), str((seed + i) % 4), str(seed * 10 + i),
                        c.data_dir(i)], check=True, env={**os.environ, "LD_PRELOAD": ""})


def check_writes(c, acks, us):
    """acks: for each writer, when it heard that a value was stored, and the value's number."""
    for w, slot in itertools.product(range(len(acks)), range(5)):
        n = max((n for at, n in acks[w] if at < us and n % 5 == slot), default=None)
        if n is None:
            continue
        a = wait_until(lambda key=f"w{w}-{slot}": (a := c.http("GET", f"/kv/{key}")).status != 503 and a, 30, "an answer")
        eq(a.status, 200, f"w{w}-{slot}: {n} was acknowledged")
        got = int(a.body.split(b";")[0])
        assert got >= n and got % 5 == slot, f"seed {SEED}: w{w}-{slot} is {got}, {n} was acknowledged"
        eq(a.body, numbered(got), "the whole value")


def power(t):
    rng, acks = random.Random(SEED), [[] for _ in range(3)]
    with ShimCluster(trace=True, n=3) as c:
        def write(w, n):
            if c.http("PUT", f"/kv/w{w}-{n % 5}", numbered(n), node=1 + n % 3).status in (200, 201):
                acks[w].append((time.monotonic_ns() // 1000, n))

        c.start()
        with t.claim("when all nodes lose power at the same moment, no acknowledged write is lost"):
            begun = time.monotonic_ns() // 1000
            with meanwhile(3, write):
                wait_until(lambda: sum(map(len, acks)) > 150, 60, "150 writes")
            ended = time.monotonic_ns() // 1000
            c.kill9()
            c.trace = False
            for k in range(CUTS):
                us = rng.randrange(begun + (ended - begun) // 4, ended)
                lose_power(c, us, SEED + k)
                c.start()
                check_writes(c, acks, us)
                c.kill9()
                assert not any(list(c.data_dir(i).glob("damaged*")) for i in c.nodes()), f"seed {SEED}"


def the_only_copy(t):
    """Other nodes cannot help, so an empty store would turn all that is still there into "not found"."""
    with Cluster(n=1, rf=1) as c:
        for i in range(300):
            eq(c.http("PUT", f"/kv/k{i}", value_of(i, 300)).status, 201)
        eq(c.stop(), [0])
        c.start()  # writes what was in the log to tables
        eq(c.stop(), [0])
        table = max(c.data_dir(1).glob("db/*.sst"), key=lambda path: path.stat().st_size)
        flip_bit(table, 10_000)
        c.start(wait=False)
        with t.claim("with one replica of each key, a damaged table costs only the keys in the damaged part"):
            c.wait_health(1, 503)
            got = [c.http("GET", f"/kv/k{i}").status for i in range(300)]
            eq(set(got), {200, 500})
            assert got.count(200) > 200, got.count(200)
            assert not list(c.data_dir(1).glob("damaged*"))
        eq(c.stop(), [0])
        (c.data_dir(1) / "db/CURRENT").unlink()
        c.start(wait=False)
        with t.claim("and a store that does not open is left where it is, with the reason"):
            eq(c.wait_exit(1), 1)
            assert "no other node has its data" in c.log(1), c.log(1)[-500:]
            assert not list(c.data_dir(1).glob("damaged*"))


def database_away(t):
    """The database of a node is missing at a start: it was moved away for a repair, or its disk is not mounted."""
    with Cluster() as c:
        eq(c.http("PUT", "/kv/large", value_of(1, LARGE)).status, 201)
        c.wait_repaired(["large"])
        c.stop()
        db = c.data_dir(1) / "db"
        db.rename(c.dir / "away")
        with t.claim("a node does not start without its database if values are there, and changes nothing"):
            for is_missing in (lambda: None, db.mkdir, lambda: db.symlink_to("/nowhere")):
                is_missing()
                c.start(1, wait=False)
                eq(c.wait_exit(1), 1)
                assert f"no database in {db}, but there are values" in c.last_log(1), c.log(1)[-500:]
                if db.is_dir():
                    db.rmdir()
            db.unlink()
            (c.dir / "away").rename(db)
            c.start()
            eq(c.http("GET", "/kv/large").body, value_of(1, LARGE))
            assert not list(c.data_dir(1).glob("damaged*"))


def directory_gone(t):
    """Somebody deletes or replaces the data directory of a running node, which goes on with the files that it has open."""
    with Cluster() as c:
        eq(c.http("PUT", "/kv/a", b"1").status, 201)
        c.wait_repaired(["a"])
        (c.data_dir(1) / "kvnode.lock").unlink()  # left over from a crash, somebody thought
        c.wipe(2)
        c.data_dir(3).rename(c.dir / "away")
        shutil.copytree(c.dir / "away", c.data_dir(3))
        with t.claim("a node whose data directory is gone stores nothing any more, and says so"):
            for i in (2, 3):
                c.wait_health(i, 503)
                assert f"data-directory-gone dir={c.data_dir(i)} " in c.log(i), c.log(i)[-500:]
            eq(c.http("GET", "/kv/a").body, b"1")
            eq(c.http("PUT", "/kv/a", b"2").status, 503)
            assert "gone" not in c.log(1), c.log(1)[-500:]
        with t.claim("if the directory is back at its next start, nothing is lost"):
            c.stop(3)
            shutil.rmtree(c.data_dir(3))
            (c.dir / "away").rename(c.data_dir(3))
            c.start(3, wait=False)
            c.wait("started", nodes=[1, 3])
            eq(c.http("PUT", "/kv/a", b"3").status, 200)


def all_damaged(t):
    """Nodes that replace their stores at the same time must not take themselves for a new cluster."""
    with Cluster() as c:
        eq(c.http("PUT", "/kv/k", b"v").status, 201)
        eq(c.stop(), [0, 0, 0])
        for i in c.nodes():
            (c.data_dir(i) / "db/CURRENT").write_text("nonsense\n")
        c.start(wait=False)
        with t.claim("if the stores of all nodes are damaged, the nodes wait, and no key is called \"not found\""):
            wait_until(lambda: all("recovery-waits" in c.log(i) for i in c.nodes()), 20, "all of them wait")
            eq([c.health(i).status for i in c.nodes()], [503] * 3)
            eq(c.http("GET", "/kv/k").status, 503)
        eq(c.stop(), [0, 0, 0])
        for i in c.nodes():
            (aside,) = c.data_dir(i).glob("damaged-*")
            shutil.rmtree(aside)
        with t.claim("once somebody has removed the damaged stores, the nodes begin anew"):
            c.start()
            eq(c.http("GET", "/kv/k").status, 404)


def another_boot(t):
    with Cluster(n=3, fsync="everysec") as c:
        mark = c.data_dir(2) / "in-use"
        for i in range(50):
            eq(c.http("PUT", f"/kv/k{i}", value_of(i)).status, 201)
        boot = mark.read_text()
        c.crash(2)
        with t.claim("with --fsync everysec, a kill -9 is not taken for a power loss"):
            assert "power-loss" not in c.log(2)
        c.kill9(2)
        mark.write_text("01234567-89ab-cdef-0123-456789abcdef\n")  # the id of another boot
        with t.claim("a node that starts after a reboot without a clean stop logs a power loss, and serves again"):
            c.start(2)
            assert "power-loss" in c.log(2)
            eq(mark.read_text(), boot)
            for i in range(50):
                eq(c.http("GET", f"/kv/k{i}", node=2).body, value_of(i))
        with t.claim("a clean stop removes the mark of a store in use"):
            eq(c.stop(2), [0])
            assert not mark.exists()


with Claims() as t:
    print(f"# seed {SEED}", flush=True)
    damage_under_a_running_node(t)
    senseless_store(t)
    damage_at_start(t)
    spent_option(t)
    failing_calls(t)
    the_only_copy(t)
    database_away(t)
    directory_gone(t)
    all_damaged(t)
    another_boot(t)
    power(t)
