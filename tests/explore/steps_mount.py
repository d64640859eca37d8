"""steps_mount.py - what programs do on a mount."""
import contextlib
import fcntl
import os
import select
import socket
import struct
import subprocess

import checks
import platforms
import tree
from findings import Finding, Invariant, SequenceOver, StepOver, require
from kvtest import KVFS, Mount, Threads, metric
from host.renames import EXCHANGE, NOREPLACE, renameat2
from rig import BALLAST, N_BALLAST, OPTIONS
from run import attempt, once_open, tally
from steps import (ANY, DATA, DIR, FILE, FILE_OR_NEW, NAME, NEW, OPEN_FLAGS, USER, USERS, WHO, Choice, Key, Who,
                   handles, step)

HANDLES_MAX = 8
MANY_APPENDS = 12
FILE_OR_DIR = Key("file", "dir")
DESCRIPTOR = handles("file")
MODE = Choice("600", "666", "644", "700", "777", "4777", "2777", "1777")
NET_RAW = struct.pack("<5I", 0x02000001, 1 << 13, 0, 0, 0)  # a file capability


def acl(user, rights):
    """The kernel's encoding of: all for the owner, `rights` for the user, nothing for anybody else."""
    entries = (0x01, 7, -1), (0x02, rights, USERS[user]), (0x04, 0, -1), (0x10, 7, -1), (0x20, 0, -1)
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


@contextlib.contextmanager
def opened(path, flags):
    fd = os.open(path, flags | os.O_NOFOLLOW, 0o666)
    with once_open() if flags & os.O_WRONLY else contextlib.nullcontext():
        try:
            yield fd
        finally:
            os.close(fd)


def writer(data, flags):
    def write_file(path):
        with opened(path, os.O_WRONLY | os.O_CREAT | flags) as fd:
            os.write(fd, data)
            return os.fstat(fd).st_ino if flags & os.O_APPEND else None
    return write_file


def read_file(path):
    with opened(path, os.O_RDONLY) as fd:
        return tree.read_all(fd)


# --- contents ---


@step(3, races=True, opens=True, who=WHO, key=FILE_OR_NEW)
def read(x, who, key):
    x.will_access(key)
    x.expect("contents", [key], x.call(who, read_file, key))


@step(3, races=True, opens=True, destroys=True, who=WHO, key=FILE_OR_NEW, data=DATA)
def overwrite(x, who, key, data):
    x.will_overwrite(key)
    x.call(who, writer(data, os.O_TRUNC), key)
    x.note_emptied(key)


@step(0.5, destroys=True, handle=DESCRIPTOR, data=DATA)
def overwrite_and_sync_mount(x, handle, data):
    """`kvfs --sync` publishes an overwrite whose file stays open."""
    if x.rig.mode != "turns" or x.is_gone(handle):
        raise StepOver
    x.store_all()
    x.will_overwrite(x.oracle.names(handle.number)[0])
    x.call_on(handle, "root", lambda fd: os.ftruncate(fd, 0))
    x.note_emptied(x.oracle.names(handle.number)[0])
    x.write_through(handle, "root", data, 0)
    subprocess.run([KVFS, "--sync", x.rig.mounts[handle.mount].path], capture_output=True)  # may report older losses


@step(2, races=True, opens=True, who=WHO, key=FILE_OR_NEW, data=DATA)
def append(x, who, key, data):
    x.will_access(key)
    x.appended(x.call(who, writer(data, os.O_APPEND), key)[0], data)


@step(races=True, opens=True, who=WHO, key=FILE)
def append_many(x, who, key):
    """In the concurrent mode, long enough for the mounts to take turns."""
    x.will_access(key)
    for line in [x.new_tag() for _ in range(MANY_APPENDS)]:
        x.appended(x.call(who, writer(line, os.O_APPEND), key)[0], line)


@step(2, races=True, opens=True, destroys=True, who=WHO, key=FILE, data=DATA, keeping_time=Choice(False, True))
def patch(x, who, key, data, keeping_time):
    def in_place(path):
        with opened(path, os.O_WRONLY) as fd:
            before = os.fstat(fd)
            os.pwrite(fd, data[:before.st_size], 0)
            if keeping_time and who.user == "root":
                os.utime(fd, ns=(before.st_atime_ns, before.st_mtime_ns))

    x.will_access(key)
    x.call(who, in_place, key)


@step(races=True, destroys=True, who=WHO, key=FILE, size=Choice(0, 5, 50_000))
def truncate(x, who, key, size):
    x.will_overwrite(key)
    x.call(who, lambda path: os.truncate(path, size), key)
    if size == 0:
        x.note_emptied(key)


