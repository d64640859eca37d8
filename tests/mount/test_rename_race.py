"""test_rename_race.py - two mounts rename the same names, or one renames what the other writes."""
import errno
import os
import subprocess
import threading

from clusters.keys import keys_below
from kvtest import Claims, Cluster, eq, together, wait_until

ROUNDS = int(os.environ.get("RENAME_ROUNDS", "8"))


def scenes(name, files, rounds=ROUNDS):
    """Yields new directories as both mounts see them. Each file contains its first name."""
    for i in range(rounds):
        on_m, on_n = (mount.path / f"{name}{i}" for mount in mounts)
        for file in files:
            (on_m / file).parent.mkdir(parents=True, exist_ok=True)
            (on_m / file).write_text(file)
        yield on_m, on_n


def keys(folder):
    return keys_below(c, f"{folder.name}/")[1:]


def contents(folder):
    return {k: c.http("GET", f"/kv/{folder.name}/{k}").body.decode() for k in keys(folder) if not k.endswith("/")}


def race(*renames):
    results = together(*(lambda pair=pair: os.rename(*pair) for pair in renames))
    return [e.errno if e else 0 for e in results]


def winner(*renames, errors=(errno.ENOENT,)):
    results = race(*renames)
    assert min(results) == 0 and max(results) in errors, results
    return results.index(0)


def rotate(folder):
    """Does what logrotate does with `create`."""
    for i in range(len(os.listdir(folder)) - 1, 0, -1):
        os.rename(folder / f"log.{i}", folder / f"log.{i + 1}")
    os.rename(folder / "log", folder / "log.1")
    (folder / "log").touch(exist_ok=False)


def store(file, text):
    file.write(text)
    file.flush()
    os.fsync(file.fileno())


def append_during(path, steps, n_lines):
    """Appends lines through one descriptor while the steps run at intervals. Returns the lines."""
    due = threading.Semaphore(0)
    lines = [f"{i}\n" for i in range(n_lines)]

    def write():
        with open(path, "a") as file:
            for i, line in enumerate(lines):
                store(file, line)
                if i % (n_lines // len(steps)) == 0:
                    due.release()

    def disturb():
        for step in steps:
            assert due.acquire(timeout=60)
            step()

    eq(together(write, disturb), [None, None])
    return "".join(lines)


with Claims() as t, Cluster() as c:
    mounts = [c.mount("m"), c.mount("n")]

    with t.claim("of two renames of a file to the same name, one wins"):
        for m, n in scenes("same", ["a"]):
            winner((m / "a", m / "b"), (n / "a", n / "b"))
            eq(contents(m), {"b": "a"})

    with t.claim("of two renames of a file over existing targets, the loser's target stays"):
        for m, n in scenes("over", ["a", "x", "y"]):
            won = "xy"[winner((m / "a", m / "x"), (n / "a", n / "y"))]
            eq(contents(m), {"x": "x", "y": "y", won: "a"})

    with t.claim("crossing renames take effect one after the other"):
        for m, n in scenes("cross", ["a", "b"]):
            eq(race((m / "a", m / "b"), (n / "b", n / "a")), [0, 0])
            assert contents(m) in ({"a": "a"}, {"b": "b"}), contents(m)

    for targets in ("xx", "xy"):
        with t.claim(f"of two moves of a directory, to {' and '.join(targets)}, one wins and gets all files"):
            for m, n in scenes(targets, ["d/1", "d/2", "d/s/3"]):
                number = (m / "d").stat().st_ino
                won = targets[winner((m / "d", m / targets[0]), (n / "d", n / targets[1]))]
                eq(keys(m), [f"{won}/{k}" for k in ("", "1", "2", "s/", "s/3")])
                wait_until(lambda: (m / won).stat().st_ino == number, 10, "the directory has its number")

    with t.claim("of two directories that are moved into each other, one stays"):
        for m, n in scenes("cycle", ["a/1", "b/2"]):
            won = winner((m / "a", m / "b/a"), (n / "b", n / "a/b"), errors=(errno.ENOENT, errno.EINVAL))
            eq(keys(m), (["b/", "b/2", "b/a/", "b/a/1"], ["a/", "a/1", "a/b/", "a/b/2"])[won])

    with t.claim("a directory is not split by a move of its new parent"):
        for m, n in scenes("nested", ["a/1", "a/2", "b/3"]):
            inner, outer = race((m / "a", m / "b/a"), (n / "b", n / "c"))
            at = {0: "c/a", errno.ENOENT: "a"}[inner]
            eq((outer, contents(m)), (0, {f"{at}/1": "a/1", f"{at}/2": "a/2", "c/3": "b/3"}))

    with t.claim("a writer follows its log through three rotations, and loses no line"):
        for m, n in scenes("rotated", ["log"], 1):
            lines = append_during(m / "log", [lambda: rotate(n)] * 3, 300)
            eq(contents(m), {"log": "", "log.1": "", "log.2": "", "log.3": "log" + lines})

    with t.claim("a writer follows its log through moves of the directory"):
        for m, n in scenes("moved", ["a/log"], 1):
            lines = append_during(m / "a/log", [lambda: os.rename(n / "a", n / "b"),
                                                lambda: os.rename(n / "b", n / "c")], 100)
            eq(contents(m), {"c/log": "a/log" + lines})

    for mode, want in (("a", "logX"), ("r+", "Xog")):
        for who in (0, 1):
            with t.claim(f"an idle writer ({mode}) follows two rotations, the second by mount {who}"):
                for m, n in scenes(f"idle-{mode[0]}{who}-", ["log"], 1):
                    with open(m / "log", mode) as old:
                        rotate(n)
                        wait_until(lambda: len(os.listdir(m)) == 2, 10, "the rotation shows")
                        rotate((m, n)[who])
                        store(old, "X")
                        with open(m / "log", "a") as new:
                            store(new, "new")
                    eq(contents(m), {"log": "new", "log.1": "", "log.2": want})

    with t.claim("a writer follows a rename after its own mount has created the old name anew"):
        for m, n in scenes("recreated", ["log"], 1):
            with open(m / "log", "a") as old:
                os.rename(n / "log", n / "log.1")
                (m / "log").write_text("new")
                store(old, "X")
            eq(contents(m), {"log": "new", "log.1": "logX"})

    with t.claim("a mount killed during a move leaves one name per file, and blocks nobody"):
        files = sorted(f"a/{i}" for i in range(30))
        for n_left, (m, n) in zip((30, 25, 10), scenes("killed", files, 3)):
            with subprocess.Popen(["mv", m / "a", m / "b"], stderr=subprocess.DEVNULL):
                wait_until(lambda: "b/" in (now := keys(m)) and len(set(files) & set(now)) <= n_left, 60, "keys move")
                mounts[0].kill9()
            # A request of the dead mount may still move a file between two reads.
            wait_until(lambda: sorted(contents(n).values()) == files, 10, "each file has one name")
            at = {0: "c", errno.ENOENT: "b"}[race((n / "a", n / "c"))[0]]
            eq(contents(n), {at + file[1:]: file for file in files})
            mounts[0].start()
