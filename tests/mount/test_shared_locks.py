"""flock, POSIX and OFD locks across mounts. Each mount has its own lock owners, so one process can play all."""
import contextlib
import errno
import fcntl
import json
import os
import resource
import signal
import socket
import sqlite3
import struct
import subprocess
import sys
from fcntl import F_RDLCK, F_UNLCK, F_WRLCK, LOCK_EX, LOCK_NB, LOCK_SH, LOCK_UN, flock, lockf

import platforms
from failures.outages import error_of
from kvtest import Claims, Cluster, Threads, connect, cost, eq, soon, wait_until
from workloads.lockers import Lockers
from ports import free_ports
from clusters.tokens import TokenCluster

PORT = free_ports()
LIMIT_S = 60
FLOCK = struct.Struct("hhqqi4x")
stack = contextlib.ExitStack()  # of the current test


def opened(mount, name, flags=os.O_RDWR | os.O_CREAT):
    return stack.enter_context(open(os.open(mount.path / name, flags, 0o644), "r+b", buffering=0))


def gets(f, how=LOCK_EX):
    return {0: True, errno.EAGAIN: False}[error_of(flock, f, how | LOCK_NB)]


def control(f, command, kind, start=0, length=0):
    kind, _, start, length, pid = FLOCK.unpack(fcntl.fcntl(f, command, FLOCK.pack(kind, 0, start, length, 0)))
    return kind, start, length, pid