@step(2, races=True, who=WHO, key=FILE, data=DATA)
def replace(x, who, key, data):
    """As editors save."""
    draft = f"{key}.{who.mount}"
    x.call(who, writer(data, os.O_TRUNC), draft)
    x.note_emptied(draft)
    x.check()
    x.call(who, os.rename, draft, key)


# --- names ---


@step(3, races=True, who=WHO, old=NAME, new=ANY, flags=Choice(0, 0, 0, NOREPLACE))
def rename(x, who, old, new, flags):
    x.call(who, lambda a, b: renameat2(a, b, flags), old, new)


@step(2, races=True, who=WHO, one=NAME, other=NAME)
def exchange(x, who, one, other):
    x.call(who, lambda a, b: renameat2(a, b, EXCHANGE), one, other)


@step(4, races=True, who=WHO, old=Key("file", "symlink", "socket"), new=NEW)
def link(x, who, old, new):
    x.call(who, lambda a, b: os.link(a, b, follow_symlinks=False), old, new)


@step(2, races=True, who=WHO, key=Key("file", "symlink", "socket"))
def unlink(x, who, key):
    x.call(who, os.unlink, key)


@step(races=True, who=WHO, key=NEW)
def symlink(x, who, key):
    x.call(who, lambda path: os.symlink("nowhere", path), key)


@step(2, races=True, who=WHO, key=NEW, mode=Choice("777", "700"))
def mkdir(x, who, key, mode):
    x.call(who, lambda path: os.mkdir(path, int(mode, 8)), key)


@step(2, races=True, who=WHO, key=DIR)
def remove_tree(x, who, key):
    for name in reversed(x.oracle.below(f"{key}/")):
        x.call(who, os.rmdir if x.oracle.kind(name) == "dir" else os.unlink, name)


@step(0.5, who=WHO, key=DIR)
def remove_mounted_tree(x, who, key):
    """A mount of the directory itself must not bring it back."""
    x.store_all()
    if x.rig.http("GET", f"{key}/").status != 200:
        raise StepOver
    with Mount(x.rig.cluster.config_path, x.rig.cluster.dir / "S", [*OPTIONS, f"subdir={key}"]) as inner:
        remove_tree(x, who, key)
        x.store_all()
        require(Invariant.RESULT, "mkdir in a removed root", key, attempt("root", os.mkdir, inner.path / "a")[0],
                "ESTALE")


@step(races=True, who=WHO, key=DIR)
def rmdir(x, who, key):
    x.call(who, os.rmdir, key)


@step(3, races=True, opens=True, who=WHO, key=Key("dir", None), data=DATA)
def create_below(x, who, key, data):
    """The name may be a directory no longer."""
    x.call(who, writer(data, os.O_EXCL), f"{key}/b")


@step(opens=True, who=WHO, key=NEW, data=DATA)
def create_beside_cleaner(x, who, key, data):
    """Another mount tries to remove the directory while its first file is open. Whatever that returns, both stay."""
    def job(path):
        with opened(path, os.O_WRONLY | os.O_CREAT) as fd:
            if path != x.oracle.place(f"{key}/b"):
                with contextlib.suppress(OSError):
                    os.rmdir(x.rig.place("M" if who.mount == "N" else "N", key))
            os.write(fd, data)

    if x.rig.mode != "turns":
        raise StepOver
    mkdir(x, who, key, "750")
    x.call(who, job, f"{key}/b")


@step(3, races=True, who=WHO, key=NAME)
def look(x, who, key):
    """Only fills the caches: what stat shows may lag."""
    attempt("root", tree.walk, lambda name: x.rig.place(who.mount, name), [key], tree.peek)


# --- attributes ---


def change(x, who, key, function):
    x.will_access(key)
    x.call(who, function, key)


@step(3, races=True, who=WHO, key=FILE_OR_DIR, mode=MODE)
def chmod(x, who, key, mode):
    change(x, who, key, lambda path: os.chmod(path, int(mode, 8)))


@step(races=True, who=WHO, key=NAME, owner=Choice("alice", "bob"))
def chown(x, who, key, owner):
    change(x, who, key, lambda path: os.lchown(path, USERS[owner], USERS[owner]))


@step(2, races=True, who=WHO, key=FILE_OR_DIR, user=Choice("bob", "alice"), rights=Choice(7, 0))
def set_acl(x, who, key, user, rights):
    change(x, who, key, lambda path: os.setxattr(path, tree.ACCESS_ACL, acl(user, rights)))


@step(races=True, who=WHO, key=DIR, user=Choice("bob", "alice"))
def set_default_acl(x, who, key, user):
    change(x, who, key, lambda path: os.setxattr(path, tree.DEFAULT_ACL, acl(user, 7)))


