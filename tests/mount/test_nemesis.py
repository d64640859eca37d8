"""test_nemesis.py - the fault run: clients work over HTTP, S3 and through mounts while nodes, mounts, networks, clocks and data
fail. What the clients saw must be linearizable, and in the end all replicas must agree.

    NEMESIS_SECONDS=3600   how long (default: 12)
    KVTEST_SEED=7          repeats the choices of clients and faults (not the timing)
    NEMESIS_FAULTS=a,b     only these faults, of: kill restart freeze mount unplug oneway partial clock fill wipe
                           flip revert; and beside one of those: change abort (of the ring)
    NEMESIS_NODES=5        how many nodes at first (default: 3 to 5, at random)
    NEMESIS_CLIENTS=3      how many client machines
    NEMESIS_DISTANCE_MS=0  how far one node is from all other machines, in each direction (default: 15)

Each node and each client machine has a network of its own, where that is possible. The files of a failed run are kept.
"""
import bisect
import collections
import contextlib
import json
import os
import pathlib
import pickle
import random
import subprocess
import sys
import threading
import time

LIB = pathlib.Path(__file__).resolve().parents[1] / "lib"
sys.path.insert(0, str(LIB))
from clusters.keys import keys_below
from workloads import bank
from faultrun import linked_files
from faultrun import moving_files
from faultrun.bystanders import Expirer, Uploader, WatchedWriter
from faultrun.clients import tokens_of
from clusters.clocks import ERA_US, LEAD_MAX_S
from kvtest import Claims, eq, soon, wait_until
from faultrun.large_files import FIRST_VERSION, OVERWRITTEN, RENAMED, SHARED, shared_size, version_bytes, version_of
from faultrun.linear import Op
from workloads.lockers import Lockers
from faultrun.lone_writer import LoneWriter
from clusters.machines import Wire, machines
from faultrun.nemesis import CHANGES, FAULTS, OF_MACHINES, Nemesis
from faultrun.photographer import BANK, Photographer
from features.quotas import by_prefix, set_quota
from faultrun.world import GATE, World

SECONDS = float(os.environ.get("NEMESIS_SECONDS", "12"))
SEED = int(os.environ.get("KVTEST_SEED", random.randrange(1 << 30)))
N_CLIENTS = int(os.environ.get("NEMESIS_CLIENTS", "3"))
DISTANCE_S = float(os.environ.get("NEMESIS_DISTANCE_MS", "15")) / 1000
JUDGE_LIMIT_S = 300 + SECONDS
CALLS_LIMIT_S = 60
SAME_LIMIT_S = 30
DATES_LIMIT_S = 200  # nodes pause ever longer between eras
COUNTER = "beside-counter"
LARGE_KEYS = {RENAMED, OVERWRITTEN, SHARED}


