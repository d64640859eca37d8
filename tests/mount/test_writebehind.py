"""test_writebehind.py - the contract of -o writebehind (docs/guide/writebehind.md), with other writers.

The mount has a long `writeback`, so that only barriers and recalls store."""
import fcntl
import os
import re
import subprocess

from kvctl import kvctl
from kvtest import KVFS, Claims, eq, following, meanwhile, soon, wait_until, with_steady_feed
from clusters.costs import entered
from clusters.tokens import TokenCluster
from host.users import failure
from features.writebehind import barrier, contents, hold, peek, unstored

LIMIT_S = 30
MIB = 1 << 20


def mount(name, *options):
    return following(c.mount(name, ["writebehind", f"subdir={name}", *options]))


def http(method, name, body=None):
    return c.call("admin", method, f"/kv/team/{name}", body)


def stored(name):
    answer = http("GET", name)
    return answer.body if answer.status == 200 else answer.status


def flushed(name):
    return peek(c, f"team/{name}")


def directory(name):
    """Returns a delegated directory in the write-behind mount, and in the ordinary one."""
    subprocess.run([KVFS, "--sync", other], check=True)  # or it stores directories' times at any moment, and recalls
    return hold(m, name), other / "team" / name


def calls(action):
    """Counts the FUSE calls of an action, apart from those that open, read and close files."""
    def read():
        text = (status_files / "metrics").read_text()
        return {call: int(n) for call, n in re.findall(r'kvfs_call_seconds_count{call="(\w+)"} (\d+)', text)}

    with entered(top / ".kvfs") as status_files:  # the attributes of the root expire each second
        first, before = read(), read()
        action()
        after = read()
    return {call: after[call] - 2 * before.get(call, 0) + first.get(call, 0) for call in after}


def barriers():
    with t.claim("changes show on their mount at once, and close stores nothing"):
        (hold(m) / "d").mkdir()
        (top / "d/temporary").write_bytes(b"one")
        (top / "d/temporary").rename(top / "d/f")
        eq((contents(top), flushed("d/f")), ({"d/f": b"one"}, None))

    with t.claim("the status and the metrics show what is unstored, and its age"):
        for n_keys, n_bytes, age in (
                [unstored(m)[name] for name in ("n_keys", "n_bytes", "age_ms")],
                [m.metric(f"kvfs_unstored_{name}") for name in ("keys", "bytes", "age_seconds")]):
            assert n_keys >= 2 and n_bytes >= 3 and age >= 0, (n_keys, n_bytes, age)
        soon(lambda: unstored(m)["age_ms"] > 20 and m.metric("kvfs_unstored_age_seconds") > 0.02, True)
        barrier(top)
        eq((unstored(m)["n_keys"], m.metric("kvfs_unstored_age_seconds"), flushed("d/f")), (0, 0, b"one"))

    ways = {"fsync of another file": (0, os.fsync), "fdatasync": (0, os.fdatasync),
            "an O_SYNC write": (os.O_SYNC, lambda fd: os.write(fd, b"x")),
            "an O_SYNC append": (os.O_SYNC | os.O_APPEND, lambda fd: os.write(fd, b"x")),
            "an unlock": (0, lambda fd: fcntl.flock(fd, fcntl.LOCK_UN))}
    for i, (name, (flags, act)) in enumerate(ways.items()):
        with t.claim(f"{name} stores all earlier changes, also those of an open file"):
            fd = os.open(top / "d/f", os.O_RDWR | flags)
            if name == "an unlock":
                fcntl.flock(fd, fcntl.LOCK_SH)
            with open(top / f"open-{i}", "wb", buffering=0) as f:
                (top / f"closed-{i}").write_bytes(b"closed")
                f.write(b"open")
                eq(flushed(f"closed-{i}"), None)
                act(fd)
                eq((flushed(f"closed-{i}"), flushed(f"open-{i}")), (b"closed", b"open"))
            os.close(fd)

    with t.claim("fdatasync of a directory is a barrier too"):
        (top / "late").write_bytes(b"v")
        fd = os.open(top / "d", os.O_RDONLY)
        os.fdatasync(fd)
        os.close(fd)
        eq(flushed("late"), b"v")

    with t.claim("by default changes are stored without a barrier"), mount("timed") as timed:
        (hold(timed) / "f").write_bytes(b"v")
        soon(lambda: peek(c, "timed/f"), b"v")

    with t.claim("no more than 4,096 keys are unstored"):
        here, _ = directory("many")
        for i in range(4200):
            os.mknod(here / str(i))
        assert unstored(m)["n_keys"] <= 4096, unstored(m)
        eq(flushed("many/0"), b"")
        barrier(top)


