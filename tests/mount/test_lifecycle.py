"""test_lifecycle.py - how kvfs starts, stops, and refuses to start, for mount(8), service managers and people at a terminal."""
import contextlib
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess

from kvtest import KVFS, Claims, Cluster, Gateway, Mount, eq, is_mounted, need_root, wait_until

LIMIT_S = 20


def kvfs(*args, **kw):
    return subprocess.run([KVFS, *map(str, args)], capture_output=True, timeout=LIMIT_S, text=True, check=False, **kw)


def refused(code, text, *args):
    r = kvfs(*args)
    if r.returncode != code or text not in r.stderr:
        raise AssertionError(f"{args}: {r.returncode} {r.stderr!r}, want {code} and {text!r}")


def servers(path):
    """Processes that serve the mount at path, without their children (fs/ops/revisit.h, fs/process/connection.h)."""
    found = []
    for p in pathlib.Path("/proc").iterdir():
        with contextlib.suppress(OSError):
            argv = (p / "cmdline").read_bytes().split(b"\0") if p.name.isdigit() else []
            is_helper = (p / "comm").read_text() in ("kvfs-revisit\n", "fuse-watchdog\n")
            if argv and argv[0] == os.fsencode(KVFS) and os.fsencode(path) in argv and not is_helper:
                found.append(int(p.name))
    return found


@contextlib.contextmanager
def background(mnt, *args, command=None):
    """Mounts in the background. Unmounts at the end, whatever happens."""
    mnt.mkdir(exist_ok=True)
    try:
        r = subprocess.run(command or [KVFS, str(c.config_path), str(mnt), *args], capture_output=True, timeout=LIMIT_S, text=True)
        eq((r.returncode, r.stderr), (0, ""))
        yield mnt
    finally:
        if is_mounted(mnt):
            subprocess.run(["fusermount3", "-u", "-z", str(mnt)], check=False)
        for pid in servers(mnt):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


def the_server(mnt):
    """The process that serves the mount. Waits for that of an earlier mount to end."""
    wait_until(lambda: len(servers(mnt)) == 1, LIMIT_S, "one process serves it")
    return servers(mnt)[0]


