"""run.py - one sequence of steps, on the cluster and in the oracle."""
import collections
import contextlib
import dataclasses
import errno
import itertools
import os
import tempfile

import checks
import faults
import limits
from findings import Finding, Invariant, SequenceOver, StepOver
from oracle import Oracle
from rig import BUCKETS, TEAM
from steps import STEPS, USERS, Who
from host.users import as_file_user

tally = collections.Counter()  # of all runs, by (what, name)
run_numbers = itertools.count(1)


@dataclasses.dataclass(eq=False)
class Handle:
    """A descriptor on a mount, and its twin in the oracle."""
    kind: str  # "file", "path" or "socket"
    mount: str
    label: str
    fd: int
    twin: int
    number: int  # of the twin's inode
    readable: bool = False
    writable: bool = False
    was_locked: bool = False
    locks: set = dataclasses.field(default_factory=set)
    replaced: bool = False  # by an upload, so it may stay with the version that it has
    may_lag: bool = False  # behind an overwrite that no lock has ordered, until a lock refreshes the caches
    revoked: bool = False  # it is on T, and a name of its file has left the team's prefix

    def __repr__(self):
        return self.label


class StaleWriter(OSError):
    """ESTALE of a file that was opened with success."""


@contextlib.contextmanager
def once_open():
    try:
        yield
    except OSError as e:
        raise StaleWriter(*e.args) if e.errno == errno.ESTALE else e from None


def attempt(user, function, *args):
    """Returns ("ok", result), or (the errno's name, None)."""
    try:
        with as_file_user(USERS[user]):
            return "ok", function(*args)
    except OSError as e:
        return errno.errorcode[e.errno] + " of a writer" * isinstance(e, StaleWriter), None


