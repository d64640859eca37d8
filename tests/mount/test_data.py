"""test_data.py - file contents: holes, zeros, copies, direct and mapped access, and files too large for memory."""
import errno
import hashlib
import mmap
import os
import pathlib

import platforms
from clusters.elastic import owners
from host.files import COLLAPSE_RANGE, INSERT_RANGE, KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE, fails, fallocate, opened
from host.users import failure
from kvtest import Claims, Cluster, Skip, eq, meanwhile, wait_until

MIB = 1 << 20
MAX = 64 * MIB
LARGE = 10 * MIB  # more than the mount keeps in memory


def pattern(n, seed=0):
    """n bytes in which no two MiB are alike."""
    return b"".join(bytes([(i + seed) % 251]) + b"%07d" % (i + seed) for i in range((n + 7) // 8))[:n]


def stored(key):
    a = c.http("GET", "/kv/" + key, node=2, timeout=60)
    return a.body if a.status == 200 else None


def put(name, data=b""):
    (mnt / name).write_bytes(data)
    return mnt / name


def same(got, want):
    """Compares them without printing megabytes."""
    eq((len(got), hashlib.sha256(got).hexdigest()), (len(want), hashlib.sha256(want).hexdigest()))


def read_bytes_of(m):
    """Roughly how many bytes the mount has received from nodes."""
    return int(pathlib.Path(f"/proc/{m.proc.pid}/io").read_text().split("rchar:")[1].split()[0])


with Claims() as t, Cluster(fsync="never", config={"max_value_size": MAX}) as c:
    m = c.mount()
    mnt = m.path
    text = pattern(LARGE)

    # --- fallocate, lseek, copy_file_range -------------------------------------------------------------------------------

    for size, where in ((300_000, "in memory"), (LARGE, "in staged blocks")):
        with t.claim(f"fallocate extends files or keeps their size, writes zeros and punches holes, {where}"):
            want = bytearray(text[:size])
            with opened(put("fa", want), os.O_RDWR) as fd:
                fallocate(fd, 0, 0, 1000)
                eq(os.fstat(fd).st_size, size)
                fallocate(fd, 0, size - 10, 5010)
                want += bytes(5000)
                fallocate(fd, KEEP_SIZE, size, 1 << 20)
                eq(os.fstat(fd).st_size, size + 5000)
                fallocate(fd, KEEP_SIZE | PUNCH_HOLE, 5000, 100_000)
                want[5000:105_000] = bytes(100_000)
                fallocate(fd, KEEP_SIZE | PUNCH_HOLE, size, 1 << 20)
                want[size:] = bytes(5000)
                fallocate(fd, ZERO_RANGE | KEEP_SIZE, 200_001, 10)
                want[200_001:200_011] = bytes(10)
                fallocate(fd, ZERO_RANGE, len(want) - 1, 4001)
                want[-1:] = bytes(4001)
                same(os.pread(fd, len(want) + 1, 0), bytes(want))
            same(stored("fa"), bytes(want))

        with t.claim(f"SEEK_DATA finds the data behind a hole, and SEEK_HOLE the end of the file, {where}"):
            with opened(mnt / "sk", os.O_RDWR | os.O_CREAT | os.O_TRUNC) as fd:
                os.pwrite(fd, b"data", size)
                end = size + 4
                data = os.lseek(fd, 0, os.SEEK_DATA)
                eq((0 <= data <= size, os.lseek(fd, size, os.SEEK_DATA), os.lseek(fd, size, os.SEEK_HOLE)), (True, size, end))
                fails(errno.ENXIO, os.lseek, fd, end, os.SEEK_DATA)
                fails(errno.ENXIO, os.lseek, fd, end + 1, os.SEEK_HOLE)
                eq(os.lseek(fd, 0, os.SEEK_END), end)
                eq(os.lseek(fd, 0, os.SEEK_HOLE) in (0, end), True)

    with t.claim("SEEK_HOLE and SEEK_DATA find the hole in a small stored file"):
        block, end = 32 << 10, 512 << 10
        with opened(put("holed", b"a" + bytes(end - 2) + b"z"), os.O_RDONLY) as fd:
            starts = (1, block + 1, end - 1)
            eq([os.lseek(fd, at, os.SEEK_HOLE) for at in starts], [block, block + 1, end])
            eq([os.lseek(fd, at, os.SEEK_DATA) for at in starts], [1, end - block, end - 1])

    with t.claim("fallocate refuses sizes above max_value_size, and to collapse or insert ranges"):
        with opened(put("fr", b"abc"), os.O_RDWR) as fd:
            fails(errno.EFBIG, fallocate, fd, 0, MAX, 1)
            fails(errno.EFBIG, fallocate, fd, ZERO_RANGE, 0, MAX + 1)
            fails(errno.EOPNOTSUPP, fallocate, fd, COLLAPSE_RANGE, 0, 4096)
            fails(errno.EOPNOTSUPP, fallocate, fd, INSERT_RANGE, 0, 4096)
        eq(stored("fr"), b"abc")

    with t.claim("copy_file_range copies within a large file, and from one to another"):
        src = put("cs", text)
        with opened(src, os.O_RDWR) as a, opened(mnt / "cd", os.O_RDWR | os.O_CREAT) as b:
            n = 0
            while got := os.copy_file_range(a, b, 1 << 30):
                n += got
            eq(n, LARGE)
            eq(os.copy_file_range(a, a, 100, 0, LARGE - 50), 100)
            eq(os.copy_file_range(b, b, 100, LARGE - 10, 0), 10)
            eq(os.copy_file_range(a, b, 100, LARGE + 1000, 0), 0)
        same(stored("cs"), text[:-50] + text[:100])
        same(stored("cd"), text[-10:] + text[10:])

    # --- holes ---------------------------------------------------------------------------------------------------------

    with t.claim("a large hole is kept in a sparse file, and no write or truncate can extend a file beyond max_value_size"):
        with opened(mnt / "hole", os.O_RDWR | os.O_CREAT) as fd:
            fails(errno.EFBIG, os.pwrite, fd, b"x", 1 << 40)
            fails(errno.EFBIG, os.pwrite, fd, b"x", MAX)
            fails(errno.EFBIG, os.ftruncate, fd, MAX + 1)
            os.pwrite(fd, b"x", MAX - 1)
            eq(os.pread(fd, 10, MAX - 5), b"\0\0\0\0x")
            os.fsync(fd)
            eq(os.lseek(fd, 0, os.SEEK_DATA) >= MAX - MIB, True, "the stored file is sparse")
            os.ftruncate(fd, 3)
            os.ftruncate(fd, 6)
        fails(errno.EFBIG, os.truncate, mnt / "hole", MAX + 1)
        eq(stored("hole"), bytes(6))

    with t.claim("truncate by path extends a small file to a large one, and cuts it again"):
        p = put("tp", b"begin")
        os.truncate(p, LARGE)
        eq((p.stat().st_size, stored("tp")[:8], len(stored("tp"))), (LARGE, b"begin\0\0\0", LARGE))
        os.truncate(p, LARGE - 1)
        os.truncate(p, 3)
        eq((stored("tp"), p.read_bytes()), (b"beg", b"beg"))

    # --- large contents ---------------------------------------------------------------------------------------------------

    with t.claim("a large file that is written in pieces, changed in the middle, cut and appended to is stored correctly"):
        want = bytearray(text)
        with opened(mnt / "lg", os.O_RDWR | os.O_CREAT) as fd, opened(mnt / "lg", os.O_RDWR) as fd2:
            for i, off in enumerate(range(0, LARGE, 3 * MIB)):
                os.pwrite((fd, fd2)[i % 2], text[off:off + 3 * MIB], off)
            os.fsync(fd)
            os.pwrite(fd2, b"MIDDLE", LARGE // 2)
            want[LARGE // 2:LARGE // 2 + 6] = b"MIDDLE"
            eq(os.pread(fd, 6, LARGE // 2), b"MIDDLE")
            os.ftruncate(fd, LARGE - MIB + 7)
            os.pwrite(fd, b"far", LARGE)
            want[LARGE - MIB + 7:] = bytes(MIB - 7) + b"far"
            with opened(mnt / "lg", os.O_WRONLY | os.O_APPEND) as fd3:
                os.write(fd3, b"tail")
            want += b"tail"
            same(os.pread(fd, len(want), 0), bytes(want))
        same(stored("lg"), bytes(want))
        with opened(mnt / "lg", os.O_RDWR) as fd:
            os.pwrite(fd, b"again", 5)
            want[5:10] = b"again"
            same(os.pread(fd, len(want), 0), bytes(want))
        same(stored("lg"), bytes(want))

    with t.claim("a mapping of a large file is written back even if its descriptor was closed before"):
        p = put("mp", text)
        with opened(p, os.O_RDWR) as fd:
            mm = mmap.mmap(fd, LARGE)
        mm[LARGE - 3:] = b"END"
        mm[0:1] = b"!"
        mm.close()
        same(stored("mp"), b"!" + text[1:-3] + b"END")

    with t.claim("an O_APPEND handle can be mapped, and reads what was written to the mapping (from Linux 6.6 on)"):
        if platforms.KERNEL < (6, 6):
            raise Skip("needs Linux 6.6")
        with opened(put("am", b"0" * 5000), os.O_RDWR | os.O_APPEND) as fd, mmap.mmap(fd, 5000) as mm:
            mm[10:13] = b"map"
            mm.flush()
            os.write(fd, b"end")
            eq(os.pread(fd, 5, 9), b"0map0")
            eq((mm[9:14], os.fstat(fd).st_size), (b"0map0", 5003))
        eq(stored("am"), b"0" * 10 + b"map" + b"0" * 4987 + b"end")

    with t.claim("appends to a large file can be read before they are stored"):
        p = put("ap", text)
        with opened(p, os.O_RDWR | os.O_APPEND) as fd:
            os.write(fd, b"one")
            eq(os.pread(fd, 10, LARGE - 4), text[-4:] + b"one")
            for i in range(10):
                os.write(fd, text[i * MIB:(i + 1) * MIB])
            eq(os.pread(fd, 8, LARGE), b"one" + text[:5])
            os.fsync(fd)
            os.write(fd, b"two")
            eq(os.pread(fd, 9, LARGE + 3 + 10 * MIB - 3), text[10 * MIB - 3:10 * MIB] + b"two")
        same(stored("ap"), text + b"one" + text[:10 * MIB] + b"two")

    with t.claim("reading parts of a large file does not fetch the rest, even through a handle opened for writing"):
        much = text + text + text
        put("part", much)
        other = c.mount("other")
        for flags in (os.O_RDONLY, os.O_RDWR):
            with opened(other.path / "part", flags) as fd:
                before = read_bytes_of(other)
                eq(os.pread(fd, 1000, 5 * MIB), much[5 * MIB:5 * MIB + 1000])
                eq(os.pread(fd, 1000, 15 * MIB), much[15 * MIB:15 * MIB + 1000])
                n = read_bytes_of(other) - before
                eq(n < 10 * MIB, True, f"{n >> 20} MiB were fetched to read 2 KB")

    with t.claim("a large file can be read on while another mount changes its times"):
        with opened(other.path / "part", os.O_RDONLY) as fd:
            eq(os.pread(fd, 4, 0), text[:4])
            for i in range(1, LARGE // MIB):
                os.utime(mnt / "part", (i, i))
                eq(os.pread(fd, 4, i * MIB), text[i * MIB:i * MIB + 4])

    with t.claim("the reader of a large file that another mount replaces goes on with the old contents"):
        with opened(other.path / "part", os.O_RDONLY) as fd:
            eq(os.pread(fd, 4, 0), text[:4])
            put("part.new", pattern(LARGE, seed=9)).rename(mnt / "part")
            eq(os.pread(fd, 4, LARGE - MIB), text[LARGE - MIB:LARGE - MIB + 4])
        other.stop()

    with t.claim("writes to a large file while it is being stored make no fsync fail, and are stored in the end"):
        p = mnt / "busy"
        want = bytearray(text)
        with opened(p, os.O_RDWR | os.O_CREAT) as fd:
            os.pwrite(fd, text, 0)
            with meanwhile(1, lambda _, k: os.fsync(fd)):
                for i in range(40):
                    off = (i * 7919 * 4096) % (LARGE - 100)
                    os.pwrite(fd, b"%05d" % i, off)
                    want[off:off + 5] = b"%05d" % i
                os.ftruncate(fd, LARGE - 5)
                os.pwrite(fd, b"12345", LARGE - 5)
                want[-5:] = b"12345"
        same(stored("busy"), bytes(want))
        eq((m.log().count("not_stored"), m.log().count("EBADMSG")), (0, 0))

    with t.claim("an open large file follows its rename, and stays usable when it is unlinked"):
        p = put("mv", text)
        with opened(p, os.O_RDWR) as fd:
            os.pwrite(fd, b"new", 0)
            os.rename(p, mnt / "mv2")
            eq(os.pread(fd, 5, 0), b"new" + text[3:5])
            os.pwrite(fd, b"NEW", 0)
            os.fsync(fd)
            same(stored("mv2"), b"NEW" + text[3:])
            os.unlink(mnt / "mv2")
            eq(os.pread(fd, 4, LARGE - 4), text[-4:])
            os.pwrite(fd, b"still", MIB)
            eq(os.pread(fd, 5, MIB), b"still")
        eq(stored("mv2"), None)

    with t.claim("handles with and without O_DIRECT see each other's writes"):
        p = put("dir", text[:MIB])
        page = mmap.mmap(-1, 8192)
        with opened(p, os.O_RDWR | os.O_DIRECT) as d, opened(p, os.O_RDWR) as b:
            eq(os.pread(b, 4, 4096), text[4096:4100])
            page.write(b"D" * 8192)
            eq(os.pwritev(d, [page], 4096), 8192)
            eq(os.pread(b, 8194, 4095), text[4095:4096] + b"D" * 8192 + text[12288:12289])
            os.pwrite(b, b"B" * 10, 5000)
            eq(os.preadv(d, [page], 4096), 8192)
            eq(bytes(page[900:920]), b"D" * 4 + b"B" * 10 + b"D" * 6)
            eq(os.pwritev(d, [page], MIB), 8192)
            eq(os.fstat(b).st_size, MIB + 8192)
        eq(len(stored("dir")), MIB + 8192)

    # --- what fails -----------------------------------------------------------------------------------------------------

    with t.claim("an fsync that fails leaves the old value, and the next one that succeeds stores the file as it is then"):
        p = put("fs", b"old")
        with opened(p, os.O_RDWR) as fd:
            os.ftruncate(fd, 0)
            os.pwrite(fd, b"new contents", 0)
            majority = sorted(owners(c, "fs"))[:2]
            others = [f"node-{i}" for i in c.nodes() if i not in majority]
            for i in majority:
                c.sigstop(i)
            try:
                # Until the mount has noticed the outage, a one-round write may reach the third replica, and count later.
                wait_until(lambda: [n["id"] for n in m.status()["nodes"] if n["alive"]] == others, 30,
                           "the mount notices the outage")
                fails(errno.EHOSTDOWN, os.fsync, fd)
                fails(errno.EHOSTDOWN, os.close, os.dup(fd))
            finally:
                for i in majority:
                    c.sigcont(i)
            eq(wait_until(lambda: stored("fs"), 20, "the nodes are back"), b"old")
            os.pwrite(fd, b"NEW", 0)
            wait_until(lambda: not failure(os.fsync, fd), 20, "it can be stored")
            eq(stored("fs"), b"NEW contents")
