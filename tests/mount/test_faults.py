"""test_faults.py - a mount while nodes die, freeze and return; and after everything was killed."""
import errno
import hashlib
import json
import os
import signal
import subprocess
import sys
import threading

from clusters.elastic import replicated
from host.files import fails
from kvtest import Claims, Cluster, Threads, eq, not_on, wait_until

LIMIT_S = 60
MIB = 1 << 20


def make_tree(path, n_dirs=12, n_files=12):
    for i in range(n_dirs):
        (path / f"d{i}").mkdir(parents=True)
        for k in range(n_files):
            (path / f"d{i}/f{k}").write_bytes(os.urandom(50 + 313 * k))


def copy_while(name, disturb):
    """Copies the tree with cp -r, calls disturb() when a part is there, and compares the copy with its source."""
    target = mnt / name
    cp = subprocess.Popen(["cp", "-r", source, target], stderr=subprocess.PIPE)
    wait_until(lambda: cp.poll() is not None or len(list(target.glob("*"))) >= 2, 30, "a part of the tree is copied")
    eq(cp.poll(), None, "cp ended early")
    disturb()
    _, err = cp.communicate(timeout=60)
    eq((cp.returncode, err), (0, b""))
    r = subprocess.run(["diff", "-r", source, target], capture_output=True, timeout=60)
    eq((r.returncode, r.stdout, r.stderr), (0, b"", b""))


def down(command):
    """Checks that the command fails with EHOSTDOWN."""
    r = subprocess.run(["bash", "-c", command], cwd=mnt, capture_output=True, timeout=LIMIT_S)
    if r.returncode == 0 or b"Host is down" not in r.stderr:
        raise AssertionError(f"{command}: {r.returncode} {r.stderr!r} {r.stdout[:100]!r}")


