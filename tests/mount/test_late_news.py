"""test_late_news.py - calls on a mount that has not yet heard what another has done. Its change feed is 0.1 s late.

Each case runs on this platform, and with kvfs in a pid namespace, where it learns nothing about its callers."""
import contextlib
import ctypes
import fcntl
import json
import os
import pathlib
import socket
import stat
import subprocess
import sys
import time
import unittest.mock

import platforms
from features.late_feed import await_reports
from host.files import append, replace
from kvctl import kvctl
from kvtest import Claims, Cluster, Mount, Threads, eq, meanwhile, need_root, soon, wait_feed
from failures.outages import outage
from ports import free_ports
from host.renames import EXCHANGE, NOREPLACE, renameat2
from rig import Proxy
from failures.tripwire import Tripwire
from host.users import ALICE, BOB, acting_as, as_file_user, failure

PORT, PROXY_PORT = free_ports(), free_ports()
OPTIONS = ["allow_other", "timeout=30"]
libc = ctypes.CDLL(None)


def stored(path):
    return c.http("GET", f"/kv/{path.parent.name}/{path.name}").body


def is_blind(m):
    return platforms.BLIND or m.name == "container"


def mode(st):
    return stat.S_IMODE(st.st_mode)


def mount_on(place, relay, name):
    with unittest.mock.patch.object(platforms, "NAME", place):
        return Mount(relay.config_path, c.dir / f"{name}-{place}", OPTIONS)


def stalled(m, for_ms, call):
    """Returns call(), for which the nodes are frozen until it has waited so long in the mount, or needs none."""
    def has_waited():
        calls = json.loads((m.parent / ".kvfs/status").read_text())["calls"]
        return any(entry["call"] != "none" and entry["for_ms"] >= for_ms for entry in calls)

    with outage(c, c.nodes()):
        caller = Threads(1, lambda _: call())
        soon(lambda: not caller.running() or has_waited(), True)
    return caller.join()[0]


