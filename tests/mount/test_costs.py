"""test_costs.py - the rounds and FUSE calls of common operations, and the option nocto.

With one node each round is one HTTP request, and none is hedged. Background writes and expired reservations only add
requests, so an operation costs what the cheapest of several did."""
import fcntl
import os
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from kvtest import Claims, Cluster, eq, metric, requests_sent, soon, wait_until

NAMES = [f"f{i:02}" for i in range(40)]


def mounted(name, *options):
    m = c.mount(name, options)
    wait_until(lambda: m.status()["feed_live"], 30, "the feed is live")
    return m.path


def calls_served(mount):
    """Without RELEASE, which is asynchronous."""
    counts = re.findall(r'kvfs_call_seconds_count{call="(\w+)"} (\d+)', (mount / ".kvfs/metrics").read_text())
    return sum(int(n) for call, n in counts if call != "release")


def rounds_sent(mount):
    """Messages that nobody waits for share the request of a later one."""
    return metric((mount / ".kvfs/metrics").read_text(), "kvfs_peer_http_requests_total")


def in_series(mount, operation, names):
    """Without a pause between them, in which a deferred write would leave alone. The least of several series."""
    costs = []
    for i in range(0, len(names), 4):
        before = rounds_sent(mount)
        for name in names[i:i + 4]:
            operation(name)
        costs.append((rounds_sent(mount) - before) // 4)
    return min(costs)


def least(counter, directory, operation, again=False):
    costs = []
    for name in NAMES:
        if again:
            operation(directory / name)
        before = counter(directory.parent)
        operation(directory / name)
        costs.append(counter(directory.parent) - before)
    return min(costs)


def write(path, flags=os.O_TRUNC):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | flags)
    os.write(fd, b"contents")
    os.close(fd)


def extract(path):
    with open(path, "xb", buffering=0) as f:
        f.write(b"contents")
        os.utime(f.fileno(), (1, 1))
        os.fchmod(f.fileno(), 0o600)


def store_object(path):
    write(f"{path}.tmp", os.O_EXCL)
    os.link(f"{path}.tmp", path)
    os.unlink(f"{path}.tmp")


def save(path):
    write(f"{path}.tmp")
    os.rename(f"{path}.tmp", path)


def is_taken(create, path):
    try:
        create(path)
    except FileExistsError:
        return True
    return False


def read(path):
    fd = os.open(path, os.O_RDONLY)
    eq(os.read(fd, 100), b"contents")
    os.close(fd)