with Claims() as t, Cluster() as c:
    mount = c.mount()
    mnt = mount.path
    patient = c.mount("patient", ["timeout=600"]).path  # a call that waits for a frozen node hangs
    source = c.dir / "source"
    make_tree(source)

    with t.claim("cp -r succeeds if a node is killed in the middle of it"):
        copy_while("killed", lambda: c.kill9(2))
        c.start(2)

    with t.claim("cp -r succeeds if a node freezes in the middle of it"):
        copy_while("frozen", lambda: c.sigstop(3))

    with t.claim("writes and reads of a small file do not wait for a frozen node"):
        script = 'for i in {0..19}; do printf $i > "$0"; test "$(< "$0")" = $i; done'
        subprocess.run(["bash", "-ec", script, patient / "quick"], timeout=LIMIT_S, check=True)
        c.sigcont(3)

    (mnt / "there").write_bytes(b"before")
    opened = os.open(mnt / "quick", os.O_RDWR)
    # A first lookup needs the root's lock, and would queue behind an invalidation that waits for cat's lookup.
    control = os.open(patient / ".kvfs", os.O_PATH)
    c.kill9(1)
    c.sigstop(2)  # from now on calls wait for up to 5 s, and later ones fail at once

    with t.claim("Ctrl-C ends a waiting call"):
        not_on("container", "signals do not end a call, so it would go on waiting during the later tests")
        p = subprocess.Popen(["cat", patient / "there"], stderr=subprocess.DEVNULL)
        wait_until(lambda: p.pid in [x["pid"] for x in json.loads((patient / ".kvfs/status").read_text())["calls"]], 30, "cat waits")
        p.send_signal(signal.SIGINT)
        eq(p.wait(LIMIT_S), -signal.SIGINT)
    os.close(control)

    program = ("import ctypes, os, signal, sys\n"
               "signal.signal(signal.SIGALRM, lambda *_: None)\n"
               "signal.siginterrupt(signal.SIGALRM, False)\n"
               "signal.setitimer(signal.ITIMER_REAL, 0.05, 0.05)\n"
               "libc = ctypes.CDLL(None, use_errno=True)\n"
               "fd = libc.open(os.fsencode(sys.argv[1]), 0)\n"
               "print(fd, ctypes.get_errno())\n")
    signalled = subprocess.Popen([sys.executable, "-c", program, mnt / "there"], stdout=subprocess.PIPE)

    with t.claim("with two of three nodes gone, cat, cp, ls, echo, rm and others fail with EHOSTDOWN, while 30 readers wait"):
        readers = [subprocess.Popen(["cat", mnt / f"r{i}"], stderr=subprocess.DEVNULL) for i in range(30)]
        commands = ["cat there", "cp there copy", "ls -la killed", "echo x > there", "rm there", "stat there", "ls d-none",
                    "mkdir newdir", "mv there elsewhere", "echo x >> there"]
        Threads(len(commands), lambda i: down(commands[i])).join()
        eq([p.wait(LIMIT_S) for p in readers], [1] * 30)

    with t.claim("a handled signal does not make a waiting call fail with EINTR"):
        eq(signalled.communicate(timeout=LIMIT_S)[0].split(), [b"-1", str(errno.EHOSTDOWN).encode()])

    with t.claim("stat of the root and statfs answer without a majority"):
        for command in (["stat"], ["stat", "-f"]):
            subprocess.run([*command, patient], stdout=subprocess.DEVNULL, timeout=LIMIT_S, check=True)

    with t.claim("without a majority, close fails with EHOSTDOWN after an open file was written to"):
        eq(os.write(opened, b"late"), 4)
        fails(errno.EHOSTDOWN, os.close, opened)

    with t.claim("when a node returns, everything works again, and of the failed calls only the close takes effect"):
        c.sigcont(2)
        wait_until(lambda: subprocess.run(["cat", mnt / "there"], capture_output=True, check=False).stdout == b"before", 30, "cat works")
        wait_until(lambda: c.http("GET", "/kv/quick", node=3).body == b"late", LIMIT_S, "the queued write is stored")
        (mnt / "there").write_bytes(b"after")
        eq((mnt / "there").read_bytes(), b"after")
        eq(os.path.exists(mnt / "copy"), False)
        c.start(1)

    with t.claim("a file whose contents are damaged on all nodes cannot be read, but listed, renamed, removed and replaced"):
        mount.wait_alive(*c.nodes())
        os.mkdir(mnt / "d")
        sizes = {"d/removed": MIB, "d/truncated": MIB + 1, "d/renamed-over": MIB + 2}
        for key, size in sizes.items():
            (mnt / key).write_bytes(os.urandom(size))
        replicated(c, *sizes)
        for size in sizes.values():
            c.damage_all(size)
        mount.stop()
        mount.start()
        os.rename(mnt / "d/removed", mnt / "d/moved")
        os.rename(mnt / "d/moved", mnt / "d/removed")
        for command in "cat d/removed", f"echo x | dd of=d/removed bs=1 seek={MIB // 2} conv=notrunc":
            r = subprocess.run(["bash", "-c", command], cwd=mnt, capture_output=True, timeout=20)
            assert r.returncode != 0 and b"Input/output error" in r.stderr, (command, r)
        eq({e.name: e.stat().st_size for e in os.scandir(mnt / "d")},
           {"removed": MIB, "truncated": MIB + 1, "renamed-over": MIB + 2})
        os.unlink(mnt / "d/removed")
        (mnt / "d/truncated").write_bytes(b"new")
        (mnt / "d/new").write_bytes(b"newer")
        os.rename(mnt / "d/new", mnt / "d/renamed-over")
        eq({p.name: p.read_bytes() for p in (mnt / "d").iterdir()}, {"truncated": b"new", "renamed-over": b"newer"})
        subprocess.run(["rm", "-r", mnt / "d"], check=True, timeout=20)

    with t.claim("after kill -9 of the mount and all nodes during writes, every closed file is whole"):
        closed, stop = {}, threading.Event()

        def write(k):
            i = 0
            while not stop.is_set():
                data = os.urandom(200 + 7919 * (i % 23))
                try:
                    (mnt / f"w{k}-{i}").write_bytes(data)
                except OSError:
                    return
                closed[f"w{k}-{i}"] = hashlib.sha256(data).digest()
                i += 1

        writers = Threads(3, write)
        wait_until(lambda: len(closed) > 60, 30, "60 files")
        c.kill9()
        mount.proc.kill()
        stop.set()
        writers.join()
        mount.kill9()  # unmounts: a writer would now reach the directory below
        want = dict(closed)
        c.start()
        mount.start()
        got = {n: hashlib.sha256((mnt / n).read_bytes()).digest() for n in want}
        eq([n for n in want if got[n] != want[n]], [])
        extra = set(n for n in os.listdir(mnt) if n.startswith("w")) - set(want)
        eq(len(extra) <= 3, True, f"{extra}: more files than were being written")
