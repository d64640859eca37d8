"""test_files.py - files and directories on one mount behave as on a local disk."""
import contextlib
import errno
import fcntl
import mmap
import os
import shutil
import signal
import stat
import subprocess
import sys

from host.files import COLLAPSE_RANGE, fails, fallocate, opened
from host.renames import EXCHANGE, NOREPLACE, renameat2
from kvtest import Claims, Cluster, eq, meanwhile, need_root, together, wait_until


def misses(change, *looks):
    """Calls each of the looks again and again during 200 changes. Returns every error, and every result but b"v"."""
    bad = []

    def read(i, _):
        try:
            got = looks[i]()
            bad.extend([] if got == b"v" else [got])
        except OSError as e:
            bad.append(e)

    with meanwhile(len(looks), read):
        for i in range(200):
            change(i)
    return bad


def stored(key):
    """The value in the cluster, or None."""
    a = c.http("GET", "/kv/" + key, node=2)
    return a.body if a.status == 200 else None


def put(name, data=b""):
    (mnt / name).write_bytes(data)
    return mnt / name


with Claims() as t, Cluster(config={"max_value_size": 64 << 20}) as c:
    mnt = c.mount().path

    # --- size ---------------------------------------------------------------------------------------------------

    with t.claim("truncate cuts a file, or extends it with zeros, by path and by handle"):
        p = put("t", b"0123456789")
        os.truncate(p, 4)
        eq(stored("t"), b"0123")
        os.truncate(p, 7)
        eq(stored("t"), b"0123\0\0\0")
        with opened(p, os.O_RDWR) as fd:
            os.ftruncate(fd, 2)
            eq(os.pread(fd, 10, 0), b"01")
            os.ftruncate(fd, 5)
            eq(os.pread(fd, 10, 0), b"01\0\0\0")
            eq(os.fstat(fd).st_size, 5)
        eq(stored("t"), b"01\0\0\0")
        os.truncate(p, 0)
        eq((stored("t"), os.stat(p).st_size), (b"", 0))

    with t.claim("the gap between the old end of a file and a write behind it reads as zeros"):
        with opened(mnt / "sparse", os.O_RDWR | os.O_CREAT) as fd:
            os.pwrite(fd, b"end", 100000)
            eq(os.fstat(fd).st_size, 100003)
            eq(os.pread(fd, 100, 99950), b"\0" * 50 + b"end")
            eq(os.lseek(fd, 0, os.SEEK_END), 100003)
        eq(stored("sparse"), b"\0" * 100000 + b"end")

    with t.claim("a write in the middle of a file leaves the rest as it was"):
        p = put("mid", b"x" * 300000)
        with opened(p, os.O_WRONLY) as fd:
            os.pwrite(fd, b"ABC", 150000)
        eq(p.read_bytes(), b"x" * 150000 + b"ABC" + b"x" * 149997)

    with t.claim("a write or truncate beyond max_value_size fails with EFBIG"):
        with opened(mnt / "huge", os.O_RDWR | os.O_CREAT) as fd:
            fails(errno.EFBIG, os.pwrite, fd, b"x", 1 << 40)
            fails(errno.EFBIG, os.ftruncate, fd, 1 << 40)
            fails(errno.EFBIG, os.pwrite, fd, b"x", 64 << 20)
            eq(os.pwrite(fd, b"x", (64 << 20) - 1), 1)
            os.ftruncate(fd, 3)
        fails(errno.EFBIG, os.truncate, mnt / "huge", (64 << 20) + 1)
        eq(stored("huge"), b"\0\0\0")

    with t.claim("fallocate extends a file, and refuses to collapse a range"):
        p = put("falloc", b"abc")
        with opened(p, os.O_RDWR) as fd:
            os.posix_fallocate(fd, 0, 10)
            eq(os.fstat(fd).st_size, 10)
            fails(errno.EOPNOTSUPP, fallocate, fd, COLLAPSE_RANGE, 0, 2)
        eq(stored("falloc"), b"abc" + b"\0" * 7)

    # --- handles ------------------------------------------------------------------------------------------------

    with t.claim("after an open with O_TRUNC, the cluster has the old contents until the close stores the new ones"):
        p = put("trunc", b"old contents")
        with opened(p, os.O_WRONLY | os.O_TRUNC) as fd:
            eq(os.fstat(fd).st_size, 0)
            os.write(fd, b"new")
            eq(stored("trunc"), b"old contents")
        eq(stored("trunc"), b"new")

    with t.claim("`> file` in a shell stores what the command writes, or an empty file"):
        subprocess.run(["bash", "-c", "echo one > sh; : > empty; echo two >> sh"], cwd=mnt, check=True)
        eq((stored("sh"), stored("empty")), (b"one\ntwo\n", b""))

    with t.claim("all handles of a file see each other's writes before they are stored"):
        p = put("share", b"aaaa")
        with opened(p, os.O_RDWR) as a, opened(p, os.O_RDWR) as b:
            os.pwrite(a, b"ZZ", 1)
            eq(os.pread(b, 10, 0), b"aZZa")
            os.pwrite(b, b"tail", 4)
            eq(os.pread(a, 10, 0), b"aZZatail")
            eq(os.stat(p).st_size, 8)
            with opened(p, os.O_RDONLY) as d:
                eq(os.read(d, 100), b"aZZatail")
        eq(stored("share"), b"aZZatail")

    with t.claim("closing a duplicated descriptor stores what was written so far"):
        with opened(mnt / "dup", os.O_WRONLY | os.O_CREAT) as fd:
            os.write(fd, b"one ")
            os.close(os.dup(fd))
            eq(stored("dup"), b"one ")
            os.write(fd, b"two")
        eq(stored("dup"), b"one two")

    with t.claim("fsync stores a file that stays open"):
        with opened(mnt / "sync", os.O_WRONLY | os.O_CREAT) as fd:
            os.write(fd, b"durable")
            os.fsync(fd)
            eq(stored("sync"), b"durable")

    with t.claim("appends through several handles are kept in the order of the writes"):
        p = put("app", b"0")
        with opened(p, os.O_RDWR | os.O_APPEND) as a, opened(p, os.O_WRONLY | os.O_APPEND) as b:
            os.write(a, b"1")
            os.write(b, b"2")
            eq(os.pread(a, 10, 0), b"012")
            os.write(a, b"3")
            eq(os.fstat(b).st_size, 4)
        eq(stored("app"), b"0123")

    with t.claim("appends over HTTP and through an open handle are both kept"):
        p = put("app2", b"a")
        with opened(p, os.O_WRONLY | os.O_APPEND) as fd:
            eq(c.http("POST", "/kv/app2?append", b"b").status in (200, 201), True)
            os.write(fd, b"c")
        eq(p.read_bytes(), b"abc")

    with t.claim("an unlinked file can be used until its last close, and leaves nothing behind"):
        for size in (5, 3 << 20):
            p = put("unl", b"u" * size)
            fd = os.open(p, os.O_RDWR)
            eq(len(os.pread(fd, 2, 0)), 2)
            os.unlink(p)
            fails(errno.ENOENT, os.stat, p)
            eq(os.fstat(fd).st_nlink, 0)
            eq(os.pread(fd, 10, size - 3), b"uuu")
            os.pwrite(fd, b"new", 0)
            eq(os.pread(fd, 4, 0), b"newu")
            os.fsync(fd)
            os.close(fd)
            eq((stored("unl"), os.path.exists(p)), (None, False))

    with t.claim("writes to an unlinked file do not reach the file that was created in its place"):
        p = put("re", b"old")
        with opened(p, os.O_RDWR) as fd:
            os.unlink(p)
            put("re", b"fresh")
            eq(os.pread(fd, 10, 0), b"old")
            os.pwrite(fd, b"OLD", 0)
        eq(p.read_bytes(), b"fresh")

    with t.claim("a file can be read and written through a mapping"):
        p = put("map", b"m" * 10000)
        with opened(p, os.O_RDWR) as fd, mmap.mmap(fd, 10000) as m:
            eq(m[9990:], b"m" * 10)
            m[5000:5003] = b"XYZ"
            m.flush()
        eq(p.read_bytes()[4999:5004], b"mXYZm")
        with opened(p, os.O_RDWR) as fd:
            m = mmap.mmap(fd, 10000)
        m[0:1] = b"!"
        m.close()
        eq(p.read_bytes()[:2], b"!m")

    with t.claim("a new file can be seen on its mount before the first close, also in listings"):
        with opened(mnt / "early", os.O_WRONLY | os.O_CREAT) as fd:
            eq("early" in os.listdir(mnt), True)
            os.write(fd, b"12345")
            eq(os.stat(mnt / "early").st_size, 5)
            fails(errno.EEXIST, os.open, mnt / "early", os.O_CREAT | os.O_EXCL | os.O_WRONLY)
        eq(stored("early"), b"12345")

    with t.claim("if several threads create a file with O_EXCL, exactly one succeeds"):
        for i in range(10):
            got = together(*[lambda i=i: os.close(os.open(mnt / f"excl{i}", os.O_CREAT | os.O_EXCL | os.O_WRONLY))] * 4)
            eq(sorted(g.errno if g else 0 for g in got), [0] + [errno.EEXIST] * 3)

    with t.claim("when a program is killed, what it had appended is stored exactly once"):
        for sig, n in ((signal.SIGINT, 12), (signal.SIGKILL, 12)):
            for i in range(n):
                # With SIG_DFL the signal kills at once. Python's own handler would wait for a sleep that is about to begin.
                program = ("import os, signal, time; signal.signal(signal.SIGINT, signal.SIG_DFL); f = open('killed', 'ab', 0); "
                           f"f.write(b'{i}\\n'); print(1, flush=True); time.sleep(60)")
                p = subprocess.Popen([sys.executable, "-c", program], cwd=mnt, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
                eq(p.stdout.readline(), b"1\n")
                p.send_signal(sig)
                p.wait(10)
                p.stdout.close()
                wait_until(lambda i=i: (stored("killed") or b"").endswith(b"%d\n" % i), 30, "it is stored")
            eq(stored("killed").split(), [b"%d" % i for i in range(n)])
            os.unlink(mnt / "killed")

    with t.claim("copy_file_range, sendfile and flock work"):
        p = put("cfr", b"c" * 100000)
        shutil.copyfile(p, mnt / "cfr2")
        with opened(p, os.O_RDONLY) as a, opened(mnt / "cfr3", os.O_WRONLY | os.O_CREAT) as b:
            fcntl.flock(a, fcntl.LOCK_EX)
            with contextlib.suppress(OSError):
                eq(os.copy_file_range(a, b, 100000), 100000)
        eq((mnt / "cfr2").read_bytes(), b"c" * 100000)
        eq((mnt / "cfr3").stat().st_size, 100000)

    # --- attributes -----------------------------------------------------------------------------------------------

    with t.claim("mode and owner are kept, and times to the nanosecond"):
        need_root()
        p = put("attr", b"x")
        os.chown(p, 1234, 4321)
        os.chmod(p, 0o4750)
        os.utime(p, ns=(1_500_000_000_123_456_789, 1_400_000_000_987_654_321))
        st = os.stat(p)
        eq((oct(st.st_mode), st.st_uid, st.st_gid), (oct(0o104750), 1234, 4321))
        eq((st.st_atime_ns, st.st_mtime_ns), (1_500_000_000_123_456_789, 1_400_000_000_987_654_321))
        with opened(p, os.O_WRONLY) as fd:
            os.write(fd, b"y")
            os.fchmod(fd, 0o600)
            os.utime(fd, ns=(5, 6))
        st = os.stat(p)
        eq((oct(st.st_mode), st.st_uid, st.st_mtime_ns, p.read_bytes()), (oct(0o100600), 1234, 6, b"y"))

    with t.claim("a write updates mtime, and a new file belongs to its creator"):
        p = put("mtime", b"1")
        os.utime(p, ns=(1000, 1000))
        put("mtime", b"2")
        eq(os.stat(p).st_mtime_ns > 10**18, True)
        eq((os.stat(p).st_uid, os.stat(p).st_gid), (os.getuid(), os.getgid()))

    with t.claim("new files and directories get the requested mode, less the umask"):
        old = os.umask(0o027)
        try:
            os.close(os.open(mnt / "um", os.O_CREAT | os.O_WRONLY, 0o666))
            os.mkdir(mnt / "umd", 0o777)
        finally:
            os.umask(old)
        eq((oct(os.stat(mnt / "um").st_mode), oct(os.stat(mnt / "umd").st_mode)), (oct(0o100640), oct(0o040750)))

    with t.claim("files and directories created in a setgid directory get its group"):
        need_root()
        os.mkdir(mnt / "sg")
        os.chown(mnt / "sg", -1, 77)
        os.chmod(mnt / "sg", 0o2775)
        put("sg/f")
        os.mkdir(mnt / "sg/d")
        eq((os.stat(mnt / "sg/f").st_gid, os.stat(mnt / "sg/d").st_gid), (77, 77))
        eq(os.stat(mnt / "sg/d").st_mode & stat.S_ISGID, stat.S_ISGID)

    with t.claim("st_ino is the same on every mount and in listings, and stays the same after a rename"):
        put("ino")
        c.http("PUT", "/kv/ino-http", b"")
        a = os.stat(mnt / "ino").st_ino
        eq({e.name: e.inode() for e in os.scandir(mnt)}["ino"], a)
        os.rename(mnt / "ino", mnt / "ino2")
        eq(os.stat(mnt / "ino2").st_ino, a)
        put("ino")
        eq(os.stat(mnt / "ino").st_ino != a, True)
        other = c.mount("other")
        for name in ("ino", "ino2", "ino-http", "sg"):
            eq(os.stat(other.path / name).st_ino, os.stat(mnt / name).st_ino, name)
        other.stop()

    with t.claim("symlinks work, also dangling and long ones"):
        put("target", b"t")
        os.symlink("target", mnt / "link")
        os.symlink("nowhere", mnt / "dangling")
        os.symlink("x" * 1023, mnt / "long")
        eq((mnt / "link").read_bytes(), b"t")
        eq((os.readlink(mnt / "dangling"), os.readlink(mnt / "long")), ("nowhere", "x" * 1023))
        eq(stat.S_ISLNK(os.lstat(mnt / "link").st_mode), True)
        eq(os.lstat(mnt / "link").st_size, 6)
        fails(errno.ENOENT, os.stat, mnt / "dangling")
        fails(errno.EEXIST, os.symlink, "z", mnt / "link")

    with t.claim("FIFOs, sockets and devices keep their type, and data passes through a FIFO"):
        os.mkfifo(mnt / "fifo")
        os.mknod(mnt / "sock", stat.S_IFSOCK | 0o600)
        kinds = [stat.S_ISFIFO(os.stat(mnt / "fifo").st_mode), stat.S_ISSOCK(os.stat(mnt / "sock").st_mode)]
        if os.getuid() == 0:
            os.mknod(mnt / "null", stat.S_IFCHR | 0o666, os.makedev(1, 3))
            kinds.append(os.stat(mnt / "null").st_rdev == os.makedev(1, 3))
        eq(all(kinds), True)
        reader = subprocess.Popen(["cat", mnt / "fifo"], stdout=subprocess.PIPE)
        (mnt / "fifo").write_bytes(b"through")
        eq(reader.communicate(timeout=10)[0], b"through")

    with t.claim("user.* attributes can be set, read, listed and removed, and survive writes and a rename"):
        p = put("xa", b"x")
        os.setxattr(p, "user.one", b"1")
        os.setxattr(p, "user.two", b"\0\xff" * 1000)
        eq((os.getxattr(p, "user.one"), len(os.getxattr(p, "user.two"))), (b"1", 2000))
        eq(sorted(os.listxattr(p)), ["user.one", "user.two"])
        fails(errno.EEXIST, os.setxattr, p, "user.one", b"", os.XATTR_CREATE)
        fails(errno.ENODATA, os.setxattr, p, "user.three", b"", os.XATTR_REPLACE)
        p.write_bytes(b"changed")
        os.rename(p, mnt / "xb")
        os.removexattr(mnt / "xb", "user.two")
        eq(os.listxattr(mnt / "xb"), ["user.one"])
        fails(errno.ENODATA, os.getxattr, mnt / "xb", "user.two")
        fails(errno.EOPNOTSUPP, os.setxattr, mnt / "xb", "other.x", b"")
        os.mkdir(mnt / "xd")
        os.setxattr(mnt / "xd", "user.d", b"dir")
        eq(os.getxattr(mnt / "xd", "user.d"), b"dir")

    # --- directories ------------------------------------------------------------------------------------------------

    with t.claim("mkdir, rmdir and unlink fail with the same errors as on a local disk"):
        os.mkdir(mnt / "d")
        fails(errno.EEXIST, os.mkdir, mnt / "d")
        put("d/f")
        fails(errno.EEXIST, os.mkdir, mnt / "d/f")
        fails(errno.ENOTEMPTY, os.rmdir, mnt / "d")
        fails(errno.ENOTDIR, os.rmdir, mnt / "d/f")
        fails(errno.ENOENT, os.rmdir, mnt / "none")
        fails(errno.EISDIR, os.unlink, mnt / "d")
        fails(errno.ENOENT, os.unlink, mnt / "d/none")
        fails(errno.ENOENT, put, "none/f")
        os.unlink(mnt / "d/f")
        eq(os.listdir(mnt / "d"), [])
        os.rmdir(mnt / "d")
        fails(errno.ENOENT, os.listdir, mnt / "d")

    with t.claim("a directory that exists only through its keys remains when the mount removes its last file"):
        eq(c.http("PUT", "/kv/implicit/deep/file", b"x").status, 201)
        os.unlink(mnt / "implicit/deep/file")
        eq((os.listdir(mnt / "implicit/deep"), os.listdir(mnt / "implicit")), ([], ["deep"]))
        os.rmdir(mnt / "implicit/deep")
        os.rmdir(mnt / "implicit")
        eq(os.path.exists(mnt / "implicit"), False)

    with t.claim("nothing can be created through the descriptor of a removed directory"):
        os.mkdir(mnt / "gone")
        with opened(mnt / "gone", os.O_DIRECTORY) as fd:
            os.rmdir(mnt / "gone")
            fails(errno.ENOENT, os.open, "f", os.O_CREAT | os.O_WRONLY, dir_fd=fd)

    # --- rename --------------------------------------------------------------------------------------------------------

    with t.claim("rename replaces a file, and a handle of the replaced one can still read it"):
        put("r1", b"one")
        p = put("r2", b"two")
        with opened(p, os.O_RDONLY) as fd:
            os.rename(mnt / "r1", p)
            eq(os.pread(fd, 10, 0), b"two")
        eq((p.read_bytes(), os.path.exists(mnt / "r1")), (b"one", False))
        eq((stored("r1"), stored("r2")), (None, b"one"))

    with t.claim("a file that is being replaced by rename can always be read, and so can its attributes"):
        p = put("at", b"v")
        os.setxattr(p, "user.v", b"v")

        def replace(i):
            os.setxattr(put("at.new", b"v%d" % i), "user.v", b"v")
            os.rename(mnt / "at.new", p)

        eq(misses(replace, lambda: p.read_bytes()[:1], lambda: os.getxattr(p, "user.v"), lambda: os.listxattr(p) == ["user.v"] and b"v"), [])

    with t.claim("a symlink that is being replaced by rename can always be read and followed"):
        link = mnt / "current"
        put("v1", b"v"), put("v2", b"v")
        os.symlink("v1", link)

        def swap(i):
            os.symlink(f"v{i % 2 + 1}", mnt / "current.new")
            os.rename(mnt / "current.new", link)

        eq(misses(swap, link.read_bytes, lambda: os.readlink(link)[:1].encode()), [])

    with t.claim("RENAME_NOREPLACE never replaces a file, and RENAME_EXCHANGE swaps two"):
        put("n1", b"1")
        put("n2", b"2")
        fails(errno.EEXIST, renameat2, mnt / "n1", mnt / "n2", NOREPLACE)
        renameat2(mnt / "n1", mnt / "n3", NOREPLACE)
        eq(((mnt / "n3").read_bytes(), (mnt / "n2").read_bytes()), (b"1", b"2"))
        renameat2(mnt / "n3", mnt / "n2", EXCHANGE)
        eq(((mnt / "n3").read_bytes(), (mnt / "n2").read_bytes()), (b"2", b"1"))

    with t.claim("an open file follows its rename, and so do writes that are not stored yet"):
        with opened(mnt / "f1", os.O_RDWR | os.O_CREAT) as fd:
            os.write(fd, b"first ")
            os.rename(mnt / "f1", mnt / "f2")
            os.write(fd, b"second")
            eq(os.pread(fd, 20, 0), b"first second")
        eq((stored("f1"), stored("f2")), (None, b"first second"))

    with t.claim("a directory can be renamed onto an empty one, with everything in it and with open files"):
        os.makedirs(mnt / "rd/x/y")
        for i in range(40):
            put(f"rd/x/y/f{i}", b"%d" % i)
        os.mkdir(mnt / "re2")
        with opened(mnt / "rd/x/y/f7", os.O_RDWR | os.O_APPEND) as fd, opened(mnt / "rd/x/new", os.O_WRONLY | os.O_CREAT) as fd2:
            os.write(fd2, b"before ")
            os.rename(mnt / "rd", mnt / "re2")
            os.write(fd, b"+")
            os.write(fd2, b"after")
        eq(sorted(os.listdir(mnt / "re2/x/y")), sorted(f"f{i}" for i in range(40)))
        eq(((mnt / "re2/x/y/f7").read_bytes(), (mnt / "re2/x/new").read_bytes()), (b"7+", b"before after"))
        eq((os.path.exists(mnt / "rd"), c.http("GET", "/kv?prefix=rd/").json()["keys"]), (False, []))

    with t.claim("impossible renames fail with the same errors as on a local disk"):
        os.makedirs(mnt / "ra/sub")
        put("rb/f") if (mnt / "rb").mkdir() is None else None
        fails(errno.EINVAL, os.rename, mnt / "ra", mnt / "ra/sub/in")
        fails(errno.ENOTEMPTY, os.rename, mnt / "ra", mnt / "rb")
        fails(errno.EISDIR, os.rename, mnt / "rb/f", mnt / "ra")
        fails(errno.ENOTDIR, os.rename, mnt / "ra", mnt / "rb/f")
        fails(errno.ENOENT, os.rename, mnt / "none", mnt / "rb/f")
        os.rename(mnt / "rb/f", mnt / "rb/f")
        eq(os.listdir(mnt / "rb"), ["f"])
