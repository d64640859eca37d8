"""test_coherence.py - the kernel's pages, sizes and names follow the mount, which sees what the kernel holds."""
import contextlib
import fcntl
import mmap
import os
import time

import platforms
from clusters.keys import get
from kvtest import Claims, Cluster, Threads, eq, meanwhile, mount_metric, soon, wait_feed, wait_until
from platform_marks import CONTAINER, fails_on
from host.users import failure

MIB = 1 << 20
LIMIT_S = 30  # less than the minute after which the kernel drops a name by itself


def first_difference(got, want):
    """Returns its offset, and what was read from there; or None."""
    if got == want:
        return None
    offset = len(os.path.commonprefix([bytes(got), want]))
    return offset, bytes(got[offset:offset + 120])


def follow_log(name, writer, reader):
    lines = [b"%099d\n" % i for i in range(300)]
    first = b"old line\n" * (MIB // 4)
    (writer / name).write_bytes(first)
    with contextlib.ExitStack() as stack:
        files = [stack.enter_context(open(reader / name, "rb", buffering=0)) for _ in range(3)]
        got = [bytearray() for _ in files]
        log = stack.enter_context(open(writer / name, "ab", buffering=0))
        with meanwhile(len(files), lambda i, _: got[i].extend(files[i].read(65536))):
            for line in lines:
                log.write(line)
                os.fsync(log.fileno())
            wait_until(lambda: all(len(g) == len(first) + 100 * len(lines) for g in got), LIMIT_S, "all is read")
    eq([first_difference(g, first + b"".join(lines)) for g in got], [None] * len(files))


with Claims() as t, Cluster(fsync="never") as c:
    mounts = [c.mount(name, [f"timeout={LIMIT_S}"]) for name in "mn"]
    m, n = (mount.path for mount in mounts)
    for mount in m, n:
        wait_feed(mount, c.n)

    with t.claim("programs that follow a log read only what was written, on the writer's mount and on another"):
        follow_log("log", m, n)
        follow_log("own-log", m, m)

    with t.claim("once fstat shows that another mount has written in place, cached and mapped pages are new"):
        for size, new_size in (100, 100), (4 * MIB, 4 * MIB), (4 * MIB, 3 * MIB + 1), (5000, 9000):
            (m / "table").write_bytes(b"o" * size)
            with open(n / "table", "rb", buffering=0) as f, mmap.mmap(f.fileno(), 100, prot=mmap.PROT_READ) as pages:
                mtime = os.fstat(f.fileno()).st_mtime_ns
                eq((f.readall(), pages[:1]), (b"o" * size, b"o"))
                with open(m / "table", "r+b", buffering=0) as writer:
                    writer.write(b"n" * new_size)
                    writer.truncate()
                soon(lambda: (st := os.fstat(f.fileno())).st_size == new_size and st.st_mtime_ns != mtime, True)
                eq((os.pread(f.fileno(), 5 * MIB, 0) == b"n" * new_size, pages[:1]), (True, b"n"), str(size))

    with t.claim("names are revoked that have changed while the mount was frozen"):
        (n / "slept").write_bytes(b"")
        os.stat(m / "slept")
        resets = wait_feed(m, c.n)
        mounts[0].sigstop()
        os.unlink(n / "slept")
        os.symlink("target", n / "slept")
        for i in c.nodes():  # so that no node can resume the feed
            c.stop(i)
            c.start(i)
        mounts[0].sigcont()
        wait_until(lambda: wait_feed(m, c.n) > resets, LIMIT_S, "the feed starts anew")
        soon(lambda: failure(os.readlink, m / "slept"), None, LIMIT_S)
        for mount in mounts:
            mount.wait_alive(*c.nodes())

    with t.claim("data that was stored into a mapped hole is found by SEEK_DATA, and has blocks"):
        with open(m / "sparse", "w+b") as f:
            f.truncate(8 * MIB)
            with mmap.mmap(f.fileno(), 8 * MIB) as pages:
                pages[5 * MIB] = 1
                assert os.fstat(f.fileno()).st_blocks > 0
                assert os.lseek(f.fileno(), 0, os.SEEK_DATA) <= 5 * MIB
            eq([failure(os.lseek, f.fileno(), -1, whence) for whence in (os.SEEK_DATA, os.SEEK_HOLE)], ["ENXIO"] * 2)

    with t.claim("a mapping's change to the last byte of an append survives a read to the end of the file"):
        (m / "tail").write_bytes(b"0")
        with open(m / "tail", "ab", buffering=0) as log, open(m / "tail", "r+b", buffering=0) as f:
            log.write(b"abc")
            with mmap.mmap(f.fileno(), 4) as pages:
                pages[3:] = b"X"
                eq(os.pread(f.fileno(), 100, 0), b"0abX")
        eq(get(c, "tail"), b"0abX")

    with t.claim("an unlock stores the holder's mapped pages, also those of another file"):
        for lock, counter in (fcntl.flock, "lock"), (fcntl.lockf, "lock"), (fcntl.flock, "counter"):
            for name in "lock", "counter":
                (m / name).write_bytes(bytes(4096))
            with contextlib.ExitStack() as stack:
                locks = [stack.enter_context(open(mount / "lock", "r+b")) for mount in (m, n)]
                files = [stack.enter_context(open(mount / counter, "r+b")) for mount in (m, n)]
                pages = [stack.enter_context(mmap.mmap(f.fileno(), 4096)) for f in files]
                for i in range(20):
                    lock(locks[i % 2], fcntl.LOCK_EX)
                    pages[i % 2][0] += 1
                    lock(locks[i % 2], fcntl.LOCK_UN)
                eq(get(c, counter)[0], 20, f"{lock.__name__}, {counter}")

    with t.claim("a steady stream of appends of whole MiBs is written back, each append whole"):
        frame = mmap.mmap(-1, 2 * MIB)  # aligned, so that no short request marks the end of a write
        with open(m / "stream", "ab", buffering=0) as f:
            for _ in range(40):
                f.write(frame)
                size = int(c.http("HEAD", "/kv/stream").headers.get("Content-Length", 0))
                if size >= MIB:
                    break
                time.sleep(0.2)  # the recorder's pace, which never pauses long enough to end a write
            eq((size >= MIB, size % (2 * MIB)), (True, 0))

    with t.claim("a directory's time that arrives late does not change under a program that has just opened it"):
        os.mkdir(m / "tree")
        (m / "tree/last").write_bytes(b"")
        fd = os.open(n / "tree", os.O_RDONLY)
        seen = os.fstat(fd).st_ctime_ns
        latest = os.stat(m / "tree").st_ctime_ns
        with fails_on(CONTAINER if seen != latest else (), f"got {seen}, want", "the time is hidden from all threads"):
            limit_s = 3 if platforms.NAME == "container" else 30
            Threads(1, lambda _: soon(lambda: os.stat(n / "tree").st_ctime_ns, latest, limit_s)).join()
        eq(os.fstat(fd).st_ctime_ns, seen)
        (m / "tree/later").write_bytes(b"")
        soon(lambda: os.fstat(fd).st_ctime_ns > seen, True)
        os.close(fd)

    with t.claim("files that are open but not read are fetched only up to a budget"):
        (m / "many0").write_bytes(os.urandom(MIB))
        for i in range(1, 80):
            with open(m / "many0", "rb") as source, open(m / f"many{i}", "wb") as copy:
                os.copy_file_range(source.fileno(), copy.fileno(), MIB)
        with contextlib.ExitStack() as stack:
            before = sum(c.metric(i, "kvnode_block_bytes_served_total") for i in c.nodes())
            files = [stack.enter_context(open(n / f"many{i}", "rb")) for i in range(80)]
            fetched = sum(c.metric(i, "kvnode_block_bytes_served_total") for i in c.nodes()) - before
            assert MIB < fetched < 60 * MIB, fetched
            eq(files[-1].read() == get(c, "many0"), True)

    with t.claim("kvfs_dirty_bytes counts what was written, not the size of the file"):
        idle = c.mount("idle", ["writeback=3600"]).path
        with open(idle / "many0", "r+b", buffering=0) as f:
            for _ in range(2):
                os.pwrite(f.fileno(), b"abc", 7)
            eq(mount_metric(idle, "kvfs_dirty_bytes"), 3)
