"""test_interrupt.py - calls that wait while no node answers: how Ctrl-C, umount and SIGTERM end them, signals that must not
end any, and many waiting calls at once."""
import contextlib
import json
import os
import pathlib
import signal
import subprocess
import sys

from failures.outages import outage
from kvtest import Claims, Cluster, Mount, eq, is_mounted, need_root, not_on, wait_until

LIMIT_S = 20
STUCK_S = 60  # the mounts' timeout: no waiting call ends by itself within a test
OPEN_UNCACHED = "fd = os.open('large', os.O_RDONLY); os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)"

# Each runs in a process and a folder of its own: the part before "---" while the nodes answer, the rest while they do not.
CALLS = {
    "lookup": "--- os.stat('nothing')",
    "open": "fd = os.open('file', os.O_RDONLY) --- os.open(f'/proc/self/fd/{fd}', os.O_RDONLY)",
    "create": "--- os.open('new', os.O_CREAT | os.O_EXCL | os.O_WRONLY)",
    "read": f"{OPEN_UNCACHED}; os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_RANDOM) --- os.pread(fd, 4096, 3 << 19)",
    "write": "fd = os.open('large', os.O_WRONLY | os.O_SYNC) --- os.pwrite(fd, b'x', 3 << 20)",
    "close": "fd = os.open('closed', os.O_CREAT | os.O_WRONLY); os.write(fd, b'x') --- os.close(fd)",
    "fsync": "fd = os.open('synced', os.O_CREAT | os.O_WRONLY); os.write(fd, b'x') --- os.fsync(fd)",
    "mmap": f"import mmap; {OPEN_UNCACHED}; m = mmap.mmap(fd, 0, prot=mmap.PROT_READ) --- m[3 << 19]",
    "readdir": "--- os.listdir('.')",
    "chmod": "os.stat('file') --- os.chmod('file', 0o600)",
    "truncate": "os.stat('large') --- os.truncate('large', 5)",
    "utime": "os.stat('file') --- os.utime('file')",
    "rename": "os.stat('file') --- os.rename('file', 'other')",
    "rename of a directory": "os.stat('dir') --- os.rename('dir', 'dir9')",
    "unlink": "os.stat('file') --- os.unlink('file')",
    "mkdir": "--- os.mkdir('newdir')",
    "rmdir": "os.stat('empty') --- os.rmdir('empty')",
    "symlink": "--- os.symlink('target', 'newlink')",
    "readlink": "os.lstat('link') --- os.readlink('link')",
    "mkfifo": "--- os.mkfifo('newfifo')",
    "getxattr": "os.stat('file') --- os.getxattr('file', 'user.kvfs.version')",
    "setxattr": "os.stat('file') --- os.setxattr('file', 'user.x', b'1')",
    "exit with a dirty file": "fd = os.open('left', os.O_CREAT | os.O_WRONLY); os.write(fd, b'x') --- os.stat('nothing')",
    "exec": "os.stat('program') --- os.execv('program', ['program'])",
}


# A signal with a handler does not end these: as on a local disk, only a fatal signal ends a wait for pages, and a process that
# exits first stores what it has written.
NOT_BY_HANDLERS = ("read", "mmap", "write", "fsync", "exit with a dirty file")


INTERRUPTED = 99  # the exit code of a Doer whose call failed with EINTR


class Doer:
    """A process that prepares a call, and makes it on go()."""

    def __init__(self, folder, what, prelude=""):
        before, after = what.split("---")
        code = (f"import os, signal, sys\nos.chdir({str(folder)!r})\n{prelude}\n{before.strip()}\nprint('ready', flush=True)\n"
                f"sys.stdin.readline()\ntry:\n    {after.strip()}\nexcept (InterruptedError, KeyboardInterrupt):\n"
                f"    os._exit({INTERRUPTED})\nprint('done', flush=True)\n")
        self.proc = subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                     stderr=subprocess.PIPE)
        line = self.proc.stdout.readline()
        if line != b"ready\n":
            raise AssertionError(f"{what}: {self.proc.communicate()[1].decode()[-300:]}")

    def go(self):
        self.proc.stdin.write(b"\n")
        self.proc.stdin.flush()

    def waits(self):
        """True if the process waits in the kernel for the mount."""
        where = self.where()
        return "request_wait_answer" in where or "folio_wait" in where

    def where(self):
        with contextlib.suppress(OSError):
            return pathlib.Path(f"/proc/{self.proc.pid}/stack").read_text(encoding="ascii")
        return ""

    def end(self, limit_s):
        """Waits for the process. Returns its exit code, or the negative number of the signal that killed it."""
        return self.proc.wait(limit_s)

    def close(self):
        self.proc.kill()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.proc.wait(LIMIT_S)
        for f in (self.proc.stdin, self.proc.stdout, self.proc.stderr):
            with contextlib.suppress(OSError):
                f.close()


