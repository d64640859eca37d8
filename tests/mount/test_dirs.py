"""test_dirs.py - directories: large ones, read while they change, and two mounts that create, move and remove at once."""
import errno
import os
import re
import subprocess
import threading

from host.directories import Dir
from host.users import failure
from kvtest import Claims, Cluster, Threads, connect, eq, meanwhile, requests_sent, soon, together, with_steady_feed

N = int(os.environ.get("DIRS_ENTRIES", "1200" if os.environ.get("KVFS_TEST_SANITIZED") else "3000"))  # a page has 1,000


def fill(c, prefix, n, width=6):
    """Creates n keys below the prefix, over eight HTTP connections at once."""
    def put(k):
        conn = connect(c.port(k % 3 + 1))
        for i in range(k, n, 8):
            eq(c.http("PUT", f"/kv/{prefix}{i:0{width}}", b"x", conn=conn).status, 201)

    Threads(8, put).join(100 + n // 100)


def lines(command, cwd):
    r = subprocess.run(command, shell=True, cwd=cwd, capture_output=True, text=True, timeout=200)
    eq((r.returncode, r.stderr), (0, ""), command)
    return len(r.stdout.splitlines())


with Claims() as t, Cluster(fsync="never") as c:
    mount = c.mount("a")
    a, b = mount.path, c.mount("b", ["attr_timeout=0"]).path
    fill(c, "many/", N)
    names = {f"{i:06}" for i in range(N)}

    def list_many():
        before = requests_sent(a)
        eq(lines("ls -f many", a), N + 2)
        eq(lines("ls -l many", a), N + 1)
        eq(lines("find many", a), N + 1)
        eq(lines("du -a many", a), N + 1)
        return requests_sent(a) - before

    with t.claim(f"ls, ls -l, find and du list a directory of {N} entries with fewer requests than entries"):
        asked = with_steady_feed(a, c.n, list_many)
        eq(asked < N, True, f"{asked} requests")

    with t.claim("two threads that read one directory at the same time both see all of it"):
        got = together(lambda: os.listdir(a / "many"), lambda: sorted(e.name for e in os.scandir(a / "many")))
        eq([sorted(g) == sorted(names) for g in got], [True, True])

    with t.claim("seekdir returns to where telldir was called, and rewinddir to the start, even after entries were removed"):
        with Dir(a / "many") as d:
            seen, marks = [], {}
            while (name := d.read()) is not None:
                seen.append(name)
                if len(seen) % 301 == 0:
                    marks[d.tell()] = len(seen)
            eq(sorted(seen), sorted([".", "..", *names]))
            for name in seen[2:40]:
                os.unlink(b / "many" / name)
                names.discard(name)
            for pos, i in sorted(marks.items(), reverse=True):
                d.seek(pos)
                eq(d.read(), seen[i], f"at {i}")
            soon(lambda: set(os.listdir(a / "many")), names)
            d.rewind()
            eq(sorted(d.rest()), sorted([".", "..", *names]))

    with t.claim("a reader sees each entry that stays exactly once, and those created or removed meanwhile at most once"):
        rest = sorted(names)
        with Dir(a / "many") as d:
            seen = [d.read() for _ in range(100)]
            gone, new = set(rest[50:N:7]), {f"new{i}" for i in range(60)}

            def change():
                for name in sorted(gone)[:300]:
                    os.unlink(a / "many" / name)
                for name in new:
                    (b / "many" / name).write_bytes(b"")

            eq(together(change, lambda: seen.extend(d.rest())), [None, None])
            eq(len(seen), len(set(seen)))
            gone = set(sorted(gone)[:300])
            eq((names - gone) - set(seen), set())
            eq(set(seen) - names - new - {".", ".."}, set())
            names = (names - gone) | new
        eq(sorted(os.listdir(b / "many")), sorted(names))

    with t.claim("find -delete and rm -rf remove everything in one pass"):
        soon(lambda: set(os.listdir(a / "many")), names)
        eq(lines("find many -name '*5' -delete", a), 0)
        names = {n for n in names if not n.endswith("5")}
        eq(sorted(os.listdir(b / "many")), sorted(names))
        eq(lines("rm -rf many", a), 0)
        eq((os.path.exists(a / "many"), os.path.exists(b / "many")), (False, False))
        eq(c.http("GET", "/kv?prefix=many").json()["keys"], [])

    with t.claim("rm -rf of a directory to which another mount adds files removes the old ones, and no new one that it does not name"):
        os.mkdir(a / "both")
        for i in range(200):
            (a / f"both/{i:04}").write_bytes(b"")
        late = set()

        def add():
            for i in range(40):
                with open(b / f"both/late{i}", "wb") as f:
                    f.write(b"%d" % i)
                late.add(f"late{i}")

        add_err, rm = together(add, lambda: subprocess.run(["rm", "-rfv", "both"], cwd=a, capture_output=True, text=True))
        eq(isinstance(add_err, Exception) and add_err.errno not in (errno.ENOENT, errno.ESTALE), False, repr(add_err))
        eq([x for x in rm.stderr.splitlines() if not x.endswith("Directory not empty")], [])
        left = set(os.listdir(b / "both")) if (b / "both").exists() else set()
        eq(left, late - set(re.findall("late[0-9]+", rm.stdout)))
        if left:
            soon(lambda: set(os.listdir(a / "both")), left)
        subprocess.run(["rm", "-rf", a / "both"], check=True)
        eq((b / "both").exists(), False)

    with t.claim("a file that is created while another mount runs rmdir on its directory is never lost (40 tries)"):
        refused = 0
        for i in range(40):
            os.mkdir(a / f"race{i}", 0o750)
            (b / f"race{i}").stat()
            excl = os.O_CREAT | os.O_EXCL | os.O_WRONLY
            made, removed = together(lambda i=i: os.close(os.open(b / f"race{i}/f", excl)), lambda i=i: os.rmdir(a / f"race{i}"))
            if made is None:
                eq((b / f"race{i}/f").exists(), True, f"round {i}: {removed!r}")
            else:
                eq(removed, None, f"round {i}: {made!r}")
            if removed is not None:
                eq((removed.errno, (a / f"race{i}").stat().st_mode & 0o777), (errno.ENOTEMPTY, 0o750), f"round {i}")
                refused += 1
        print(f"# rmdir was refused {refused} of 40 times", flush=True)

    with t.claim("rmdir takes into account what another mount has just created or removed in the directory"):
        os.mkdir(a / "fresh")
        eq(os.listdir(a / "fresh"), [])
        (b / "fresh/x").write_bytes(b"")
        eq(failure(os.rmdir, a / "fresh"), "ENOTEMPTY")
        eq(os.listdir(a / "fresh"), ["x"])
        os.unlink(b / "fresh/x")
        eq(failure(os.rmdir, a / "fresh"), None)

    with t.claim("keys such as a beside a/b, and directories without a marker, can be read, moved and removed"):
        for key in ("k/a", "k/a/b", "k/a/b/c", "k/a//x", "k/a/.", "k/deep/er/f"):
            eq(c.http("PUT", f"/kv/{key.replace('/.', '/%2E')}", key.encode()).status, 201)
        files = {str(p.relative_to(a / "k")): p.read_bytes() for p in (a / "k").rglob("*") if p.is_file()}
        eq(sorted(files.values()), sorted([b"k/a", b"k/a/b", b"k/a/b/c", b"k/a//x", b"k/a/.", b"k/deep/er/f"]))
        eq(files["a/%00key"], b"k/a")
        os.rename(a / "k", a / "k2")
        eq({str(p.relative_to(b / "k2")): p.read_bytes() for p in (b / "k2").rglob("*") if p.is_file()}, files)
        eq(lines("rm -r k2", a), 0)
        eq(c.http("GET", "/kv?prefix=k").json()["keys"], [])

    with t.claim("the link count of a directory is 1, and . and .. are listed with the inode numbers that stat reports"):
        os.makedirs(a / "n/sub/deeper")
        eq((os.stat(a / "n").st_nlink, os.stat(a).st_nlink), (1, 1))
        with Dir(a / "n/sub") as d:
            inos = {name: d.ino for name in iter(d.read, None)}
        eq(inos, {".": os.stat(a / "n/sub").st_ino, "..": os.stat(a / "n").st_ino,
                  "deeper": os.stat(a / "n/sub/deeper").st_ino})

    with t.claim("a directory moves with all its files, open ones included, and another mount can move it back"):
        n = N // 10
        fill(c, "tree/sub/", n)
        with open(a / "tree/sub/000000", "ab") as f, open(a / "tree/fresh", "wb") as g:
            f.write(b"+")
            g.write(b"before ")
            g.flush()
            os.rename(a / "tree", a / "moved")
            f.write(b"+")
            g.write(b"after")
        eq(((b / "moved/sub/000000").read_bytes(), (b / "moved/fresh").read_bytes()), (b"x++", b"before after"))
        eq((sorted(os.listdir(b / "moved/sub")), (b / "tree").exists()), ([f"{i:06}" for i in range(n)], False))
        os.rename(b / "moved", b / "tree")
        eq(len(os.listdir(a / "tree/sub")), n)
        soon((a / "moved").exists, False)

    with t.claim("a directory moves with everything that is created in it meanwhile, and without what is removed"):
        n = N // 10
        fill(c, "busy/sub/", n)
        kept, begun = set(), threading.Event()
        fd = os.open(a / "busy/sub", os.O_PATH)

        def work(_, i):
            os.mkdir(f"d{i}", dir_fd=fd)
            os.symlink("to", f"l{i}", dir_fd=fd)
            os.close(os.open(f"f{i}", os.O_CREAT | os.O_EXCL | os.O_WRONLY, dir_fd=fd))
            os.rmdir(f"d{i}", dir_fd=fd)
            os.rename(f"l{i}", f"m{i}", src_dir_fd=fd, dst_dir_fd=fd)
            kept.update((f"f{i}", f"m{i}"))
            begun.set()

        with meanwhile(1, work):
            begun.wait(30)
            os.rename(a / "busy", a / "busy2")
        os.close(fd)
        eq(set(os.listdir(b / "busy2/sub")) - {f"{i:06}" for i in range(n)}, kept)
        eq((len(os.listdir(a / "busy2/sub")), (b / "busy").exists()), (n + len(kept), False))

    with t.claim("a mount frees the inodes that the kernel has forgotten"), c.mount("forgets") as fresh:
        before = fresh.metric("kvfs_inodes")
        fill(c, "mem/", 100)
        held = [os.open(path, os.O_PATH) for path in (fresh.path / "mem").iterdir()]
        eq(fresh.metric("kvfs_inodes"), before + 101)
        for fd in held:
            os.close(fd)
        lines("rm -r mem", fresh.path)
        soon(lambda: fresh.metric("kvfs_inodes"), before)
