"""clients.py - the clients of a fault run: they use keys over HTTP and through mounts, and record what they saw.

Every few seconds a new round begins, with new keys, so that each history stays short. Keys of earlier rounds are only
read. A few large files (large_files.py) are used throughout.

It is a program of its own, because a process that has files of a mount open must not fork: the child closes them before
it executes another program, which stores them half written. The first line on stdin is the configuration, in JSON. Then
come commands:
    shut NAME     no operation begins through that mount from now on
    drain NAME    answered when none is under way any more
    open NAME     operations may begin again
    servers JSON  replaces the addresses of nodes and gateways
    stop          all clients end
Output is a line of JSON each: {"round": path, "keys": [...]} when a round has ended, {"drained": name}, {"error": ...},
and at the end {"summary": path}.
"""
import collections
import contextlib
import errno
import http.client
import json
import os
import pathlib
import pickle
import random
import socket
import struct
import sys
import threading
import time

from faultrun import large_files
from faultrun import linked_files
from faultrun import moving_files
from kvtest import connect, request
from faultrun.linear import NEVER, Op
from clusters.machines import enter_net

# Uses of keys, and how often each is used. A lost write to a busy key may be overwritten before anybody notices; a log is
# only appended to, so there it shows.
USES = {"busy": 4, "log": 3, "quiet": 1}
KEYS = ["busy", "busy", "busy", "log", "log", "quiet", "quiet"]  # of a round
OPS_PER_ROUND = 1200
ROUND_LIMIT_S = 5
CALL_LIMIT_S = 7  # a bit more than the product's own
LARGE = (100_000, 100_000, 3 << 20)  # sizes of values that replicas store as blocks
P_LARGE = float(os.environ.get("NEMESIS_LARGE", "0.02"))  # the share of such values
P_SLOW = 0.05  # the share of files that stay open for a while
WRITEBACK_S = 0.5  # a mount stores nothing in the background that is younger
P_OLD = 0.04  # the share of operations that read a key of an earlier round
PAUSE_S = float(os.environ.get("NEMESIS_PAUSE_MS", "0")) / 1000  # of each client between two operations, on average

KINDS = {"get": 38, "put": 12, "append": 22, "create": 8, "match": 12, "delete": 8}
LOG_KINDS = {"get": 60, "append": 40}
FILE_KINDS = {"get": 38, "put": 14, "append": 22, "create": 8, "replace": 8, "delete": 8}


# --- values ---------------------------------------------------------------------------------------