with Claims() as t, Cluster() as c:
    mnt = c.dir / "mnt"
    mnt.mkdir()

    with t.claim("--help and --version print to stdout, and end with exit code 0"):
        for flag, text in (("--help", "usage: kvfs"), ("-h", "usage: kvfs"), ("--version", "kvfs "), ("-V", "kvfs ")):
            r = kvfs(flag)
            eq((r.returncode, r.stderr, r.stdout.startswith(text)), (0, "", True), flag)

    with t.claim("a wrong command line ends with exit code 1 and the reason"):
        refused(1, "CONFIG and MOUNTPOINT")
        refused(1, "CONFIG and MOUNTPOINT", c.config_path)
        refused(1, "too many", c.config_path, mnt, "more")
        refused(1, "unknown flag -q", c.config_path, mnt, "-q")
        refused(1, "did you mean 'allow_other'?", c.config_path, mnt, "-o", "ro,alow_other")
        refused(1, "did you mean 'attr_timeout'?", c.config_path, mnt, "-o", "attrtimeout=1")
        refused(1, "uid: 'me'", c.config_path, mnt, "-o", "uid=me")
        refused(1, "umask: '999' is not an octal number from 0 to 777", c.config_path, mnt, "-o", "umask=999")
        refused(1, "timeout: 'soon'", c.config_path, mnt, "-o", "timeout=soon")
        refused(1, "ro takes no value", c.config_path, mnt, "-o", "ro=1")
        refused(32, "no kvfs is mounted here", c.config_path, mnt, "-o", "remount,ro")

    with t.claim("a bad config or mount point ends with exit code 32 and the reason"):
        refused(32, "No such file", c.dir / "none.json", mnt)
        bad = c.dir / "bad.json"
        bad.write_text(json.dumps({**c.config, "replication_factor": 9}))
        refused(32, "replication_factor", bad, mnt)
        refused(32, "No such file", c.config_path, c.dir / "nowhere")
        refused(32, "Not a directory", c.config_path, c.config_path)

    with t.claim("a node whose name cannot be resolved is named with that reason"):
        unknown = c.dir / "unknown.json"
        host = "x" * 64 # no name server is asked for so long a label
        unknown.write_text(json.dumps({"nodes": [{"id": "node one", "addr": f"{host}:8081"}], "replication_factor": 1}))
        refused(32, f"node one at {host}:8081: its name cannot be resolved", unknown, mnt, "-o", "timeout=2")
        refused(32, 'node-down node="node one" ', unknown, mnt, "-o", "timeout=2")

    with t.claim("an address at which something else than a node answers is named with that reason"), \
            Gateway(c.config_path, c.port(9), c.dir / "gateway.log") as g:
        g.wait_ready()
        wrong = c.dir / "wrong.json"
        wrong.write_text(json.dumps({"nodes": [{"id": "node-1", "addr": f"localhost:{c.port(9)}"}], "replication_factor": 1}))
        refused(32, f"node-1 at localhost:{c.port(9)}: what answers there is not ready, or no node of this version", wrong, mnt, "-o",
                "timeout=2")

    with t.claim("a mount that fails is not reported as one that has ended"):
        need_root()
        without = "mount --bind /dev/null /dev/fuse && exec \"$@\""
        r = subprocess.run(["unshare", "-m", "sh", "-c", without, "sh", KVFS, str(c.config_path), str(mnt)],
                           capture_output=True, timeout=LIMIT_S, text=True, check=False)
        eq((r.returncode, f"{mnt}: cannot be mounted" in r.stderr, "unmounted" in r.stderr), (32, True, False))

    with t.claim("without -f, kvfs returns when the mount answers, and goes on in a session of its own"):
        with background(mnt):
            eq((is_mounted(mnt), os.listdir(mnt)), (True, []))
            (mnt / "f").write_text("x")
            pid = the_server(mnt)
            eq((os.getsid(pid), os.readlink(f"/proc/{pid}/cwd"), os.readlink(f"/proc/{pid}/fd/2")), (pid, "/", "/dev/null"))

    with t.claim("a second mount on the same place is refused"):
        with background(mnt):
            refused(32, f"{mnt}: a kvfs is mounted here already", c.config_path, mnt)
            eq(os.listdir(mnt), ["f"])

    with t.claim("umount ends the kvfs process"):
        with background(mnt):
            pid = the_server(mnt)
            eq((mnt / "f").read_text(), "x")
            subprocess.run(["fusermount3", "-u", mnt], check=True, timeout=LIMIT_S)
            wait_until(lambda: servers(mnt) == [], LIMIT_S, "the process ends")

    with t.claim("relative paths work without -f"):
        with background(mnt, command=["bash", "-c", f"cd {c.dir} && {KVFS} {c.config_path.name} mnt"]):
            eq((mnt / "f").read_text(), "x")
            for pid in servers("mnt"):
                os.kill(pid, signal.SIGTERM)
            wait_until(lambda: not is_mounted(mnt), LIMIT_S, "unmounted")

    with t.claim("large files can be written if $TMPDIR is a relative path"):
        (c.dir / "room").mkdir()
        with background(mnt, command=["bash", "-c", f"cd {c.dir} && TMPDIR=room {KVFS} {c.config_path} {mnt}"]):
            (mnt / "large").write_bytes(bytes(9 << 20))
            eq((mnt / "large").stat().st_size, 9 << 20)
            (mnt / "large").unlink()

    with t.claim("kvfs says at its start if it can have no temporary files"):
        try:
            r = kvfs(c.config_path, mnt, env={**os.environ, "TMPDIR": "nowhere"}, cwd=c.dir)
            eq((r.returncode, f"no-temporary-files dir={c.dir}/nowhere error=\"No such file or directory\"" in r.stderr), (0, True))
        finally:
            subprocess.run(["fusermount3", "-u", mnt], check=False)
            wait_until(lambda: servers(mnt) == [], LIMIT_S, "the process ends")

    with t.claim("kvfs can be started without standard input, output and error"):
        for closed in ("<&-", "<&- >&-", "<&- >&- 2>&-"):
            with background(mnt, command=["bash", "-c", f"{KVFS} {c.config_path} {mnt} {closed}"]):
                eq((mnt / "f").read_text(), "x")

    with t.claim("mount -t fuse.kvfs works with its usual options"):
        helper = shutil.which("mount.fuse3") or shutil.which("mount.fuse") or "/sbin/mount.fuse3"
        if not os.path.exists(helper) or os.getuid() != 0:
            print("# mount.fuse is missing, or this is not root: kvfs is called as it would call it")
            call = [KVFS, str(c.config_path), str(mnt), "-o", "rw,noatime,_netdev,x-systemd.automount,dev,suid"]
        else:
            path = f"{pathlib.Path(KVFS).parent}:{os.environ['PATH']}"
            call = ["env", f"PATH={path}", helper, f"{KVFS}#{c.config_path}", str(mnt), "-o", "rw,noatime,_netdev,dev,suid"]
        with background(mnt, command=call):
            eq((mnt / "f").read_text(), "x")
            line = next(x for x in open("/proc/self/mounts", encoding="utf-8") if f" {mnt} " in x)
            eq((line.split()[0], line.split()[2]), (str(c.config_path), "fuse.kvfs"))

    with t.claim("a read-only mount refuses writes"):
        with background(mnt, "-o", "ro"):
            r = subprocess.run(["bash", "-c", "echo y > f"], cwd=mnt, capture_output=True, text=True, check=False)
            eq("Read-only" in r.stderr, True)
            eq((mnt / "f").read_text(), "x")

    with t.claim("uid=, gid= and umask= apply to keys that have no owner and mode of their own"):
        c.http("PUT", "/kv/plain", b"1")
        with background(mnt, "-o", "uid=1234,gid=55,umask=027"):
            st = os.stat(mnt / "plain")
            eq((st.st_uid, st.st_gid, oct(st.st_mode)), (1234, 55, oct(0o100640)))
            eq(os.stat(mnt / "f").st_uid, os.getuid())

    with t.claim("on SIGTERM, kvfs stores the writes to open files, unmounts, and ends with exit code 0"):
        m = Mount(c.config_path, mnt, ["writeback=3600"])
        try:
            fd = os.open(mnt / "dirty", os.O_CREAT | os.O_WRONLY)
            os.write(fd, b"not closed")
            eq(c.http("GET", "/kv/dirty").status, 404)
            eq(m.stop(), 0)
            eq((is_mounted(mnt), c.http("GET", "/kv/dirty").body), (False, b"not closed"))
            with contextlib.suppress(OSError):
                os.close(fd)
        finally:
            m.close()

    with t.claim("after a lazy unmount, SIGTERM stores open files and leaves the next mount at that path alone"):
        with Mount(c.config_path, mnt) as old:
            fd = os.open(mnt / "busy", os.O_CREAT | os.O_WRONLY)
            subprocess.run(["fusermount3", "-u", "-z", mnt], check=True, timeout=LIMIT_S)
            with Mount(c.config_path, mnt):
                os.write(fd, b"late")
                eq((old.stop(), is_mounted(mnt)), (0, True))
                eq((mnt / "busy").read_text(), "late")
            with contextlib.suppress(OSError):
                os.close(fd)

    with t.claim("a kvfs that was started with nohup outlives its terminal (SIGHUP)"):
        # The kernel keeps an ignored signal while it is blocked, as it is whenever a thread is being started.
        for prefix in (["nohup"], ["env", "--block-signal=HUP", "nohup"]):
            with Mount(c.config_path, c.dir / f"nohup{len(prefix)}", prefix=prefix) as m:
                m.proc.send_signal(signal.SIGHUP)
                eq(m.stop(), 0)
                assert "stopping signal=SIGTERM" in m.log(), m.log()

    with t.claim("without a quorum, SIGTERM ends kvfs with exit code 32, and the log names the file that was not stored"):
        m = Mount(c.config_path, mnt, ["timeout=2", "writeback=3600"])
        try:
            fd = os.open(mnt / "lost", os.O_CREAT | os.O_WRONLY)
            os.write(fd, b"x")
            c.sigstop(1)
            c.sigstop(2)
            eq(m.stop(LIMIT_S), 32)
            eq("not_stored key=lost" in m.log(), True)
            with contextlib.suppress(OSError):
                os.close(fd)
        finally:
            m.close()
            c.sigcont(1)
            c.sigcont(2)

    with t.claim("kvfs tells the service manager when it is ready"):
        path = str(c.dir / "notify")
        with contextlib.closing(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)) as s:
            s.bind(path)
            os.chmod(path, 0o666)  # kvfs may run as another user
            s.settimeout(LIMIT_S)
            os.environ["NOTIFY_SOCKET"] = path
            try:
                with Mount(c.config_path, mnt):
                    eq(s.recv(100), b"READY=1")
            finally:
                del os.environ["NOTIFY_SOCKET"]

    with t.claim("without a quorum, kvfs mounts nothing, and says why"):
        c.kill9(1, 2)
        refused(32, "quorum", c.config_path, mnt, "-o", "timeout=1.5")
        wait_until(lambda: servers(mnt) == [], LIMIT_S, "the process ends")
        eq(is_mounted(mnt), False)
        c.start(1, 2)

    with t.claim("a mount point whose kvfs was killed is refused with the advice to umount it, and works after that"):
        m = Mount(c.config_path, mnt)
        m.proc.kill()
        m.proc.wait()
        m.proc = None
        refused(32, "umount", c.config_path, mnt)
        m.close()
        with background(mnt):
            eq((mnt / "f").read_text(), "x")
