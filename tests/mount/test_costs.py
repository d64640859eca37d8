"""test_costs.py - the rounds and FUSE calls of common operations, and the option nocto.

With one node each round is one HTTP request, and the mounts that are measured have no timers (costs.py). So the counts
are exact. A mount prepares writes ahead once it has seen a series, so the first few of some operations cost more."""
# Needs real time: the kernel's caches expire by the true clock, and slow calls then need more.
import fcntl
import itertools
import os
import pathlib
import re
import statistics

import platforms
from clusters.costs import PausableCluster, TimelessMount, check_costs, check_waste, costs_of, entered
from host.users import failure
from kvtest import Claims, eq, following, metric, mount_metric, requests_sent, soon

NAMES = [f"f{i:02}" for i in range(40)]
DIRECTORIES = "d", "plain", "tar", "calls", "unlink", "rmdir", "git", "save"
WALKED = {f"{i:03}": b"%d" % i * i for i in range(200)}


def mounted(name, *options):
    return following(c.mount(name, options)).path


def calls_served(status_files):
    """Without RELEASE, which is asynchronous."""
    counts = re.findall(r'kvfs_call_seconds_count{call="(\w+)"} (\d+)', (status_files / "metrics").read_text())
    return sum(int(n) for call, n in counts if call != "release")


def rounds_sent(mount):
    """Messages that nobody waits for share the request of a later one.

    The node's clock must stand still: after 20 ms it declines the rest of a batch, which is then sent again."""
    return mount_metric(mount, "kvfs_peer_http_requests_total")


def each(counter, directory, operation):
    with entered(directory) as inside:
        return costs_of(lambda: counter(directory.parent), operation, [inside / name for name in NAMES])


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


def read(path):
    fd = os.open(path, os.O_RDONLY)
    eq(os.read(fd, 100), b"contents")
    os.close(fd)


def calls_of(status_files, directory, operation):
    """Without the calls that read the metrics."""
    idle = each(lambda _: calls_served(status_files), directory, lambda _: None)[-1]
    return [n - idle for n in each(lambda _: calls_served(status_files), directory, operation)]


def count_default(a):
    for directory in DIRECTORIES:
        (a / directory).stat()

    for what, directory, operation, *rounds in (
        ("create", "d", write, (3, 3), (37, 2)),
        ("overwrite", "d", write, (40, 2)),
        ("read", "d", read, (40, 1)),
        ("create without O_TRUNC", "plain", lambda path: write(path, 0), (40, 2)),
        ("exclusive create with times and mode", "tar", extract, (40, 3)),
    ):
        with t.claim(f"rounds of {what}: {rounds[-1][1]}"):
            check_costs(each(requests_sent, a / directory, operation), *rounds)

    for what, directory, operation, rounds in (
        ("a rename in a series", "tar", lambda path: os.rename(path, f"{path}.new"), 3),
        ("a create, and a rename to a new name", "save", save, 5),
        ("a create, and a rename over a file", "save", save, 5),
        ("an exclusive create, link and unlink, as git stores an object", "git", store_object, 7),
    ):
        with t.claim(f"rounds of {what}: {rounds}"):
            with c.clock_stopped():
                check_costs(each(rounds_sent, a / directory, operation), (40, rounds))
            eq([name[:3] for name in os.listdir(a / directory)], NAMES)

    # The attributes of the root, and those that a lookup brings, expire within a second of the true clock.
    with entered(a / ".kvfs") as status_files, entered(a / "calls") as inside:
        # After the renames: until the feed has reported a removed directory, each checks its own.
        count_removals(status_files, a / "unlink", os.unlink, rounds=1, messages=80)
        count_removals(status_files, a / "rmdir", os.rmdir, rounds=3, messages=199)
        count_calls(status_files, inside)
        with t.claim("a write takes no request"), open(inside / "many", "wb", buffering=0) as f:
            f.write(b"first")
            check_costs(costs_of(lambda: requests_sent(a), f.write, [b"x"] * 40), (40, 0))