class Run(contextlib.ExitStack):
    """The `x` of every step. Keys lie below one fresh directory in each bucket."""

    races = False

    def __init__(self, rig, lag_limit_s):
        super().__init__()
        self.rig, self.lag_limit_s, self.name = rig, lag_limit_s, f"r{next(run_numbers)}"
        self.tops = [bucket + self.name for bucket in BUCKETS]
        self.oracle = Oracle(tempfile.mkdtemp(dir=rig.cluster.dir), self.tops)
        os.chmod(self.oracle.root, 0o755)
        self.callback(self.clean_up)
        self.log, self.drawn, self.last_use, self.tags = [], [], {}, itertools.count()
        self.handles, self.fds, self.uploads, self.snapshots, self.archives = [], set(), [], [], []
        self.before, self.seen = {}, checks.Seen()
        self.old = {mount: collections.defaultdict(list) for mount in rig.mounts}  # entries that it may still have
        self.unstored = {}  # by inode number: the handle whose writes may not be stored yet
        self.foreign, self.locked_by_the_dead, self.have_lost_names = set(), set(), set()  # inode numbers
        self.ever_linked = set()  # inode numbers of the files that have had several names
        self.diverged = collections.defaultdict(set)  # by inode number: the mounts that lack a write of the twin
        self.begin(None)

    def clean_up(self):
        for fd in self.fds:
            with contextlib.suppress(OSError):
                os.close(fd)
        self.oracle.close()
        for saved in self.snapshots:
            self.rig.kvctl("snapshot", "delete", saved.name)
        for top in self.tops:
            self.rig.http("DELETE", "", f"prefix={top}/")

    # --- running a step ---

    def begin(self, step):
        self.step, self.keys, self.who, self.handle, self.by_token = step, [], None, None, False

    def prepare(self, arguments):
        """Called before each step that has something to act on."""

    def counted_as(self):
        return self.step.name

    def take(self, name, drawn):
        """Runs a step and checks the invariants. Raises a Finding, or SequenceOver."""
        self.begin(STEPS[name])
        self.drawn.append([name, drawn])
        with self.judging():
            with contextlib.suppress(StepOver):
                arguments = {name: kind.resolve(self, drawn[name]) for name, kind in self.step.arguments.items()}
                if "who" in arguments:
                    arguments["who"] = arguments["who"].reaching(self.keys)
                self.prepare(arguments)
                self.note(f"{name}({', '.join(f'{name}={value!r}' for name, value in arguments.items())})")
                self.last_use.update(dict.fromkeys(self.keys, len(self.log)))
                self.step.function(self, **arguments)
                tally["step", self.counted_as()] += 1
            self.check()

    @contextlib.contextmanager
    def judging(self, harmless=False):
        """An explained finding ends the sequence; a harmless one, which leaves the oracle right, only the block."""
        try:
            yield
        except Finding as finding:
            for what, table in ("limit", limits), ("known fault", faults):
                if name := table.explanation(self, finding):
                    tally[what, name] += 1
                    if harmless:
                        return
                    raise SequenceOver from None
            raise

    def note(self, line):
        self.log.append(line.replace(f"/{self.name}", ""))

    def note_result(self, text):
        self.log[-1] += text

    def check(self):
        self.follow_oracle()
        checks.cluster_matches(self)

    def follow_oracle(self):
        self.before = self.oracle.refresh()
        for key, entry in self.before.items():
            if entry != self.oracle.entries.get(key):
                for mount in self.old.keys() - {self.who and self.who.mount}:
                    self.old[mount][key].append(entry)
            if getattr(self.oracle.entries.get(key), "number", None) != entry.number:
                self.have_lost_names.add(entry.number)
        for handle in self.handles:
            handle.revoked |= handle.mount == "T" and self.has_left_prefix(handle.number)
        for key, entry in self.oracle.entries.items():
            if entry.kind != "dir" and entry.links > 1:
                self.ever_linked.add(entry.number)
                if not any(name.startswith(TEAM) for name in self.oracle.names(entry.number)):
                    self.foreign.add(entry.number)

    # --- for arguments ---

    def by_last_use(self, keys):
        return sorted(keys, key=lambda key: -self.last_use.get(key, 0))

    def new_tag(self):
        return b"[%d]" % next(self.tags)

    def actor(self, who):
        return who

    # --- for steps ---

    def call(self, who, function, *keys):
        """Calls function(*paths) on the mount and in the oracle. Returns both results, or ends the step."""
        return self.compare(who, function, keys, [self.rig.place(who.mount, key) for key in keys],
                            [self.oracle.place(key) for key in keys])

    def call_on(self, handle, user, function):
        """The same for function(fd)."""
        self.handle = handle
        keys = self.oracle.names(handle.number)
        self.last_use.update(dict.fromkeys(keys, len(self.log)))
        return self.compare(Who(handle.mount, user), function, keys, [handle.fd], [handle.twin])

    def compare(self, who, function, keys, on_mount, on_disk):
        self.who, self.by_token = who, who.mount == "T"
        got, result = attempt(who.user, function, *on_mount)
        finding = Finding(Invariant.RESULT, "result", tuple(keys), got)
        if got != "ok":
            self.forgive_refusal(finding)
        finding.want, twin_result = attempt(who.user, function, *on_disk)
        if got != finding.want:
            if got == "ok" and finding.want in limits.DENIALS:
                finding.invariant = Invariant.ACCESS
            raise finding
        if got != "ok":
            raise StepOver
        return result, twin_result

    def forgive_refusal(self, finding):
        self.note_result(f" -> {finding.got}")
        if name := limits.explanation(self, finding):
            tally["limit", name] += 1
            self.note_result(f", by the limit {name}")
            if name == limits.file_is_gone.__name__ and self.handle:
                self.diverged[self.handle.number].update(self.rig.mounts)
            if limits.moved_out_of_prefix(self, finding):
                raise SequenceOver  # the twin may have a write or a lock that was refused only now
            raise StepOver

    def open(self, path, flags, mode=0o666):
        """Opens a file until close_fd(), or the end of the run."""
        self.fds.add(fd := os.open(path, flags | os.O_NOFOLLOW, mode))
        return fd

    def close_fd(self, fd):
        self.fds.remove(fd)
        os.close(fd)

    def hold(self, kind, who, fds, **more):
        number = self.number_at(self.keys[0]) if kind == "socket" else os.fstat(fds[1]).st_ino
        self.handles.append(Handle(kind, who.mount, f"<{kind} of step {len(self.log)}>", *fds, number, **more))

    def release(self, handle):
        self.handles.remove(handle)
        if self.unstored.get(handle.number) is handle:
            del self.unstored[handle.number]
        try:
            self.call_on(handle, "root", self.close_fd)
        finally:
            if handle.twin in self.fds:
                self.close_fd(handle.twin)

    def number_at(self, key):
        with contextlib.suppress(OSError):
            return os.lstat(self.oracle.place(key)).st_ino

    def store(self, *numbers, but=None):
        """Syncs unstored writes to these files. Their order against another client's calls would be open."""
        for number in numbers:
            if self.unstored.get(number, but) is not but:
                with contextlib.suppress(StepOver):
                    self.call_on(self.unstored.pop(number), "root", os.fsync)
                    self.synced(self.handle)
        self.who = self.handle = None

    def store_all(self):
        self.store(*self.unstored)

    def store_opened(self, fd):
        """So that others see a new file."""
        os.fsync(fd)

    def synced(self, handle):
        """Called after an fsync or an unlock has succeeded."""

    def will_access(self, *keys):
        self.store(*map(self.number_at, keys))

    def will_overwrite(self, key):
        self.will_access(key)
        for handle in self.handles:
            handle.may_lag |= handle.number == self.number_at(key)

    def note_emptied(self, key):
        self.oracle.note_emptied(key)

    def will_upload(self, key):
        """To readers and to stat, that is a rename, unless the file has hard links."""
        self.will_overwrite(key)
        if len(self.oracle.names(number := self.number_at(key))) != 1:
            return
        self.seen.numbers.pop(number, None)
        for handle in self.handles:
            if not handle.writable and "overwrite=follow" not in self.rig.mounts[handle.mount].options:
                handle.replaced |= handle.number == number

    def write_through(self, handle, user, data, offset):
        """A write to a deleted file stays on its mount."""
        self.call_on(handle, user, lambda fd: os.pwrite(fd, data, offset))
        if self.is_gone(handle):
            self.diverged[handle.number].update(self.rig.mounts.keys() - {handle.mount})

    def appended(self, number, data):
        """The concurrent mode has no oracle, and keeps these."""

    def expect(self, what, keys, results):
        """For the two results of a call."""
        if results[0] != results[1]:
            raise Finding(Invariant.DATA, what, tuple(keys), *results)

    # --- for limits ---

    def has_taken(self, *steps):
        return any(name in steps for name, _ in self.drawn)

    def old_entries(self, keys):
        return [entry for key in keys for entry in self.old[self.who.mount].get(key, ())] if self.who else []

    def has_old(self, field, keys):
        """Whether the acting mount may still have another value of this field for one of the keys."""
        return any(getattr(old, field) != getattr(self.oracle.entries.get(key), field, None)
                   for key in keys for old in self.old_entries([key]))

    def has_left_prefix(self, number):
        """Whether the last step has taken a name of the file from the team, and given it one elsewhere."""
        old, new = {key for key, entry in self.before.items() if entry.number == number}, {*self.oracle.names(number)}
        return any(key.startswith(TEAM) for key in old - new) and any(not key.startswith(TEAM) for key in new - old)

    def is_gone(self, handle):
        return not self.oracle.names(handle.number)

    def may_have_entries(self, key):
        return len(self.oracle.below(f"{key}/")) > 1

    def is_foreign(self, key):
        return any(entry.number in self.foreign and entry.links > 1
                   for name, entry in [*self.oracle.entries.items(), *self.before.items()]
                   if name == key or name.startswith(f"{key}/"))
