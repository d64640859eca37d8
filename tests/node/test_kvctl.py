"""kvctl's command line, status and upgrade."""
import contextlib
import datetime
import functools
import itertools
import json

from clusters.stand_ins import json_handler, serving
from kvctl import kvctl, run
from kvtest import Claims, Cluster, eq, soon
from ports import free_ports

BASE_PORT = free_ports()


def diagnosis(cluster):
    """Returns the exit code, the problems, and which nodes may stop."""
    done = kvctl(cluster, "status", "--json", code=None)
    status = json.loads(done.stdout)
    assert all(p["cause"] and p["next_step"] for p in status["problems"])
    problems = [f"{p.get('node', 'cluster')} {p['kind']}" for p in status["problems"]]
    return done.returncode, problems, [i for i, node in enumerate(status["nodes"], 1) if node["may_stop"]]


@contextlib.contextmanager
def replaying(cluster, documents):
    """Serves documents[i] in place of the stopped node i. A document may also be a function of the request's path."""
    def document_at(i, path):
        return documents[i](path) if callable(documents[i]) else documents[i]

    with contextlib.ExitStack() as stack:
        for i in cluster.nodes():
            stack.enter_context(serving(cluster.port(i), json_handler(functools.partial(document_at, i))))
        yield


def expiring(days):
    when = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days)
    return lambda s: s.update(certificate_expires=f"{when:%Y-%m-%dT%H:%M:%S}.000Z")


def with_copies(**fields):
    return lambda s: [node["copies"].update(fields) for node in s["nodes"][1:]]


def under_writes(text, groups, state="complete", behind=0):
    """Returns a document whose digests change: groups(n) gives those that are not 0 in response n."""
    numbers = itertools.count(1)

    def document(path):
        status, digests = json.loads(text), groups(next(numbers))
        status["repair"]["behind"] = behind
        for copies in (node["copies"] for node in status["nodes"] if "copies" in node):
            copies.update(state=state, difference="0", digest=f"{sum(digests.values()):x}")
            if "?" in path:
                copies["groups"] = [f"{digests.get(group, 0):x}" for group in range(64)]
        return status

    return document


# How node 1 differs from the others under steady writes, and the nodes that may then stop.
BUSY = [
    (lambda n: {n: n}, {"state": "unknown"}, [1, 2, 3]),  # each write arrives
    (lambda n: {n: n, 63: 256}, {}, [1]),  # one was missed, and no comparison has found it yet
    (lambda n: {0: n}, {}, [1, 2, 3]),  # one key changes all the time
    (lambda n: {0: n}, {"state": "unknown"}, [1]),
]

# A change to the status of node 1, the problem that it is, and the nodes that may then stop.
FAULTS = [
    (expiring(60), None, [1, 2, 3]),
    (expiring(10), "node-1 certificate", [1, 2, 3]),
    (lambda s: s.update(exposed=True), "node-1 exposed", [1, 2, 3]),
    (lambda s: s.update(version="9.9"), "cluster mixed_versions", [1, 2, 3]),
    (lambda s: s["nodes"][0].update(disk_room=1 << 20, disk_total=1 << 30), "node-1 low_space", [1, 2, 3]),
    (lambda s: s["repair"].update(damaged=2), "node-1 damaged", [1]),
    (lambda s: s["repair"].update(disk_full=True), None, [1]),
    (with_copies(state="unknown"), None, [1, 2, 3]),
    (with_copies(digest="1"), None, [1]),
    (with_copies(digest="1", state="unknown"), None, [1]),
    (lambda s: (with_copies(digest="1", state="missing")(s), s["repair"].update(missing=3)),
     "node-1 missing_copies", [1]),
    (lambda s: s["nodes"][1]["copies"].update(digest="1", state="failing"), "node-1 incomparable", [1, 2]),
    (with_copies(state="failing"), None, [1, 2, 3]),  # the digests have come to agree since
    (lambda s: [node.pop("copies") for node in s["nodes"][1:]], None, [1]),
    (lambda s: s["nodes"][0].update(recovering=True), "node-1 recovering", [1]),
    (lambda s: s["nodes"][0].update(alive=False), "node-1 unhealthy", [1]),
    (lambda s: s["nodes"][1].update(alive=False), "node-1 partition", [1, 2]),
    (lambda s: s.update(node="node-2"), "node-1 misconfigured", [1]),
    (lambda s: s["ring"].update(fingerprint="1"), "node-1 misconfigured", [1]),
    (lambda s: s.clear(), "node-1 misconfigured", [1]),
    (lambda s: s.update(version="0.10.0"), "node-1 down", [1]),
    (lambda s: s.update(status=401), "node-1 denied", [1]),
]