@step(races=True, who=WHO, key=FILE, name=Choice(tree.NOTE, tree.CAPABILITY))
def set_xattr(x, who, key, name):
    value = NET_RAW if name == tree.CAPABILITY else x.new_tag()
    change(x, who, key, lambda path: os.setxattr(path, name, value))


@step(races=True, who=WHO, key=FILE)
def set_time(x, who, key):
    seconds = len(x.log)
    change(x, who, key, lambda path: os.utime(path, (seconds, seconds)))


# --- descriptors ---


def make_room(x):
    if len(x.handles) >= HANDLES_MAX:
        raise StepOver


@step(5, races=True, opens=True, who=WHO, key=FILE_OR_NEW, how=Choice("update", "update", *OPEN_FLAGS))
def open_file(x, who, key, how):
    def open_and_store(path):
        fd = x.open(path, OPEN_FLAGS[how])
        with once_open():
            x.store_opened(fd)
        if how != "append":
            os.pread(fd, 1 << 20, 0)
        return fd

    make_room(x)
    x.will_access(key)
    x.hold("file", who, x.call(who, open_and_store, key), readable=how != "append", writable=how != "read")


@step(races=True, handle=handles("file", "path", "socket"))
def close(x, handle):
    x.release(handle)


@step(4, races=True, destroys=True, handle=DESCRIPTOR, user=USER, data=DATA, offset=Choice(0, 3, 33_000),
      sync=Choice(True, False))
def write(x, handle, user, data, offset, sync):
    x.store(handle.number, but=handle)
    x.write_through(handle, user, data, offset)
    x.unstored[handle.number] = handle
    if sync:
        x.store(handle.number)


@step(2, races=True, handle=DESCRIPTOR, user=USER, mode=MODE)
def fchmod(x, handle, user, mode):
    x.store(handle.number)
    x.call_on(handle, user, lambda fd: os.fchmod(fd, int(mode, 8)))


def set_lock(fd, kind, how):
    if kind == "flock":
        fcntl.flock(fd, {"exclusive": fcntl.LOCK_EX, "shared": fcntl.LOCK_SH, None: fcntl.LOCK_UN}[how] | fcntl.LOCK_NB)
    else:
        lock_type = {"exclusive": fcntl.F_WRLCK, "shared": fcntl.F_RDLCK, None: fcntl.F_UNLCK}[how]
        fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", lock_type, os.SEEK_SET, 0, 0, 0))


@step(4, races=True, handle=DESCRIPTOR, kind=Choice("flock", "flock", "range"), how=Choice("exclusive", "shared"))
def lock(x, handle, kind, how):
    """Taking a lock brings the descriptor up to date. Its first lock does that for all others on its mount too.

    mount.md: "If the process locks the same descriptor again, and no other mount has had the lock in between, the
    caches stay."
    """
    if kind in handle.locks:
        raise StepOver
    x.call_on(handle, "root", lambda fd: set_lock(fd, kind, how))
    handle.locks.add(kind)
    refreshed = [handle] if handle.was_locked else [other for other in x.handles if other.mount == handle.mount]
    for other in refreshed:
        if other.readable and not other.revoked and other.number not in x.unstored and not x.is_gone(other):
            other.replaced &= handle.was_locked or other is not handle
            other.may_lag &= handle.was_locked
            if not other.replaced and not other.may_lag:
                x.expect("contents under a lock", x.oracle.names(other.number), x.call_on(other, "root", tree.read_all))
    handle.was_locked = True


@step(3, races=True, destroys=True, handle=DESCRIPTOR, data=DATA)
def update_under_lock(x, handle, data):
    """The unlock stores what it guards."""
    x.store(handle.number)
    lock(x, handle, "flock", "exclusive")
    with contextlib.suppress(StepOver):
        x.write_through(handle, "root", data, 0)
    unlock(x, handle)


@step(races=True, handle=DESCRIPTOR)
def unlock(x, handle):
    while handle.locks:
        kind = min(handle.locks)
        handle.locks.remove(kind)
        if not x.races:  # there the twin is the descriptor itself
            set_lock(handle.twin, kind, None)  # an unlock that reports lost data releases the lock too
        x.call_on(handle, "root", lambda fd: set_lock(fd, kind, None))
        x.synced(handle)


@step(2, who=WHO, key=FILE)
def open_path(x, who, key):
    """Holds a file as a bind mount does. The read makes sure that the name is not an old one."""
    make_room(x)
    read(x, who, key)
    x.hold("path", who, x.call(who, lambda path: x.open(path, os.O_PATH), key))


@step(2, opens=True, handle=handles("path"))
def reopen(x, handle):
    def through_proc(fd):
        with open(f"/proc/self/fd/{fd}", "rb") as f:
            return f.read()

    x.store(handle.number)
    contents = x.call_on(handle, "root", through_proc)
    if handle.mount not in x.diverged[handle.number] and not handle.replaced:
        x.expect("contents by O_PATH", x.oracle.names(handle.number), contents)


