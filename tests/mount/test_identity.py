"""test_identity.py - a descriptor stays with its file, and a path with its name, whatever another mount does."""
import os
from concurrent.futures import ThreadPoolExecutor

from host.files import KEEP_SIZE, PUNCH_HOLE, fallocate
from kvtest import Claims, Cluster, eq, need_root, soon, wait_feed
from platform_marks import CONTAINER, fails_on
from host.users import ALICE, BOB, acting_as, failure

CHANGES = {
    "chmod": lambda file: os.chmod(file, 0o666),
    "chown": lambda file: os.chown(file, 7, 8),
    "utime": lambda file: os.utime(file, (5, 5)),
    "setxattr": lambda file: os.setxattr(file, "user.x", b"y"),
    "truncate": lambda file: os.truncate(file, 1),
}
WRITERS = {"patch": os.O_RDWR, "append": os.O_WRONLY | os.O_APPEND, "overwrite": os.O_WRONLY | os.O_TRUNC}


def state(path):
    with open(path, "rb") as f:
        st = os.fstat(f.fileno())
        return st.st_mode, st.st_uid, st.st_mtime_ns, os.listxattr(f.fileno()), f.read()


def make(name, data, over_http):
    if over_http:
        c.http("PUT", f"/kv/{name}", data)
    else:
        (n / name).write_bytes(data)


def replace(name, data):
    (n / "next").write_bytes(data)
    os.rename(n / "next", n / name)


