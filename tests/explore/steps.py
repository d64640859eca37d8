"""steps.py - the table of steps, and the kinds of their arguments.

Hypothesis draws plain numbers and words. An argument turns its number into a name or descriptor that exists when the
step runs, so few calls are wasted, and any part of a sequence is a sequence too. Small numbers select what was used
last, since most faults take several steps on one file."""
import dataclasses
import os

from hypothesis import strategies

from findings import StepOver
from rig import TEAM
from tree import parents
from host.users import ALICE, BOB, ROOT

NAMES = ("a", "b", "d", "e-shm")  # programs give some endings a meaning, which the mount must not
DEPTH_MAX = 4
WEIGHT_MIN = 0.25  # for steps that take a second
USERS = {"root": ROOT, "alice": ALICE, "bob": BOB}
STEPS = {}


@dataclasses.dataclass
class Step:
    name: str
    function: object
    arguments: dict
    weight: float
    races: bool
    opens: bool
    destroys: bool
    behind: bool
    hard: bool
    restart: bool
    evicts: bool
    exclusive: bool

    @property
    def is_common(self):
        return not (self.behind or self.hard or self.restart or self.evicts or self.exclusive)


def step(weight=1, races=False, opens=False, destroys=False, behind=False, hard=False, restart=False, evicts=False,
         exclusive=False, **arguments):
    """Registers function(x, **arguments), where x is the run.

    races: the concurrent mode uses it too. opens: it begins by opening a file. destroys: it may overwrite bytes.
    behind: only the write-behind modes use it. hard, restart, exclusive: only the modes with that option do.
    evicts: only the modes that end in "+evict" do."""
    def register(function):
        name = function.__name__
        STEPS[name] = Step(name, function, arguments, weight, races, opens, destroys, behind, hard, restart, evicts,
                           exclusive)
        return function
    return register


class Choice:
    """One of some values; the first is the simplest. Repeat one to make it more frequent."""

    def __init__(self, *values):
        self.strategy = strategies.sampled_from(values)

    def resolve(self, x, drawn):
        return drawn


class Pick(Choice):
    """One of candidates(x)."""

    def __init__(self, candidates):
        super().__init__(0, 0, 0, 0, 0, 1, 1, 1, 2, 2, *range(3, 13))
        self.candidates = candidates

    def resolve(self, x, drawn):
        if not (candidates := self.candidates(x)):
            raise StepOver
        return candidates[drawn % len(candidates)]


class Key(Pick):
    """A key that has one of these kinds now. None stands for a free name in a directory, "deep" for one below that."""

    def __init__(self, *kinds):
        super().__init__(lambda x: x.by_last_use(key for key in self.all(x.oracle) if key not in x.keys))
        self.kinds = kinds

    def all(self, oracle):
        keys = [key for key in oracle.entries if key not in oracle.tops and oracle.kind(key) in self.kinds]
        dirs = [key for key in oracle.entries if oracle.kind(key) == "dir" and len(parents(key)) < DEPTH_MAX]
        free = [next((key for name in NAMES if (key := f"{d}/{name}") not in oracle.entries), None) for d in dirs]
        free = list(filter(None, free))
        return keys + free * (None in self.kinds) + [f"{key}/a" for key in free[:2] if "deep" in self.kinds]

    def resolve(self, x, drawn):
        x.keys.append(key := super().resolve(x, drawn))
        return key


class Data(Choice):
    """Bytes that no other step writes. Sizes lie on both sides of a block, and of the largest flat value."""

    def __init__(self):
        super().__init__(8, 8, 300, 40_000, 70_000)

    def resolve(self, x, drawn):
        return Bytes(x.new_tag().ljust(drawn, b"."))


class Bytes(bytes):
    def __repr__(self):
        return f"<{len(self)} bytes>"


@dataclasses.dataclass(frozen=True)
class Who:
    mount: str
    user: str = "root"

    def __repr__(self):
        return f"{self.user} on {self.mount}"

    def reaching(self, keys):
        """The team's mount does not show other keys, so N stands in."""
        return Who("N", self.user) if self.mount == "T" and not all(key.startswith(TEAM) for key in keys) else self


class Actor(Choice):
    def __init__(self):
        super().__init__(*(f"{mount} {user}" for user in ("root", "root", "alice", "bob") for mount in "MNMNT"))

    def resolve(self, x, drawn):
        return x.actor(Who(*drawn.split()))


def handles(*kinds):
    return Pick(lambda x: [handle for handle in reversed(x.handles) if handle.kind in kinds])


WHO, USER, DATA = Actor(), Choice("root", "root", "alice", "bob"), Data()
ANY_KINDS = ("file", "dir", "symlink", "socket")
FILE, DIR, NAME = Key("file"), Key("dir"), Key(*ANY_KINDS)
NEW, FILE_OR_NEW, ANY = Key(None), Key("file", None), Key(*ANY_KINDS, None)
OBJECT = Key("file", None, "deep")
OPEN_FLAGS = {"read": os.O_RDONLY, "update": os.O_RDWR, "append": os.O_WRONLY | os.O_APPEND | os.O_CREAT,
              "create": os.O_RDWR | os.O_CREAT, "exclusive": os.O_RDWR | os.O_CREAT | os.O_EXCL}