with Claims() as t, Cluster(base_port=BASE_PORT, store="memory") as c:
    with t.claim("help and version need no cluster"):
        assert b"restore FILE|-" in kvctl(None, "--help").stdout
        assert b"one instant" in kvctl(None, "backup", "--help").stdout
        for command in [], ["backup"], ["token", "create"]:
            eq(kvctl(None, "help", *command).stdout, kvctl(None, *command, "--help").stdout)
        eq(kvctl(None, "--version").stdout.decode().split(), ["kvctl", c.http("GET", "/health").json()["version"]])

    with t.claim("a wrong command line exits with 2 and names the mistake"):
        for args, message in [
            ([], "no command"), (["stauts"], "did you mean 'status'"), (["backup"], "needs FILE"),
            (["ls"], "use a mount, or HTTP: GET /kv?prefix="), (["up"], "command 'up'\n"), (["df"], "mean 'du'"),
            (["token"], "subcommand: create, list, revoke\n"), (["token", "x"], "subcommand: create, list, revoke\n"),
            (["status", "x"], "argument 'x'"), (["status", "--overwrite"], "unknown option --overwrite"),
            (["backup", "-", "--prefix"], "needs a value"), (["backup", "-", "--prefix=a", "--prefix=b"], "twice"),
            (["backup", "-", "--prefix", "p" * 4097], "4096"), (["\x1b[2J"], "'\\x1b[2J'"),
        ]:
            assert message in kvctl(c, *args, code=2).stderr.decode(), args
        assert b"missing.json" in kvctl(None, "--config", c.dir / "missing.json", "status", code=1).stderr

    with t.claim("a cluster.json with more nodes than a layout holds is refused"):
        (c.dir / "huge.json").write_text(json.dumps({"nodes": [{}] * 4097, "replication_factor": 3}))
        assert b"more than the 4096" in kvctl(None, "--config", c.dir / "huge.json", "status", code=1).stderr

    with t.claim("status finds no problem in a new cluster"):
        c.wait("repaired", "repair")
        eq(diagnosis(c), (0, [], [1, 2, 3]))
        eq([node["copies"]["state"] for i in c.nodes() for node in c.status(i)["nodes"] if "copies" in node],
           ["complete"] * 6)
    healthy = {i: c.http("GET", "/status", node=i).body for i in c.nodes()}

    with t.claim("with one node down, no other may stop"):
        c.kill9(1)
        soon(lambda: diagnosis(c), (5, ["node-1 down"], [1]))
        text = kvctl(c, "status", code=5).stdout.decode()
        eq([line.split()[2] for line in text.splitlines()[:4]], ["STATE", "down", "up", "up"])
        assert "Do not stop node-" in text and "Connection refused" in text, text

    with t.claim("without a quorum the exit code is 3"):
        c.kill9(2)
        eq(diagnosis(c), (3, ["cluster no_quorum", "node-1 down", "node-2 down"], []))
        c.kill9(3)
        assert b"not enough nodes for a quorum" in kvctl(c, "du", code=3).stderr

    documents = {i: json.loads(text) for i, text in healthy.items()}
    with replaying(c, documents):
        with t.claim("status diagnoses each fault that a node reports"):
            for change, problem, may_stop in FAULTS:
                documents[1] = json.loads(healthy[1])
                change(documents[1])
                eq(diagnosis(c), (5, [problem], may_stop) if problem else (0, [], may_stop))

        with t.claim("status tells writes under way from a missed one"):
            documents.update({i: under_writes(healthy[i], lambda n: {}) for i in (2, 3)})
            for row, (groups, how, may_stop) in enumerate(BUSY):
                documents[1] = under_writes(healthy[1], groups, **how)
                eq(diagnosis(c), (0, [], may_stop), f"row {row}")
        documents.update({i: json.loads(text) for i, text in healthy.items()})

        with t.claim("a task's error cannot control the terminal, and a node without tasks shows none"):
            documents[1] = json.loads(healthy[1])
            documents[1]["tasks"] = [{"name": "reap", "state": "failing", "step_s": 7, "last_error": "a\x1b[2J\nb"}, 5]
            del documents[2]["tasks"]
            text = kvctl(c, "status", "--tasks").stdout
            assert b"failing (7 s)" in text and b"a\\x1b[2J\\x0ab" in text and b"\x1b" not in text, text
            eq(run(c, "status")["nodes"][1]["tasks"], [])

        with t.claim("a refused token exits with 4, and is not called an outage"):
            documents.update({i: {"status": 401, "detail": "unknown token"} for i in c.nodes()})
            done = kvctl(c, "status", code=4)
            eq((done.stdout, done.stderr), (b"", b"kvctl: node-1: unknown token\n"))

    with t.claim("status reports an uneven ring, and its command evens it"), \
            Cluster(4, base_port=BASE_PORT + 4, store="memory") as four:
        for spoil in "hash=fnv1a", "virtual_nodes=1":
            if spoil != "hash=fnv1a":  # the default
                kvctl(four, "ring", "set", spoil, "replication_factor=2", "--yes")
            [problem] = run(four, "status", code=5)["problems"]
            eq(problem["kind"], "uneven_ring")
            command = problem["next_step"].split("'")[1]
            eq(four.http("GET", "/ring").json()["uneven"]["command"], command)
            kvctl(four, *command.split()[1:], "--yes")
            soon(lambda: diagnosis(four)[:2], (0, []))
        kvctl(four, "node", "set", "node-1,weight=3", "node-2,zone=a", "node-3,zone=a", "--yes")
        soon(lambda: diagnosis(four)[:2], (0, []))