def count_removals(status_files, directory, remove, rounds, messages):
    """Listed directories expire by the true clock. Each lookup that then follows takes a message, and is left out."""
    def counter():
        text = (status_files / "metrics").read_text()
        lookups = re.search(r'kvfs_call_seconds_count{call="lookup"} (\d+)', text)[1]
        return int(metric(text, "kvfs_peer_requests_total")) - int(lookups)

    with t.claim(f"rounds of {remove.__name__} in the order of an open listing: {rounds}, and what is sent ahead"):
        fd = os.open(directory, os.O_RDONLY)
        eq(os.listdir(fd), NAMES)
        # A reading has lookups of its own. No message is missed between two readings, as one sent ahead could be.
        first, readings = counter(), [counter()]
        for name in NAMES:
            remove(name, dir_fd=fd)
            readings.append(counter())
        costs = [after - before - (readings[0] - first) for before, after in itertools.pairwise(readings)]
        eq(statistics.mode(costs), rounds)
        check_waste(sum(costs), messages)
        os.close(fd)
        eq(os.listdir(directory), [])


def count_calls(status_files, directory):
    """The kernel asks for the attributes that it checks, and after those again for security.capability."""
    (directory / "first").touch()
    # Without FUSE_STATX_MODDIR, which 7.3 has and 6.18 lacks, Linux forgets a directory's mode at each new entry.
    create_calls = 6 if platforms.KERNEL >= (7, 2) else 7
    for what, operation, calls in (("create", write, create_calls), ("overwrite", write, 6), ("read", read, 5),
                                   ("reread", read, 4)):
        with t.claim(f"FUSE calls of {what}: {calls}"):
            costs = calls_of(status_files, directory, operation)
            eq(statistics.mode(costs), calls)
            check_waste(sum(costs), 40 * calls)  # the feed may overtake a write, and revoke the directory's attributes

    with t.claim("a write takes one FUSE call: nobody asks for security.capability"):
        with open(directory / "counted", "wb", buffering=0) as f:
            f.write(b"first")
            check_costs(calls_of(status_files, directory, lambda _: f.write(b"x")), (40, 1))


def count_nocto(nocto):
    for directory in "d", "rmdir", "walk":
        (nocto / directory).stat()

    with t.claim("with nocto, only the first read of a file costs requests"):
        for messages in 2, 0:
            check_costs(each(requests_sent, nocto / "d", read), (40, messages))

    with t.claim("with nocto, rounds of creating a name that is cached as absent: 2"):
        (nocto / "written").mkdir()
        eq(os.listdir(nocto / "written"), [])
        eq([(nocto / "written" / name).exists() for name in NAMES], [False] * len(NAMES))
        check_costs(each(requests_sent, nocto / "written", write), (40, 2))

    with t.claim("with nocto, reading what the mount has written costs no request"):
        check_costs(each(requests_sent, nocto / "written", read), (40, 0))

    with t.claim("with nocto, a walk through 200 files takes fewer than 20 rounds"), c.clock_stopped():
        before = rounds_sent(nocto)
        eq({path.name: path.read_bytes() for path in (nocto / "walk").iterdir()}, WALKED)
        assert 0 < (rounds := rounds_sent(nocto) - before) < 20, rounds  # the scheduler may split a batch

    with t.claim("with nocto, only the first lookup of an absent name costs a request"):
        for messages in 1, 0:
            check_costs(each(requests_sent, nocto / "rmdir", pathlib.Path.exists), (40, messages))


with Claims() as t, PausableCluster(n=1, rf=1, fsync="never") as c:
    c.start()
    a, nocto = mounted("a"), mounted("nocto", "nocto")
    for directory in DIRECTORIES:
        (a / directory).mkdir(0o755)
    for name in NAMES:
        for key in f"unlink/{name}", f"rmdir/{name}/":
            c.http("PUT", f"/kv/{key}", b"")
    for name, data in WALKED.items():
        c.http("PUT", f"/kv/walk/{name}", data)
    with TimelessMount(c, "counted", ["attr_timeout=3600"]) as counted:
        count_default(counted.path)
    with TimelessMount(c, "counted", ["nocto"]) as counted:
        count_nocto(counted.path)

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

    with t.claim("with nocto, an absent name shows once it is made"):
        eq([(nocto / "rmdir" / name).exists() for name in NAMES[:3]], [False] * 3)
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
                eq(failure(create, nocto / name), "EEXIST", name)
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