def stale_names(claim, m, n):
    with claim("truncate by a name that another mount has just rotated leaves the old file alone"):
        (m / "journal").write_bytes(b"old lines")
        os.setxattr(m / "journal", "user.long", bytes(2000))  # not cached, so the kernel's own GETXATTR finds the move
        await_reports(c, m.parent, f"{m.name}/sentinel")
        (m / "journal").stat()
        (n / "journal").rename(n / "journal.1")
        (n / "journal").write_bytes(b"new lines")
        os.truncate(m / "journal", 3)
        eq((stored(m / "journal"), stored(m / "journal.1")), (b"new", b"old lines"))

    with claim("utime by a replaced name does not go to an unfinished overwrite of the old file"):
        (n / "report").write_bytes(b"old")
        await_reports(c, m.parent, f"{m.name}/sentinel")
        with open(m / "report", "wb"):
            replace(n / "report", b"new")
            os.utime(m / "report", ns=(1, 1))
        soon(lambda: (n / "report").stat().st_mtime_ns, 1)

    with claim("a reader of a file that another mount has renamed sees what its own mount writes by the new name"):
        (m / "before").write_bytes(b"0 and more")
        with open(m / "before", "rb", buffering=0) as reader:
            (n / "before").rename(n / "after")
            with open(m / "after", "r+b", buffering=0) as writer:
                for digit in b"1", b"2", b"3":
                    await_reports(c, m.parent, f"{m.name}/sentinel")
                    os.pwrite(writer.fileno(), digit, 0)
                    os.fsync(writer.fileno())
                    soon(lambda: os.pread(reader.fileno(), 1, 0), digit)

    with claim("a move of a directory fails if another mount has just made that move"):
        (n / "job").mkdir()
        eq(os.listdir(m / "job"), [])
        (n / "job").rename(n / "claimed")
        eq(failure((m / "job").rename, m / "claimed"), "ENOENT")

    with claim("an open directory that another mount has just moved still has its entries"):
        (n / "unread").mkdir()
        (n / "unread/file").write_bytes(b"")
        (n / "unread/other").write_bytes(b"")
        await_reports(c, m.parent, f"{m.name}/sentinel")
        fd = os.open(m / "unread", os.O_RDONLY)
        with os.scandir(fd) as entries:
            (n / "unread").rename(n / "read")
            eq(sorted(entry.name for entry in entries), ["file", "other"])
        os.close(fd)

    with claim("a rename between directories finds one that another mount has just moved there"):
        for name in "todo", "done":
            (m / name).mkdir()
        for i in range(5):
            (m / f"todo/{i}").mkdir()
            (n / f"todo/{i}").rename(n / f"done/{i}")
            (m / f"done/{i}").rename(m / f"todo/again{i}")
        eq((len(os.listdir(n / "todo")), os.listdir(m / "done")), (5, []))

    with claim("so it does if the kernel has a file cached under that name"):
        for i in range(5):
            (m / f"done/{i}").write_bytes(b"")
            (m / "todo/file").write_bytes(b"")
            renameat2(n / f"todo/again{i}", n / f"done/{i}", EXCHANGE)
            eq(failure((m / "todo/file").rename, m / f"done/{i}"), "EISDIR")

    with claim("a mkdir in a working directory that another mount has just moved finds the name taken"):
        (m / "work").mkdir()
        (n / "work/lock").mkdir()
        fd = os.open(m / "work", os.O_PATH)
        os.fstat(fd)  # so that no GETATTR finds the move first
        (n / "work").rename(n / "worked")
        error = failure(lambda: os.mkdir("lock", dir_fd=fd))
        os.close(fd)
        assert error == "EEXIST" or is_blind(m) and error == "ESTALE", error

    with claim("chmod by path reaches the new file while the replaced one is open"):
        (m / "held").write_bytes(b"old")
        with open(m / "held", "rb") as old:
            replace(n / "held", b"new")
            (m / "held").chmod(0o600)
            eq((mode(os.fstat(old.fileno())), old.read()), (0o644, b"old"))
        soon(lambda: mode((n / "held").stat()), 0o600)

    with claim("an open that outlasts the revocation of its name does not get the replaced file"):
        (m / "slow").write_bytes(b"old")
        eq((m / "slow").read_bytes(), b"old")
        with open(m / "slow", "rb"):
            replace(n / "slow", b"new")
            eq(stalled(m, 1500, (m / "slow").read_bytes), b"new")
        wait_feed(m.parent, c.n)

    for i, slow in enumerate(("lookup", "chmod")):
        with claim(f"an open, linked file stays usable though its old name expires during a {slow}"):
            first, twin = m / f"first{i}", m / f"twin{i}"
            first.write_bytes(b"v")
            with open(first, "rb") as f:
                os.link(first, twin)
                stalled(m, 800, lambda i=i: os.fchmod(f.fileno(), 0o640) if i else twin.stat())
                twin.chmod(0o600)
                os.fchmod(f.fileno(), 0o604)
                eq(mode(twin.stat()), 0o604)
            wait_feed(m.parent, c.n)

    with claim("no open fails while another mount keeps replacing the file"):
        replace(n / "busy", b"v")
        with meanwhile(1, lambda *_: replace(n / "busy", b"v")):
            eq({(m / "busy").read_bytes() for _ in range(30)}, {b"v"})

    with claim("no exchange fails while another mount exchanges the same names"):
        for name in "xy":
            (n / name).write_text(name)
        with meanwhile(1, lambda *_: renameat2(n / "x", n / "y", EXCHANGE)):
            for _ in range(8):
                renameat2(m / "y", m / "x", EXCHANGE)
        eq({stored(m / "x"), stored(m / "y")}, {b"x", b"y"})

    with claim("an exchange finds a name that was free when it was last looked up"):
        was = stored(m / "x")
        renameat2(m / "y", m / "z", NOREPLACE)
        renameat2(m / "x", m / "z", EXCHANGE)
        eq(stored(m / "z"), was)