@step(who=WHO, key=NEW)
def bind_socket(x, who, key):
    def bind(path):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
            server.bind(path)
            x.fds.add(fd := server.detach())
        return fd

    make_room(x)
    x.hold("socket", who, x.call(who, bind, key))


# --- the mount itself ---


@step(3, mount=Choice("M", "N", "T"))
def catch_up(x, mount):
    x.store_all()
    x.check()
    x.by_token = mount == "T"
    checks.mount_catches_up(x, mount)


@step(16, evicts=True, who=WHO)
def evict(x, who):
    """Uses more names than the mount may cache. Later steps must not notice that it has dropped the others."""
    def use_ballast(path):
        names = os.listdir(path)
        for name in names:
            os.close(os.open(f"{path}/{name}", os.O_RDONLY))  # the kernel may answer a stat itself
        return len(names)

    def has_evicted():
        n_inodes = metric((x.rig.mounts[who.mount].path / ".kvfs/metrics").read_text(), "kvfs_inodes")
        require(Invariant.LAG, "cached names", BALLAST, n_inodes, min(n_inodes, N_BALLAST - 1))

    result = attempt("root", use_ballast, x.rig.place(who.mount, BALLAST))
    require(Invariant.RESULT, "result", BALLAST, result, ("ok", N_BALLAST))
    if platforms.KERNEL_PRUNES:
        checks.eventually(x, has_evicted)


def abandon(x, handle):
    """Closes a descriptor whose calls may fail. A close alone would release its locks only a moment later."""
    x.handles.remove(handle)
    for kind in handle.locks:
        attempt("root", set_lock, handle.fd, kind, None)
    for fd in handle.fd, handle.twin:
        attempt("root", x.close_fd, fd)


def kill_and_restart(x, mount):
    x.rig.kill(mount)
    x.rig.proxy.reopen()
    for handle in [handle for handle in x.handles if handle.mount == mount]:
        abandon(x, handle)
    x.locked_by_the_dead.update(x.oracle.pins)
    x.old[mount].clear()
    x.rig.restart(mount)


@step(0.5, mount=Choice("M", "N"))
def kill(x, mount):
    x.store_all()
    kill_and_restart(x, mount)


@step(6, exclusive=True)
def take_over(x):
    """M's successor has sealed no key yet."""
    x.store_all()
    kill_and_restart(x, "M")


INTERRUPTED = {"rename": os.rename, "exchange": lambda a, b: renameat2(a, b, EXCHANGE),
               "link": lambda a, b: os.link(a, b, follow_symlinks=False)}


@step(0.5, call=Choice(*INTERRUPTED), one=NAME, other=ANY, after_requests=Choice(*range(60, 0, -3)))
def kill_during(x, call, one, other, after_requests):
    """M dies in the middle of a call, which takes effect whole or not at all. Either may show, so it is the end."""
    x.store_all()
    x.check()
    done, done_writer = os.pipe()
    x.fds.update((done, done_writer))

    def make_call(_):
        attempt("root", INTERRUPTED[call], x.rig.place("M", one), x.rig.place("M", other))
        os.write(done_writer, b".")

    x.rig.proxy.cut_after(after_requests)
    caller = Threads(1, make_call)
    select.select([done, x.rig.proxy.stdout], [], [])
    kill_and_restart(x, "M")
    caller.join()
    attempt("root", INTERRUPTED[call], x.oracle.place(one), x.oracle.place(other))
    states = x.oracle.refresh(), x.oracle.entries

    def both_show(state, **how):
        for root in x.rig.observer, x.rig.mounts["M"].path:
            checks.shows(checks.place_in(root), state, x.tops, **how)

    def whole_or_not_at_all():
        with contextlib.suppress(Finding):
            return both_show(states[0])
        return both_show(states[1], invariant=Invariant.DATA)

    checks.eventually(x, whole_or_not_at_all)
    tally["step", "kill_during"] += 1
    raise SequenceOver


@step(0)
def plant_files(x):
    """Every sequence begins with a few files and directories of each user."""
    root, alice = Who("N"), Who("N", "alice")
    team, pub = x.tops
    for top in x.tops:
        mkdir(x, root, top, "777")
        chmod(x, root, top, "777")
    mkdir(x, alice, f"{pub}/d", "700")
    mkdir(x, root, f"{team}/d", "777")
    for who, key in (alice, f"{pub}/d/a"), (root, f"{team}/a"):
        overwrite(x, who, key, x.new_tag().ljust(8, b"."))
        chmod(x, who, key, "666")
