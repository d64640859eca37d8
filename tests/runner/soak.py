"""soak.py - the long runs. They take many hours, so each begins with what has gone longest without a pass."""
import itertools
import math
import random
import time

from record import FAIL, PASS, SKIP
from report import print_names
from runner import CommandFailed, must

SEEDED_PHASE_S = 5 * 60  # at most
N_SEEDS = 1 << 30


class Soak:
    """tree_id: a hash of all sources. It is the input of every job and gives the seed, so a failure repeats with that.

    make_phases(seed, seconds, directory) gives what runs once for a tree, and make_round(seed, seconds) what fills the
    remaining time."""

    def __init__(self, runner, tree_id, directory, make_phases, make_round):
        self.runner, self.record, self.tree_id, self.make_round = runner, runner.record, tree_id, make_round
        self.seed = 1 + int(tree_id, 16) % N_SEEDS
        phases = make_phases(self.seed, SEEDED_PHASE_S, directory / tree_id)
        self.selected = [(phase, tests) for phase in phases if (tests := runner.select(phase))]

    def verdicts(self, phase, test):
        """Returns those for this tree, in order."""
        return [entry.verdict for entry in self.record.entries(phase.label_of(test), self.tree_id)]

    def having(self, verdict, phase, tests):
        return [test for test in tests if [None, *self.verdicts(phase, test)][-1] == verdict]

    def last_time(self, phase, test, verdicts=(PASS, SKIP)):
        """Returns when it last had such a verdict for any tree, or 0."""
        return max((entry.began for entry in self.record.entries(phase.label_of(test)) if entry.verdict in verdicts),
                   default=0)

    def due(self):
        """What has failed for this tree comes last, so that a test which hangs cannot keep the others from running."""
        return [pair for verdict in (None, FAIL)
                for pair in sorted(((phase, test) for phase, tests in self.selected
                                    for test in self.having(verdict, phase, tests)),
                                   key=lambda pair: self.last_time(*pair))]

    def is_complete(self):
        return bool(self.selected) and not self.due()

    def run(self, minutes):
        """Starts no test after so many minutes; 0 is no limit. A test that has started is never cut short."""
        end = time.monotonic() + (minutes * 60 or math.inf)
        print(f"Sources {self.tree_id}, seed {self.seed}", flush=True)
        for phase, pairs in itertools.groupby(self.due(), lambda pair: pair[0]):
            self.run_phase(phase, [test for _, test in pairs], end)
        while minutes and self.is_complete() and not self.runner.report.failures and self.run_round(end):
            pass

    def run_phase(self, phase, tests, end):
        """One at a time, so that nothing is built for which no time will be left."""
        if tests and time.monotonic() < end:
            self.runner.run([(phase, tests)], start_before=end)

    def run_round(self, end):
        """Runs the seeded phases with a new seed. Returns False if there is no time, or the filter leaves none."""
        seed, seconds_left = random.randrange(1, N_SEEDS), end - time.monotonic()
        n_phases = sum(bool(self.runner.select(phase)) for phase in self.make_round(seed, SEEDED_PHASE_S))
        if seconds_left <= 0 or n_phases == 0:
            return False
        print(f"Seed {seed}", flush=True)
        self.runner.inputs = lambda *_: f"{self.tree_id} with the seed {seed}"
        for phase in self.make_round(seed, int(min(SEEDED_PHASE_S, seconds_left / n_phases))):
            self.run_phase(phase, self.runner.select(phase), end)
        return True

    def summarize(self, release, released_at):
        """Prints the record, with earlier runs, and names each test that has not passed."""
        for phase, _ in self.selected:
            if phase.after and not self.having(None, phase, self.runner.select(phase, is_filtered=False)):
                try:
                    print(must(phase.after), end="", flush=True)
                except CommandFailed as failure:
                    self.runner.report.fail(f"the report of {phase.label}", str(failure))
        print(f"Sources {self.tree_id}:")
        for phase, tests in self.selected:
            passed = self.having(PASS, phase, tests)
            overdue = [test for test in tests if self.last_time(phase, test, [PASS]) <= released_at]
            print(f"{phase.label}: {len(passed)} of {len(tests)} files passed")
            for title, names in {
                "passed after a failure": [test for test in passed if FAIL in self.verdicts(phase, test)],
                "skipped": self.having(SKIP, phase, tests),
                "failed": self.having(FAIL, phase, tests),
                f"no pass since {release}": overdue,
            }.items():
                print_names(f"  {title}", ["all"] if len(names) == len(tests) > 1 else names)
