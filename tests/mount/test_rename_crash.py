"""test_rename_crash.py - moves that are interrupted, and completed by the same mv; moves by two mounts at once."""
import contextlib
import errno
import os
import pathlib
import random
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from kvtest import Claims, Cluster, eq, together, wait_until

N = int(os.environ.get("RENAME_FILES", "120"))
KILLS = int(os.environ.get("RENAME_KILLS", "6"))
SEED = int(os.environ.get("RENAME_SEED", str(random.SystemRandom().randrange(1 << 32))))
WAYS = {
    "mv old new": lambda m: subprocess.run(["mv", "old", "new"], cwd=m).returncode,
    "mv -T old new": lambda m: subprocess.run(["mv", "-T", "old", "new"], cwd=m).returncode,
    "rename(2)": lambda m: os.rename(m / "old", m / "new") or 0,
}


def contents():
    """The contents of each file of the tree, by its path there."""
    return {f"{('', 'sub/', 'sub/deep/')[i % 3]}f{i}": b"%d" % i * (i % 50 * 100 + 1) for i in range(N)}


def keys_below(c, prefix):
    keys, after = [], ""
    while True:
        page = c.http("GET", f"/kv?prefix={prefix}&limit=1000&start_after={after}").json()
        keys += [k["key"] for k in page["keys"]]
        if not page.get("next"):
            return keys
        after = page["next"]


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


def whole(m, want):
    """Checks that each file is whole under either name. Returns how many have only the new one."""
    n = 0
    for name, data in want.items():
        found = []
        for p in (m / "old" / name, m / "new" / name):  # in this order: a request of the mover may still take effect
            with contextlib.suppress(FileNotFoundError):
                eq(p.read_bytes(), data, f"{name} is whole")
                found.append(p)
        eq(bool(found), True, f"{name} is somewhere")
        n += found == [m / "new" / name]
    return n


def kill_in_the_middle(c, mount, left_max):
    """Starts mv, and kills the mount when at most left_max keys are left under the old name."""
    mv = subprocess.Popen(["mv", "old", "new"], cwd=mount.path, stderr=subprocess.DEVNULL)
    wait_until(lambda: mv.poll() is not None or len(keys_below(c, "old/")) <= left_max, 60, "keys move")
    mount.kill9()
    mv.wait(30)


with Claims() as t, Cluster(base_port=21600) as c:
    mount = c.mount()
    m = mount.path
    want = contents()
    rng = random.Random(SEED)
    print(f"# RENAME_SEED={SEED}", flush=True)

    for way, mv in WAYS.items():
        with t.claim(f"if the mount is killed during mv, no file is lost or torn, and {way} completes the move"):
            tries = cut = 0
            while tries < KILLS // len(WAYS) or cut == 0:
                eq(tries < KILLS + 20, True, "a kill comes in the middle of the move")
                make_tree(m, want)
                kill_in_the_middle(c, mount, rng.randrange(N + 3))
                mount.start()
                tries += 1
                cut += 0 < whole(m, want) < N
                if (m / "old").exists():
                    eq(mv(m), 0)
                check_tree(m, want)
                subprocess.run(["rm", "-r", m / "new"], check=True)

    with t.claim("a move that was killed four times in a row can still be completed"):
        make_tree(m, want)
        for k in range(4):
            kill_in_the_middle(c, mount, N * (3 - k) // 4)
            mount.start()
            whole(m, want)
        if (m / "old").exists():
            os.rename(m / "old", m / "new")
        check_tree(m, want)
        subprocess.run(["rm", "-r", m / "new"], check=True)

    with t.claim("another mount can complete a move, even while a file in the directory is open"):
        other = c.mount("other")
        make_tree(m, want)
        kill_in_the_middle(c, mount, N // 2)
        whole(other.path, want)
        left = [name for name in sorted(want, reverse=True) if (other.path / "old" / name).exists()]  # last to move first
        with open(other.path / "old" / left[0], "ab") if left else open(os.devnull, "ab") as f:
            f.write(b"more")
            if (other.path / "old").exists():  # the move may have been complete when the kill came
                os.rename(other.path / "old", other.path / "new")
            if left:
                want[left[0]] += b"more"
        check_tree(other.path, want)
        mount.start()
        check_tree(m, want)
        subprocess.run(["rm", "-r", m / "new"], check=True)
        want = contents()

    with t.claim("after a move that stopped half way, a write to a file's old name does not replace the moved file"):
        left = []
        while len(left) < 20:  # else the kill came too late
            subprocess.run(["rm", "-rf", m / "old", m / "new"], check=True)
            make_tree(m, want)
            kill_in_the_middle(c, mount, N - 1)
            left = [key.removeprefix("old/") for key in keys_below(c, "old/") if not key.endswith("/")]
            if len(left) < 20:
                mount.start()
        in_the_way, closed, opened = left[-3:]  # the first ones may just be moving
        eq((other.path / "old" / closed).read_bytes(), want[closed])  # now the kernel knows the name
        with open(other.path / "old" / opened, "r+b") as f:
            c.http("PUT", f"/kv/new/{in_the_way}", b"theirs")
            try:
                os.rename(other.path / "old", other.path / "new")
            except OSError as e:
                eq(e.errno, errno.ENOTEMPTY)
            for name in (closed, opened):
                eq(c.http("GET", f"/kv/old/{name}").status, 404)
            (other.path / "old" / closed).write_bytes(b"another")
            eq(c.http("GET", f"/kv/old/{closed}").body, b"another")
            eq(c.http("GET", f"/kv/new/{closed}").body, want[closed])
            f.write(b"more")
        eq(c.http("GET", f"/kv/new/{opened}").body, b"more" + want[opened][4:])
        mount.start()
        subprocess.run(["rm", "-r", m / "old", m / "new"], check=True)

    with t.claim("the same command completes a move that was interrupted by Ctrl-C"):
        make_tree(m, want)
        mv = subprocess.Popen(["mv", "old", "new"], cwd=m, stderr=subprocess.DEVNULL)
        wait_until(lambda: mv.poll() is not None or len(keys_below(c, "old/")) <= N - N // 4, 60, "keys move")
        mv.send_signal(2)
        mv.wait(10)
        whole(m, want)
        if (m / "old").exists():
            eq(subprocess.run(["mv", "old", "new"], cwd=m).returncode, 0)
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
