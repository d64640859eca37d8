"""test_pid_namespace.py - kvfs in a pid namespace of its own, as in a container: every caller arrives as pid 0."""
import ctypes
import os
import pathlib
import signal
import subprocess

from clusters.keys import get
from kvtest import Claims, Cluster, Mount, eq, need_root, wait_feed

LIMIT_S = 30


with Claims() as t, Cluster(n=1, rf=1, fsync="never") as c:
    need_root()
    m = Mount(c.config_path, c.dir / "mnt", prefix=["unshare", "--pid", "--kill-child"])
    c.mounts.append(m)
    wait_feed(m.path, c.n)

    with t.claim("timer signals make no call fail"):
        libc = ctypes.CDLL(None)  # Python's own wrappers may retry after EINTR
        signal.signal(signal.SIGALRM, lambda *_: None)
        signal.setitimer(signal.ITIMER_REAL, 0.0005, 0.0005)  # any speed: no call may fail
        results = {libc.mkdir(bytes(m.path / f"dir{i}"), 0o755) for i in range(100)}
        signal.setitimer(signal.ITIMER_REAL, 0)  # any speed: it ends the signals
        eq(results, {0})

    with t.claim("a shell redirection empties the file at once, as on a local disk"):
        c.http("PUT", "/kv/f", b"old")
        with subprocess.Popen(["sh", "-xc", "{ read x; printf new; } > f"], cwd=m.path,
                              stdin=subprocess.PIPE, stderr=subprocess.PIPE) as shell:
            shell.stderr.readline()  # the trace of `read`
            eq(get(c, "f"), b"")
            shell.communicate(timeout=LIMIT_S)
        eq(get(c, "f"), b"new")

    with t.claim("a redirection without output, and a new empty file, are stored on return"):
        subprocess.run(["sh", "-c", ": > f"], cwd=m.path, check=True)
        (m.path / "empty").write_bytes(b"")
        eq((get(c, "f"), get(c, "empty")), (b"", b""))

    with t.claim("a file that is truncated and closed once is stored on return"):
        (m.path / "f").write_bytes(b"old")
        (m.path / "f").write_bytes(b"")
        eq(get(c, "f"), b"")

    with t.claim("sendfile copies all of a file that another client has just extended"):
        c.http("PUT", "/kv/log", b"x")
        for n in range(1, 11):
            (m.path / "log").read_bytes()
            c.http("POST", "/kv/log?append", b"x" * 3000)
            with open(c.dir / "copy", "wb") as copy:
                fd = os.open(m.path / "log", os.O_RDONLY)  # open() would refresh the size by fstat
                os.sendfile(copy.fileno(), fd, None, 1 << 20)
                os.close(fd)
            eq((c.dir / "copy").read_bytes(), b"x" * (1 + 3000 * n))

    with t.claim("an extended file can be reopened through /proc, where the kernel looks no name up"):
        (m.path / "held").write_bytes(b"a")
        with open(m.path / "held", "rb") as f:
            c.http("POST", "/kv/held?append", b"b")
            eq(pathlib.Path(f"/proc/self/fd/{f.fileno()}").read_bytes(), b"ab")

    with t.claim("fchmod reaches a file that was overwritten under its reader, and so does chmod"):
        (m.path / "kept").write_bytes(b"old")
        with open(m.path / "kept", "rb") as f:
            c.http("PUT", "/kv/kept", b"new")
            eq((m.path / "kept").read_bytes(), b"new")
            os.fchmod(f.fileno(), 0o600)
            eq((f.read(), (m.path / "kept").stat().st_mode & 0o777), (b"old", 0o600))
            (m.path / "kept").chmod(0o640)
        eq((m.path / "kept").stat().st_mode & 0o777, 0o640)

    m.kill9()  # unshare ignores SIGTERM