def directories_and_rights(claim, m, n):
    def remove_after_use(name):
        (n / name).mkdir(0o700)
        eq(os.listdir(m / name), [])
        (n / name).rmdir()

    os.chown(n, ALICE, ALICE)
    soon(lambda: m.stat().st_uid, ALICE)
    with claim("a create does not bring a removed directory back"), acting_as(ALICE):
        remove_after_use("gone")
        eq(failure((m / "gone/note").write_bytes, b"private"), "ENOENT")
        eq(c.http("GET", f"/kv?prefix={m.name}/gone/").json()["keys"], [])

    with claim("fstat of a directory that another mount has just removed does not fail"):
        (n / "held-dir").mkdir()
        fd = os.open(m / "held-dir", os.O_PATH)
        (n / "held-dir").rmdir()
        soon(lambda: os.fstat(fd).st_nlink, 0)
        os.close(fd)

    with claim("a create succeeds in a directory that was made again"), acting_as(ALICE):
        remove_after_use("again")
        (n / "again").mkdir(0o700)
        (m / "again/note").write_bytes(b"private")
        eq((n / "again/note").read_bytes(), b"private")

    with claim("a new name goes to the successor of a directory that another mount has just moved"):
        (m / "source").write_bytes(b"")
        calls = os.mkdir, pathlib.Path.touch, lambda path: os.link(m / "source", path), (m / "source").rename
        for i, call in enumerate(calls):
            (m / f"spool{i}").mkdir()
            (n / f"spool{i}").rename(n / f"spooled{i}")
            (n / f"spool{i}").mkdir()
            call(m / f"spool{i}/new")
            eq([key["key"].split("/")[1] for name in (f"spool{i}", f"spooled{i}")
                for key in c.http("GET", f"/kv?prefix={m.name}/{name}/new").json()["keys"]], [f"spool{i}"])

    with claim("a name that the kernel revalidates is found in the directory that has replaced its own"):
        for i in range(8):
            (m / f"run{i}").mkdir()
            os.mkfifo(m / f"run{i}/pipe")  # the kernel asks about such a name in each walk
            (n / f"run{i}/pipe").unlink()
            (n / f"run{i}").rmdir()
            (n / f"run{i}").mkdir()
            os.mkfifo(n / f"run{i}/pipe")
            time.sleep(i * 0.015)  # at each stage of the feed's arrival
            eq(failure(os.rename, m / f"run{i}/pipe", m / f"pipe{i}"), None)

    with claim("a user who may write a file can change it while another mount keeps changing its mode, but no longer"):
        def set_note():
            with as_file_user(BOB):
                return failure(os.setxattr, m / "open", "user.note", b"v")

        (n / "open").touch()
        (n / "open").chmod(0o666)
        with meanwhile(1, lambda _, k: (n / "open").chmod(0o066 | k % 8 << 6)):
            eq({set_note() for _ in range(10)}, {None})
        (n / "open").chmod(0o644)
        eq(set_note(), "EACCES")

    with claim("a user whose ACL entry is gone cannot open the file"):
        (n / "secret").touch(0o600)
        for entry, error in ("r", None), ("-", "EACCES"):
            subprocess.run(["setfacl", "-m", f"u:{BOB}:{entry},m::r", n / "secret"], check=True)
            with acting_as(BOB):
                eq(failure((m / "secret").read_bytes), error)


def open_files(claim, m, n):
    with claim("a socket is reachable by the name that another mount gives it"):
        with socket.socket(socket.AF_UNIX) as server, socket.socket(socket.AF_UNIX) as client:
            server.bind(str(m / "socket"))
            server.listen()
            (n / "socket").rename(n / "renamed")
            client.connect(str(m / "renamed"))


def writes(claim, m, n):
    with claim("a write that fails does not cut off another mount's append"):
        (m / "log").write_bytes(b"m" * 4096)
        fd = os.open(m / "log", os.O_WRONLY | os.O_DIRECT)
        os.lseek(fd, 0, os.SEEK_END)
        with open(n / "log", "ab") as f:
            f.write(b"n")
        eq(libc.write(fd, ctypes.c_void_p(4096), ctypes.c_size_t(4096)), -1)  # from an unmapped address
        os.close(fd)
        eq(stored(m / "log"), b"m" * 4096 + b"n")

    with claim("a write succeeds although another mount's has just removed the file's capabilities"):
        (m / "capable").write_bytes(b"old")
        with open(m / "capable", "r+b", buffering=0) as f:
            subprocess.run(["setcap", "cap_net_raw+ep", m / "capable"], check=True)
            with open(n / "capable", "ab") as theirs:
                theirs.write(b"er")
            f.write(b"new")
        eq(stored(m / "capable"), b"newer")

    with claim("execve closes a truncated file of which it keeps a duplicate"):
        (m / "out").write_bytes(b"old")
        program = f"import os; os.dup2(os.open('out', {os.O_WRONLY | os.O_TRUNC}), 1); os.execlp('echo', 'echo', 'new')"
        subprocess.run([sys.executable, "-Sc", program], cwd=m, check=True, timeout=60)
        eq(stored(m / "out"), b"new\n")


