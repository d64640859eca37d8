"""kvtest.py - starts, kills and freezes real kvnode and kvfs processes for tests, and speaks HTTP to them.

A test file is a program: `with Claims() as t:` and, inside, one `with t.claim("a sentence"):` per
claim. Each claim prints one line, "ok SENTENCE" or "not ok SENTENCE: REASON". The program exits with
1 if any of them failed.
"""
import collections
import concurrent.futures
import contextlib
import fcntl
import functools
import http.client
import importlib.util
import itertools
import json
import os
import pathlib
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import unittest

import platforms
from ports import PortBlock

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = pathlib.Path(os.environ.get("KVTEST_BUILD", ROOT / "build")).absolute()
KVNODE = os.environ.get("KVNODE", str(BUILD / "node/kvnode"))
KVFS = os.environ.get("KVFS", str(BUILD / "fs/kvfs"))
KVCTL = os.environ.get("KVCTL", str(pathlib.Path(KVNODE).resolve().parents[1] / "ctl/kvctl"))
DEBIAN_PYTHON = "/usr/bin/python3"
FUSE_DEVICE = os.makedev(10, 229)
START_LIMIT_S = 30
STOP_LIMIT_S = 20
EVENT_LIMIT_S = 60
LOCK_LIMIT_S = 200
# A mount's timeout, for a test that waits for it to pass. Healthy calls must still fit into it, and a sanitizer makes
# them several times slower.
SHORT_TIMEOUT_S = 4 if os.environ.get("KVFS_TEST_SANITIZED") else 1
SHORT_TIMEOUT = f"timeout={SHORT_TIMEOUT_S}"
EXIT_SKIPPED = 77  # meson's convention


# --- claims ---------------------------------------------------------------------------------------


class Skip(unittest.SkipTest):
    """Skips the current test, or outside one the rest of the program. The message says why. pytest obeys it."""


def unavailable(what):
    """Skips the test. As root under KVTEST_STRICT it fails instead, so that CI cannot pass by skipping."""
    assert not (os.environ.get("KVTEST_STRICT") and os.geteuid() == 0), f"needs {what}"
    raise Skip(f"needs {what}")


def unavailable_on_host(what):
    """Like unavailable(), but always skips in the chroot of another release, which has few packages and rights."""
    if os.environ.get("KVTEST_CHROOT"):
        raise Skip(f"needs {what}")
    unavailable(what)


@functools.cache
def may_create_namespaces():
    """Root in an unprivileged container may not, and may not mount either."""
    return subprocess.run(["unshare", "--mount", "--net", "true"], capture_output=True, check=False).returncode == 0


def need_root():
    if os.geteuid() != 0:
        unavailable("root")
    if not may_create_namespaces():
        unavailable("the right to mount and to create namespaces")


def need_programs(*programs):
    for program in programs:
        if not shutil.which(program):
            unavailable(program)


def not_on(platform, reason):
    if platforms.NAME == platform:
        raise Skip(f"not on the platform {platform}: {reason}")


def need_fuse():
    try:
        with open("/dev/fuse", "r+b", buffering=0) as device:
            is_usable = os.fstat(device.fileno()).st_rdev == FUSE_DEVICE
    except OSError:
        is_usable = False
    if not is_usable:
        unavailable("access to /dev/fuse")
    if os.geteuid() == 0:
        need_root()


def use_debian_python(module):
    """Restarts this program with Debian's Python, if the one in PATH does not see the module's package."""
    if importlib.util.find_spec(module) is None and sys.executable != DEBIAN_PYTHON and os.path.exists(DEBIAN_PYTHON):
        os.execv(DEBIAN_PYTHON, [DEBIAN_PYTHON, *sys.argv])


def prepare():
    """Call it before the first test. The programs then check their transitions and invariants."""
    os.environ.setdefault("KVFS_FATAL_TRANSITIONS", "1")
    platforms.prepare()


