"""test_hard_links.py - files with several names or none, and the renames that leave something behind."""
import collections
import fcntl
import os
import random
import stat
import subprocess

from faultrun import linked_files
from kvtest import Claims, Cluster, eq, meanwhile, need_root, soon, together, wait_feed
from host.renames import EXCHANGE, WHITEOUT, renameat2
from host.users import failure


def put(name, data=b"data"):
    (m / name).parent.mkdir(parents=True, exist_ok=True)
    (m / name).write_bytes(data)
    return m / name


def opened(path):
    """Number, link count and contents, as an open finds them."""
    with open(path, "rb") as f:
        st = os.fstat(f.fileno())
        return st.st_ino, st.st_nlink, f.read()


def counted(path):
    return path.stat().st_ino, path.stat().st_nlink


def links_over_http(key):
    return c.http("HEAD", f"/kv/{key}").headers.get("Kvfs-Links")


def name_it(fd, path):
    os.link(f"/proc/self/fd/{fd}", path, src_dir_fd=fd, follow_symlinks=True)


def links(t):
    for size in 4, 200_000:
        with t.claim(f"all names of a file of {size} bytes have one number, count and value, on mounts and over HTTP"):
            data, a, b, third = os.urandom(size), f"one{size}/a", f"one{size}/b", f"third{size}"
            number = put(a, data).stat().st_ino
            os.link(m / a, m / b)
            os.link(n / b, n / third)
            with open(n / a, "ab") as f:
                f.write(b"more")
            eq({opened(top / name) for top in (m, n) for name in (a, b, third)}, {(number, 3, data + b"more")})
            eq((c.http("GET", f"/kv/{third}").body, links_over_http(a)), (data + b"more", "3"))
            (m / b).write_bytes(data := data[::-1] + b"anew")
            eq((n / a).read_bytes(), data)
            os.chmod(m / third, 0o600)
            soon(lambda: [stat.S_IMODE((n / name).stat().st_mode) for name in (a, b)], [0o600] * 2)
            for left, name in (2, third), (1, a):
                os.unlink(n / name)
                eq((opened(m / b), failure(opened, m / name)), ((number, left, data), "ENOENT"))
                soon(lambda: [counted(top / b) for top in (m, n)], [(number, left)] * 2)

    with t.claim("cp -al links each file of a tree, and the copy outlives the tree"):
        numbers = {name: put(f"original/{name}").stat().st_ino for name in ("x", "deep/y")}
        subprocess.run(["cp", "-al", m / "original", m / "linked"], check=True)
        for name, number in numbers.items():
            soon(lambda: {counted(top / it / name) for top in (m, n) for it in ("original", "linked")}, {(number, 2)})
        subprocess.run(["rm", "-r", n / "original"], check=True)
        eq((m / "linked/deep/y").read_bytes(), b"data")

    with t.claim("descriptors of two names share unstored writes, and outlive the name that they were opened by"):
        os.link(put("shared", b""), m / "shared2")
        with open(m / "shared", "r+b", buffering=0) as a, open(m / "shared2", "rb", buffering=0) as b:
            a.write(b"first")
            eq(b.read(), b"first")
            os.unlink(n / "shared")
            a.write(b" second")
        eq(opened(n / "shared2")[1:], (1, b"first second"))

    with t.claim("a writer follows its file when another mount links it and removes the first name"):
        with open(put("log", b"1"), "ab", buffering=0) as f:
            os.link(n / "log", n / "log.1")
            os.unlink(n / "log")
            (n / "log").write_bytes(b"new")
            f.write(b"2")
        eq(((n / "log.1").read_bytes(), (n / "log").read_bytes()), (b"12", b"new"))

    with t.claim("an open file can be linked again after another mount has linked it and keeps writing"):
        with open(put("busy"), "r+b"), open(n / "busy", "ab", buffering=0) as other:
            for _ in range(10):
                os.link(n / "busy", n / "busy.1")
                other.write(b"more")
                os.fsync(other.fileno())
                os.unlink(m / "busy.1")
                other.write(b"more")
                os.fsync(other.fileno())
                os.link(m / "busy", m / "busy.2")
                eq((m / "busy.2").stat().st_size, other.tell())
                os.unlink(m / "busy.2")

    with t.claim("the same holds for a file with cached pages and a cached name, also after a rename over the link"):
        for i, remove in enumerate([os.unlink, lambda link: put("other").rename(link)] * 6):
            name = f"cached{i}"
            with open(put(name), "r+b"), open(n / name, "ab", buffering=0) as other:
                os.link(n / name, n / f"{name}.1")
                other.write(b"more")
                os.fsync(other.fileno())
                remove(m / f"{name}.1")
                os.link(m / name, m / f"{name}.2")
                eq(opened(m / f"{name}.2")[1:], (2, b"datamore"))

    with t.claim("two names share unstored writes after an exchange of the first name's directory"):
        (m / "vacant").mkdir()
        with open(put("swapped/a"), "r+b", buffering=0) as a:
            os.link(m / "swapped/a", m / "swapped.a")
            renameat2(m / "swapped", m / "vacant", EXCHANGE)
            with open(m / "swapped.a", "ab", buffering=0) as b:
                b.write(b"more")
                eq(os.fstat(a.fileno()).st_size, 8)

    with t.claim("a lock taken before the link, or after it, holds under every name"):
        with open(put("lock"), "r+b") as held:
            fcntl.flock(held, fcntl.LOCK_EX)
            os.link(n / "lock", n / "lock2")
            os.unlink(n / "lock")
            os.link(n / "lock2", n / "lock3")
            fcntl.lockf(held, fcntl.LOCK_EX)
            with open(n / "lock3", "r+b") as other:
                eq([failure(call, other, fcntl.LOCK_EX | fcntl.LOCK_NB) for call in (fcntl.flock, fcntl.lockf)],
                   ["EAGAIN"] * 2)

    with t.claim("a lock holds on a file that lives under none of its names"):
        os.link(put("away"), m / "away2")
        os.link(m / "away", m / "away3")
        os.unlink(m / "away2")
        with open(m / "away", "r+b") as held, open(n / "away3", "r+b") as other:
            fcntl.flock(held, fcntl.LOCK_EX)
            eq(failure(fcntl.flock, other, fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN")
            assert '"away2"' in (n / ".kvfs/locks").read_text()
            fcntl.flock(held, fcntl.LOCK_UN)
            fcntl.flock(other, fcntl.LOCK_EX)

    with t.claim("a rename between names of one file keeps both, and one over a name leaves the others"):
        os.link(put("r1", b"old"), m / "r2")
        os.rename(m / "r1", m / "r2")
        eq([opened(top / name)[1:] for top in (m, n) for name in ("r1", "r2")], [(2, b"old")] * 4)
        os.rename(put("r3", b"new"), m / "r2")
        eq([opened(n / name)[1:] for name in ("r1", "r2")], [(1, b"old"), (1, b"new")])

    with t.claim("links within a moved directory, and into it, stay links"):
        number = put("tree/a").stat().st_ino
        for name in "tree/b", "outside", "tree/c":
            os.link(m / "tree/a", m / name)
        os.rename(n / "tree", n / "tree.1")
        eq({opened(m / name) for name in ("tree.1/a", "tree.1/b", "tree.1/c", "outside")}, {(number, 4, b"data")})

    with t.claim("link() replaces nothing, and refuses a directory and a name that is gone"):
        put("taken", b"theirs")
        eq(failure(os.link, put("source"), n.parent / "elsewhere"), "EXDEV")
        eq(failure(os.link, m / "source", m / "taken"), "EEXIST")
        eq(failure(os.link, m / "tree.1", m / "dir"), "EPERM")
        os.unlink(n / "source")
        eq(failure(os.link, m / "source", m / "late"), "ENOENT")

    with t.claim("mounts that race to link and unlink the same names get no other error than ENOENT"):
        for name, value in linked_files.FILES.items():
            put(linked_files.FOLDER + name, value)
        log, errors = [], collections.Counter()

        def race(name, top):
            linker, rng = linked_files.Linker(name, top, log), random.Random(name)
            errors.update(failure(linker.step, rng) for _ in range(120))

        together(lambda: race("m", m), lambda: race("n", n), lambda: race("m2", m))
        eq(dict(errors), {None: 360})
        linked_files.check(log, {p.name: opened(p)[:0:-1] for p in (n / linked_files.FOLDER).iterdir()})


def nameless(t):
    (m / "tmp").mkdir()
    for size in 4, 9_000_000:
        with t.claim(f"O_TMPFILE: {size} bytes have no name until linkat publishes them whole"):
            data, fd = os.urandom(size), os.open(m / "tmp", os.O_TMPFILE | os.O_RDWR, 0o640)
            os.write(fd, data)
            os.fsync(fd)
            os.setxattr(fd, "user.a", b"1")
            eq((os.fstat(fd).st_nlink, os.listdir(n / "tmp"), failure(name_it, fd, m / "taken")), (0, [], "EEXIST"))
            eq((n / "taken").read_bytes(), b"theirs")
            name_it(fd, m / f"whole{size}")
            eq(os.fstat(fd).st_nlink, 1)
            eq(opened(n / f"whole{size}"), (os.fstat(fd).st_ino, 1, data))
            eq((os.getxattr(n / f"whole{size}", "user.a"), (n / f"whole{size}").stat().st_mode), (b"1", 0o100640))
            os.write(fd, b"more")
            os.close(fd)
            eq((n / f"whole{size}").read_bytes(), data + b"more")

    with t.claim("O_TMPFILE with O_EXCL cannot be named, and a file that is never named leaves nothing"):
        os.close(os.open(m / "tmp", os.O_TMPFILE | os.O_RDWR))
        fd = os.open(m / "tmp", os.O_TMPFILE | os.O_RDWR | os.O_EXCL)
        os.write(fd, b"x")
        eq((os.pread(fd, 1, 0), failure(name_it, fd, m / "tmp/a")), (b"x", "ENOENT"))
        os.close(fd)
        eq([k["key"] for k in c.http("GET", "/kv?prefix=tmp/").json()["keys"]], ["tmp/"])


def exchange(t):
    with t.claim("RENAME_EXCHANGE swaps two files under their writers, and neither name is ever missing"):
        with open(put("x", b"x"), "ab", buffering=0) as x, open(put("y", b"y"), "ab", buffering=0) as y:
            with meanwhile(1, lambda *_: eq({(n / name).read_bytes() for name in "xy"} - {b"x", b"y"}, set())):
                for _ in range(101):
                    renameat2(m / "x", m / "y", EXCHANGE)
            soon(lambda: (n / "x").stat().st_ino, os.fstat(y.fileno()).st_ino)
            x.write(b"1")
            y.write(b"2")
        eq([(top / name).read_bytes() for top in (m, n) for name in "xy"], [b"y2", b"x1"] * 2)
        eq(failure(renameat2, m / "x", m / "absent", EXCHANGE), "ENOENT")

    for how, remove in ("deleted", os.unlink), ("replaced", lambda path: put("successor").rename(path)):
        with t.claim(f"the target of an exchange remains usable after its own mount has {how} it"):
            for _ in range(150):  # the removal races with the mount's own refresh of the file
                with open(put("target", b"old"), "r+b", buffering=0) as f:
                    renameat2(put("source"), m / "target", EXCHANGE)
                    remove(m / "source")
                    f.write(b"n")
                    os.fsync(f.fileno())
                    eq((os.pread(f.fileno(), 9, 0), os.fstat(f.fileno()).st_nlink), (b"nld", 0))

    with t.claim("a file with two names gets a new ctime when one is exchanged with a directory"):
        os.link(put("twice"), m / "twice.2")
        (m / "twice.dir").mkdir()
        with open(m / "twice.2") as f:
            before = os.fstat(f.fileno()).st_ctime_ns
            renameat2(m / "twice", m / "twice.dir", EXCHANGE)
            after = [os.stat(it).st_ctime_ns for it in (f.fileno(), m / "twice.dir", n / "twice.2")]
        eq([ns > before for ns in after], [True] * 3)
    with t.claim("a directory can be exchanged with a file or an empty directory, but not with a full one"):
        put("full/a")
        put("full2/b")
        (m / "empty").mkdir(0o700)
        eq(failure(renameat2, m / "full", m / "full2", EXCHANGE), "EINVAL")
        renameat2(m / "full", m / "empty", EXCHANGE)
        eq((os.listdir(n / "empty"), os.listdir(n / "full"), (n / "full").stat().st_mode), (["a"], [], 0o40700))
        renameat2(put("plain", b"plain"), m / "full2", EXCHANGE)
        eq((os.listdir(n / "plain"), (n / "full2").read_bytes()), (["b"], b"plain"))

    with t.claim("a file that is exchanged with a directory gets a new ctime"):
        before = put("dated").stat().st_ctime_ns
        renameat2(m / "dated", put("dated-dir/a").parent, EXCHANGE)
        assert (m / "dated-dir").stat().st_ctime_ns > before

    with t.claim("RENAME_WHITEOUT leaves the character device 0:0, for a file and for a directory"):
        for old, inside in (put("white").name, ""), (put("white-dir/a").parent.name, "a"):
            renameat2(m / old, m / f"{old}.new", WHITEOUT)
            eq((n / f"{old}.new" / inside).read_bytes(), b"data")
            eq([(stat.S_IFMT(st.st_mode), st.st_rdev) for st in ((m / old).lstat(), (n / old).lstat())],
               [(stat.S_IFCHR, 0)] * 2)


with Claims() as t, Cluster(fsync="never") as c:
    need_root()
    os.umask(0o022)
    m, n = (c.mount(name, ["timeout=30"]).path for name in "mn")
    for mount in m, n:
        wait_feed(mount, c.n)
    links(t)
    nameless(t)
    exchange(t)