def data():
    here, there = directory("data")

    with t.claim("a large file, a patch of it, an append and a truncation arrive"):
        want = bytearray(os.urandom(5 * MIB))
        (here / "large").write_bytes(want)
        with open(here / "large", "r+b") as f:
            f.seek(MIB - 1)
            want[MIB - 1:MIB + 4] = b"patch"
            f.write(b"patch")
            f.truncate(4 * MIB)
        with open(here / "large", "ab") as f:
            f.write(b"end")
        want[4 * MIB:] = b"end"
        eq((here / "large").read_bytes(), want)
        barrier(top)
        eq(stored("data/large"), want)

    with t.claim("two files that are written alternately are never stored out of order"):
        def look(*_):
            second, first = [len(v) if v != 404 else 0 for v in (stored("data/second"), stored("data/first"))]
            assert first >= second - block * 20, (first, second)  # within one batch, either may show first

        hold(m, "data")
        block, want = 30_000, b""
        with open(here / "first", "wb", buffering=0) as a, open(here / "second", "wb", buffering=0) as b, \
                meanwhile(1, look):
            for i in range(60):
                want += bytes([i]) * block
                for f in a, b:
                    f.write(want[-block:])
                if i % 20 == 19:
                    barrier(top)
                    eq((stored("data/first"), stored("data/second")), (want, want))

    with t.claim("hard links have the right count at once, and one file on the other mount"):
        (hold(m, "data") / "a").write_bytes(b"v")
        os.link(here / "a", here / "b")
        eq([(here / name).stat().st_nlink for name in "ab"], [2, 2])
        barrier(top)
        os.link(here / "b", here / "c")
        (here / "c").write_bytes(b"changed")
        eq([(here / name).stat().st_nlink for name in "abc"], [3, 3, 3])
        (here / "a").unlink()
        eq([((here / name).stat().st_nlink, (here / name).read_bytes()) for name in "bc"], [(2, b"changed")] * 2)
        barrier(top)
        eq(((there / "b").stat().st_nlink, (there / "b").samefile(there / "c")), (2, True))
        eq(stored("data/b"), b"changed")
        (there / "c").unlink()
        soon(lambda: (here / "b").stat().st_nlink, 1)

    with t.claim("a link and its removal advance the ctime"):
        (hold(m, "data") / "dated").write_bytes(b"v")
        times = [(here / "dated").stat().st_ctime_ns]
        os.link(here / "dated", here / "dated-too")
        times.append((here / "dated-too").stat().st_ctime_ns)
        (here / "dated").unlink()
        times.append((here / "dated-too").stat().st_ctime_ns)
        assert times[0] < times[1] < times[2], times

    with t.claim("a directory moves with its stored and unstored files, and is usable at once"):
        (hold(m, "data") / "from/sub").mkdir(parents=True)
        (here / "from/sub/old").write_bytes(b"old")
        barrier(top)
        (here / "from/new").write_bytes(b"new")
        (here / "from").rename(here / "to")
        (here / "to/sub/later").write_bytes(b"later")
        (here / "from").mkdir()
        want = {"sub/old": b"old", "new": b"new", "sub/later": b"later"}
        eq((contents(here / "to"), contents(here / "from")), (want, {}))
        barrier(top)
        eq((contents(there / "to"), os.listdir(there / "from")), (want, []))

    with t.claim("a snapshot has the closed files, and files can be restored from it"):
        (hold(m, "data") / "to/unstored").write_bytes(b"v")
        want["unstored"] = b"v"
        kvctl(c, "snapshot", "create", "before")
        subprocess.run(["rm", "-r", here / "to"], check=True)
        subprocess.run(["cp", "-a", top / ".kvfs/snapshots/before/data/to", here], check=True)
        barrier(top)
        eq((contents(here / "to"), contents(there / "to")), (want, want))


