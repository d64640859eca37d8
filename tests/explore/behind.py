"""behind.py - a sequence in which M and N are write-behind mounts of one root. It is judged like any other.

Every check of the cluster would recall all delegations. So a mount has a turn of several steps: it first gets the
buckets delegated, and the checks wait until the turn is over. The next actor then has to recall what it needs."""
import os

import checks
from features.writebehind import hold
from findings import Finding, Invariant, require
from rig import BUCKETS
from run import Run, attempt
from steps import Who

OTHER = {"M": "N", "N": "M"}


def sync_directory(path):
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


class BehindRun(Run):
    def __init__(self, rig, lag_limit_s):
        super().__init__(rig, lag_limit_s)
        self.holder = "M"  # the mount that has the turn, or gets the next one
        self.states = []  # in a turn: the oracle's entries at the last barrier, and after each call since

    # --- turns ---

    def actor(self, who):
        """Mostly the holder, so that batches get long."""
        return who if who == Who("T") else Who(OTHER[self.holder] if who == Who("N") else self.holder, who.user)

    def prepare(self, arguments):
        actor = arguments.get("who") or arguments.get("handle")
        mount = actor and actor.mount
        if self.step.behind or self.step.restart or self.step.name == "kill_during":
            mount = "M"
        elif self.states and mount and mount != self.holder:
            self.end_turn()  # without a check, so that this step's own calls recall
            self.holder = OTHER[self.holder]
            return
        if self.states and mount != self.holder:
            self.end_turn()
            self.check()
        if mount not in OTHER:
            self.holder = "M"
        elif not self.states:
            self.begin_turn(mount)

    def counted_as(self):
        """A call outside of a turn says little about write-behind."""
        return self.step.name + " elsewhere" * ((self.step.races or self.step.evicts) and not self.states)

    def begin_turn(self, mount):
        self.store_all()
        self.check()
        for bucket in BUCKETS:
            hold(self.rig.mounts[mount], bucket)
        os.listdir(self.rig.place(mount, ""))  # a complete root must not hide the internal keys
        self.holder, self.states = mount, [self.oracle.entries]

    def end_turn(self):
        """Closed files need no barrier, but others see an open one only after it."""
        self.shows_own_changes()
        if self.unstored or any(handle.mount == self.holder and handle.writable for handle in self.handles):
            self.store_all()
        self.states = []

    # --- barriers ---

    def barrier(self, function=sync_directory, key=""):
        """Calls function(path) on the holder, which must then have stored everything, also for its open files."""
        self.shows_own_changes()
        result, _ = attempt("root", function, self.rig.place(self.holder, key))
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
                checks.shows(lambda key: self.rig.place(self.holder, key), self.states[-1], keys,
                             invariant=Invariant.DATA)
            except Finding as finding:
                finding.what += f" on {self.holder} itself"
                raise
