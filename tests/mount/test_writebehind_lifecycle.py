"""test_writebehind_lifecycle.py - how a mount with -o writebehind begins and ends: refusals, umount, signals and
kills. WRITEBEHIND_KILLS sets the number of kills, and KVTEST_SEED their moments."""
import os
import random
import signal
import subprocess

import platforms
from failures.crashes import Git, Rsync, Tar
from failures.outages import outage
from kvtest import KVFS, ROOT, Claims, Cluster, Mount, eq, following, is_mounted, need_root, wait_until
from ports import free_ports
from host.users import failure
from features.writebehind import barrier, hold, peek, unstored

N_KILLS = int(os.environ.get("WRITEBEHIND_KILLS", 3))
SEED = int(os.environ.get("KVTEST_SEED", random.randrange(1 << 30)))
LIMIT_S = 60
PORT = free_ports()


def mount(name, *options):
    """Nothing is stored without a barrier."""
    return following(c.mount(name, ["writebehind", "writeback=600", *options]))


def start(cluster, name, options):
    (cluster.dir / name).mkdir(exist_ok=True)
    return subprocess.Popen([KVFS, cluster.config_path, cluster.dir / name, "-f", "-o", options],
                            stderr=subprocess.PIPE, text=True)


def outcome(process):
    try:
        text = process.communicate(timeout=LIMIT_S)[1]
    finally:
        process.terminate()
    return process.returncode, text


def stored(name):
    return peek(c, f"{name}/f")


def with_change(name, *options):
    m = mount(name, *options)
    (hold(m, name) / "f").write_bytes(b"v")
    eq(stored(name), None)
    return m


def umount(*args, **how):
    done = subprocess.run(["umount", *args], capture_output=True, text=True, timeout=LIMIT_S, **how)
    return done.returncode, done.stderr


def refusals():
    with t.claim("options that writebehind would break are refused by name"):
        for option in "attr_timeout=0", "read=one", "cto", "overwrite=atomic", "ro", "sync", "dirsync":
            code, text = outcome(start(c, "refused", f"{option},writebehind"))
            eq((code, f"writebehind cannot be combined with {option}:" in text), (1, True), text)


def endings():
    with t.claim("SIGTERM stores all changes, also those of an open file"), with_change("signalled") as m:
        fd = os.open(m.path / "signalled/open", os.O_WRONLY | os.O_CREAT)
        os.write(fd, b"open")
        code = m.stop()
        failure(os.close, fd)
        eq((code, stored("signalled"), peek(c, "signalled/open")), (0, b"v", b"open"))

    with t.claim("a shutdown outlasts a failed try to store"), with_change("patient", "timeout=3") as m:
        with outage(c, [1, 2]):
            m.proc.terminate()
            m.wait_logged("write-behind-stalled")
        eq((m.proc.wait(LIMIT_S), stored("patient")), (0, b"v"))

    with t.claim("after an unmount without the helper, the next mount waits for the changes"), \
            with_change("drained") as m:
        subprocess.run(["fusermount3", "-u", m.path], check=True)
        with mount("next") as successor:
            eq((successor.path / "drained/f").read_bytes(), b"v")
        eq(m.proc.wait(LIMIT_S), 0)

    with t.claim("umount returns once the changes are stored, whichever way it finds the mount"):
        need_root()
        subprocess.run(["mount", "-t", "overlay", "-o", f"lowerdir={ROOT}/packaging:/sbin/", "helper", "/sbin/"],
                       check=True)
        ways = {"relative": ["relative"], "systemd": ["-c", c.dir / "systemd"], "lazy": ["-l", c.dir / "lazy"]}
        if not platforms.BLIND:  # this one runs no helper of ours
            ways["absolute"] = [c.dir / "absolute"]
        for name, args in ways.items():
            with with_change(name) as m:
                keeper = c.dir / "keeper"  # keeps kvfs running, so that its own shutdown stores nothing
                keeper.mkdir(exist_ok=True)
                subprocess.run(["mount", "--bind", m.path, keeper], check=True)
                try:
                    eq((umount(*args, cwd=c.dir), stored(name), is_mounted(m.path)), ((0, ""), b"v", False), name)
                finally:
                    umount("-i", "-c", keeper)

    with t.claim("umount removes a dead mount"):
        need_root()
        with mount("dead") as m:
            m.proc.kill()
            m.proc.wait()
            m.proc = None
            eq((umount("-c", m.path), is_mounted(m.path)), ((0, ""), False))


def kills():
    print(f"# KVTEST_SEED={SEED}", flush=True)
    rng = random.Random(SEED)
    (c.dir / "scratch").mkdir()
    (other / "kills").mkdir()
    workloads = [kind(c.dir / "scratch", rng) for kind in (Git, Tar, Rsync)]

    def next_mount():
        options = ["writebehind", "subdir=kills", f"writeback={rng.choice((0.005, 0.02, 0.1, 1))}"]
        c.mounts.append(Mount(c.config_path, c.dir / "victim", options))
        return c.mounts[-1]

    m, n_losses = next_mount(), 0
    for i in range(N_KILLS):
        work, root = workloads[i % len(workloads)], m.path / str(i)
        synced, reached = sorted(rng.sample(range(1, work.N_STEPS), 2))
        with t.claim(f"kill {i + 1}, of {type(work).__name__.lower()}: another mount finds a prefix past the barrier"):
            hold(m, str(i))
            work.prepare(root)
            program = subprocess.Popen(work.command, cwd=root, stderr=subprocess.DEVNULL, start_new_session=True)
            try:
                wait_until(lambda: work.has_done(root, synced), LIMIT_S, f"step {synced}")
                barrier(root)
                wait_until(lambda: work.has_done(root, reached), LIMIT_S, f"step {reached}")
            finally:
                m.proc.kill()
                os.killpg(program.pid, signal.SIGKILL)
                program.wait()
                m.kill9()
                m = next_mount()
            n_steps = work.check(other / "kills" / str(i))
            assert n_steps >= synced, f"{n_steps} steps are stored, but the barrier followed step {synced}"
            n_losses += n_steps < reached
    print(f"# {n_losses} of {N_KILLS} kills lost a step that had ended", flush=True)
    m.close()


def without_quorum():
    with t.claim("without a quorum umount says that changes are not stored, and unmounts"):
        need_root()
        with with_change("cut-off", "timeout=1") as m:
            eq(unstored(m)["n_keys"] > 0, True)
            c.kill9(1, 2)
            code, text = umount("-c", m.path)
            eq((code, "may not be stored" in text, is_mounted(m.path)), (32, True, False), text)
            eq((m.proc.wait(LIMIT_S), "not_stored" in m.log()), (32, True))
            m.proc = None


os.environ["KVFS_NO_QUIET_TIME"] = "1"
with Claims() as t, Cluster(3, PORT, fsync="never") as c:
    other = c.mount("other", ["attr_timeout=0"]).path
    refusals()
    endings()
    kills()
    without_quorum()