def prepare(d, what):
    """Makes the folder of one call. No two share one, since the kernel locks a folder while a name in it is created or removed."""
    d.mkdir(parents=True)
    makers = {
        "'file'": lambda: (d / "file").write_text("text"),
        "'large'": lambda: (d / "large").write_bytes(b"x" * (2 << 20)),
        "'dir'": lambda: ((d / "dir").mkdir(), (d / "dir" / "f").write_text("x")),
        "'empty'": lambda: (d / "empty").mkdir(),
        "'link'": lambda: (d / "link").symlink_to("file"),
        "'program'": lambda: ((d / "program").write_text("#!/bin/sh\n"), (d / "program").chmod(0o755)),
    }
    for name, make in makers.items():
        if name in what:
            make()


def interrupt_each(m, folder, prelude, sig, calls):
    """Sends the signal to a process in each of the calls. Returns the exit code of each; None if it hangs."""
    m.wait_alive(*c.nodes())
    for name, what in calls.items():
        prepare(folder / name, what)
    doers = {name: Doer(folder / name, what, prelude) for name, what in calls.items()}
    ended = {}
    try:
        with outage(c, c.nodes()):
            for d in doers.values():
                d.go()
            for name, d in doers.items():
                try:
                    wait_until(d.waits, LIMIT_S, f"{name} waits")
                except AssertionError as e:
                    raise AssertionError(f"{e}: {d.proc.poll()} {d.where()}")
            for name, d in doers.items():
                d.proc.send_signal(sig)
                try:
                    ended[name] = d.end(LIMIT_S)
                except subprocess.TimeoutExpired:
                    ended[name] = None
    finally:
        for d in doers.values():
            d.close()
    return ended


