"""search.py - has Hypothesis draw sequences of steps, and shrink one that fails."""
import contextlib
import dataclasses
import json
import time

import hypothesis
from hypothesis import strategies

import checks
import races
import steps_behind  # noqa: F401 (each registers its steps)
import steps_hard
import steps_http  # noqa: F401
import steps_kvctl  # noqa: F401
import steps_mount  # noqa: F401
import steps_quotas  # noqa: F401
import steps_restart  # noqa: F401
from behind import BehindRun
from features.writebehind import unstored
from findings import Invariant, SequenceOver, require
from rig import RESTARTING, WRITE_BEHIND
from run import Run, tally
from steps import STEPS, WEIGHT_MIN

PLANTING = [["plant_files", {}], ["plant_objects", {}]]
OPENING = "open_file", "open_path", "snapshot", "backup", "link", "bind_socket"  # what later steps need
ENDING = [["catch_up", {"mount": mount}] for mount in "NTM"]
OPENING_STEPS, LATER_STEPS = 3, 30
SHRINKING_LAG_LIMIT_S = 1.5
STEPS_MIN = 15  # Hypothesis begins with nearly empty sequences, which do not count
EXTRA_SEQUENCES_MAX = 30  # to reach the main steps
FOR_WRITES = "open_file", {"who": "M root", "key": 0, "how": "update"}  # Hypothesis may keep an opening without one
DRAWS_PER_SEQUENCE = 10  # at most
ON_FILES = "read", "overwrite", "append", "write", "rename", "link", "unlink", "mkdir", "chmod", "lock"
RECALLS = "recall from M", "recall from N"  # counted like steps
RACING = "race", "race-behind"
# By mode: a batch goes on until each of these has succeeded, and fails if one never does.
MAIN_STEPS = {
    "turns": (*ON_FILES, "http_put", "s3_put", "restore_snapshot", "restore_missing", "kvctl_copy", "kvctl_remove"),
    "exclusive": (*ON_FILES, "take_over"),
    "hard": ("follow_overwrite", *steps_hard.IN_OUTAGE),
    **dict.fromkeys(WRITE_BEHIND, (*ON_FILES, "barrier", "crash")),
    **dict.fromkeys(RESTARTING, ("link", "lock", "reload", "crash_worker")),
    **dict.fromkeys(RACING, ON_FILES),
}


def one_of(steps):
    """Draws a step's name and arguments, or seldom None, to which any step shrinks."""
    weighted = [step for step in steps for _ in range(int(step.weight / WEIGHT_MIN))]
    return strategies.sampled_from([None, *weighted]).flatmap(lambda step: strategies.tuples(
        strategies.just(step.name),
        strategies.fixed_dictionaries({name: kind.strategy for name, kind in step.arguments.items()}),
    ) if step else strategies.none())


@strategies.composite
def sequences(draw, steps):
    """Half of a sequence's steps are of a few kinds, since a fault may need the same three to meet."""
    quick = strategies.sampled_from([step for step in steps if step.weight >= 1])
    later = one_of(steps) | one_of(draw(strategies.lists(quick, min_size=4, max_size=4)))
    opening = one_of([step for step in steps if step.name in OPENING])
    return list(filter(None, map(draw, [opening] * OPENING_STEPS + [later] * LATER_STEPS)))


@dataclasses.dataclass
class Failure:
    error: Exception
    log: list
    drawn: str  # the steps up to the failure, as JSON