def token_bytes(token, size):
    """The bytes that stand for a token. Their beginning determines the rest."""
    filler = (token.encode() + b".") * (size // (len(token) + 1) + 1)
    return b"%s:%d:%s;" % (token.encode(), size, filler[:size])


def tokens_of(data):
    """Splits a value into its tokens. Raises ValueError if nobody can have written it."""
    tokens, at = [], 0
    while at < len(data):
        colon = data.index(b":", at)
        second = data.index(b":", colon + 1)
        token, size = data[at:colon].decode(), int(data[colon + 1:second])
        want = token_bytes(token, size)
        if data[at:at + len(want)] != want:
            wrong = next((i for i, (a, b) in enumerate(zip(data[at:], want)) if a != b), len(data) - at)
            raise ValueError(f"token {token} at {at} of {len(data)}: byte {wrong} of {len(want)} is wrong or missing: "
                             f"{bytes(data[at + wrong:at + wrong + 20])}")
        tokens.append(token)
        at += len(want)
    return tuple(tokens)


# --- rounds ---------------------------------------------------------------------------------------


class Round:
    def __init__(self, number):
        self.number, self.began = number, time.monotonic()
        self.ops = {f"r{number}-{use}{k}": [] for k, use in enumerate(KEYS)}
        self.weights = [USES[use] for use in KEYS]
        self.users, self.n_ops, self.over = 0, 0, False


def is_log(key):
    return "-log" in key


class Book:
    """The histories: of the present round in memory, of earlier ones on disk. tell(): reports to the parent process."""

    def __init__(self, folder, tell):
        self.folder, self.tell = folder, tell
        self.lock = threading.Lock()
        self.now = Round(0)
        self.waiting = []  # rounds that are over, but have operations under way
        self.closed = []  # (path, keys)
        self.later = collections.defaultdict(list)  # key: reads after its round was closed
        self.counts = collections.Counter()  # (who, kind, out)
        self.errnos = collections.Counter()  # of the calls that mounts failed
        self.successes = []  # when each operation with a certain outcome ended

    def begin(self):
        """Returns the round for an operation. Call end() after the operation."""
        with self.lock:
            r = self.now
            if r.n_ops >= OPS_PER_ROUND or time.monotonic() - r.began > ROUND_LIMIT_S:
                r.over = True
                self.waiting.append(r)
                self.now = r = Round(r.number + 1)
            r.users += 1
            r.n_ops += 1
            return r

    def end(self, r):
        with self.lock:
            r.users -= 1
            done = [w for w in self.waiting if w.users == 0]
            self.waiting = [w for w in self.waiting if w.users > 0]
        for w in done:
            self.close_round(w)

    def close_round(self, r):
        path = self.folder / f"round-{r.number:05}"
        with open(path, "wb") as f:
            pickle.dump(r.ops, f)
        with self.lock:
            self.closed.append((path, list(r.ops)))
        self.tell(round=str(path), keys=list(r.ops))

    def finish(self):
        """Call this when all clients have ended."""
        for r in [*self.waiting, self.now]:
            self.close_round(r)
        self.waiting = []

    def old_key(self, rng):
        with self.lock:
            return rng.choice(rng.choice(self.closed)[1]) if self.closed else None

    def count(self, who, op):
        now = time.monotonic()
        with self.lock:
            self.counts[who, op.kind, op.out] += 1
            if op.out in ("ok", "failed"):
                self.successes.append(now)


class Gate:
    """Admits operations to a mount, which may be killed at any time but unmounted only while none is under way.

    Each key has one operation at a time, because programs on one machine see each other's unclosed files. They
    also see the data that a failed close has queued, so the mount does not use that key again.
    """

    def __init__(self, path):
        self.path = path
        self.lock = threading.Condition()
        self.is_open, self.n_shut = True, 0
        self.keys, self.retired = set(), set()

    def enter(self, key):
        """Returns False if the mount is shut or the key is in use or retired."""
        with self.lock:
            if not self.is_open or key in self.keys or key in self.retired:
                return False
            self.keys.add(key)
            return True

    def leave(self, key):
        with self.lock:
            self.keys.discard(key)
            self.lock.notify_all()

    def retire(self, key):
        with self.lock:
            self.retired.add(key)

    def shut(self):
        with self.lock:
            self.is_open = False
            self.n_shut += 1

    def drain(self):
        with self.lock:
            self.lock.wait_for(lambda: not self.keys)

    def open(self):
        with self.lock:
            self.is_open = True


# --- clients --------------------------------------------------------------------------------------


class Client(threading.Thread):
    """Works until told to stop, or until it gets an impossible answer. net: the network of its machine, or None."""

    kinds = KINDS

    def __init__(self, book, name, net, seed, stop):
        super().__init__(name=name)
        self.book, self.net, self.stopped = book, net, stop
        self.rng = random.Random(f"{seed} {name}")
        self.serial = 0

    def run(self):
        try:
            enter_net(self.net)
            while not self.stopped.is_set():
                if self.rng.random() < P_OLD:
                    self.read_old()
                else:
                    self.work()
                if PAUSE_S > 0:
                    self.stopped.wait(self.rng.expovariate(1 / PAUSE_S))
        except BaseException as e:
            self.book.tell(error=f"{self.name} at {time.monotonic():.6f}: {e!r}")
        finally:
            self.tidy_up()

    def tidy_up(self):
        pass

    def op(self, kind, token=None, old=None):
        return Op(kind, token, old, time.monotonic(), self.name)

    def ended(self, op, out, value=None):
        """Records the outcome, now that it is certain."""
        op.value, op.out, op.end = value, out, time.monotonic()

    def new_token(self, kind):
        self.serial += 1
        return f"{kind[0]}{self.name}.{self.serial}"

    def new_value(self, op, any_size):
        rng = self.rng
        large = LARGE if any_size else LARGE[:2]
        return token_bytes(op.token, rng.choice(large) if rng.random() < P_LARGE else rng.choice((0, 0, 0, 5, 300)))

    def work(self):
        r = self.book.begin()
        try:
            key = self.rng.choices(list(r.ops), r.weights)[0]
            kinds = LOG_KINDS if is_log(key) else self.kinds
            kind = self.rng.choices(list(kinds), kinds.values())[0]
            self.once(r.ops[key], key, kind)
        finally:
            self.book.end(r)

    def read_old(self):
        key = self.book.old_key(self.rng)
        if key is not None:
            self.once(self.book.later[key], key, "get")


class HttpClient(Client):
    def __init__(self, servers, *args):
        super().__init__(*args)
        self.servers = servers  # (host, port) of each
        self.conns, self.tags = {}, {}

    def tidy_up(self):
        for conn in self.conns.values():
            conn.close()

    def call(self, op, server, method, path, body=None, headers=None):
        """Returns the answer, or None if none came. op.out then says whether the request may have been sent."""
        try:
            conn = self.conns.pop(server, None)
            if conn is None:
                op.out = "none"  # until something can have been sent
                conn = connect(server[1], CALL_LIMIT_S, server[0])
                # Closing drops what was not sent yet: when a cut link is back, the run may have ended.
                conn.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                op.out = "unknown"
            a = request(0, method, path, body, headers, conn=conn)
            self.conns[server] = conn
            return a
        except (OSError, http.client.HTTPException):
            if conn is not None:
                conn.close()
            return None

    def once(self, history, key, kind):
        server = self.rng.choice(self.servers.copy())
        tag, old = self.tags.get(key, (None, None))
        if kind == "match" and tag is None:
            kind = "get"
        op = self.op(kind, None if kind in ("get", "delete") else self.new_token(kind), old if kind == "match" else None)
        history.append(op)
        body = None if op.token is None else self.new_value(op, not is_log(key))
        method, query, headers = {
            "get": ("GET", "", None),
            "put": ("PUT", "", None),
            "append": ("POST", "?append", None),
            "create": ("PUT", "", {"If-None-Match": "*"}),
            "match": ("PUT", "", {"If-Match": tag}),
            "delete": ("DELETE", "", None),
        }[kind]
        a = self.call(op, server, method, f"/kv/{key}{query}", body, headers)
        if a is not None:
            self.note(op, key, a)
        self.book.count("http", op)
        if a is None:
            self.stopped.wait(0.05)

    def note(self, op, key, a):
        if a.status == 503:
            op.out = "none" if a.json()["detail"].startswith("nothing was stored") else "unknown"
        elif op.kind == "get":
            if a.status not in (200, 404):
                raise AssertionError(f"{op}: {a}")
            self.ended(op, "ok", tokens_of(a.body) if a.status == 200 else None)
            if a.status == 200:
                self.tags = dict(list(self.tags.items())[-len(KEYS):])
                self.tags[key] = (a.headers["ETag"], op.value)
        elif a.status == 412 or (op.kind == "delete" and a.status == 404):
            if op.kind not in ("create", "match", "delete"):
                raise AssertionError(f"{op}: {a}")
            self.ended(op, "failed")
        elif a.status in (200, 201, 204):
            self.ended(op, "ok")
        else:
            raise AssertionError(f"{op}: {a}")


# Errors that a mount may return during faults. They say nothing about the key.
TROUBLE = (errno.EHOSTDOWN, errno.ENOTCONN, errno.ECONNABORTED, errno.ESTALE, errno.EINTR)


class FileClient(Client):
    """Reads and writes whole files. A write takes effect by write-back or at close; after a failed close, at any later
    time or never. O_EXCL takes effect in open(): it leaves an empty file, and appending to that is a second operation."""

    kinds = FILE_KINDS
    counted_as = "file"

    def __init__(self, gate, *args):
        super().__init__(*args)
        self.gate = gate
        self.written = NEVER  # when the last value was written, before its close

    def once(self, history, key, kind):
        if not self.gate.enter(key):
            self.stopped.wait(0.002)
            return
        try:
            getattr(self, kind)(history, self.gate.path / key)
        finally:
            self.gate.leave(key)

    def begin(self, history, kind, out, token=None):
        """out: the outcome if an error ends the operation; to be changed as it proceeds."""
        op = self.op(kind, token)
        op.out = out
        history.append(op)
        return op

    @contextlib.contextmanager
    def doing(self, op, **answers):
        """Runs the operation in the block. answers: the outcome for errors that say something about the key."""
        n_shut = self.gate.n_shut
        try:
            yield
        except OSError as e:
            if (answer := answers.get(errno.errorcode[e.errno])) is not None:
                self.ended(op, answer)
            elif e.errno in TROUBLE or (e.errno == errno.EIO and self.gate.n_shut != n_shut):
                with self.book.lock:
                    self.book.errnos[f"{self.counted_as} {errno.errorcode[e.errno]}"] += 1
                self.stopped.wait(0.05 if e.errno == errno.ENOTCONN else 0)
            else:
                raise AssertionError(f"{op}: {e}") from e
        self.book.count(self.counted_as, op)

    def get(self, history, path):
        op = self.begin(history, "get", "none")
        with self.doing(op, ENOENT="ok"):
            with open(path, "rb", buffering=0) as f:
                opened = os.fstat(f.fileno())
                data = f.readall()
                # "A reader that races with the overwrite may read a mix of both versions."
                was_overwritten = (os.pread(f.fileno(), len(data), 0) != data
                                   and os.fstat(f.fileno()).st_ctime_ns != opened.st_ctime_ns)
            if not was_overwritten:
                self.ended(op, "ok", tokens_of(data))

    def write(self, op, key, fd, any_size=False):
        """Writes a new value and closes the file. any_size: the kernel may split it, and write-back store a part."""
        data, self.written = memoryview(self.new_value(op, any_size)), NEVER
        try:
            while data:
                data = data[os.write(fd, data):]
            self.written = time.monotonic()
            if self.rng.random() < P_SLOW:
                self.stopped.wait(self.rng.random())
        finally:
            op.out = "unknown"
            try:
                os.close(fd)
            except OSError:
                self.gate.retire(key)
                raise

    def put(self, history, path, flags=os.O_TRUNC, kind="put"):
        """O_APPEND keeps values well-formed if another client writes between the open and the write."""
        op = self.begin(history, kind, "none", self.new_token(kind))
        with self.doing(op):
            self.write(op, path.name, os.open(path, os.O_CREAT | os.O_WRONLY | os.O_APPEND | flags, 0o644))
            self.ended(op, "ok")
        if op.out != "none" and self.written - op.start > WRITEBACK_S:
            history.extend(self.effects_of_open(op))
            op.kind = "append"

    def effects_of_open(self, op):
        """What write-back may have stored before the write: an empty file, which with O_TRUNC replaces any other."""
        if op.kind == "put" and op.out == "ok":
            self.ended(truncation := Op("put", start=op.start, who=self.name), "ok")
            return [truncation]
        kinds = ("delete", "create") if op.kind == "put" else ("create",)
        return [Op(kind, start=op.start, who=self.name) for kind in kinds]

    def append(self, history, path):
        self.put(history, path, 0, "append")

    def create(self, history, path):
        op = self.begin(history, "create", "unknown")
        with self.doing(op, EEXIST="failed"):
            fd = os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY | os.O_APPEND, 0o644)
            self.ended(op, "ok")
        if op.out != "ok":
            return
        op = self.begin(history, "append", "none", self.new_token("append"))
        with self.doing(op):
            if self.rng.random() < 0.3:
                os.close(fd)  # nothing was written, so nothing is stored
            else:
                self.write(op, path.name, fd)
                self.ended(op, "ok")

    def replace(self, history, path):
        """Writes another file and renames it over this one, as many programs do to save."""
        op = self.begin(history, "put", "none", self.new_token("replace"))
        beside = path.with_name(f"beside-{op.token}")
        with self.doing(op):
            self.write(op, beside.name, os.open(beside, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o644), any_size=True)
            op.out = "unknown"
            os.rename(beside, path)
            self.ended(op, "ok")
        if op.out != "ok":
            with contextlib.suppress(OSError):
                os.unlink(beside)

    def delete(self, history, path):
        op = self.begin(history, "delete", "unknown")
        with self.doing(op, ENOENT="failed"):
            os.unlink(path)
            self.ended(op, "ok")