with Claims() as t, Cluster(fsync="never") as c:
    need_root()  # for /proc/PID/stack
    not_on("container", "signals do not end a call")
    m = c.mount(options=[f"timeout={STUCK_S}", "attr_timeout=60", f"writeback={STUCK_S}"])

    for title, sig, prelude, want in (
        ("Ctrl-C ends a process that waits in {}", signal.SIGINT, "signal.signal(signal.SIGINT, signal.SIG_DFL)", -signal.SIGINT),
        ("kill -9 ends a process that waits in {}", signal.SIGKILL, "", -signal.SIGKILL),
        ("{} fails with EINTR if SIGINT has a handler", signal.SIGINT, "", INTERRUPTED),
    ):
        calls = {k: v for k, v in CALLS.items() if (want != INTERRUPTED or k not in NOT_BY_HANDLERS) and
                 (sig != signal.SIGKILL or k in ("lookup", "read", "close", "readdir", "rename"))}
        ended = interrupt_each(m, m.path / str(want), prelude, sig, calls)
        for name, code in ended.items():
            with t.claim(title.format(name)):
                eq(code, want)

    with t.claim("the signals of interval timers make no call fail, and do not keep any from finishing"):
        m.wait_alive(*c.nodes())
        program = """
import os, signal
os.chdir(MOUNT)
for sig, which in ((signal.SIGALRM, signal.ITIMER_REAL), (signal.SIGPROF, signal.ITIMER_PROF)):
    signal.signal(sig, lambda *_: None)
    signal.siginterrupt(sig, RESTART)
    signal.setitimer(which, 0.002, 0.002)
for i in range(15):
    fd = os.open(f'timed{i}', os.O_CREAT | os.O_RDWR)
    assert os.write(fd, bytes(300000)) == 300000
    os.fsync(fd)
    os.close(fd)
    fd = os.open(f'timed{i}', os.O_RDONLY)
    n = 0
    while part := os.read(fd, 65536):
        n += len(part)
    assert n == 300000, n
    os.close(fd)
    os.mkdir(f'timeddir{i}')
    os.rename(f'timed{i}', f'timeddir{i}/x')
    assert len(os.listdir(f'timeddir{i}')) == 1
    os.unlink(f'timeddir{i}/x')
    os.rmdir(f'timeddir{i}')
signal.setitimer(signal.ITIMER_REAL, 0)  # at exit, Python removes its handler first
signal.setitimer(signal.ITIMER_PROF, 0)
"""
        for restart in ("False", "True"):  # handlers with SA_RESTART, and without
            r = subprocess.run([sys.executable, "-c", program.replace("RESTART", restart).replace("MOUNT", repr(str(m.path)))], capture_output=True, text=True, timeout=3 * LIMIT_S, check=False)
            eq((r.returncode, r.stderr), (0, ""), restart)

    m.close()

    with t.claim("100 calls that wait for nodes hold up neither .kvfs nor calls that need no node"):
        m = c.mount("crowd", options=[f"timeout={STUCK_S}"])
        (m.path / "small").write_bytes(bytes(10))
        fd = os.open(m.path / "small", os.O_RDONLY)
        with outage(c, c.nodes()):
            procs = [subprocess.Popen(["stat", str(m.path / f"stuck{i}")], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) for i in range(100)]
            try:
                def n_calls():
                    return json.loads((m.path / ".kvfs" / "status").read_text())["n_calls"]

                wait_until(lambda: n_calls() >= 100, LIMIT_S, "all of them wait")
                n_calls()
                os.statvfs(m.path)
                eq(os.pread(fd, 1, 0), b"\0")
                eq([p.poll() for p in procs], [None] * len(procs), "the calls still wait")
                procs[-1].send_signal(signal.SIGINT)
                eq(procs[-1].wait(LIMIT_S), -signal.SIGINT)
            finally:
                for p in procs:
                    p.kill()
                for p in procs:
                    p.wait(LIMIT_S)
        os.close(fd)
        m.close()

    with t.claim("umount returns, and kvfs exits, while no node answers, even if a call is waiting"):
        for command in (["umount", "-l"], ["fusermount3", "-u", "-z"]):
            m = c.mount("gone", options=["timeout=3"])
            with outage(c, c.nodes()):
                p = subprocess.Popen(["stat", str(m.path / "stuck")], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
                wait_until(lambda: "request_wait_answer" in pathlib.Path(f"/proc/{p.pid}/stack").read_text(encoding="ascii"), LIMIT_S, "stat waits")
                eq(subprocess.run(["fusermount3", "-u", str(m.path)], stderr=subprocess.DEVNULL, timeout=LIMIT_S, check=False).returncode != 0, True)
                eq(subprocess.run([*command, str(m.path)], timeout=LIMIT_S, check=False).returncode, 0)
                p.wait(LIMIT_S)
                eq(m.proc.wait(LIMIT_S), 0)
            m.close()
        m = c.mount("gone")
        with outage(c, c.nodes()):
            eq(subprocess.run(["fusermount3", "-u", str(m.path)], timeout=LIMIT_S, check=False).returncode, 0)
            eq(m.proc.wait(LIMIT_S), 0)
        m.close()

    with t.claim("SIGTERM ends waiting calls and kvfs, whose log says what was not stored, and why"):
        m = c.mount("ended", options=[f"timeout={STUCK_S}", f"writeback={STUCK_S}"])
        fd = os.open(m.path / "unstored", os.O_CREAT | os.O_WRONLY)
        os.write(fd, b"x")
        with outage(c, c.nodes()):
            p = subprocess.Popen(["stat", str(m.path / "stuck")], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            wait_until(lambda: "request_wait_answer" in pathlib.Path(f"/proc/{p.pid}/stack").read_text(encoding="ascii"), LIMIT_S, "stat waits")
            eq(m.stop(3 * LIMIT_S), 32)
            eq(p.wait(LIMIT_S) != 0, True)
            line = next(x for x in m.log().splitlines() if " not_stored key=unstored " in x)
            eq((is_mounted(m.path), len(line.split("reason=")[1]) > 5), (False, True), line)
        with contextlib.suppress(OSError):
            os.close(fd)
        m.close()

    with t.claim("after kvfs was killed, fusermount3 -u removes the mount, and the directory can be mounted again"):
        m = c.mount("killed")
        m.proc.kill()
        m.proc.wait()
        m.proc = None
        eq(subprocess.run(["fusermount3", "-u", str(m.path)], timeout=LIMIT_S, check=False).returncode, 0)
        with Mount(c.config_path, m.path) as again:
            (again.path / "f").write_text("x")
