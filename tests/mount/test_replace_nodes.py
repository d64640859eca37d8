"""A secured cluster goes from three nodes to six, and on to the three new ones, while mounts and a gateway use it."""
import contextlib
import fcntl
import functools
import os
import random
import subprocess
import tarfile
import time

from clusters.elastic import CHANGE_LIMIT_S, fill, join, names, numbers, refusal, run, throttled, wait_status
from host.users import failure
from kvctl import kvctl
from kvtest import Claims, Gateway, cost, eq, meanwhile, soon, wait_until
from ports import free_ports
from clusters.secured import SecuredCluster

BASE_PORT = free_ports()
GATEWAY = 9
LARGE = random.Random(1).randbytes(24 << 20)
HEAD = 20 << 20  # more than a gateway or a mount holds back
STEP_PAUSE_S = 0.05  # leaves processor time for the TLS handshakes with the new nodes


class Load:
    """Each step checks what it wrote by another way. Any failed call raises."""

    def __init__(self):
        self.n_steps = [0, 0]
        self.conns = [stack.enter_context(contextlib.closing(c.connect(GATEWAY, CHANGE_LIMIT_S))) for _ in range(2)]

    def step(self, worker, k):
        name, value = f"load/{worker}-{k}", b"%d." % k * (20_000 if k % 8 == 0 else 1)
        ask = functools.partial(c.http, conn=self.conns[worker], token=token)
        if worker == 0:
            response = ask("PUT", f"/kv/{name}", value)
            eq(response.status, 201, response.body.decode())
            eq((b.path / name).read_bytes(), value)
            eq(ask("DELETE", f"/kv/{name}").status // 100, 2)
        else:
            (a.path / "draft").write_bytes(value)
            (a.path / "draft").rename(a.path / name)
            eq(ask("GET", f"/kv/{name}").body, value)
            eq([entry["key"] for entry in ask("GET", "/kv?prefix=load/1-").json()["keys"]], [name])
            (a.path / name).unlink()
        self.n_steps[worker] += 1
        time.sleep(STEP_PAUSE_S)

    def wait(self):
        before = list(self.n_steps)
        wait_until(lambda: all(n > m + 8 for n, m in zip(self.n_steps, before)), CHANGE_LIMIT_S, "the load goes on")


def is_locked(path):
    with open(path, "rb") as f:
        return {None: False, "EAGAIN": True}[failure(fcntl.flock, f, fcntl.LOCK_EX | fcntl.LOCK_NB)]


def trickle(_, k):
    """Keeps the upload from being closed as idle."""
    global n_sent
    upload.send(LARGE[n_sent:n_sent + 1024])
    n_sent += 1024
    time.sleep(0.1)


def replace_nodes(load):
    for name in names(4, 5, 6):
        kvctl(c, "cert", name, "localhost")
    with throttled(c):
        run(c, "node", "add", *join(c, 4, 5, 6), "--no-wait")
        wait_status(c, 1, phase="moving")
        load.wait()
        assert is_locked(b.path / "lock")
    run(c, "ring", "status", "--wait")
    eq(run(c, "node", "remove", *names(1, 2, 3))["may_switch_off"], names(1, 2, 3))
    eq(c.stop(1, 2), [0, 0])
    kvctl(c, "config", "--write")
    eq(c.stop(3), [0])
    load.wait()


with Claims() as t, contextlib.ExitStack() as stack:
    c = stack.enter_context(SecuredCluster(base_port=BASE_PORT))
    token, revoked = (kvctl(c, "token", "create", name).stdout.decode().strip() for name in ("user", "revoked"))
    kvctl(c, "token", "revoke", "revoked")
    (c.dir / "user.token").write_text(token)
    kvctl(c, "cert", "gateway", "localhost")
    gateway = stack.enter_context(Gateway(c.config_path, c.port(GATEWAY), c.dir / "gateway.log"))
    wait_until(lambda: " listening " in gateway.log_path.read_text(), CHANGE_LIMIT_S, "the gateway listens")
    options = [f"token_file={c.dir}/user.token", "timeout=30"]
    a, b, idle = (c.mount(name, options) for name in ("a", "b", "idle"))
    values = fill(c)
    (a.path / "load").mkdir()

    with t.claim("only an admin may change the ring"):
        refusal(c, "--token-file", c.dir / "user.token", "ring", "set", "virtual_nodes=7", code=4)
        eq(run(c, "--token-file", c.dir / "user.token", "ring", "status")["epoch"], 0)

    lock = stack.enter_context(open(a.path / "lock", "wb", buffering=0))
    fcntl.flock(lock, fcntl.LOCK_EX)
    (a.path / "replaced").write_bytes(LARGE)
    replaced = stack.enter_context(open(b.path / "replaced", "rb"))
    eq(c.http("PUT", "/kv/replaced", b"new").status, 200)
    # Another process: a child of this one would close the file, and thereby store it.
    writer = stack.enter_context(subprocess.Popen(["cp", "/dev/stdin", a.path / "written"], stdin=subprocess.PIPE))
    writer.stdin.write(LARGE[:HEAD])
    upload = stack.enter_context(contextlib.closing(c.connect(GATEWAY, CHANGE_LIMIT_S)))
    upload.request("PUT", "/kv/uploaded", LARGE[:HEAD],
                   {"Content-Length": len(LARGE), "Authorization": f"Bearer {token}"})
    n_sent = HEAD

    with t.claim("no call fails while every node is replaced"):
        work = Load()
        with meanwhile(1, trickle), meanwhile(2, work.step):
            replace_nodes(work)

    with t.claim("an upload and a file that were begun on the old nodes are stored whole"):
        upload.send(LARGE[n_sent:])
        response = upload.getresponse()
        eq(response.status, 201, response.read().decode())
        writer.communicate(LARGE[HEAD:], CHANGE_LIMIT_S)
        eq(writer.returncode, 0)
        for name in ("uploaded", "written"):
            assert (b.path / name).read_bytes() == LARGE, name

    with t.claim("an open file that was replaced on the old nodes reads to its end"):
        assert replaced.read() == LARGE

    with t.claim("a lock stays held, and is then handed over"):
        assert is_locked(b.path / "lock")
        lock.write(b"still mine")
        os.fsync(lock)
        lock.close()
        soon(lambda: is_locked(b.path / "lock"), False)

    with t.claim("tokens keep their meaning"):
        eq([c.http("GET", "/kv/replaced", node=4, token=x).status for x in (token, revoked, "")], [200, 401, 401])

    with t.claim("an idle mount has followed, and so has its change feed"):
        eq(numbers(idle.status()["nodes"]), {4, 5, 6})
        soon(lambda: cost(idle.path, (idle.path / "replaced").stat, 5), 0)
        eq((idle.path / "replaced").stat().st_size, 3)
        eq(c.http("PUT", "/kv/replaced", b"newer", node=GATEWAY, token=token).status, 200)
        soon(lambda: (idle.path / "replaced").stat().st_size, 5)

    with t.claim("the new nodes restart from the printed file, and have every key"):
        kvctl(c, "cert", "node-4")
        eq(c.stop(), [0, 0, 0])
        c.start(4, 5, 6)
        kvctl(c, "backup", c.dir / "backup.tar")
        with tarfile.open(c.dir / "backup.tar") as archive:
            for key, value in values.items():
                eq(archive.extractfile(key).read() if key in archive.getnames() else None, value, key)
