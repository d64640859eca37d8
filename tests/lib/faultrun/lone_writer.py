"""lone_writer.py - a client of the fault run that works alone in a write-behind mount, and kills it now and then.

Each life of the mount changes a directory of its own, and makes every call in a local one first. What it leaves must be
a state that the local one has had since the last barrier. A snapshot must hold one of any time."""
import contextlib
import errno
import os
import time
import zlib

from faultrun.bystanders import SETTLE_LIMIT_S, Bystander
from features.writebehind import barrier, unstored
from kvtest import Mount, eq

FOLDER = "beside-behind/"
LEASE_S = 1.5
OPTIONS = ["writebehind", f"subdir={FOLDER}", "writeback=0.2", "timeout=1.5", f"lock_lease={LEASE_S}"]
RECORD_SIZE = 64  # it divides a page, so that the kernel never splits an append
SIZES = (RECORD_SIZE,) * 5 + (4096, 10 * 4096)
N_NAMES, N_DIRECTORIES = 5, 3
P_BARRIER, P_SLEEP = 0.25, 0.01  # after each step
LIFE_STEPS_MAX = 40


def describe(top):
    """Returns the names below top, each file with its size and checksum; None if top is absent."""
    def walk(directory, prefix):
        for name in sorted(os.listdir(directory)):
            if (directory / name).is_dir():
                yield f"{prefix}{name}/", None
                yield from walk(directory / name, f"{prefix}{name}/")
            else:
                data = (directory / name).read_bytes()
                yield prefix + name, (len(data), zlib.crc32(data))

    return tuple(walk(top, "")) if top.name in os.listdir(top.parent) else None


class Life:
    """The calls of one process of the mount. Each raises OSError if the mount refuses it."""

    def __init__(self, name, local, mounted):
        self.name, self.tops = name, (local / name, mounted / name)
        self.names = ()  # as describe() returns them
        self.calls, self.states = ["start"], [hash(None)]
        self.n_stored = 0  # the calls before the last barrier

    def call(self, function, local_args, mounted_args):
        local_result = function(*local_args)
        self.names = describe(self.tops[0])
        self.calls.append(f"{function.__name__}{tuple(str(arg)[-20:] for arg in mounted_args)}")
        self.states.append(hash(self.names))
        try:
            return local_result, function(*mounted_args)
        except OSError as error:
            self.calls[-1] += f": {error}"
            if function is os.open:
                os.close(local_result)
            raise

    def change(self, function, *names):
        self.call(function, *([top / name for name in names] for top in self.tops))

    def write(self, name, flags, data, before_close):
        fds = self.call(os.open, *([top / name, os.O_WRONLY | os.O_CREAT | flags] for top in self.tops))
        try:
            self.call(os.write, *([fd, data] for fd in fds))
            before_close()
        finally:
            for fd in fds:
                os.close(fd)

    def barrier(self):
        barrier(self.tops[1].parent)
        self.n_stored = len(self.calls) - 1

    def check(self, root, since):
        found = describe(root / self.name)
        assert hash(found) in self.states[since:], (
            f"{root / self.name} holds {found}, the state after calls "
            f"{[n for n, state in enumerate(self.states) if state == hash(found)]}; "
            f"calls from {since} on: {self.calls[since:]}")


