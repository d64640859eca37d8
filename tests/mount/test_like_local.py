"""test_like_local.py - random calls by several users on two mounts have the same results as on a local directory.

Data is synced as it is written, so close-to-open consistency defines what each later open sees. Three things may
differ: a writer learns by ESTALE that its file is gone; stat follows a moment later; and until then the kernel may
refuse a call by the old attributes, so a call that fails only on the mount is repeated."""
import os
import pathlib
import random
import stat
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from kvtest import Claims, Cluster, eq, need_root, soon, wait_feed, wait_until
from renames import EXCHANGE, renameat2
from users import ALICE, BOB, ROOT, acting_as, failure

SEED = int(os.environ.get("SEED", 1))
STEPS = int(os.environ.get("LOCAL_STEPS", 600))
DIRS = {"open": (0o777, ROOT), "sticky": (0o1777, ROOT), "alice": (0o755, ALICE)}
NAMES = [f"{d}/{name}" for d in DIRS for name in "ab"]
MODES = (0o600, 0o644, 0o666, 0o666, 0o2666, 0o4777)
OPENS = (os.O_RDONLY, os.O_RDWR, os.O_WRONLY | os.O_APPEND | os.O_CREAT, os.O_RDWR | os.O_CREAT,
         os.O_WRONLY | os.O_CREAT | os.O_TRUNC, os.O_RDWR | os.O_CREAT | os.O_EXCL)
SET_TIME_MAX = 10 ** 6
FDS_MAX = 8


def attributes(st):
    mtime = int(st.st_mtime) if st.st_mtime < SET_TIME_MAX else "now"
    return oct(st.st_mode), st.st_uid, st.st_gid, mtime