class Claims:
    """Counts failed claims. Leaving the `with` block ends the program, with exit code 1 if there are any."""

    def __init__(self):
        self.failed = 0

    def __enter__(self):
        suite = pathlib.Path(sys.argv[0]).resolve().parent.name
        if suite in ("mount", "explore"):
            try:
                need_fuse()
                if platforms.NEEDS_ROOT:
                    need_root()
            except Skip as e:
                print(f"# skipped: all tests: {e}", flush=True)
                sys.exit(EXIT_SKIPPED)
        prepare()
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that `with` blocks clean up
        if suite == "compat":
            self.take_turns()
        return self

    def take_turns(self):
        """Waits while another run of the same test file is under way, since stored layouts fix its ports."""
        name = pathlib.Path(sys.argv[0]).stem
        self.lock = open(pathlib.Path(tempfile.gettempdir()) / f"kvfs-{os.geteuid()}-{name}.lock", "w")
        wait_until(self._locked, LOCK_LIMIT_S, f"another run of {name} ends")

    def _locked(self):
        try:
            fcntl.flock(self.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return True

    def __exit__(self, kind, value, tb):
        if kind is Skip:
            print(f"# skipped: the rest of {pathlib.Path(sys.argv[0]).name}: {value}", flush=True)
        elif kind not in (None, SystemExit):
            traceback.print_exception(kind, value, tb)
            print(f"not ok {pathlib.Path(sys.argv[0]).name} ended early: {kind.__name__}: {value}", flush=True)
            self.failed += 1
        if kind is not SystemExit:
            sys.exit(1 if self.failed else 0)

    @contextlib.contextmanager
    def claim(self, sentence):
        """Runs the block. An exception in it fails the claim, and the program goes on with the next one."""
        try:
            yield
        except Skip as e:
            print(f"# skipped: {sentence}: {e}", flush=True)
        except Exception as e:
            print("#", traceback.format_exc().rstrip().replace("\n", "\n# "))
            self.failed += 1
            frames, script = traceback.extract_tb(e.__traceback__), os.path.abspath(sys.argv[0])
            line = next((f for f in reversed(frames) if os.path.abspath(f.filename) == script), frames[-1])
            reason = str(e).replace("\n", " ")[:400] or line.line
            print(f"not ok {sentence}: {type(e).__name__} line {line.lineno}: {reason}", flush=True)
        else:
            print(f"ok {sentence}", flush=True)


def eq(got, want, what=""):
    if got != want:
        raise AssertionError(f"{what + ': ' if what else ''}got {shorten(got)}, want {shorten(want)}")


def has(text, part):
    assert part in text, f"{part!r} is not in {text!r}"


def shorten(v):
    text = repr(v)
    return text if len(text) <= 200 else f"{text[:150]}... ({len(text)})"


def wait_until(condition, limit_s, what, interval_s=0.02):
    """Polls condition() until it returns something true, and returns that."""
    end = time.monotonic() + limit_s
    pause = threading.Event()
    while True:
        got = condition()
        if got:
            return got
        if time.monotonic() > end:
            raise AssertionError(f"not within {limit_s} s: {what}")
        pause.wait(interval_s)


def soon(call, want, limit_s=30):
    """Waits until call() returns want: stat and listings of a mount may lag a little behind changes by others."""
    try:
        wait_until(lambda: call() == want, limit_s, "as it should be")
    except AssertionError:
        eq(call(), want)


# --- threads --------------------------------------------------------------------------------------


class Threads:
    """Runs work(0) .. work(n - 1) at the same time. A plain thread would only print an exception: join() raises it."""

    def __init__(self, n, work):
        pool = concurrent.futures.ThreadPoolExecutor(n)
        self.calls = [pool.submit(work, i) for i in range(n)]
        pool.shutdown(wait=False)

    def running(self):
        """Returns how many have not ended yet."""
        return sum(not call.done() for call in self.calls)

    def join(self, limit_s=100):
        """Waits until all have ended. Returns their results in order, or raises the first exception."""
        concurrent.futures.wait(self.calls, limit_s)
        assert self.running() == 0, f"{self.running()} of {len(self.calls)} threads did not end within {limit_s} s"
        return [call.result() for call in self.calls]


@contextlib.contextmanager
def meanwhile(n, work):
    """While the block runs, thread i of n calls work(i, 0), work(i, 1) and so on. Then raises the first exception."""
    stop = threading.Event()

    def repeat(i):
        for k in itertools.count():
            if stop.is_set():
                break
            work(i, k)

    threads = Threads(n, repeat)
    try:
        yield
    finally:
        stop.set()
        threads.join()


def together(*calls):
    """Makes the calls at the same time. Returns the result or the OSError of each, and raises any other exception."""
    barrier = threading.Barrier(len(calls))

    def run(i):
        barrier.wait()
        try:
            return calls[i]()
        except OSError as e:
            return e

    return Threads(len(calls), run).join()


# --- HTTP -----------------------------------------------------------------------------------------


class Answer:
    def __init__(self, status, headers, body):
        self.status, self.headers, self.body = status, headers, body

    def json(self):
        return json.loads(self.body)

    def __repr__(self):
        return f"<{self.status} {shorten(self.body)}>"


class _Raw(http.client.HTTPConnection):
    """Sends a path exactly as given."""

    def _validate_path(self, url):
        pass


def request(port, method, path, body=None, headers=None, timeout=15, host="127.0.0.1", conn=None):
    """Sends a request, with path as given. conn: a connection from connect(); port is ignored then.

    A value for a key that ends in a slash needs that slash escaped, which this does."""
    if body:
        path = re.sub(r"^(/kv/[^?]*)/(?=\?|$)", r"\1%2F", path)
    own = conn is None
    c = conn or connect(port, timeout, host)
    try:
        c.putrequest(method, path, skip_host=False, skip_accept_encoding=True)
        headers = dict(headers or {})
        chunked = headers.pop("_chunked", False)
        if chunked:
            c.putheader("Transfer-Encoding", "chunked")
        elif body is not None and "Content-Length" not in headers:
            c.putheader("Content-Length", str(len(body)))
        for name, value in headers.items():
            c.putheader(name, value)
        c.endheaders()
        if chunked:
            for part in body:
                c.send(b"%x\r\n%s\r\n" % (len(part), part))
            c.send(b"0\r\n\r\n")
        elif body:
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                c.send(body)  # if it is refused before all of it was sent, the answer is there already
        r = c.getresponse()
        return Answer(r.status, r.headers, r.read())
    finally:
        if own:
            c.close()


def connect(port, timeout=15, host="127.0.0.1"):
    c = _Raw(host, port, timeout=timeout)
    c.connect()
    c.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return c


def raw(port, data, timeout=15, half_close=False):
    """Sends bytes on a new connection, and returns all that comes back until the node closes it."""
    with socket.create_connection(("127.0.0.1", port), timeout=timeout) as s:
        s.settimeout(timeout)
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            s.sendall(data)
            if half_close:
                s.shutdown(socket.SHUT_WR)
        return read_all(s)


def read_all(s):
    got = b""
    with contextlib.suppress(ConnectionResetError):
        while part := s.recv(65536):
            got += part
    return got


def metric(text, name):
    """Returns the sum of a metric's samples in Prometheus text. name may include the labels."""
    samples = [float(line.rsplit(" ", 1)[1]) for line in text.splitlines() if line.startswith((name + " ", name + "{"))]
    assert samples, f"no metric {name}"
    return sum(samples)


# --- a cluster ------------------------------------------------------------------------------------


Health = collections.namedtuple("Health", "status text")


def flip_bit(path, *offsets):
    with open(path, "r+b", buffering=0) as f:
        for at in offsets:
            os.pwrite(f.fileno(), bytes([os.pread(f.fileno(), 1, at)[0] ^ 1]), at)


class Cluster:
    """n nodes on base_port+1 .. base_port+n with data in a temporary folder. Nodes are numbered from 1.

    Without a base_port, the cluster reserves 100 free ports; the test may use those that the nodes do not.
    With trash=False it has no trash, like an upgraded one: for tests in which deleted data must go at once."""

    ctl_prefix = ()  # the words before kvctl in wait()

    def __init__(self, n=platforms.N_NODES, base_port=None, rf=3, store="rocksdb", fsync="always", config=None,
                 args=(), start=True, hosts=None, trash=True):
        self.ports = None if base_port else PortBlock()
        base_port = base_port or self.ports.base
        self.n, self.base_port, self.store, self.fsync, self.args = n, base_port, store, fsync, list(args)
        self.hosts, self.trash = hosts or {}, trash
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix="kvtest-"))
        self.config = {
            "nodes": [{"id": f"node-{i}", "addr": f"{self.hosts.get(i, 'localhost')}:{base_port + i}"}
                      for i in range(1, n + 1)],
            "replication_factor": rf,
            **(config or {}),
        }
        self.config_path = self.dir / "cluster.json"
        self.config_path.write_text(json.dumps(self.config))
        self.procs = {}
        self.frozen = set()
        self.mounts = []
        self.keep = bool(os.environ.get("KVTEST_KEEP"))
        if start:
            try:
                self.start()
            except BaseException:
                self.close()
                raise

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def nodes(self):
        return range(1, self.n + 1)

    def port(self, i):
        return self.base_port + i

    def host(self, i):
        return self.hosts.get(i, "127.0.0.1")

    def url(self, i, path=""):
        return f"http://localhost:{self.port(i)}{path}"

    def urls(self):
        return [self.url(i) for i in self.nodes()]

    def log_path(self, i):
        return self.dir / f"node-{i}.log"

    def log(self, i):
        return self.log_path(i).read_text(errors="replace")

    def last_log(self, i):
        """What node i has logged since its last start."""
        return self.log(i).rsplit("--- start\n", 1)[-1]

    def wait_logged(self, i, text, limit_s=EVENT_LIMIT_S):
        wait_until(lambda: text in self.last_log(i), limit_s, f"node-{i} logs {text!r}")

    def data_dir(self, i):
        return self.dir / f"node-{i}"

    def damage(self, i, size):
        """Flips a bit in the middle of the only value of this size at node i, which must have a file of its own."""
        files = [f for f in self.data_dir(i).rglob("*") if f.is_file() and f.stat().st_size == size]
        eq(len(files), 1, f"files of {size} bytes at node-{i}")
        flip_bit(files[0], size // 2)

    def damage_all(self, size):
        """Does the same at all nodes at once, so that none heals its copy from another."""
        for i in self.nodes():
            self.sigstop(i)
        for i in self.nodes():
            self.damage(i, size)
        for i in self.nodes():
            self.sigcont(i)

    def command(self, i, extra=()):
        return [KVNODE, "--config", str(self.config_path), "--id", f"node-{i}", "--data", str(self.data_dir(i)),
                "--store", self.store, "--fsync", self.fsync, *self.args, *extra]

    def start(self, *which, wait=True, extra=()):
        which = which or self.nodes()
        for i in which:
            assert i not in self.procs, f"node-{i} is already running"
            with open(self.log_path(i), "ab") as log:
                log.write(b"--- start\n")
                log.flush()
                self.procs[i] = subprocess.Popen(
                    self.command(i, extra), stdout=log, stderr=log, stdin=subprocess.DEVNULL, cwd=self.dir,
                    env=None if self.trash else {**os.environ, "KVFS_NO_TRASH": "1"},
                )
        if wait:
            self.wait("started")
            time.sleep(max(map(self.discovery_s, which)))

    def restart(self, *which, **how):
        self.stop(*which)
        self.start(*which, **how)

    def crash(self, *which):
        """Kills the nodes, and starts them again."""
        self.kill9(*which)
        self.start(*which)

    def replace_disk(self, i, **how):
        self.kill9(i)
        self.wipe(i)
        self.start(i, **how)

    def refused_start(self, i, *options, code=1, **how):
        """Runs node i, which must exit with this code. Returns what it has said."""
        done = subprocess.run(self.command(i, options), cwd=self.dir, capture_output=True, text=True, timeout=60,
                              check=False, **how)
        eq(done.returncode, code, f"exit code of node-{i}, with {done.stderr}")
        return done.stderr

    def discovery_s(self, i):
        """Returns for how long the node said that it would have clients retry. No event marks the end."""
        _, said, rest = self.last_log(i).partition("awaiting-discovery ms=")
        return int(rest.split()[0]) / 1000 if said else 0

    def wait(self, *what, nodes=(), limit_s=4 * START_LIMIT_S):
        """Runs `kvctl wait` for these nodes, or for all that run and are not frozen. Fails once one of them ends."""
        nodes = nodes or sorted(set(self.procs) - self.frozen)
        token = self.config.get("auth", {}).get("node_token_file")
        words = [*self.ctl_prefix, KVCTL, "--config", self.config_path, "wait", *what, f"--timeout={limit_s}"]
        words += ["--token-file", self.dir / token] if token else []
        words += [] if "ring" in what else ["--nodes", ",".join(f"node-{i}" for i in nodes)]
        with subprocess.Popen(words, stderr=subprocess.PIPE, text=True) as kvctl:
            try:
                while not select.select([kvctl.stderr], [], [], 0.2)[0]:
                    self.check_running(*nodes)
                said = kvctl.communicate()[1]
            finally:
                kvctl.kill()
        assert kvctl.returncode == 0, said

    def check_running(self, *nodes):
        for i in nodes:
            code = self.procs[i].poll()
            assert code is None, f"node-{i} ended with {code}: " + self.last_log(i)[-600:]

    def wait_ready(self, i):
        """For a process that kvctl does not take for a started member, such as a node with another ring."""
        self.wait_health(i, 200, limit_s=START_LIMIT_S)

    def health(self, i, timeout=15):
        """The status is 0 if the node does not respond."""
        with contextlib.suppress(OSError, http.client.HTTPException):
            answer = self.http("GET", "/health", node=i, timeout=timeout)
            return Health(answer.status, answer.body.decode())
        return Health(0, "")

    def wait_health(self, i, status, *words, limit_s=EVENT_LIMIT_S):
        """Waits until /health has this status and these words. Returns its text."""
        def reached():
            self.check_running(i)
            got = self.health(i, timeout=2)  # any speed: it asks again
            return got.status == status and all(word in got.text for word in words) and got.text

        return wait_until(reached, limit_s, f"/health of node-{i} is {status}, with {words}")

    def pid(self, i):
        return self.procs[i].pid

    def stop(self, *which):
        """Sends SIGTERM, waits, and returns the exit codes."""
        which = which or list(self.procs)
        for i in which:
            self.procs[i].send_signal(signal.SIGTERM)
        return [self._reap(i, STOP_LIMIT_S) for i in which]

    def kill9(self, *which):
        which = which or list(self.procs)
        for i in which:
            self.procs[i].kill()
        for i in which:
            self._reap(i, STOP_LIMIT_S)

    def wait_exit(self, i):
        """Returns the exit code of a node that ends by itself."""
        code = self.procs[i].wait(EVENT_LIMIT_S)
        del self.procs[i]
        return code

    def _reap(self, i, limit_s):
        p = self.procs.pop(i)
        self.frozen.discard(i)
        try:
            if p.wait(limit_s) != -signal.SIGKILL:
                tell_of_crash(p, self.log_path(i))
            return p.returncode
        except subprocess.TimeoutExpired:
            tell_of_hang(p)
            p.kill()
            p.wait()
            raise AssertionError(f"node-{i} did not end within {limit_s} s") from None

    def sigstop(self, i):
        self.procs[i].send_signal(signal.SIGSTOP)
        self.frozen.add(i)
        wait_until(lambda: is_frozen(self.pid(i)), STOP_LIMIT_S, f"all threads of node-{i} are stopped")

    def sigcont(self, i):
        self.procs[i].send_signal(signal.SIGCONT)
        self.frozen.discard(i)

    def http(self, method, path, body=None, headers=None, node=1, timeout=15, conn=None):
        return request(self.port(node), method, path, body, headers, timeout, self.host(node), conn)

    def status(self, i=1):
        return self.http("GET", "/status", node=i).json()

    def repair(self, i):
        """What the node's /status says about its repair."""
        return self.status(i)["repair"]

    def task(self, i, name):
        return next(task for task in self.status(i)["tasks"] if task["name"] == name)

    def fingerprint(self, i=1):
        """Of the ring, as a message carries it."""
        return int(self.status(i)["ring"]["fingerprint"], 16)

    def metric(self, i, name):
        return metric(self.http("GET", "/metrics", node=i).body.decode(), name)

    def wait_metric(self, i, name, want, limit_s=EVENT_LIMIT_S):
        wait_until(lambda: self.metric(i, name) == want, limit_s, f"{name} is {want} at node-{i}")

    def replica(self, i, key):
        """Returns (status, ETag, bytes) of this node's own copy. key: escaped as in a path."""
        a = self.http("GET", f"/replica/{key}", node=i)
        return a.status, a.headers["ETag"] if a.status == 200 else None, a.body if a.status == 200 else b""

    def same_copy(self, key):
        """Returns the copy that all nodes must have now, or else all lack."""
        copies = [self.replica(i, key) for i in self.nodes()]
        assert len(set(copies)) == 1 and copies[0][0] in (200, 404), f"{key}: {[(s, v, len(b)) for s, v, b in copies]}"
        return copies[0]

    def wait_repaired(self, keys):
        """Returns the copies by key."""
        self.wait("repaired")
        return {key: self.same_copy(key) for key in keys}

    def wait_same(self, keys, limit_s, what):
        """Like wait_repaired(), but starts no repair, which could hide a missing write or add to a test's counts."""
        found, differences = {}, []

        def same():
            try:
                for key in keys:
                    found[key] = found.get(key) or self.same_copy(key)
            except AssertionError as e:
                differences.append(e)
                return False
            return True

        try:
            wait_until(same, limit_s, what)
        except AssertionError as e:
            raise AssertionError(f"{e}: {differences[-1]}") from None
        return found

    def wipe(self, i):
        shutil.rmtree(self.data_dir(i))

    def gateway(self, *options):
        """Starts one in the place of node 9. Its caller closes it."""
        return Gateway(self.config_path, self.port(9), self.dir / "gateway.log", options)

    def mount(self, name="mnt", options=()):
        m = Mount(self.config_path, self.dir / name, options)
        self.mounts.append(m)
        return m

    def close(self):
        for m in self.mounts:
            m.close()
        for i, p in self.procs.items():
            tell_of_crash(p, self.log_path(i))
        for p in self.procs.values():
            with contextlib.suppress(ProcessLookupError):
                p.send_signal(signal.SIGCONT)
                p.kill()
        for p in self.procs.values():
            p.wait()
        self.procs.clear()
        if self.ports:
            self.ports.release()
        try:
            for m in self.mounts:
                m.check_assertions()
        finally:
            self.remove()

    def remove(self):
        if self.keep:
            print(f"# kept {self.dir}", flush=True)
        else:
            shutil.rmtree(self.dir, ignore_errors=True)


class Gateway:
    """A kvnode --gateway on the given port, for the cluster of a cluster.json."""

    def __init__(self, config_path, port, log_path, extra=()):
        self.port, self.log_path = port, pathlib.Path(log_path)
        with open(self.log_path, "wb") as log:
            args = [KVNODE, "--config", str(config_path), "--gateway", f"localhost:{port}", *extra]
            self.proc = subprocess.Popen(args, stdout=log, stderr=log, stdin=subprocess.DEVNULL)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def wait_logged(self, text):
        wait_until(lambda: text in self.log_path.read_text(), EVENT_LIMIT_S, f"the gateway logs {text!r}")

    def wait_ready(self):
        wait_until(self._answers, START_LIMIT_S, f"the gateway on {self.port} answers")
        return self

    def _answers(self):
        if self.proc.poll() is not None:
            raise AssertionError(f"the gateway ended with {self.proc.returncode}: {self.log_path.read_text()[-600:]}")
        with contextlib.suppress(OSError, http.client.HTTPException):
            return self.http("GET", "/health", timeout=2).status == 200
        return False

    def http(self, method, path, body=None, headers=None, timeout=15, conn=None):
        return request(self.port, method, path, body, headers, timeout, conn=conn)

    def nodes(self):
        """The nodes in its /status, by id."""
        return {n["id"]: n for n in self.http("GET", "/status").json()["nodes"]}

    def stop(self, limit_s=STOP_LIMIT_S):
        self.proc.terminate()
        return self.proc.wait(limit_s)

    def close(self):
        if self.proc.poll() is None:
            self.proc.kill()
        self.proc.wait()


# --- a mount --------------------------------------------------------------------------------------


class Mount:
    """A kvfs in the foreground, so that the test can stop, freeze and kill its process."""

    def __init__(self, config_path, path, options=(), start=True, prefix=(), debug=False):
        self.config_path, self.path, self.options = config_path, pathlib.Path(path), list(options)
        self.prefix = list(prefix)  # words to put before the command
        self.debug = debug
        self.log_path = pathlib.Path(f"{path}.log")
        self.proc = None
        self.path.mkdir(exist_ok=True)
        if start:
            try:
                self.start()
            except BaseException:
                self.close()
                raise

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()
        self.check_assertions()

    def check_assertions(self):
        """A test may not notice that kvfs has aborted: it expects errors, or the option restart replaces the worker."""
        with contextlib.suppress(FileNotFoundError):
            failed = [line for line in self.log().splitlines() if ": Assertion `" in line]
            assert not failed, failed[0]

    def start(self):
        self.spawn()
        self.wait_mounted()

    def spawn(self):
        need_fuse()
        args = [*self.prefix, KVFS, str(self.config_path), str(self.path), "-d" if self.debug else "-f"]
        if self.options:
            args += ["-o", ",".join(self.options)]
        with open(self.log_path, "ab") as log:
            self.proc = platforms.start_mount(args, self.config_path, self.path, stdout=log, stderr=log,
                                              stdin=subprocess.DEVNULL)

    def wait_mounted(self, limit_s=START_LIMIT_S):
        def mounted():
            if self.proc.poll() is not None:
                raise AssertionError(f"kvfs ended with {self.proc.returncode}: {self.log()[-600:]}")
            return is_mounted(self.path)

        wait_until(mounted, limit_s, f"{self.path} is mounted")

    def log(self):
        return self.log_path.read_text(errors="replace")

    def wait_logged(self, text, limit_s=EVENT_LIMIT_S):
        wait_until(lambda: text in self.log(), limit_s, f"{self.path.name} logs {text!r}")

    def status(self):
        return json.loads((self.path / ".kvfs/status").read_text())

    def locks(self):
        return json.loads((self.path / ".kvfs/locks").read_text())

    def metric(self, name):
        return mount_metric(self.path, name)

    def wait_alive(self, *nodes):
        """Waits until the mount has noticed that these nodes are back. Until then its calls may fail at once."""
        want = {f"node-{i}" for i in nodes}
        wait_until(lambda: want <= {n["id"] for n in self.status()["nodes"] if n["alive"]}, START_LIMIT_S,
                   f"the mount reaches {sorted(want)}")

    def stop(self, limit_s=STOP_LIMIT_S):
        """Sends SIGTERM, waits, and returns the exit code."""
        self.proc.terminate()
        return self.wait_ended(limit_s)

    def wait_ended(self, limit_s):
        code = self.proc.wait(limit_s)
        self.proc = None
        return code

    def kill9(self):
        self.proc.kill()
        self.proc.wait()
        self.proc = None
        self._unmount()

    def sigstop(self):
        self.proc.send_signal(signal.SIGSTOP)

    def sigcont(self):
        self.proc.send_signal(signal.SIGCONT)

    @contextlib.contextmanager
    def frozen(self):
        """All threads are stopped during the block."""
        self.sigstop()
        try:
            wait_until(lambda: is_frozen(self.proc.pid), STOP_LIMIT_S, f"{self.path.name} is frozen")
            yield
        finally:
            self.sigcont()

    def _unmount(self):
        if is_mounted(self.path):
            subprocess.run(["fusermount3", "-u", "-z", str(self.path)], stderr=subprocess.DEVNULL, check=False)

    def close(self):
        if self.proc is not None:
            tell_of_crash(self.proc, self.log_path)
            with contextlib.suppress(ProcessLookupError):
                self.proc.send_signal(signal.SIGCONT)
                self.proc.terminate()
            try:
                self.proc.wait(5)
            except subprocess.TimeoutExpired:
                self.proc.kill()
                self.proc.wait()
            self.proc = None
        self._unmount()


def mount_metric(mountpoint, name):
    return metric((mountpoint / ".kvfs/metrics").read_text(), name)


def requests_sent(mountpoint):
    """How many requests the mount has sent to replicas so far. Probes do not count."""
    return int(mount_metric(mountpoint, "kvfs_peer_requests_total"))


def cost(mountpoint, call, times):
    """The number of requests that the mount sends per call, after a first call that fills its caches."""
    call()
    before = requests_sent(mountpoint)
    for _ in range(times):
        call()
    return (requests_sent(mountpoint) - before) / times


def wait_feed(mountpoint, n_nodes):
    """Waits until the mount follows exactly so many nodes. Returns how often its cache has been reset.

    A live feed is not enough: it takes only a majority, and what the other nodes answer is not cached.
    Without a live feed, a write-behind mount stores changes at once."""
    def follows():
        text = (mountpoint / ".kvfs/metrics").read_text()
        return metric(text, "kvfs_feed_live") and metric(text, "kvfs_feed_nodes") == n_nodes and text

    return metric(wait_until(follows, START_LIMIT_S, f"the mount follows {n_nodes} nodes"), "kvfs_feed_resets_total")


def following(mount):
    """Returns the mount once it follows all nodes of its cluster."""
    wait_feed(mount.path, len(mount.status()["nodes"]))
    return mount


def with_steady_feed(mountpoint, n_nodes, measure):
    """Returns the result of measure() while the mount follows all n_nodes running nodes.

    A process that stalls for a second resets the cache. That voids the measurement, whatever its result."""
    for _ in range(5):
        resets = wait_feed(mountpoint, n_nodes)
        result = measure()
        if wait_feed(mountpoint, n_nodes) == resets:
            return result
    raise AssertionError("the change feed keeps breaking")


def tell_of_crash(proc, log_path):
    """If the process has failed by itself, prints the end of its log, which is about to be deleted."""
    if proc.poll():
        words = log_path.read_text(errors="replace")[-3000:]
        print(f"# {log_path.name} ended with {proc.returncode}:", *words.splitlines(), sep="\n#   ", flush=True)


def tell_of_hang(proc):
    """Prints the stacks of all threads, if gdb is installed."""
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        gdb = subprocess.run(["gdb", "-batch", "-nx", "-p", str(proc.pid), "-ex", "thread apply all bt 12"],
                             capture_output=True, text=True, errors="replace", timeout=60, check=False)
        print("# its stacks:", *gdb.stdout.splitlines(), sep="\n#   ", flush=True)


def is_frozen(pid):
    """True if all threads are stopped. On a busy machine some go on for a moment after SIGSTOP."""
    states = []
    for task in pathlib.Path(f"/proc/{pid}/task").glob("*"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            states.append((task / "stat").read_text().rsplit(")", 1)[1].split()[0])
    return all(state in "TtZX" for state in states)


def is_mounted(path):
    """Reads the kernel's mount table, since asking the file system itself could hang."""
    want = str(pathlib.Path(path).absolute()).replace(" ", "\\040")
    with open("/proc/self/mountinfo", encoding="utf-8", errors="replace") as f:
        return any(line.split(" ")[4] == want for line in f)