class LoneWriter(Bystander):
    def __init__(self, world, seed):
        eq(world.http("PUT", f"/kv/{FOLDER}", b"").status, 201)
        self.local = world.dir / "behind-local"
        self.local.mkdir()
        self.mount = Mount(world.config_path, world.dir / "behind", OPTIONS, start=False,
                           prefix=world.machines["client-1"].prefix() + world.clocks.prefix("behind"))
        self.lives, self.steps_left = [], 0
        super().__init__(world, seed)

    def has_worked(self):
        return all(self.counts[what] for what in ("barriers", "kills", "deferred")) or not self.thread.running()

    def work(self, _):
        """The mount would die with the thread that has started it."""
        super().work(_)
        if self.mount.proc:
            self.kill()

    def step(self, n):
        try:
            if self.mount.proc or self.starts():
                for i in range(self.rng.randint(1, 6)):
                    self.change(b"%d.%d" % (n, i))
                self.disturb()
        except OSError as error:  # the call's outcome is unknown
            self.note_refusal(error)
            self.kill()

    def note_refusal(self, error):
        """Faults may make a call fail, but not as if the tree were another one, or had a second writer."""
        assert error.errno in (errno.EHOSTDOWN, errno.EIO), f"{error}, after {self.lives[-1].calls[-20:]}"
        self.counts[errno.errorcode[error.errno]] += 1

    def starts(self):
        """Returns False if the faults keep the mount from starting. It must show a prefix of its predecessor."""
        try:
            self.mount.start()
        except AssertionError:
            assert self.mount.proc.poll() in (None, 32), self.mount.log()[-600:]
            self.mount.kill9()
            self.counts["refused starts"] += 1
            return False
        if self.lives:
            self.lives[-1].check(self.mount.path, self.lives[-1].n_stored)
        self.lives.append(life := Life(f"life-{len(self.lives)}", self.local, self.mount.path))
        self.steps_left = self.rng.randint(1, min(5 * len(self.lives), LIFE_STEPS_MAX))
        life.change(os.mkdir, "")
        return True

    def change(self, tag):
        life, rng = self.lives[-1], self.rng
        names = [name for name, _ in life.names]
        files, directories = ([name for name in names if name.endswith("/") == is_dir] for is_dir in (False, True))
        name = f"{rng.choice(['', *directories])}f{rng.randrange(N_NAMES)}"
        directory = f"d{rng.randrange(N_DIRECTORIES)}/"
        kind = rng.choice(("overwrite", "overwrite", "append", "rename", "rename", "link", "unlink", "directory"))
        if kind == "directory" and directory not in names:
            if directories and rng.random() < 0.5:
                life.change(os.rename, rng.choice(directories), directory)
            else:
                life.change(os.mkdir, directory)
        elif kind == "directory":
            for file in (file for file in files if file.startswith(directory)):
                life.change(os.unlink, file)
            life.change(os.rmdir, directory)
        elif kind == "append":
            life.write(name, os.O_APPEND, tag.ljust(RECORD_SIZE), self.may_make_barrier)
        elif kind == "overwrite" or not files:
            life.write(name, os.O_TRUNC, tag.ljust(rng.choice(SIZES)), lambda: None)
        elif kind == "unlink":
            life.change(os.unlink, rng.choice(files))
        else:
            life.change(os.link if kind == "link" and name not in files else os.rename, rng.choice(files), name)
        self.counts["changes"] += 1
        self.counts["deferred"] += unstored(self.mount)["n_keys"] > 0

    def may_make_barrier(self):
        """One that fails loses nothing: the mount keeps its batches."""
        if self.rng.random() < P_BARRIER:
            try:
                self.lives[-1].barrier()
                self.counts["barriers"] += 1
            except OSError as error:
                self.note_refusal(error)

    def disturb(self):
        self.may_make_barrier()
        if self.rng.random() < P_SLEEP:
            self.mount.sigstop()
            time.sleep(2 * LEASE_S)
            self.mount.sigcont()
            self.counts["sleeps"] += 1
        self.steps_left -= 1
        if self.steps_left == 0:
            time.sleep(self.rng.uniform(0, 0.25))  # sometimes in the middle of a batch
            self.kill()

    def kill(self):
        eq(self.mount.proc.poll(), None, f"the exit code of the write-behind mount: {self.mount.log()[-600:]}")
        self.mount.kill9()
        self.counts["kills"] += 1

    def check(self, auditor, snapshots):
        """Call it after the faults. auditor: an ordinary mount. The last life ends with SIGTERM, which is a barrier."""
        self.stop()
        assert self.starts(), self.mount.log()[-600:]
        self.change(b"last")
        eq(self.mount.stop(SETTLE_LIMIT_S), 0, "the exit code of the write-behind mount")
        self.lives[-1].n_stored = len(self.lives[-1].calls) - 1
        for life in self.lives:
            life.check(auditor / FOLDER, life.n_stored)
            for name in snapshots:
                life.check(auditor / ".kvfs/snapshots" / name / FOLDER, 0)

    def close(self):
        with contextlib.closing(self.mount), contextlib.suppress(AssertionError):  # check() reports it
            self.stop()
