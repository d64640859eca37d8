"""behind.py - a sequence in which M is a write-behind mount, judged by the contract in docs/guide/writebehind.md.

M and the other actors take turns as the tree's only writer. M's turn begins once the feed has told it of their changes,
and ends with a barrier. Until then only M itself must show what it has done."""
import contextlib
import itertools
import os
import pathlib

import checks
from findings import Finding, Invariant, SequenceOver, require
from run import Run, attempt
from steps import Who

SENTINEL = "pub/sentinel"  # outside of every run's directories
sentinel_values = (b"%012d" % n for n in itertools.count())


def sync_directory(path):
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


class BehindRun(Run):
    def __init__(self, rig, lag_limit_s):
        super().__init__(rig, lag_limit_s)
        self.states = []  # in M's turn: the oracle's entries at the last barrier, and after each call since
        self.has_looked = False  # whether M may have cached something of this run

    def clean_up(self):
        """The deletes of the cleanup must not conflict with a change of M."""
        for fd in list(self.fds):
            with contextlib.suppress(OSError):
                self.close_fd(fd)
        attempt("root", sync_directory, self.rig.place("M", ""))
        super().clean_up()

    # --- turns ---

    def actor(self, who):
        """Mostly M, so that batches get long."""
        return who if who == Who("T") else Who("M", who.user)

    def prepare(self, arguments):
        actor = arguments.get("who") or arguments.get("handle")
        if self.step.behind or self.step.restart or self.step.name == "kill_during" or actor and actor.mount == "M":
            self.begin_turn()
        else:
            self.end_turn()
            self.has_looked |= arguments.get("mount") == "M"

    def counted_as(self):
        """A call on another mount says nothing about write-behind."""
        return self.step.name + " elsewhere" * ((self.step.races or self.step.evicts) and not self.states)

    def begin_turn(self):
        if self.states:
            return
        self.store_all()
        self.check()
        self.wait_for_feed()
        if self.has_looked:  # otherwise its caches stay cold
            checks.mount_catches_up(self, "M")
            os.listdir(self.rig.place("M", ""))  # a complete root must not hide the internal keys
        self.old["M"].clear()
        self.states, self.has_looked = [self.oracle.entries], True

    def wait_for_feed(self):
        """M caches the sentinel, so it sees the next value only after the reports of all earlier changes."""
        def read():
            with contextlib.suppress(FileNotFoundError), open(self.rig.place("M", SENTINEL), "rb") as f:
                return f.read()

        read()
        self.rig.http("PUT", SENTINEL, body=(value := next(sentinel_values)))
        checks.eventually(self, lambda: require(Invariant.LAG, "contents", SENTINEL, read(), value))

    def end_turn(self):
        if self.states:
            self.store_all()
            self.check()
            self.states = []

    # --- barriers ---

    def barrier(self, function=sync_directory, key=""):
        """Calls function(path) on M, which must then have stored everything, also for its open files."""
        self.shows_own_changes()
        result, _ = attempt("root", function, self.rig.place("M", key))
        require(Invariant.RESULT, "result of a barrier", (), result, "ok")
        self.passed_barrier()

    def passed_barrier(self):
        self.states = self.states[-1:]
        self.unstored.clear()

    def store_all(self):
        if self.states:
            self.barrier()
        super().store_all()

    def store_opened(self, fd):
        if not self.states:
            super().store_opened(fd)

    def synced(self, handle):
        if self.states:
            self.passed_barrier()

    # --- checks ---

    def compare(self, who, function, keys, on_mount, on_disk):
        try:
            return super().compare(who, function, keys, on_mount, on_disk)
        finally:
            if self.states:
                self.states.append(self.oracle.look())

    def forgive_refusal(self, finding):
        """M's version of a file that another client has deleted may go on as a conflict copy. The oracle has none."""
        if self.states and self.handle and finding.got == "ESTALE" and self.is_gone(self.handle):
            if copies := [name for name in checks.listed(self) if ".conflict-" in name]:
                written = pathlib.Path(f"/proc/self/fd/{self.handle.twin}").read_bytes()
                stored = [self.rig.http("GET", name).body for name in copies]
                require(Invariant.DATA, "conflict copies", copies, stored, [written])
                raise SequenceOver
        super().forgive_refusal(finding)

    def check(self):
        if len(self.states) > 1:
            self.follow_oracle()
        else:
            super().check()

    def shows_own_changes(self):
        """Also asks for the names that were there at some time since the last barrier."""
        if len(self.states) > 1:
            keys = list(dict.fromkeys(key for state in self.states for key in state))
            try:
                checks.shows(lambda key: self.rig.place("M", key), self.states[-1], keys, invariant=Invariant.DATA)
            except Finding as finding:
                finding.what += " on M itself"
                raise
