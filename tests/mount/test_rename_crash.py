"""test_rename_crash.py - moves that are interrupted; moves by two mounts at once."""
import errno
import os
import random
import subprocess
import threading

from clusters.keys import keys_below
from kvtest import Claims, Cluster, eq, soon, together, wait_until

N = int(os.environ.get("RENAME_FILES", "120"))
SEED = int(os.environ.get("KVTEST_SEED", str(random.SystemRandom().randrange(1 << 32))))


def contents():
    """The contents of each file of the tree, by its path there."""
    return {f"{('', 'sub/', 'sub/deep/')[i % 3]}f{i}": b"%d" % i * (i % 50 * 100 + 1) for i in range(N)}


def make_tree(m, want):
    os.makedirs(m / "old/sub/deep")
    os.chmod(m / "old", 0o750)
    for name, data in want.items():
        (m / "old" / name).write_bytes(data)


def check_tree(m, want):
    """Checks that everything is under the new name, and nothing under the old one."""
    eq(sorted(os.listdir(m)), ["new"])
    eq(oct((m / "new").stat().st_mode & 0o777), oct(0o750))
    got = {str(p.relative_to(m / "new")): p.read_bytes() for p in (m / "new").rglob("*") if p.is_file()}
    eq(got.keys() - want.keys(), set())
    eq(want.keys() - got.keys(), set())
    eq([name for name in want if got[name] != want[name]], [])


def kill_in_the_middle(c, mount, left_max):
    """Starts mv, and kills the mount when at most left_max keys are left under the old name."""
    mv = subprocess.Popen(["mv", "old", "new"], cwd=mount.path, stderr=subprocess.DEVNULL)
    wait_until(lambda: mv.poll() is not None or len(keys_below(c, "old/")) <= left_max, 60, "keys move")
    mount.kill9()
    mv.wait(30)


with Claims() as t, Cluster() as c:
    mount = c.mount()
    m = mount.path
    want = contents()
    rng = random.Random(SEED)
    print(f"# KVTEST_SEED={SEED}", flush=True)

    other = c.mount("other")

    with t.claim("if the mount is killed during mv, no file is lost or torn, and the move is completed"):
        for _ in range(2):
            make_tree(m, want)
            kill_in_the_middle(c, mount, rng.randrange(N))
            mount.start()
            check_tree(m, want)
            subprocess.run(["rm", "-r", m / "new"], check=True)

    with t.claim("another mount completes a move, even while it has a file in the directory open"):
        make_tree(m, want)
        last = max(want)
        with open(other.path / "old" / last, "ab") as f:
            kill_in_the_middle(c, mount, N - 1)
            f.write(b"more")
        soon(lambda: os.listdir(other.path), ["new"])
        check_tree(other.path, {**want, last: want[last] + b"more"})
        mount.start()
        subprocess.run(["rm", "-r", m / "new"], check=True)

    with t.claim("a move that was interrupted by Ctrl-C is completed"):
        make_tree(m, want)
        mv = subprocess.Popen(["mv", "old", "new"], cwd=m, stderr=subprocess.DEVNULL)
        wait_until(lambda: mv.poll() is not None or len(keys_below(c, "old/")) <= N - N // 4, 60, "keys move")
        mv.send_signal(2)
        mv.wait(10)
        check_tree(m, want)
        subprocess.run(["rm", "-r", m / "new"], check=True)

    with t.claim("if two mounts move one file to two names at once, one succeeds and the other gets ENOENT (25 tries)"):
        for i in range(25):
            (m / f"job{i}").write_bytes(b"%d" % i)
            got = together(*[lambda k=k, at=at: os.rename(at / f"job{i}", at / f"taken{k}") for k, at in enumerate((m, other.path))])
            eq(sorted(g.errno if g else 0 for g in got), [0, errno.ENOENT], f"round {i}")
            eq(len([1 for k in range(2) if (m / f"taken{k}").exists()]), 1, f"round {i}")
            for k in range(2):
                (m / f"taken{k}").unlink(missing_ok=True)

    with t.claim("if two mounts move a directory each to one name at once, one succeeds, and they never mix (8 tries)"):
        for i in range(8):
            for k in range(2):
                os.mkdir(m / f"dir{i}.{k}")
                for f in range(3):
                    (m / f"dir{i}.{k}" / f"{k}.{f}").write_bytes(b"x")
            got = together(*[lambda k=k, at=at: os.rename(at / f"dir{i}.{k}", at / f"one{i}") for k, at in enumerate((m, other.path))])
            eq(got.count(None), 1, f"round {i}: {got}")
            eq(len({name[0] for name in os.listdir(m / f"one{i}")}), 1, f"round {i}")

    with t.claim("when one mount renames a log to which shells on two mounts append, no line is lost or doubled"):
        script = 'for i in $(seq 40); do echo "$1 $i" >> log; sleep 0.02; done'
        shells = [subprocess.Popen(["bash", "-ec", script, "sh", f"s{k}"], cwd=(m, other.path)[k % 2]) for k in range(4)]

        def rotate(i):
            try:
                os.rename(m / "log", m / f"log.{i}")
            except FileNotFoundError:
                return True
            except OSError as e:
                eq(e.errno, errno.EBUSY)  # on a slow machine, the appends may never have paused
                return False
            return True

        for i in range(20):
            if not rotate(i):
                break
            threading.Event().wait(0.03)
        eq([p.wait(120) for p in shells], [0] * 4)
        eq(rotate("last"), True)
        got = [line for p in m.glob("log*") for line in p.read_text().splitlines()]
        eq(len(got), len(set(got)), "none twice")
        eq(sorted(got), sorted(f"s{k} {i}" for k in range(4) for i in range(1, 41)))