def start_module(name, *wrapper):
    return subprocess.Popen([*wrapper, sys.executable, "-m", name], env={**os.environ, "PYTHONPATH": str(LIB)},
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


class Judge:
    """Runs linear.py, which checks the histories, in a process of its own."""

    def __init__(self):
        self.proc = start_module("faultrun.linear", "nice", "-n", "5")
        self.lock = threading.Lock()
        self.n_asked, self.n_told, self.bad = 0, 0, []
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def ask(self, path):
        with self.lock:
            self.n_asked += 1
            self.proc.stdin.write(f"{path}\n")
            self.proc.stdin.flush()

    def read(self):
        for line in self.proc.stdout:
            told = json.loads(line)
            self.bad += told["bad"]
            self.n_told += 1

    def verdicts(self):
        wait_until(lambda: self.n_told == self.n_asked or self.proc.poll() is not None, JUDGE_LIMIT_S, "the judge is done")
        eq(self.n_told, self.n_asked, "histories judged")
        eq(self.bad, [], "histories that are not linearizable")

    def close(self):
        self.proc.stdin.close()
        self.proc.terminate()
        self.proc.wait()


def wanted_faults(apart):
    known = sorted({*FAULTS, *CHANGES})
    kinds = os.environ.get("NEMESIS_FAULTS", ",".join(known)).split(",")
    if not set(kinds) <= set(known) or set(kinds) <= set(CHANGES):
        sys.exit(f"NEMESIS_FAULTS: expected some of {', '.join(FAULTS)}, and optionally change and abort")
    return [k for k in kinds if apart or k not in OF_MACHINES]


class Clients:
    """Runs clients.py in a process of its own, and a bank's teller in each mount."""

    def __init__(self, world, judge):
        self.world, self.judge = world, judge
        self.tellers = bank.Tellers(BANK, world.dir / "committed")
        self.proc = start_module("faultrun.clients")
        self.errors, self.rounds, self.drained, self.summary = [], [], set(), None
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def start(self):
        w = self.world
        self.say(json.dumps({
            "folder": str(w.dir), "seed": SEED, "servers": self.servers(),
            "mounts": [{"name": m.path.name, "path": str(m.path), "net": w.net_of_mount(m)} for m in w.mounts],
        }))
        for m in w.mounts:
            self.tellers.hire(m.path)

    def servers(self):
        return [(self.world.host(i), self.world.port(i)) for i in self.world.procs]

    def use_servers(self):
        self.say(f"servers {json.dumps(self.servers())}")

    def say(self, line):
        self.proc.stdin.write(f"{line}\n")
        self.proc.stdin.flush()

    def read(self):
        for line in self.proc.stdout:
            told = json.loads(line)
            if "round" in told:
                self.rounds.append((told["round"], told["keys"]))
                self.judge.ask(told["round"])
            if "error" in told:
                self.errors.append(told["error"])
            if "drained" in told:
                self.drained.add(told["drained"])
            if "summary" in told:
                with open(told["summary"], "rb") as f:
                    self.summary = pickle.load(f)

    def shut(self, mount):
        self.drained.discard(mount)
        self.say(f"shut {mount}")

    def drain(self, mount):
        self.say(f"drain {mount}")
        wait_until(lambda: mount in self.drained, CALLS_LIMIT_S, f"calls through {mount} have ended with its process")
        self.tellers.dismiss(self.world.dir / mount)

    def open(self, mount):
        self.say(f"open {mount}")
        self.tellers.hire(self.world.dir / mount)

    def stop(self):
        self.say("stop")
        eq(self.proc.wait(CALLS_LIMIT_S), 0, "the clients' exit code")
        self.reader.join()
        for m in self.world.mounts:
            self.tellers.dismiss(m.path)

    def close(self):
        self.tellers.close()
        self.proc.kill()
        self.proc.wait()


class Run:
    def __init__(self, world, clients, writer, judge, rng, kinds):
        self.world, self.clients, self.writer, self.judge = world, clients, writer, judge
        self.events = open(world.dir / "events.txt", "w", encoding="utf-8")
        self.nemesis = Nemesis(world, clients, rng, kinds, self.events, brief=SECONDS < 60)
        self.counts, self.later, self.successes = collections.Counter(), {}, []

    def go(self):
        for key in LARGE_KEYS:
            value = bytes(shared_size(N_CLIENTS)) if key == SHARED else version_bytes(FIRST_VERSION, 100_000)
            eq(self.world.http("PUT", f"/kv/{key}", value).status, 201)
        for workload in moving_files, linked_files:
            for name, value in {"": b"", **workload.FILES}.items():
                eq(self.world.http("PUT", f"/kv/{workload.FOLDER}{name}", value).status, 201)
        bank.create(self.world.dir / "bank")
        eq(self.world.http("PUT", f"/kv/{BANK}", (self.world.dir / "bank").read_bytes()).status, 201)
        self.clients.start()
        self.photographer = Photographer(self.world, self.clients.tellers)
        self.expirer, self.uploader = Expirer(self.world, SEED), Uploader(self.world, SEED)
        end = time.monotonic() + SECONDS
        try:
            while time.monotonic() < end and not self.judge.bad and not self.clients.errors:
                self.nemesis.once()
            self.nemesis.operator.poll(wait=True)
            if not self.nemesis.sparing.n_stopped:
                self.nemesis.wait_whole()
                self.nemesis.spare(wait=True)
            wait_until(lambda: self.photographer.kept and self.clients.tellers.committed(), 4 * CALLS_LIMIT_S,
                       "a snapshot is taken, and a transfer committed")
            wait_until(lambda: self.expirer.kept and self.expirer.expiring and self.uploader.objects, CALLS_LIMIT_S,
                       "keys get an expiry, and an object is uploaded")
            wait_until(self.writer.has_worked, CALLS_LIMIT_S, "the write-behind mount defers, syncs, and is killed")
        finally:
            for client in self.photographer, self.expirer, self.uploader, self.writer:
                client.stopping.set()
            self.clients.stop()
            self.counts, self.later, self.successes = (
                self.clients.summary[x] for x in ("counts", "later", "successes"))
        eq(self.clients.errors, [], "errors of the clients")
        self.nemesis.wait_whole()

    def outcomes(self):
        outs = collections.Counter()
        for (who, _, out), n in self.counts.items():
            outs[f"{who} {out}"] += n
        return dict(sorted(outs.items()))


def read_key(world, key, node, parse=tokens_of):
    """Reads a key through a node, as soon as that is possible. Returns it as an operation for the key's history."""
    op = Op("get", start=time.monotonic(), who=f"node-{node}")
    a = wait_until(lambda: (a := world.http("GET", f"/kv/{key}", node=node)).status != 503 and a, 20, f"a last read of {key}")
    assert a.status in (200, 404), f"{key}: {a}"
    op.end, op.out, op.value = time.monotonic(), "ok", parse(a.body) if a.status == 200 else None
    return op


def read_links(world, key):
    a = wait_until(lambda: (a := world.http("GET", f"/kv/{key}", node=GATE)).status != 503 and a, 20, f"a read of {key}")
    eq(a.status, 200)
    return a.body, int(a.headers.get("Kvfs-Links", 1))


def read_all(run, rng):
    """Reads every key once more through some node, and has all histories judged again with all later reads. Returns the
    keys that exist."""
    there = set()
    for path, keys in run.clients.rounds:
        with open(path, "rb") as f:
            histories = pickle.load(f)
        for key in keys:
            op = read_key(run.world, key, rng.choice(list(run.world.nodes())))
            histories[key] += run.later.get(key, []) + [op]
            if op.value is not None:
                there.add(key)
        with open(path, "wb") as f:
            pickle.dump(histories, f)
        run.judge.ask(path)
    return there


def check_versions(run):
    """Has the histories of the replaced large files checked, from their first version to a last read."""
    first = Op("put", FIRST_VERSION)
    first.out, first.end = "ok", first.start
    histories = {key: [first, *ops, read_key(run.world, key, GATE, lambda data: (version_of(data),))]
                 for key, ops in run.clients.summary["versions"].items()}
    path = run.world.dir / "versions"
    path.write_bytes(pickle.dumps(histories))
    run.judge.ask(path)
    run.judge.verdicts()


def check_slots(run):
    data = read_key(run.world, SHARED, GATE, bytearray).value
    for slot in run.clients.summary["slots"]:
        slot.check(data[slot.offset:slot.offset + slot.width])
        data[slot.offset:slot.offset + slot.width] = bytes(slot.width)
    assert data == bytes(shared_size(N_CLIENTS)), "bytes that nobody wrote have changed"


def copies_of(world, key):
    """Each replica's own copy of the key."""
    found = []
    for node in json.loads(world.http("GET", f"/replicas/{key}", node=world.nodes()[0]).body)["replicas"]:
        found.append(world.replica(int(node["id"].removeprefix("node-")), key))
    return found


def all_the_same(world, keys, there):
    """Waits until all replicas of each key hold the same. there: the keys that must exist."""
    seen = {}

    def same(key):
        seen[key] = copies = copies_of(world, key)
        return copies.count(copies[0]) == len(copies) and copies[0][0] == (200 if key in there else 404)

    for key in keys:
        try:
            wait_until(lambda key=key: same(key), SAME_LIMIT_S, "the same")
        except AssertionError:
            raise AssertionError(f"{key}: {[(s, v, len(b)) for s, v, b in seen[key]]}") from None


def check_quotas(run):
    """Where files have holes or links, which a listing does not show, bytes are compared with a fresh count."""
    world = run.world

    def differences():
        keys = keys_below(world, node=GATE)
        uploads = run.uploader.unfinished()
        want = {prefix: (world.http("GET", f"/usage?prefix={prefix}", node=GATE).json().get("bytes"),
                         sum(key.startswith(prefix) for key in keys + uploads))
                for prefix in ("", linked_files.FOLDER)}
        counted = [by_prefix(world.http("GET", "/quotas", node=i).json().get("quotas", [])) for i in world.nodes()]
        moved = world.http("GET", f"/kv?prefix={moving_files.FOLDER}", node=GATE).json()["keys"]
        want[moving_files.FOLDER] = sum(entry["size"] for entry in moved), len(moved)
        return [(got, want) for got in counted if got != want]

    soon(differences, [], CALLS_LIMIT_S)


def check_dates_return(world):
    def is_current():
        etag = world.http("PUT", "/kv/beside-date", b"", node=GATE).headers["ETag"]
        return etag and abs(int(etag[1:17], 16) % ERA_US / 1e6 - time.time()) < LEAD_MAX_S

    wait_until(is_current, DATES_LIMIT_S, "a version has the present time")


def served_with_one_away(run):
    """Returns how many operations succeeded during each fault that took exactly one node away. Only the second half of a
    fault counts, since it takes a moment to come into effect."""
    served, successes = [], sorted(run.successes)
    for began, healed, faults, lost in run.nemesis.spans:
        away = faults[0].parts - {"net"}
        if len(faults) > 1 or len(away) != 1 or not min(away).startswith("node-"):
            continue
        if lost is not None and run.world.name(lost) not in away:
            continue  # then two nodes are away
        served.append(bisect.bisect(successes, healed) - bisect.bisect(successes, (began + healed) / 2))
    return served


with Claims() as t, contextlib.ExitStack() as stack:
    rng = random.Random(SEED)
    n = int(os.environ.get("NEMESIS_NODES", rng.choice((3, 3, 4, 5))))
    net, why_not = machines(World.machine_names(n, N_CLIENTS), {f"node-{n}": Wire(DISTANCE_S)} if DISTANCE_S else {})
    kinds = wanted_faults(net.apart)
    print(f"# seed {SEED}: {n} nodes; {' '.join(kinds)}" + (f"; on one machine: {why_not}" if why_not else ""), flush=True)
    judge = Judge()
    stack.callback(judge.close)
    world = stack.enter_context(World(net, n, N_CLIENTS))
    set_quota(world, "/", moving_files.FOLDER, linked_files.FOLDER, "--bytes=1T")
    clients = Clients(world, judge)
    stack.callback(clients.close)
    writer = stack.enter_context(contextlib.closing(LoneWriter(world, SEED)))
    run = Run(world, clients, writer, judge, rng, kinds)
    eq(world.http("PUT", f"/kv/{COUNTER}", b"0").status, 201)
    lockers = Lockers([m.path / COUNTER for m in world.mounts])
    stack.callback(lockers.close)
    watched = stack.enter_context(contextlib.closing(WatchedWriter(world, SEED)))

    with t.claim("the clients go on working during all faults, and see no impossible answer"):
        run.go()
        world.wait_alive()
    with t.claim("kvctl watch has reported each key's last change, or a gap"):
        watched.check()
    print(f"# watched keys: {dict(watched.counts)}", flush=True)
    with t.claim("no increment under a lock is lost"):
        n_increments = len(lockers.values())
        wait_until(lambda: len(lockers.values()) > n_increments, CALLS_LIMIT_S, "locks are granted after the faults")
        lockers.stop()
        print(f"# {n_increments} increments under a lock", flush=True)
        eq(lockers.violations(), [], "values that two lock holders stored")
        assert read_key(world, COUNTER, GATE, int).value >= max(lockers.values())
    patient = world.mount("auditor", ["timeout=60"]).path
    with t.claim("the bank has every committed transfer, and the right total"):
        bank.audit(patient / BANK, clients.tellers.committed())
    with t.claim("each snapshot has a whole bank, and each renamed file under one name"):
        run.photographer.stop()
        print(f"# {len(clients.tellers.committed())} transfers; snapshots: {dict(run.photographer.counts)}", flush=True)
        run.photographer.check_kept(patient)
    with t.claim("each life of the write-behind mount has left a prefix of its changes, with all before its last barrier"):
        writer.check(patient, [name for name, (prefix, _) in run.photographer.kept.items() if not prefix])
    print(f"# write-behind: {dict(sorted(writer.counts.items()))}", flush=True)
    with t.claim("the mounts store or drop all queued data"):
        for m in world.mounts:
            soon(lambda: m.status()["files"]["dirty"], [], CALLS_LIMIT_S)
    with t.claim("each key's history is linearizable"):
        judge.verdicts()
    served = served_with_one_away(run)
    print(f"# {sum(run.counts.values())} operations on {sum(len(keys) for _, keys in run.clients.rounds)} keys: {run.outcomes()}", flush=True)
    print(f"# errors of mounts: {dict(sorted(clients.summary['errnos'].items()))}", flush=True)
    print(f"# faults: {dict(run.nemesis.counts)}; served with one node away: {served}; "
          f"whole again after {[round(s, 1) for s in run.nemesis.recoveries]} s", flush=True)
    print(f"# changes of the ring: {dict(sorted(run.nemesis.operator.counts.items()))}", flush=True)
    with t.claim("every key could be read without each node that kvctl status allowed to stop"):
        print(f"# stopped: {run.nemesis.sparing.n_stopped}; none allowed: {run.nemesis.sparing.n_refused}", flush=True)
        assert run.nemesis.sparing.n_stopped
    with t.claim("faults happened, and every kind of client had successful operations"):
        eq({who for who, _, out in run.counts if out == "ok"}, {who for who, _, _ in run.counts})
        assert run.successes and run.nemesis.counts
    if len(served) >= 3:  # a single fault may be over before any operation is
        with t.claim("clients are served while one node is away"):
            assert any(served), served
    with t.claim("unused blocks are collected"):
        wait_until(lambda: any(world.metric(i, "kvnode_blocks_collected_total") for i in world.nodes()), CALLS_LIMIT_S,
                   "a node has collected blocks")
    with t.claim("the versions that readers saw of large files are linearizable"):
        check_versions(run)
    with t.claim("the file that all mounts patched has every acknowledged write"):
        check_slots(run)
    with t.claim("a last read of every key fits its history: nothing is lost, and deleted keys stay deleted"):
        there = read_all(run, rng) | LARGE_KEYS
        judge.verdicts()
    with t.claim("every replica of every key, asked one by one, holds the same bytes and version"):
        all_the_same(world, [key for _, keys in clients.rounds for key in keys] + sorted(LARGE_KEYS), there)
    with t.claim("each file that all mounts renamed has exactly one name, and each rename had one winner"):
        folder, *files = (key for key in keys_below(world, node=GATE) if key.startswith(moving_files.FOLDER))
        there |= {folder, *files}
        moving_files.check(clients.summary["moved"],
                           {key.removeprefix(folder): read_key(world, key, GATE, bytes).value for key in files})
    with t.claim("the files that all mounts linked and unlinked have the names and link counts that they should"):
        folder, *files = (key for key in keys_below(world, node=GATE) if key.startswith(linked_files.FOLDER))
        there |= {folder, *files}
        found = {key.removeprefix(folder): read_links(world, key) for key in files}
        print(f"# {collections.Counter(event for event, _ in clients.summary['linked'])}", flush=True)
        linked_files.check(clients.summary["linked"], found)
        linked_files.check_checker(clients.summary["linked"], found)
    with t.claim("a listing contains exactly the keys that exist"):
        names = [k for k in keys_below(world, node=rng.choice(list(world.nodes()))) if not k.startswith("beside-")]
        eq(sorted(names), sorted(there))
    for name in world.clocks.off:
        world.clocks.set(name, 0)
    if run.nemesis.counts["clock"]:
        with t.claim("once the clocks are right again, writes are dated in the present"):
            check_dates_return(world)
    with t.claim("keys expire, but none early, and none that had lost its expiry"):
        run.expirer.check()
    with t.claim("each S3 upload is whole with its ETag, or absent if it did not succeed"):
        run.uploader.check()
    print(f"# keys with a ttl: {dict(run.expirer.counts)}; uploads: {dict(run.uploader.counts)}", flush=True)
    with t.claim("the counters of quotas equal a full listing"):
        check_quotas(run)
    with t.claim("all processes end with exit code 0"):
        eq([m.stop() for m in world.mounts], [0] * len(world.mounts), "mounts")
        eq(world.stop(), [0] * (len(world.nodes()) + 1), "nodes and the gateway")
    world.keep = world.keep_always or t.failed > 0
