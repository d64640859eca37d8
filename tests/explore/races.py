"""races.py - the same steps on M and N at once. No oracle can say who wins, so only the invariants are checked."""
import collections
import copy
import os

import checks
import tree
from features.writebehind import workplace
from findings import Finding, Invariant, StepOver, require
from kvtest import together
from rig import BUCKETS
from run import Run, attempt
from steps import STEPS, Who

# What Linux answers to these steps in some state of a local directory.
LOCAL_ERRORS = {"ENOENT", "EEXIST", "ENOTDIR", "EISDIR", "ENOTEMPTY", "EACCES", "EPERM", "ELOOP", "EINVAL", "EAGAIN",
                "EBADF"}


class Racer(Run):
    """One thread's copy of a run. Its arguments come from the tree as it was planted."""

    races = True

    @classmethod
    def of(cls, run, mount):
        racer = copy.copy(run)
        racer.__class__, racer.mount = cls, mount
        racer.handles, racer.last_use, racer.unstored, racer.appends = [], {}, {}, []
        return racer

    def actor(self, who):
        return Who(self.mount, who.user)

    def note(self, line):
        super().note(f"{self.mount}: {line}")

    def note_result(self, text):
        mine = next(i for i in reversed(range(len(self.log))) if self.log[i].startswith(self.mount))
        self.log[mine] += text

    def check(self):
        pass

    def note_emptied(self, key):
        pass

    def expect(self, what, keys, results):
        pass

    def compare(self, who, function, keys, on_mount, on_disk):
        self.who = who
        got, result = attempt(who.user, function, *on_mount)
        if got == "ok":
            return result, result
        if got not in LOCAL_ERRORS:
            self.forgive_refusal(finding := Finding(Invariant.RESULT, "result", tuple(keys), got, "an error of a disk"))
            raise finding
        raise StepOver

    def release(self, handle):
        self.handles.remove(handle)
        self.unstored.pop(handle.number, None)
        self.call_on(handle, "root", self.close_fd)

    def appended(self, number, data):
        self.appends.append((number, data))

    def run(self, sequence):
        for name, drawn in sequence:
            self.take(name, drawn)
        while self.handles:
            self.take("close", {"handle": 0})


def race(x, sequences):
    """sequences: the steps of M, and those of N."""
    bystanders = [f"{top}/bystander" for top in x.tops]
    os.mkdir(x.rig.observer / bystanders[0], 0o700)
    (x.rig.observer / bystanders[1]).write_bytes(b"not named by any step")
    os.link(x.rig.observer / bystanders[1], x.rig.observer / bystanders[0] / "link")
    untouched = tree.walk(checks.place_in(x.rig.observer), bystanders)

    for mount, bucket in zip("MN", BUCKETS):
        workplace(x.rig.mounts[mount], bucket)
    racers = [Racer.of(x, mount) for mount in "MN"]
    for error in together(*(lambda r=r, s=s: r.run(s) for r, s in zip(racers, sequences))):
        if error:
            raise error

    x.begin(None)
    with x.judging():
        checks.shows(checks.place_in(x.rig.observer), untouched, bystanders, invariant=Invariant.REACH)
        final = tree.walk(checks.place_in(x.rig.observer), x.tops)
        tree_is_sound(x, final)
        if not any(STEPS[name].destroys for sequence in sequences for name, _ in sequence):
            appends_survive(final, [append for racer in racers for append in racer.appends])
        for mount in "MN":
            checks.eventually(x, lambda: checks.shows(lambda key: x.rig.place(mount, key), final, x.tops))


def tree_is_sound(x, final):
    listing = checks.listed(x)
    require(Invariant.AGREE, "files beside a directory of their name", (),
            [key for key in listing if any(other.startswith(f"{key}/") for other in listing)], [])
    require(Invariant.AGREE, "listed names that are absent", (), [key for key in final if final[key] is None], [])
    files = {key: entry for key, entry in final.items() if entry.kind != "dir"}
    require(Invariant.AGREE, "the keys", (), sorted(key for key in listing if key[-1] != "/"), sorted(files))
    names = collections.Counter(entry.number for entry in files.values())
    for key, entry in files.items():
        require(Invariant.IDENTITY, "links", key, entry.links, names[entry.number])
        if entry.kind == "file":
            checks.interfaces_agree(x, key, entry, listing[key])
    unmarked = [key for key, entry in final.items() if entry.kind == "dir" and f"{key}/" not in listing]
    require(Invariant.ACCESS, "directories that have lost their rights", (), unmarked, [])


def appends_survive(final, appends):
    for key, entry in final.items():
        for number, data in appends:
            if entry.number == number:
                require(Invariant.DATA, f"the count of {bytes(data[:8])}", key, entry.data.count(data), 1)