with Claims() as t, Cluster(fsync="never") as c:
    need_root()
    os.umask(0o022)
    os.chmod(c.dir, 0o755)
    m, n = (c.mount(name, ["allow_other", "allow_suid", "timeout=30"]).path for name in "mn")
    for mount in m, n:
        wait_feed(mount, c.n)

    with t.claim("writes by a file's old and new names are stored in the order in which they were made"):
        for i in range(20):  # one inode may have both names, if the feed is quick
            make(f"order{i}", b"0", over_http=False)
            with open(m / f"order{i}", "ab", buffering=0) as old:
                old.write(b"1")
                os.rename(n / f"order{i}", n / f"order{i}.1")
                with open(m / f"order{i}.1", "ab", buffering=0) as new:
                    for f, data in (new, b"2"), (old, b"3"), (new, b"4"):
                        f.write(data)
            eq((n / f"order{i}.1").read_bytes(), b"01234")

    for over_http, origin in (False, "a file"), (True, "a key stored over HTTP"):
        for by_path, outcome in (False, "descriptor reach it"), (True, "path reach the new one"):
            with t.claim(f"after {origin} is rotated, changes by {outcome}"):
                for what, change in CHANGES.items():
                    name = f"{what}-{over_http}-{by_path}"
                    make(name, b"first", over_http)
                    fd = os.open(m / name, os.O_RDWR)
                    os.rename(n / name, n / f"{name}.1")
                    os.rename(n / f"{name}.1", n / f"{name}.2")
                    make(name, b"second", over_http)
                    before = state(n / name), state(n / f"{name}.2")
                    change(m / name if by_path else fd)
                    os.close(fd)
                    changed = state(n / name) != before[0], state(n / f"{name}.2") != before[1]
                    eq(changed, (by_path, not by_path), what)

        with t.claim(f"the writers of {origin} that is replaced or deleted get ESTALE, and change nothing"):
            for how, flags in WRITERS.items():
                for replaced in False, True:
                    name = f"{how}-{over_http}-{replaced}"
                    make(name, b"first", over_http)
                    fd = os.open(m / name, flags)
                    if replaced:
                        make("next", b"second", over_http)
                        os.rename(n / "next", n / name)
                    else:
                        os.unlink(n / name)
                    soon(lambda: os.fstat(fd).st_nlink, 0)
                    os.write(fd, b"late")
                    os.fchmod(fd, 0o600)
                    eq((os.fstat(fd).st_mode & 0o777, failure(os.close, fd)), (0o600, "ESTALE"), name)
                    answer = c.http("GET", f"/kv/{name}")
                    eq(answer.body if answer.status == 200 else None, b"second" if replaced else None, name)

    with t.claim("an open file keeps its extended attributes when either mount deletes it"):
        for mount in m, n:
            (m / "tagged").write_bytes(b"")
            os.setxattr(m / "tagged", "user.tag", b"kept")
            with open(m / "tagged", "rb") as f:
                os.unlink(mount / "tagged")
                eq((os.listxattr(f.fileno()), os.getxattr(f.fileno(), "user.tag")), (["user.tag"], b"kept"))

    with t.claim("a new file that is not stored yet does not overwrite one that was renamed to its name"):
        (n / "winner").write_bytes(b"winner")
        slow = c.mount("slow", ["writeback=3600"]).path
        fd = os.open(slow / "late", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
        os.write(fd, b"loser")
        os.rename(n / "winner", n / "late")
        eq((failure(os.close, fd), (slow / "late").read_bytes()), ("ESTALE", b"winner"))

    with t.claim("of two users who create one name in a shared directory, the second gets a checked open"):
        os.mkdir(m / "shared")
        os.chmod(m / "shared", 0o777)
        for mode, want in (0o644, "EACCES"), (0o666, None):
            os.umask(0)
            with acting_as(ALICE):
                fd = os.open(m / f"shared/{mode}", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode)
            os.umask(0o022)
            with acting_as(BOB):
                eq(failure((n / f"shared/{mode}").write_bytes, b"bob's"), want)
            os.close(fd)
            eq(state(n / f"shared/{mode}")[1], ALICE)

    with t.claim("in a private directory, a late commit stays out of a file that its creator could not have opened"):
        os.mkdir(m / "alice")
        os.chown(m / "alice", ALICE, ALICE)
        late = c.mount("late-commit", ["allow_other", "writeback=3600"]).path
        with acting_as(ALICE):
            fd = os.open(late / "alice/f", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
            os.write(fd, b"secret")
        (n / "alice/f").write_bytes(b"root's")
        eq((failure(os.close, fd), (m / "alice/f").read_bytes()), ("ESTALE", b"root's"))

    with t.claim("an open does not pass for the second try of the call before it"), ThreadPoolExecutor(1) as other:
        for i in range(100):  # each call races with the revocation of the name
            replace("retried", b"old")
            os.chmod(m / "retried", 0o644)
            with other.submit(open, m / "retried", "rb").result():
                replace("retried", b"new")
                eq((m / "retried").read_bytes(), b"new", f"round {i}")

    with t.claim("an open obeys a mode that another mount has just set, and a sticky directory protects a new file"):
        os.mkdir(m / "sticky")
        os.chmod(m / "sticky", 0o1777)
        for i in range(20):
            with acting_as(ALICE):
                (m / f"sticky/{i}").write_bytes(b"alice's")
            with acting_as(BOB):
                (n / f"sticky/{i}").read_bytes()
            os.chmod(m / f"sticky/{i}", 0o600)
            with acting_as(BOB):
                eq(failure((n / f"sticky/{i}").read_bytes), "EACCES")
            os.unlink(n / f"sticky/{i}")
            with acting_as(BOB):
                (n / f"sticky/{i}").write_bytes(b"bob's")
            with acting_as(ALICE):
                remove = (os.unlink, lambda path: os.rename(path, m / "sticky/taken"))[i % 2]
                eq(failure(remove, m / f"sticky/{i}"), "EPERM")

    with t.claim("a change of the data clears set-group-ID unless the user is in the group, and moves the times"):
        changes = (lambda fd: os.write(fd, b"x"), lambda fd: os.ftruncate(fd, 1), lambda fd: fallocate(fd, 0, 0, 1),
                   lambda fd: fallocate(fd, KEEP_SIZE, 0, 1), lambda fd: fallocate(fd, KEEP_SIZE | PUNCH_HOLE, 0, 1))
        for i, change in enumerate(changes):
            for groups, want in ((), 0o666), ((BOB,), 0o2666):
                (m / "setid").write_bytes(b"data")
                os.chown(m / "setid", BOB, BOB)
                os.chmod(m / "setid", 0o6666)
                os.utime(m / "setid", (5, 5))
                with acting_as(ALICE, groups), open(m / "setid", "r+b", buffering=0) as f:
                    change(f.fileno())
                mode, _, mtime_ns, _, _ = state(n / "setid")
                assert mtime_ns > 5 * 10 ** 9, f"change {i}"
                with fails_on(CONTAINER if groups else (), "got '0o666'", "the caller's groups are unknown"):
                    eq(oct(mode & 0o7777), oct(want), f"change {i}")