def identity(claim, m, n):
    with claim("a file that HTTP stored keeps its number and its lock through a link and a rename"):
        c.http("PUT", f"/kv/{m.name}/object", b"v")
        with open(m / "object", "rb") as here:
            number = os.fstat(here.fileno()).st_ino
            fcntl.flock(here, fcntl.LOCK_EX)
            os.link(n / "object", n / "second")
            (n / "second").rename(n / "third")
            with open(n / "third", "rb") as there:
                eq(os.fstat(there.fileno()).st_ino, number)
                eq(failure(fcntl.flock, there, fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN")

    with claim("it also has a number of its own when a backup is restored over it"):
        c.http("PUT", f"/kv/{m.name}/saved/object", b"v")
        archive = kvctl(c, "backup", "--prefix", f"{m.name}/saved/", "-").stdout
        kvctl(c, "restore", "--overwrite", "-", input=archive)
        number = (n / "saved/object").stat().st_ino
        (n / "saved/object").rename(n / "restored")
        eq((m / "restored").stat().st_ino, number)


def late_acknowledgements(claim, m, n, wire):
    """The kernel keeps a name until the call that removes it returns, but others see the change before."""
    for name, remove in ("replaced", lambda path: (m / "mine").rename(path)), ("unlinked", os.unlink):
        with claim(f"an open gets another mount's file, while this one has not heard that it has {name} the last"):
            (m / "mine").write_bytes(b"mine")
            (m / name).write_bytes(b"old")
            with open(m / name, "rb"):
                wire.acknowledgement_delay_s = 0.8
                removal = Threads(1, lambda _, name=name, remove=remove: remove(m / name))
                soon(lambda name=name: stored(m / name) != b"old", True)
                replace(n / name, b"theirs")
                reads = Threads(2, lambda _, name=name: (m / name).read_bytes())
                wire.acknowledgement_delay_s = 0
                removal.join()
                eq(reads.join(), [b"theirs"] * 2)

    with claim("a file that is created beside a late link, in a directory that has moved, gets that one's rights"):
        (n / "private").mkdir(0o700)
        (n / "private/a").touch()
        os.link(m / "private/a", m / "elsewhere")
        with contextlib.ExitStack() as second:
            with wire.holding(b"private/b") as held:
                link = Threads(1, lambda _: os.link(m / "private/a", m / "private/b"))
                assert held.wait(30)
                (n / "private").rename(n / "moved")
                second.enter_context(wire.holding(b"moved/b"))
            soon(lambda: failure((n / "private/c").touch), None)
        link.join()
        eq((os.listdir(n / "private"), sorted(os.listdir(n / "moved"))), (["c"], ["a", "b"]))
        soon(lambda: mode((n / "private").stat()), 0o700)
        assert not os.path.samefile(n / "private", n / "moved")

    with claim("an append that loses the race to create a rotated log goes to the winner's file"):
        (m / "spool").mkdir()
        (m / "spool").chmod(0o777)
        (m / "spool/log").write_bytes(b"old")
        with open(m / "spool/log", "rb"), wire.holding(b"spool/log") as held:
            (n / "spool/log").rename(n / "spool/rotated")
            appending = Threads(1, lambda _: append(m / "spool/log", b"m"))
            assert held.wait(30)
            append(n / "spool/log", b"n")
        appending.join()
        eq((n / "spool/log").read_bytes(), b"nm")


# The proxy connects as whichever user a test acts as.
with Claims() as t, Cluster(base_port=PORT, fsync="never", args=["--open"]) as c, Proxy(c, PROXY_PORT) as proxy:
    need_root()
    os.umask(0o022)
    c.dir.chmod(0o755)
    other = c.mount("other", OPTIONS).path
    for place in dict.fromkeys([platforms.NAME, "container"]):
        def claim(text, place=place):
            return t.claim(f"{place}: {text}")

        with mount_on(place, proxy, "late") as late:
            wait_feed(late.path, c.n)
            (late.path / place).mkdir()
            for kind in stale_names, directories_and_rights, open_files, writes, identity:
                kind(claim, late.path / place, other / place)
        with contextlib.closing(Tripwire(c)) as wire, mount_on(place, wire, "slow") as slow:
            wait_feed(slow.path, c.n)
            late_acknowledgements(claim, slow.path / place, other / place, wire)