def spawn(mount, name, code):
    """Runs code with the file as f in another process, which then prints a line and stays."""
    program = f"from fcntl import *; import sys; f = open(sys.argv[1], 'a+'); {code}; print(flush=True); input()"
    p = stack.enter_context(subprocess.Popen([sys.executable, "-c", program, mount.path / name],
                                             stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    stack.callback(p.kill)
    return p


def listed(mount, name, state):
    locks = mount.locks()["locks"]
    return [(x["host"], x["pid"]) for x in locks if (x["path"], x["state"]) == (name, state)]


def await_waiters(mount, name, count):
    soon(lambda: len(listed(mount, name, "waiting")), count)


def increment(f):
    value = int(os.pread(f.fileno(), 20, 0) or 0)
    os.pwrite(f.fileno(), b"%d" % (value + 1), 0)


def internal_keys(c):
    return c.http("GET", "/kv?prefix_base64=AGw").json()["keys"]


def sql(path, statement, times=1):
    program = ("import sqlite3, sys; db = sqlite3.connect(sys.argv[1], timeout=60, isolation_level=None)\n"
               f"for _ in range({times}): rows = db.execute(sys.argv[2]).fetchall()\nprint(rows)")
    done = subprocess.run([sys.executable, "-c", program, path, statement], capture_output=True, text=True, check=False)
    return (done.stdout + done.stderr).splitlines()[-1]


def data(t, c, m, n):
    for name, lock, take in (("a", "a", flock), ("b", "b", lockf), ("c", "c.lock", flock)):
        with t.claim(f"two mounts each increment {name} 100 times under {take.__name__} of {lock}"), stack:
            files = [(opened(x, lock), opened(x, name)) for x in (m, n)]

            def count(i):
                for _ in range(100):
                    take(files[i][0], LOCK_EX)
                    increment(files[i][1])
                    take(files[i][0], LOCK_UN)

            Threads(2, count).join()
            eq(c.http("GET", f"/kv/{name}").body, b"200")
    for name, take, try_to in (("flock", lambda f: flock(f, LOCK_EX), lambda f: flock(f, LOCK_EX | LOCK_NB)),
                               ("OFD", lambda f: control(f, fcntl.F_OFD_SETLKW, F_WRLCK),
                                lambda f: control(f, fcntl.F_OFD_SETLK, F_WRLCK))):
        with t.claim(f"the late release of a closed file leaves the next open its {name} lock"), stack:
            journal = opened(m, "journal")
            for _ in range(5):  # the kernel does not always reuse the owner
                with opened(m, name) as f:
                    take(f)
                    os.pwrite(journal.fileno(), b"x" * (1 << 20), 0)  # the release stores this first
                with opened(m, name) as f, opened(n, name) as rival:
                    take(f)
                    soon(lambda: [x for x in m.status()["calls"] if x["call"] == "release"], [])
                    eq(error_of(try_to, rival), errno.EAGAIN)
    with t.claim("shell commands that rewrite the file that flock(1) locks take turns"):
        loop = "for i in $(seq 15); do flock sh sh -c 'n=$(cat sh); echo $((n + 1)) > sh' || exit; done"
        Threads(2, lambda i: subprocess.run(["sh", "-c", loop], cwd=(m, n)[i].path, check=True)).join()
        eq(c.http("GET", "/kv/sh").body, b"30\n")
    with t.claim("two mounts each insert 40 rows into one sqlite database"):
        sql(m.path / "db", "create table t(x)")
        eq(Threads(2, lambda i: sql((m, n)[i].path / "db", "insert into t values(1)", 40)).join(), ["[]"] * 2)
        eq(sql(n.path / "db", "select count(*) from t"), "[(80,)]")
    with t.claim("two mounts that both create a database can both write to it"):
        with stack:
            for db in [sqlite3.connect(x.path / "new.db", timeout=LIMIT_S) for x in (m, n)] * 2:
                stack.callback(db.close)
                db.executescript("create table if not exists t(x); insert into t values(1)")
        eq(sql(m.path / "new.db", "select count(*) from t"), "[(4,)]")
        soon(lambda: len({(x.path / "new.db").stat().st_ino for x in (m, n)}), 1)
    with t.claim("a WAL database serves one mount at a time, and fails on another"):
        with contextlib.closing(sqlite3.connect(m.path / "wal", isolation_level=None)) as db:
            db.executescript("pragma journal_mode=wal; create table t(x); insert into t values(1)")
            eq(sql(n.path / "wal", "insert into t values(2)"), "sqlite3.OperationalError: disk I/O error")
            eq(sql(m.path / "wal", "insert into t values(3)"), "[]")
        eq(sql(n.path / "wal", "select x from t"), "[(1,), (3,)]")
    with t.claim("a lock refreshes the kernel's pages and size, also after a truncating overwrite"), stack:
        (m.path / "grown").write_bytes(b"old")
        f = opened(n, "grown", os.O_RDONLY)
        eq(f.read(), b"old")
        (m.path / "grown").write_bytes(b"new" * 5000)
        flock(f, LOCK_SH)
        with open(c.dir / "copy", "wb") as copy:
            os.sendfile(copy.fileno(), f.fileno(), 0, 20000)
        eq((c.dir / "copy").read_bytes(), b"new" * 5000)


def semantics(t, m, n, third):
    with t.claim("shared locks coexist, exclude an exclusive one, and ignore fcntl locks"), stack:
        a, b, x = (opened(mount, "shared") for mount in (m, n, third))
        eq([gets(a, LOCK_SH), gets(b, LOCK_SH), gets(x)], [True, True, False])
        lockf(x, LOCK_EX | LOCK_NB)
        flock(b, LOCK_UN)
        eq([gets(a), gets(b, LOCK_SH), gets(a, LOCK_SH), gets(b, LOCK_SH)], [True, False, True, True])
    with t.claim("ranges split, F_GETLK reports them, and closing any descriptor releases them"), stack:
        a, b = opened(m, "ranges"), opened(n, "ranges")
        lockf(a, LOCK_EX, 30, 10)
        lockf(a, LOCK_UN, 10, 20)
        eq(control(b, fcntl.F_GETLK, F_RDLCK, 25), (F_WRLCK, 30, 10, 0))
        eq(control(a, fcntl.F_GETLK, F_RDLCK, 25)[0], F_UNLCK)
        eq([error_of(lockf, b, LOCK_EX | LOCK_NB, length, 20) for length in (10, 11)], [0, errno.EAGAIN])
        opened(m, "ranges").close()
        eq(control(b, fcntl.F_GETLK, F_WRLCK)[0], F_UNLCK)
    with t.claim("an OFD lock lasts until its last descriptor is closed"), stack:
        a, b = opened(m, "ofd"), opened(n, "ofd")
        control(a, fcntl.F_OFD_SETLK, F_WRLCK)
        os.close(os.dup(a.fileno()))
        eq(control(a, fcntl.F_GETLK, F_RDLCK), (F_WRLCK, 0, 0, platforms.pid_for_kvfs(os.getpid())))
        eq(error_of(control, b, fcntl.F_OFD_SETLK, F_RDLCK), errno.EAGAIN)
        a.close()
        control(b, fcntl.F_OFD_SETLKW, F_RDLCK)
    with t.claim("an unlock flushes a file to which another lock's holder has written since"):
        with c.mount("unhurried", ["writeback=3600"]) as slow, stack:
            mine = opened(slow, "my-lock")
            other = spawn(slow, "their-lock", f"log = open('{slow.path}/both', 'ab', 0); flock(f, LOCK_EX); "
                                              "print(flush=True); input(); log.write(b'b')")
            other.stdout.readline()
            lockf(mine, LOCK_EX)
            opened(slow, "both", os.O_RDWR | os.O_APPEND).write(b"a")
            os.write(other.stdin.fileno(), b"\n")
            other.stdout.readline()
            lockf(mine, LOCK_UN)
            eq(c.http("GET", "/kv/both").body, b"ab")
    with t.claim("a deadlock within a mount is refused"), stack:
        a = opened(m, "deadlock")
        lockf(a, LOCK_EX, 1, 0)
        spawn(m, "deadlock", "lockf(f, LOCK_EX, 1, 1); lockf(f, LOCK_EX, 1, 0)")
        await_waiters(m, "deadlock", 1)
        eq(error_of(lockf, a, LOCK_EX, 1, 1), errno.EDEADLK)
    for mounts in ((m, n), (m, n, third), (m, n, n, third)):
        with t.claim(f"a deadlock of {len(mounts)} programs on several mounts fails the last request only"), stack:
            names = [f"cycle{len(mounts)}.{i}" for i in range(len(mounts))]
            first = opened(m, names[0])
            lockf(first, LOCK_EX)
            others = []
            for i in range(1, len(mounts)):
                before = str(mounts[i].path / names[i - 1])
                others.append(spawn(mounts[i], names[i],
                                    f"lockf(f, LOCK_EX); g = open({before!r}, 'a'); lockf(g, LOCK_EX); f.close()"))
                await_waiters(m, names[i - 1], 1)
            eq(error_of(lockf, opened(m, names[-1]), LOCK_EX), errno.EDEADLK)
            first.close()
            eq([p.stdout.readline() for p in others], [b"\n"] * len(others))
    with t.claim("two mounts that both upgrade a shared lock are in a deadlock"), stack:
        a = opened(m, "upgrade")
        lockf(a, LOCK_SH)
        other = spawn(n, "upgrade", "lockf(f, LOCK_SH); print(flush=True); lockf(f, LOCK_EX)")
        other.stdout.readline()
        await_waiters(m, "upgrade", 1)
        eq(error_of(lockf, a, LOCK_EX), errno.EDEADLK)
        a.close()
        eq(other.stdout.readline(), b"\n")
    with t.claim("a file takes 1,000 different locks, which another mount sees, and no more"), stack:
        a, b = opened(m, "many"), opened(n, "many")
        eq([error_of(lockf, a, LOCK_EX, 1, 2 * i) for i in range(1001)], [0] * 1000 + [errno.ENOLCK])
        eq([control(b, fcntl.F_GETLK, F_RDLCK, at, 1)[0] for at in (1997, 1998)], [F_UNLCK, F_WRLCK])
    with t.claim(".kvfs/locks lists holders and waiters, who are served in order as holders are killed"), stack:
        queue = [spawn(m, "queue", "flock(f, LOCK_EX)")]
        queue[0].stdout.readline()
        for mount in (n, m, n):
            queue.append(spawn(mount, "queue", "flock(f, LOCK_EX)"))
            await_waiters(third, "queue", len(queue) - 1)
        for p in queue:
            soon(lambda: listed(third, "queue", "held"), [(socket.gethostname(), platforms.pid_for_kvfs(p.pid))])
            p.kill()
    with t.claim("the mount that recalls a delegation queues behind the delegate's own waiter"), stack:
        flock(holder := opened(m, "recall"), LOCK_EX)
        early = spawn(m, "recall", "flock(f, LOCK_EX)")
        soon(lambda: any(x["call"] == "lock" and x["for_ms"] >= 500 for x in m.status()["calls"]), True)
        spawn(n, "recall", "flock(f, LOCK_EX)")
        soon(lambda: any(x["call"] == "lock" and x["for_ms"] >= 500 for x in n.status()["calls"]), True)
        holder.close()
        soon(lambda: listed(third, "recall", "held"), [(socket.gethostname(), platforms.pid_for_kvfs(early.pid))])
    with t.claim("a handled signal interrupts a wait, which leaves no trace"), stack:
        def interrupt(*_):
            raise InterruptedError(errno.EINTR, "")

        a, b = opened(m, "signal"), opened(n, "signal")
        flock(a, LOCK_EX)
        signal.signal(signal.SIGUSR1, interrupt)
        Threads(1, lambda _: (await_waiters(third, "signal", 1), os.kill(os.getpid(), signal.SIGUSR1)))
        eq(error_of(flock, b, LOCK_EX), errno.EINTR)
        await_waiters(third, "signal", 0)
    with t.claim("a mount serves calls while more programs wait than it has threads"), stack:
        a = opened(m, "crowd")
        flock(a, LOCK_EX)
        files = [opened(third, "crowd") for _ in range(20)]
        crowd = Threads(20, lambda i: (flock(files[i], LOCK_EX), increment(files[i]), files[i].close()))
        await_waiters(third, "crowd", 20)
        a.close()
        crowd.join()
        eq((m.path / "crowd").read_text(), "20")


def crowd(m, n):
    """The table must stay within what n's token may store."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    rival, readers = opened(m, "team/crowd"), []
    flock(rival, LOCK_SH)
    for _ in range(1500):
        readers.append(opened(n, "crowd", os.O_RDONLY))
        flock(readers[-1], LOCK_SH)
    locks = m.locks()["locks"]
    eq(sorted(x.get("holders", 1) for x in locks if x["path"] == "team/crowd"), [1, 1500])
    for f in readers[1:]:
        f.close()
    eq(gets(rival), False)
    flock(readers[0], LOCK_UN)
    flock(rival, LOCK_EX)


def identity(t, c, m, n):
    with t.claim("two mounts that both create a lock file lock the same file"), stack:
        eq([gets(f) for f in [opened(x, "both", os.O_WRONLY | os.O_CREAT | os.O_TRUNC) for x in (m, n)]], [True, False])
    c.http("PUT", "/kv/put", b"x")
    for name in ("created", "put"):
        with t.claim(f"the lock of a file that was {name} survives truncation and renaming"), stack:
            flock(opened(m, name), LOCK_EX)
            (n.path / name).write_text("other")
            (n.path / name).rename(n.path / f"{name}.1")
            eq([gets(opened(n, f"{name}.1")), gets(opened(n, name))], [False, True])
            eq(os.listxattr(n.path / f"{name}.1"), [])
    with t.claim("the next holder sees that the lock file was deleted or renamed"), stack:
        for remove in (os.unlink, lambda path: path.rename(f"{path}.1")) * 3:
            a = opened(m, "deleted")
            flock(a, LOCK_EX)
            b = opened(n, "deleted")
            remove(m.path / "deleted")
            a.close()
            flock(b, LOCK_EX)
            eq(error_of(os.stat, n.path / "deleted"), errno.ENOENT)
    with t.claim("local_lock keeps locks within the mount, which the fault run's checker catches"), stack:
        local = stack.enter_context(c.mount("local", ["local_lock"]))
        (m.path / "counter").write_text("0")
        with contextlib.closing(Lockers([x.path / "counter" for x in (m, local)])) as lockers:
            wait_until(lockers.violations, LIMIT_S, "two processes hold the lock at once")
        eq([gets(opened(x, "local")) for x in (m, local, local)], [True, True, False])


def faults(t, c, m, n):
    brief = c.mount("brief", ["lock_lease=1.5", "writeback=600"])
    with t.claim("a holder that was frozen past its lease changes neither the file nor its journal"), stack:
        for name in ("frozen", "journal"):
            (m.path / name).write_text("0")
        a, journal, b = opened(brief, "frozen"), opened(brief, "journal"), opened(n, "frozen")
        flock(a, LOCK_EX)
        a.write(b"late")
        journal.write(b"late")
        with brief.frozen():
            flock(b, LOCK_EX)
            increment(b)
            b.close()
        soon(lambda: error_of(a.write, b"x"), errno.EIO)
        eq([error_of(os.fsync, a), error_of(os.fsync, journal), error_of(os.unlink, brief.path / "journal")],
           [errno.EIO] * 3)
        eq(error_of(os.rename, brief.path / "journal", brief.path / "frozen"), errno.EIO)
        flock(a, LOCK_UN)
        eq([c.http("GET", f"/kv/{key}").body for key in ("frozen", "journal")], [b"1", b"0"])
        flock(a, LOCK_EX)
        eq(os.pread(a.fileno(), 10, 0), b"1")
    with t.claim("the next holder on that mount does not see what was written under the lost lock"), stack:
        (m.path / "guarded").write_text("0")
        a, data, b = opened(brief, "lost"), opened(brief, "guarded"), opened(n, "lost")
        flock(a, LOCK_EX)
        data.write(b"late")
        with brief.frozen():
            flock(b, LOCK_EX)
            increment(opened(n, "guarded"))
            flock(b, LOCK_UN)
        soon(lambda: error_of(data.write, b"x"), errno.EIO)
        flock(opened(brief, "lost"), LOCK_EX)
        eq((brief.path / "guarded").read_bytes(), b"1")
        eq(error_of(os.fsync, data), errno.EIO)
    with t.claim("a killed mount's lock goes to a waiter"), stack:
        spawn(brief, "killed", "flock(f, LOCK_EX)").stdout.readline()
        brief.kill9()
        flock(opened(n, "killed"), LOCK_EX)
    with t.claim("losing a node costs no lock"), stack:
        a, b = opened(m, "node"), opened(n, "node")
        flock(a, LOCK_EX)
        c.kill9(1)
        eq(gets(b), False)
        increment(a)
        flock(a, LOCK_UN)
        eq((gets(b), b.read()), (True, b"1"))


def footprint(t, c):
    with t.claim("locks show neither in listings nor in /watch, and an unmount leaves none"):
        with c.mount("once") as m, contextlib.closing(connect(c.port(1))) as conn, stack:
            conn.request("GET", "/watch")
            changes = (x for x in map(json.loads, conn.getresponse()) if "version" in x)
            flock(opened(m, "f"), LOCK_EX)
            eq(len(internal_keys(c)), 2)
            eq([x["key"] for x in c.http("GET", "/kv").json()["keys"]], ["f"])
            c.http("PUT", "/kv/last", b"")
            while (key := next(changes).get("key")) != "last":
                assert key is not None
        eq(internal_keys(c), [])
    for option, lease_ms, warns in (("timeout=4", 15_000, False), ("timeout=600", 1_800_000, False),
                                    ("lock_lease=14", 14_000, True)):
        with t.claim(f"{option} gives a lease of {lease_ms} ms"), c.mount(f"lease{lease_ms}", [option]) as m:
            eq(m.locks()["lease_ms"], lease_ms)
            eq("short-lock-lease" in m.log(), warns)
    with t.claim("a cached lock costs no request"), c.mount("cached", ["lock_lease=3600"]) as m, stack:
        f = opened(m, "f")
        requests = cost(m.path, lambda: (lockf(f, LOCK_SH), lockf(f, LOCK_EX), lockf(f, LOCK_UN)), 500)
        assert requests < 0.1, requests  # the change feed starts meanwhile


with Claims() as t:
    with Cluster(base_port=PORT, fsync="never") as c:
        footprint(t, c)
        m, n = c.mount("m"), c.mount("n")
        data(t, c, m, n)
        semantics(t, m, n, c.mount("third", ["max_threads=4", "attr_timeout=0"]))
        identity(t, c, m, n)
        faults(t, c, m, n)
        with t.claim("a mount with waiters stops cleanly, and they get ENOTCONN"), stack:
            spawn(m, "end", "flock(f, LOCK_EX); lockf(f, LOCK_EX)").stdout.readline()
            waiters = [spawn(n, "end", f"sys.excepthook = lambda _, e, __: print(e.errno); {take}(f, LOCK_EX)")
                       for take in ("flock", "lockf")]
            await_waiters(m, "end", 2)
            eq([n.stop(), m.stop()], [0, 0])
            eq([int(p.stdout.readline()) for p in waiters], [errno.ENOTCONN] * 2)
    with t.claim("subdir mounts with prefix tokens share locks with a mount of the root, also 1,500 at once"):
        with TokenCluster(base_port=PORT, store="memory") as c, stack:
            c.start()
            m = c.mount("m")
            (m.path / "team").mkdir()
            c.create("team", "--prefix", "team/")
            n = c.mount("n", ["subdir=team", f"token_file={c.file('team')}"])
            a, b = opened(m, "team/f"), opened(n, "f")
            eq([gets(b), gets(a)], [True, False])
            b.close()
            flock(a, LOCK_EX)
            eq(gets(opened(n, "f")), False)
            crowd(m, n)