class Search:
    """Keeps the shortest failure itself: Hypothesis gives up on one that does not always repeat, as a race may not."""

    def __init__(self, rig):
        self.rig, self.failures, self.began, self.latest = rig, [], None, None
        self.n_sequences, self.n_draws, self.tally_before = 0, 0, tally.copy()

    def unreached(self):
        """Returns the mode's main steps that have not succeeded in this batch."""
        main_steps = [*MAIN_STEPS[self.rig.mode], *["evict"] * self.rig.evicts,
                      *RECALLS * (self.rig.mode in WRITE_BEHIND)]
        return [name for name in main_steps if tally["step", name] == self.tally_before["step", name]]

    def progress(self):
        """Changes with each step, and with each draw: shrinking may go on for long without a step."""
        return self.n_draws, (x := self.latest) and (x.name, len(x.drawn))

    def shortest(self):
        return min(reversed(self.failures), key=lambda failure: len(failure.log), default=None)

    @contextlib.contextmanager
    def run(self):
        kind = BehindRun if self.rig.mode in WRITE_BEHIND.keys() - RACING else Run
        with kind(self.rig, SHRINKING_LAG_LIMIT_S if self.failures else checks.LAG_LIMIT_S) as x:
            self.latest = x
            try:
                with contextlib.suppress(SequenceOver):
                    yield x
                self.note_recalls()
            except KeyboardInterrupt:
                x.pop_all()  # the cluster may be gone, and an error of the cleanup would let Hypothesis go on
                raise
            except Exception as error:
                self.began = self.began or time.monotonic()
                self.failures.append(Failure(error, x.log, json.dumps(x.drawn[len(PLANTING):])))
                raise

    def note_recalls(self):
        """The count of a mount begins again when it is killed."""
        for name in "MN" if self.rig.mode in WRITE_BEHIND else ():
            status = unstored(self.rig.mounts[name])
            require(Invariant.DATA, f"conflicts of {name}", (), status["conflicts"], [])
            tally["step", f"recall from {name}"] += status["n_recalls"] > 0

    def take_turns(self, sequence):
        for failure in self.failures:  # what follows a failure need not be run
            if json.dumps([*sequence, *ENDING]).startswith(failure.drawn[:-1]):
                raise failure.error
        with self.run() as x:
            for name, drawn in [*PLANTING, *sequence, *ENDING]:
                x.take(name, drawn)

    def race(self, pair):
        with self.run() as x:
            for name, drawn in PLANTING:
                x.take(name, drawn)
            races.race(x, pair)

    def is_worth_running(self, drawn_sequences, is_extra):
        names = {name for sequence in drawn_sequences for name, _ in sequence}
        wanted = set(self.unreached())
        may_help = wanted & names or wanted - STEPS.keys()  # any sequence may recall
        return min(map(len, drawn_sequences)) >= STEPS_MIN and (not is_extra or may_help)

    def explore(self, seed, n_sequences, shrink_s):
        mode = self.rig.mode
        evicting = [step for step in STEPS.values() if step.evicts and self.rig.evicts]
        common = [step for step in STEPS.values() if step.is_common]
        behind = [step for step in STEPS.values() if step.behind]
        if mode in RESTARTING:
            common += [step for step in STEPS.values() if step.restart] * 2
        hard = [step for step in STEPS.values() if step.hard]
        racing = [step for step in STEPS.values() if step.races] + evicting
        gentle = [step for step in racing if not step.destroys]
        pairs = strategies.one_of(strategies.tuples(*[sequences(steps)] * 2) for steps in (racing, gentle))
        function, drawn = {
            "turns": (self.take_turns, sequences(common + evicting)),
            "restart": (self.take_turns, sequences(common + racing)),
            "exclusive": (self.take_turns, sequences(common + racing + [STEPS["take_over"]])),
            "hard": (self.take_turns, sequences(common + hard + evicting)),
            **dict.fromkeys(WRITE_BEHIND, (self.take_turns, sequences(common + behind + racing * 3))),
            **dict.fromkeys(RACING, (self.race, pairs)),
        }[mode]

        @hypothesis.seed(seed)
        @hypothesis.settings(max_examples=DRAWS_PER_SEQUENCE * (n_sequences + EXTRA_SEQUENCES_MAX), deadline=None,
                             database=None, report_multiple_bugs=False,
                             verbosity=hypothesis.Verbosity.quiet, suppress_health_check=list(hypothesis.HealthCheck),
                             phases=[hypothesis.Phase.generate, hypothesis.Phase.shrink])
        @hypothesis.given(drawn)
        def holds(example):
            self.n_draws += 1
            if self.failures and time.monotonic() > self.began + (0 if mode in RACING else shrink_s):
                raise SearchOver
            if not self.failures:
                if self.n_sequences >= n_sequences + EXTRA_SEQUENCES_MAX * bool(self.unreached()):
                    raise SearchOver
                if not self.is_worth_running(example if mode in RACING else [example], self.n_sequences >= n_sequences):
                    return
                if mode not in RACING and self.n_sequences >= n_sequences and "write" in self.unreached():
                    example = [FOR_WRITES, *example]
                self.n_sequences += 1
            try:
                function(example)
            except Exception as error:
                raise Failed from error

        with contextlib.suppress(SearchOver):
            holds()
        if not self.failures:
            assert self.n_sequences >= n_sequences, f"only {self.n_sequences} sequences were long enough"
            assert not self.unreached(), f"never succeeded in {self.n_sequences} sequences: {self.unreached()}"


class Failed(Exception):
    """Hypothesis shrinks only among failures that are raised on one line."""


class SearchOver(KeyboardInterrupt):
    """Hypothesis does not catch it."""