def kernel_caches():
    here, there = directory("cached")
    names = [here / f"f{i:02}" for i in range(30)]

    with t.claim("writing a new file takes one WRITE for each write, and no GETXATTR"):
        def write_all():
            for path in names:
                with open(path, "xb", buffering=0) as f:
                    f.write(b"x" * 100)
                    f.write(b"x" * 5000)

        n = calls(write_all)
        eq((n["write"], n.get("getxattr", 0)), (2 * len(names), 0))
        barrier(top)

    with t.claim("reading a file again, and its stat, ask for no attributes"), entered(here) as inside:
        def read_all():
            for path in (inside / name.name for name in names):
                eq((len(path.read_bytes()), path.stat().st_size), (5100, 5100))

        def count():
            read_all()
            read_all()  # the first has changed the atime, as far as the kernel knows
            return calls(read_all)

        n = with_steady_feed(top, c.n, count)
        eq((n["getattr"], n["lookup"], n["read"]), (0, 0, 0))

    with t.claim("another client's longer, shorter and appended contents show whole"):
        for value in b"a" * 9000, b"b" * 10, b"c" * 5000, b"":
            old = names[0].read_bytes()
            names[0].stat()
            eq(http("PUT", "cached/f00", value).status // 100, 2)

            def has_changed():
                got = names[0].read_bytes()
                assert got in (old, value), f"{len(got)} bytes: {got[:5]}...{got[-5:]}"
                return got == value

            wait_until(has_changed, LIMIT_S, "the new value shows")
            eq(names[0].stat().st_size, len(value))
        with open(names[1], "rb", buffering=0) as f:
            eq((len(f.read()), f.read()), (5100, b""))
            with open(there / "f01", "ab") as appender:
                appender.write(b"more")
            eq(wait_until(f.read, LIMIT_S, "the reader gets the appended bytes"), b"more")

    with t.claim("after taking a lock, fstat and stat show what its last holder did"):
        with open(names[2]) as lock, open(there / "f02") as other_lock, open(names[3]) as f:
            for mode in 0o600, 0o640:
                os.fstat(f.fileno())
                names[4].stat()
                fcntl.flock(other_lock, fcntl.LOCK_EX)
                (there / "f03").chmod(mode)
                (there / "f04").chmod(mode)
                fcntl.flock(other_lock, fcntl.LOCK_UN)
                fcntl.flock(lock, fcntl.LOCK_EX)
                eq([st.st_mode & 0o777 for st in (os.fstat(f.fileno()), names[4].stat())], [mode, mode])
                fcntl.flock(lock, fcntl.LOCK_UN)

    with t.claim("the mode that an ACL sets shows at once"):
        names[5].stat()
        subprocess.run(["setfacl", "--set", "u::rw,u:7:rwx,g::-,o::-", names[5]], check=True)
        eq(subprocess.check_output(["stat", "-c", "%a", names[5]]), b"670\n")


def conflicts():
    """The nodes end the delegations of a frozen mount, and so let others write under its changes."""
    here, there = directory("rivals")

    def copy_of(name):
        copies = list(there.glob(f"{name}.conflict-*"))
        eq(len(copies), 1, f"copies of {name}")
        return copies[0]

    with t.claim("a rival's file stays, ours becomes a copy, and only the next barrier fails"):
        (here / "created").write_bytes(b"ours")
        (here / "bystander").write_bytes(b"v")
        with m.frozen():
            (there / "created").write_bytes(b"theirs")
        eq([failure(barrier, top), failure(barrier, top)], ["ESTALE", None])
        eq((stored("rivals/created"), copy_of("created").read_bytes()), (b"theirs", b"ours"))
        soon(lambda: contents(here), {"created": b"theirs", copy_of("created").name: b"ours", "bystander": b"v"})

    with t.claim("so with an overwrite against a PUT; and a deletion of a rival's version is left out"):
        copy_of("created").unlink()
        (directory("rivals")[0] / "created").write_bytes(b"ours again")
        (here / "bystander").unlink()
        with m.frozen():
            for name in "created", "bystander":
                http("PUT", f"rivals/{name}", b"put")
        eq(failure(barrier, top), "ESTALE")
        eq((stored("rivals/created"), stored("rivals/bystander")), (b"put", b"put"))
        eq(copy_of("created").read_bytes(), b"ours again")

    with t.claim("the status, the metrics and the log name the conflicts"):
        status = unstored(m)
        eq((status["n_conflicts"], m.metric("kvfs_conflicts_total")), (3, 3))
        eq({entry["key"]: entry.get("copy") for entry in status["conflicts"][1:]},
           {"team/rivals/created": f"team/rivals/{copy_of('created').name}", "team/rivals/bystander": None})
        assert "team/rivals/bystander" in m.log(), m.log()

    with t.claim("unstored files survive when another mount moves their directory"):
        (directory("rivals/dir")[0] / "f").write_bytes(b"kept")
        with m.frozen():
            (there / "dir").rename(there / "moved")
        assert failure(barrier, top) in (None, "ESTALE")
        assert b"kept" in (stored("rivals/dir/f"), stored("rivals/moved/f"))


os.environ["KVFS_NO_QUIET_TIME"] = "1"
with Claims() as t, TokenCluster(n=3, fsync="never") as c:
    c.start()
    other = c.mount("other", ["attr_timeout=0"]).path
    for tree in "team", "timed":
        (other / tree).mkdir()
    c.create("team", "--prefix", "team/")
    c.create("reader", "--role", "read-only")

    with t.claim("a read-only token is refused"):
        (c.dir / "refused").mkdir()
        done = subprocess.run([KVFS, c.config_path, c.dir / "refused", "-f", "-o",
                               f"writebehind,token_file={c.file('reader')}"], capture_output=True, timeout=LIMIT_S)
        eq((done.returncode, b"may only read" in done.stderr), (32, True), done.stderr.decode())

    # The kernel's attributes never expire here, so whatever shows was invalidated.
    m = mount("team", "writeback=600", "attr_timeout=600", f"token_file={c.file('team')}")
    top = m.path
    barriers()
    data()
    kernel_caches()
    conflicts()
