"""test_append.py - appends through several handles and mounts, and open files that another mount removes or replaces."""
import os
import subprocess

from failures.outages import outage
from host.files import opened
from host.users import failure
from kvtest import Claims, Cluster, Threads, eq, wait_until

APPEND = os.O_WRONLY | os.O_APPEND | os.O_CREAT
SHELLS, LINES = 8, 25


def contents(path):
    """What the file contains, or None if it does not exist."""
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return None


with Claims() as t, Cluster(config={"max_value_size": 8 << 20}) as c:
    a, b = c.mount("a").path, c.mount("b").path

    with t.claim(f"{SHELLS} shells on two mounts append to one file with >>: the lines of each arrive once, whole and in order"):
        script = 'for i in $(seq %d); do printf "%%s %%d %%0*d\\n" $1 $i $((i * 37 %% 3000 + 1)) 0 >> log; done' % LINES
        shells = [subprocess.Popen(["bash", "-ec", script, "sh", f"s{k}"], cwd=(a, b)[k % 2]) for k in range(SHELLS)]
        eq([p.wait(120) for p in shells], [0] * SHELLS)
        lines = [line.split() for line in (b / "log").read_text().splitlines()]
        eq(sorted(line[0] for line in lines), sorted(f"s{k}" for k in range(SHELLS) for _ in range(LINES)))
        for k in range(SHELLS):
            mine = [(int(i), len(pad)) for name, i, pad in lines if name == f"s{k}"]
            eq(mine, [(i, i * 37 % 3000 + 1) for i in range(1, LINES + 1)])

    with t.claim("each large append stays in one piece while others append to the same file"):
        big = [bytes([65 + k]) * 1_200_001 for k in range(4)]

        def append(mnt, data):
            with opened(mnt / "big", APPEND) as fd:
                for _ in range(2):
                    eq(os.write(fd, data), len(data))
                    # fsync fails if it cannot find out in time whether the data was stored. The next one tells.
                    wait_until(lambda: not failure(os.fsync, fd), 100, "it is stored")

        Threads(4, lambda k: append((a, b)[k % 2], big[k] if k < 3 else b"\n")).join()
        rest = (a / "big").read_bytes()
        for data in big[:3]:
            eq(rest.count(data), 2)
            rest = rest.replace(data, b"")
        eq(rest, b"\n\n")

    with t.claim("write-back stores an append that the kernel has split only as a whole"):
        eager, piece, sizes = c.mount("eager", ["writeback=0.01"]), b"x" * 8_000_001, set()
        for _ in range(8):
            (eager.path / "split").write_bytes(b"")
            with open(eager.path / "split", "ab", buffering=0) as f:
                eq(f.write(piece), len(piece))
                sizes.add(wait_until(lambda: int(c.http("HEAD", "/kv/split").headers["Content-Length"]), 60, "it is stored"))
        eq(sizes, {len(piece)})
        eq(eager.stop(), 0)

    # From here on, only fsync and close decide when a write is stored.
    a, b = (c.mount(name, ["writeback=3600"]).path for name in ("a2", "b2"))

    with t.claim("a handle reads its own appends at once, and those of another mount after its next fsync"):
        (a / "mix").write_bytes(b"0")
        fd, other = os.open(a / "mix", os.O_RDWR | os.O_APPEND), os.open(b / "mix", APPEND)
        os.write(fd, b"1")
        eq(os.pread(fd, 9, 0), b"01")
        os.write(other, b"2")
        os.fsync(other)
        eq(os.pread(fd, 9, 0), b"01")
        os.write(fd, b"3")
        os.fsync(fd)
        eq((os.pread(fd, 9, 0), os.fstat(fd).st_size), (b"0213", 4))
        os.write(fd, b"4")
        eq(os.read(fd, 9), b"")  # the file offset is behind its last write
        os.lseek(fd, 2, os.SEEK_SET)
        eq(os.read(fd, 9), b"134")
        os.close(fd)
        os.close(other)
        eq((b / "mix").read_bytes(), b"02134")

    with t.claim("pwrite on an O_APPEND handle appends, as on Linux, and appends after a truncate go to the new end"):
        (a / "pw").write_bytes(b"abc")
        fd = os.open(a / "pw", os.O_RDWR | os.O_APPEND)
        os.pwrite(fd, b"X", 0)
        eq(os.pread(fd, 9, 0), b"abcX")
        os.ftruncate(fd, 2)
        os.write(fd, b"Y")
        eq(os.pread(fd, 9, 0), b"abY")
        os.ftruncate(fd, 5)
        os.write(fd, b"Z")
        os.close(fd)
        eq((b / "pw").read_bytes(), b"abY\0\0Z")
        fd = os.open(a / "pw", APPEND)
        os.write(fd, b"1")
        os.truncate(b / "pw", 0)  # as when another machine truncates a log
        os.write(fd, b"2")
        os.close(fd)
        eq((b / "pw").read_bytes(), b"12")

    with t.claim("closing a file that was only truncated (`: > log`) stores it though the program has it open for appending, too"):
        (a / "log").write_bytes(b"old")
        fd = os.open(a / "log", APPEND)
        os.close(os.open(a / "log", os.O_WRONLY | os.O_TRUNC))
        eq((b / "log").read_bytes(), b"")
        os.close(fd)

    with t.claim("if another mount renames a file away, appends follow it, whatever takes its name"):
        for replace in True, False:
            (a / "rot").write_bytes(b"old")
            fd = os.open(a / "rot", APPEND)
            os.write(fd, b"+more")
            os.rename(b / "rot", b / "rot.1")
            if replace:
                (b / "rot").write_bytes(b"new")
            os.close(fd)
            eq((b / "rot.1").read_bytes(), b"old+more")
            eq((b / "rot").exists() and (b / "rot").read_bytes(), replace and b"new")

    with t.claim("an append beyond max_value_size fails with EFBIG: in write, or in fsync and close if others filled the file"):
        (a / "full").write_bytes(b"x" * (8 << 20))
        fd = os.open(a / "full", APPEND)
        eq(failure(os.write, fd, b"y"), "EFBIG")
        os.close(fd)
        os.truncate(a / "full", (8 << 20) - 4)
        fd, other = os.open(a / "full", APPEND), os.open(b / "full", APPEND)
        os.write(fd, b"yyy")
        os.write(other, b"zzz")
        eq((failure(os.fsync, fd), failure(os.fsync, other), failure(os.close, other)), (None, "EFBIG", "EFBIG"))
        os.close(fd)
        eq((b / "full").read_bytes()[-5:], b"xxyyy"[-5:])
        eq((b / "full").stat().st_size, (8 << 20) - 1)

    with t.claim("storing a change to a file that another mount deleted or replaced fails with ESTALE; it follows a move"):
        for how in ("deleted", "moved away", "replaced"):
            (a / "f").write_bytes(b"old")
            fd = os.open(a / "f", os.O_RDWR)
            os.pwrite(fd, b"N", 0)
            if how == "deleted":
                os.unlink(b / "f")
            elif how == "moved away":
                os.rename(b / "f", b / "g")
            else:
                (b / "f.new").write_bytes(b"other")
                os.rename(b / "f.new", b / "f")
            code = None if how == "moved away" else "ESTALE"
            eq((failure(os.fsync, fd), os.pread(fd, 9, 0)), (code, b"Nld"), how)
            eq(failure(os.close, fd), code, how)
            left = {name: (b / name).read_bytes() for name in ("f", "g") if (b / name).exists()}
            eq(left, {"deleted": {}, "moved away": {"g": b"Nld"}, "replaced": {"f": b"other"}}[how], how)
            for name in left:
                os.unlink(b / name)

    with t.claim("an overwrite of a file that another mount deletes before the close fails, and the name stays free"):
        (a / "f").write_bytes(b"old")
        fd = os.open(a / "f", os.O_WRONLY | os.O_TRUNC)
        os.write(fd, b"new")
        os.unlink(b / "f")
        eq((failure(os.close, fd), (b / "f").exists()), ("ESTALE", False))

    with t.claim("a file deleted or replaced on this mount stays so, whatever is written through its open handles"):
        for replaced in (False, True):
            for flags in (os.O_RDWR, APPEND, os.O_WRONLY | os.O_TRUNC):
                (a / "f").write_bytes(b"old")
                fd = os.open(a / "f", flags)
                os.write(fd, b"x")
                if replaced:
                    (a / "f.new").write_bytes(b"other")
                    os.rename(a / "f.new", a / "f")
                else:
                    os.unlink(a / "f")
                os.write(fd, b"y")
                os.fsync(fd)
                os.close(fd)
                eq(contents(b / "f"), b"other" if replaced else None)
                (b / "f").unlink(missing_ok=True)

    with t.claim("a read that waits for its mount's append also flushes one that comes meanwhile"):
        m = c.mount("lazy", options=["writeback=3600", "timeout=60"])
        (b / "tailed").write_bytes(b"0\n")
        writer, reader = os.open(m.path / "tailed", APPEND), os.open(m.path / "tailed", os.O_RDONLY | os.O_DIRECT)
        os.write(writer, b"1\n")
        with outage(c, c.nodes()):
            reading = Threads(1, lambda _: os.read(reader, 4096))
            wait_until(lambda: any(call["call"] == "read" and call["for_ms"] > 100 for call in m.status()["calls"]), 20,
                       "the read waits for the first append")
            os.write(writer, b"2\n")
        eq(reading.join(), [c.http("GET", "/kv/tailed").body])
        os.close(reader)
        os.close(writer)