with Claims() as t, Cluster(n=1, rf=1, base_port=29900, fsync="never") as c:
    a, nocto = mounted("a"), mounted("nocto", "nocto")
    for directory in ("d", "plain", "tar", "calls", "unlink", "rmdir", "git", "save", "walk"):
        (a / directory).mkdir()

    for what, directory, operation, rounds in (
        ("create", "d", write, 2),
        ("overwrite", "d", write, 2),
        ("read", "d", read, 1),
        ("create without O_TRUNC", "plain", lambda path: write(path, 0), 2),
        ("exclusive create with times and mode", "tar", extract, 3),
    ):
        with t.claim(f"rounds of {what}: {rounds}"):
            eq(least(requests_sent, a / directory, operation), rounds)

    for operation, suffix, rounds in ((os.unlink, "", 1), (os.rmdir, "/", 3)):
        what = operation.__name__
        with t.claim(f"rounds of {what} in the order of an open listing: {rounds}"):
            for name in NAMES:
                c.http("PUT", f"/kv/{what}/{name}{suffix}", b"")
            fd = os.open(a / what, os.O_RDONLY)
            eq(os.listdir(fd), NAMES)
            eq(least(requests_sent, a / what, operation), rounds)
            os.close(fd)
            eq(os.listdir(a / what), [])

    for what, directory, operation, rounds in (
        ("a rename in a series", "tar", lambda path: os.rename(path, f"{path}.new"), 3),
        ("a create, and a rename to a new name", "save", save, 5),
        ("a create, and a rename over a file", "save", save, 5),
        ("an exclusive create, link and unlink, as git stores an object", "git", store_object, 7),
    ):
        with t.claim(f"rounds of {what}: {rounds}"):
            eq(in_series(a, operation, [a / directory / name for name in NAMES]), rounds)
            eq([name[:3] for name in os.listdir(a / directory)], NAMES)

    with t.claim("the old name of a link leads to the file at once, and is gone at once"):
        for i in range(20):
            old, new = a / f"git/old{i}", a / f"git/new{i}"
            write(old)
            os.link(old, new)
            if i % 2:
                eq((old.stat().st_nlink, old.read_bytes()), (2, b"contents"))
            os.unlink(old)
            eq((c.http("GET", f"/kv/git/old{i}").status, old.exists(), new.stat().st_nlink), (404, False, 1))
            write(old, os.O_EXCL)
            assert old.stat().st_ino != new.stat().st_ino

    with t.claim("a rename finds what has replaced its cached source"):
        for i in range(20):
            write(a / f"save/was{i}")
            os.unlink(nocto / f"save/was{i}")
            os.mkdir(nocto / f"save/was{i}")
            os.rename(a / f"save/was{i}", a / f"save/is{i}")
            eq([c.http("GET", f"/kv/save/{name}{i}/").status for name in ("was", "is")], [404, 200])

    for what, operation, most in (("create", write, 5), ("overwrite", write, 5), ("read", read, 4),
                                  ("read again", read, 3)):
        with t.claim(f"FUSE calls of {what}: at most {most}"):
            calls = least(calls_served, a / "calls", operation) - least(calls_served, a / "calls", lambda _: None)
            assert 0 < calls <= most, calls

    with t.claim("a write takes one FUSE call and no request: nobody asks for security.capability"):
        with open(a / "calls/many", "wb", buffering=0) as f:
            f.write(b"first")
            idle = least(calls_served, a / "calls", lambda _: None)
            eq([least(counter, a / "calls", lambda _: f.write(b"x")) for counter in (calls_served, requests_sent)],
               [idle + 1, 0])

    with t.claim("with nocto, only the first read of a file costs requests"):
        assert least(requests_sent, nocto / "d", read) > 0
        eq(least(requests_sent, nocto / "d", read, again=True), 0)

    with t.claim("with nocto, reading what the mount has written costs no request"):
        (nocto / "written").mkdir()
        least(requests_sent, nocto / "written", write)
        eq(least(requests_sent, nocto / "written", read), 0)

    with t.claim("with nocto, a walk through 200 files takes fewer than 50 rounds"):
        files = {f"{i:03}": b"%d" % i * i for i in range(200)}
        for name, data in files.items():
            c.http("PUT", f"/kv/walk/{name}", data)
        fresh = mounted("fresh", "nocto")
        before = rounds_sent(fresh)
        eq({path.name: path.read_bytes() for path in (fresh / "walk").iterdir()}, files)
        assert 0 < (rounds := rounds_sent(fresh) - before) < 50, rounds

    with t.claim("with nocto, only the first lookup of an absent name costs requests, until it is made"):
        assert least(requests_sent, nocto / "rmdir", pathlib.Path.exists) > 0
        eq(least(requests_sent, nocto / "rmdir", pathlib.Path.exists), 0)
        write(nocto / "rmdir/f00")
        read(nocto / "rmdir/f00")
        write(a / "rmdir/f01")
        c.http("PUT", "/kv/rmdir/f02/below", b"")
        soon((nocto / "rmdir/f01").is_file, True)
        soon((nocto / "rmdir/f02").is_dir, True)

    with t.claim("with nocto, creating a name that was cached as absent meets what another mount has made"):
        write(nocto / "source")
        for i, create in enumerate(10 * [lambda path: write(path, os.O_EXCL), os.mkdir,
                                         lambda path: os.link(nocto / "source", path)]):
            for name, make in ((f"rmdir/dir{i}", os.mkdir), (f"rmdir/file{i}", write)):
                assert not (nocto / name).exists()
                make(a / name)
                assert is_taken(create, nocto / name), name
            assert not (nocto / f"rmdir/both{i}").exists()
            write(a / f"rmdir/both{i}")
            with open(nocto / f"rmdir/both{i}", "a+b") as f:
                eq(os.pread(f.fileno(), 100, 0), b"contents")

    with t.claim("with nocto, own changes show at once, and those of others soon"):
        for data in (b"longer contents", b"", b"short", b"SHORT", os.urandom(200_000), os.urandom(2 << 20)):
            (nocto / "own").write_bytes(data)
            eq([(nocto / "own").read_bytes() for _ in range(2)], [data] * 2)
            (a / "d/f00").write_bytes(data)
            soon((nocto / "d/f00").read_bytes, data)

    with t.claim("with nocto, a reader keeps a cached version that is deleted"), open(nocto / "d/f01", "rb") as f:
        os.unlink(a / "d/f01")
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        eq(f.read(), b"contents")

    with t.claim("with nocto, opens for writing and opens under a lock see the last close"):
        for i in range(20):
            for mount, seen in ((a, 2 * i), (nocto, 2 * i + 1)):
                with open(mount / "lock", "a") as lock:
                    fcntl.flock(lock, fcntl.LOCK_EX)
                    (mount / "d/f02").write_bytes((mount / "d/f02").read_bytes() + b"x")
                    eq((mount / "d/f02").read_bytes().count(b"x"), seen + 1)
            (nocto / "d/f03").read_bytes()
            (a / "d/f03").write_bytes(b"%d" % i)
            with open(nocto / "d/f03", "r+b") as f:
                eq(f.read(), b"%d" % i)