def opened(path):
    """What an open finds under the name."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_NOFOLLOW)
    except OSError as e:
        return e.errno
    try:
        return attributes(os.fstat(fd)), os.read(fd, 1 << 20), {x: os.getxattr(fd, x) for x in os.listxattr(fd)}
    finally:
        os.close(fd)


def permissions(fd):
    st = os.fstat(fd)
    return attributes(st)[:3] if st.st_nlink > 0 else "gone"


class Run:
    def __init__(self, seed, local, mounts):
        self.rnd, self.local, self.mounts = random.Random(seed), local, mounts
        self.fds, self.log, self.n_succeeded = [], [], 0
        for top in local, mounts[0]:
            top.mkdir()
            for name, (mode, owner) in DIRS.items():
                (top / name).mkdir()
                os.chmod(top / name, mode)
                os.chown(top / name, owner, owner)

    def both(self, what, on_disk, on_mount, gone=False):
        user = self.rnd.choice((ROOT, ALICE, ALICE, BOB))
        self.log.append(f"{what} as {user}")
        with acting_as(user):
            want, got = failure(on_disk), failure(on_mount)
            if got not in (want, None) and not gone:
                soon(lambda: failure(on_mount), want, 10)
            elif not gone:
                eq(got, want)
        self.n_succeeded += want is None
        return want is None

    def by_path(self, call, *names):
        mount = self.rnd.choice(self.mounts)
        names = names or (self.rnd.choice(NAMES),)
        return self.both(f"{mount.parent.name}: {call.__name__} {names}",
                         lambda: call(*(self.local / n for n in names)),
                         lambda: call(*(mount / n for n in names)))

    def by_descriptor(self, call):
        if self.fds:
            ours, theirs, name = self.rnd.choice(self.fds)
            self.both(f"{call.__name__} of {name}", lambda: call(theirs), lambda: call(ours),
                      os.fstat(theirs).st_nlink == 0)

    def settle(self):
        for ours, theirs, _ in self.fds:
            soon(lambda: permissions(ours), permissions(theirs), 10)
        for name in filter(lambda name: os.path.lexists(self.local / name), NAMES):
            for mount in self.mounts:
                soon(lambda: attributes(os.lstat(mount / name))[:3], attributes(os.lstat(self.local / name))[:3], 10)

    # --- steps ---

    def step_open(self):
        flags, mode, fds = self.rnd.choice(OPENS), self.rnd.choice(MODES[:4]), []

        def open_it(path):
            fds.append(os.open(path, flags | os.O_NOFOLLOW, mode))
            os.fsync(fds[-1])

        open_it.__name__ = f"open {flags:#o} {mode:#o}"
        if self.by_path(open_it):
            self.fds.append((fds[1], fds[0], f"step {len(self.log)}"))
        if len(self.fds) > FDS_MAX:
            self.step_close()

    def step_close(self):
        if self.fds:
            ours, theirs, name = self.fds.pop(self.rnd.randrange(len(self.fds)))
            self.log.append(f"close of {name}")
            assert failure(os.close, ours) in ((None,) if os.fstat(theirs).st_nlink else (None, "ESTALE"))
            os.close(theirs)

    def step_write(self):
        data, offset = self.rnd.randbytes(self.rnd.choice((3, 300, 70_000))), self.rnd.randrange(5000)

        def write(fd):
            os.pwrite(fd, data, offset)
            os.fsync(fd)

        self.by_descriptor(write)

    def step_change(self):
        mode, owner = self.rnd.choice(MODES), self.rnd.choice((ALICE, BOB))
        time, size = self.rnd.randrange(SET_TIME_MAX), self.rnd.randrange(3000)

        def chmod(file):
            os.chmod(file, mode)

        def chown(file):
            os.chown(file, owner, owner)

        def utime(file):
            os.utime(file, (time, time))

        def setxattr(file):
            os.setxattr(file, "user.x", b"%d" % time)

        def truncate(file):
            os.truncate(file, size)
            if isinstance(file, int):
                os.fsync(file)

        call = self.rnd.choice((chmod, chown, utime, setxattr, truncate))
        self.rnd.choice((self.by_path, self.by_descriptor))(call)
        if call in (chmod, chown):
            self.settle()

    def step_rename(self):
        self.by_path(os.rename, *self.rnd.sample(NAMES, 2))

    def step_exchange(self):
        def exchange(a, b):
            renameat2(a, b, EXCHANGE)

        self.by_path(exchange, *self.rnd.sample(NAMES, 2))

    def step_link(self):
        def link(old, new):
            os.link(old, new, follow_symlinks=False)

        self.settle()  # protected_hardlinks judges by the attributes
        self.by_path(link, *self.rnd.sample(NAMES, 2))

    def step_unlink(self):
        self.by_path(os.unlink)

    def step_symlink(self):
        def symlink(path):
            os.symlink("nowhere", path)

        self.by_path(symlink)
        self.settle()

    def check(self):
        for name in self.rnd.sample(NAMES, 2):
            mount, want = self.rnd.choice(self.mounts), opened(self.local / name)
            got = opened(mount / name)
            if isinstance(got, int) and stat.S_ISLNK(self.was.get(name, 0)):  # the kernel refuses it by the old type
                soon(lambda: opened(mount / name), want, 10)
            else:
                eq(got, want, f"{mount.parent.name}: {name}")

    def run(self, n_steps):
        steps = [self.step_open] * 6 + [self.step_write, self.step_change, self.step_rename] * 5 + [
            self.step_close, self.step_unlink, self.step_unlink, self.step_symlink,
            self.step_exchange, self.step_link, self.step_link]
        self.was = {}
        try:
            for i in range(n_steps):
                self.was.update({name: stat.S_IFLNK for name in NAMES if os.path.islink(self.local / name)})
                self.rnd.choice(steps)()
                if self.rnd.random() < 0.3:
                    self.check()
                if i % 40 == 0:  # an idle descriptor loses track of its file after 16 renames
                    self.settle()
        except AssertionError:
            print(*(f"# {line}" for line in self.log[-25:]), sep="\n")
            raise
        finally:
            for pair in self.fds:
                for fd in pair[:2]:
                    failure(os.close, fd)
        assert self.n_succeeded > n_steps // 5, self.n_succeeded


with Claims() as t, Cluster(base_port=23700, fsync="never") as c, tempfile.TemporaryDirectory() as disk:
    need_root()
    os.umask(0)
    for directory in disk, c.dir:
        os.chmod(directory, 0o755)
    for i, options in enumerate((["allow_other", "suid"], ["allow_other", "suid", "attr_timeout=0"])):
        mounts = [c.mount(f"{name}{i}", options + ["timeout=30"]).path for name in "mn"]
        for mount in mounts if i == 0 else ():
            wait_feed(mount, c.n)
        with t.claim(f"{STEPS} random calls with {options[-1]}, seed {SEED + i}"):
            run = Run(SEED + i, pathlib.Path(disk) / f"run{i}", [mount / f"run{i}" for mount in mounts])
            wait_until(lambda: os.stat(mounts[1] / f"run{i}/alice").st_uid == ALICE, 30, "the directories show")
            run.run(STEPS)