class LargeFileClient(FileClient):
    """Runs a workload of large_files.py. Several use one file through one mount at the same time."""

    def __init__(self, workload, *args):
        super().__init__(*args)
        self.workload, self.counted_as = workload, type(workload).__name__.lower()

    def work(self):
        if self.gate.enter(self.name):
            try:
                with self.doing(op := self.op("step")):
                    self.workload.step(self.rng)
                    self.ended(op, "ok")
            finally:
                self.gate.leave(self.name)
        self.stopped.wait(self.rng.uniform(0, 2 * self.workload.pause_s))


# --- the program ----------------------------------------------------------------------------------


def main():
    told = json.loads(sys.stdin.readline())
    lock, stop = threading.Lock(), threading.Event()

    def tell(**what):
        with lock:
            print(json.dumps(what), flush=True)

    folder = pathlib.Path(told["folder"])
    book = Book(folder, tell)
    servers = [tuple(s) for s in told["servers"]]
    gates = {m["name"]: Gate(pathlib.Path(m["path"])) for m in told["mounts"]}
    clients, slots, versions = [], [], collections.defaultdict(list)
    moved, linked = [], []
    for k, m in enumerate(told["mounts"], 1):
        for j in "ab":
            clients.append(HttpClient(servers, book, f"h{k}{j}", m["net"], told["seed"], stop))
            clients.append(FileClient(gates[m["name"]], book, f"f{k}{j}", m["net"], told["seed"], stop))
        path = gates[m["name"]].path
        for w in moving_files.Mover(f"m{k}", path, moved), linked_files.Linker(f"l{k}", path, linked):
            clients.append(LargeFileClient(w, gates[m["name"]], book, w.name, m["net"], told["seed"], stop))
        for w in large_files.workloads([gate.path for gate in gates.values()], k - 1, versions, servers):
            clients.append(LargeFileClient(w, gates[m["name"]], book, w.name, m["net"], told["seed"], stop))
            slots += getattr(w, "slots", [])
    for c in clients:
        c.start()
    for line in sys.stdin:
        command, _, name = line.strip().partition(" ")
        if command == "stop":
            break
        if command == "servers":
            servers[:] = [tuple(s) for s in json.loads(name)]
            continue
        getattr(gates[name], command)()
        if command == "drain":
            tell(drained=name)
    stop.set()
    for c in clients:
        c.join()
    book.finish()
    with open(folder / "summary", "wb") as f:
        pickle.dump({"later": dict(book.later), "counts": book.counts, "successes": book.successes, "slots": slots,
                     "versions": versions, "moved": moved, "linked": linked, "errnos": book.errnos}, f)
    tell(summary=str(folder / "summary"))


if __name__ == "__main__":
    main()
