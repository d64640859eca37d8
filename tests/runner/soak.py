"""soak.py - the long runs. They take many hours, so a record of each commit lets one run continue the last."""
import hashlib
import math
import random
import subprocess
import textwrap
import time

from builds import ROOT
from pool import Pool
from runner import must

SEEDED_PHASE_S = 5 * 60  # at most


def working_tree_id(root=ROOT):
    """Returns the commit, followed by a hash of the uncommitted changes, if there are any."""
    def git(*words):
        return subprocess.run(["git", *words], cwd=root, capture_output=True, check=True).stdout

    if not (root / ".git").exists():
        return "unversioned"
    commit = git("rev-parse", "--short=12", "HEAD").decode().strip()
    new_files = git("ls-files", "-z", "--others", "--exclude-standard").decode().split("\0")[:-1]
    changes = git("diff", "--binary", "HEAD") + (git("hash-object", "--", *new_files) if new_files else b"")
    return f"{commit}+{hashlib.sha256(changes).hexdigest()[:8]}" if changes else commit


def fresh_seed():
    return random.randrange(1, 1 << 30)


class Record:
    """The verdicts of one commit's soak, as lines of "VERDICT LABEL", and its seed.

    The seed stays, so that a test which has failed is repeated with the same one."""

    def __init__(self, directory):
        self.directory, self.path = directory, directory / "verdicts"
        directory.mkdir(parents=True, exist_ok=True)
        if not (directory / "seed").exists():
            (directory / "seed").write_text(f"{fresh_seed()}\n")
        self.seed = int((directory / "seed").read_text())
        self.path.touch()
        self.history = {}
        for line in self.path.read_text().splitlines():
            verdict, _, label = line.partition(" ")
            self.history.setdefault(label, []).append(verdict)

    def add(self, label, verdict):
        self.history.setdefault(label, []).append(verdict)
        with open(self.path, "a") as file:
            print(verdict, label, file=file)

    def verdict(self, label):
        """Returns the latest one, or None if the test has not run."""
        return self.history.get(label, [None])[-1]


class Soak:
    """make_phases(seed, seconds, directory) gives what runs once for a commit, and make_round(seed, seconds) what
    fills the remaining time."""

    def __init__(self, runner, record, make_phases, make_round):
        self.runner, self.record, self.make_round = runner, record, make_round
        phases = make_phases(record.seed, SEEDED_PHASE_S, record.directory)
        self.selected = [(phase, tests) for phase in phases if (tests := runner.select(phase))]

    def having(self, verdict, phase, tests):
        return [test for test in tests if self.record.verdict(f"{phase.label}/{test}") == verdict]

    def is_complete(self):
        return bool(self.selected) and not any(self.having(verdict, *pair) for pair in self.selected
                                               for verdict in (None, "FAIL"))

    def run(self, minutes):
        """Starts no test after so many minutes; 0 is no limit. A test that has started is never cut short."""
        end = time.monotonic() + (minutes * 60 or math.inf)
        print(f"Record {self.record.directory.name}, seed {self.record.seed}", flush=True)
        # What has failed before comes last, so that a test which hangs cannot keep the others from running.
        due = [(phase, self.having(verdict, phase, tests)) for verdict in (None, "FAIL")
               for phase, tests in self.selected]
        try:
            for phase, tests in due:
                self.run_phase(phase, tests, end, self.add_to_record)
            while minutes and self.is_complete() and not self.runner.report.failures and self.run_round(end):
                pass
        finally:
            self.summarize()

    def add_to_record(self, result):
        self.record.add(result.job.label, self.runner.report.add(result))

    def run_phase(self, phase, tests, end, on_result):
        if time.monotonic() < end:
            Pool(ROOT, phase.jobs, on_result).run(self.runner.prepare(phase, tests), start_before=end)

    def run_round(self, end):
        """Runs the seeded phases with a new seed. Returns False if there is no time, or the filter leaves none."""
        seed, seconds_left = fresh_seed(), end - time.monotonic()
        n_phases = sum(bool(self.runner.select(phase)) for phase in self.make_round(seed, SEEDED_PHASE_S))
        if seconds_left <= 0 or n_phases == 0:
            return False
        print(f"Seed {seed}", flush=True)
        for phase in self.make_round(seed, int(min(SEEDED_PHASE_S, seconds_left / n_phases))):
            self.run_phase(phase, self.runner.select(phase), end, self.runner.report.add)
        return True

    def summarize(self):
        """Prints the record, with earlier runs, and names each test that has not passed."""
        for phase, _ in self.selected:
            if phase.after and not self.having(None, phase, self.runner.select(phase, is_filtered=False)):
                with self.runner.reporting(f"the report of {phase.label}"):
                    print(must(phase.after), end="", flush=True)
        print(f"Record {self.record.directory.name}:")
        for phase, tests in self.selected:
            passed = self.having("pass", phase, tests)
            print(f"{phase.label}: {len(passed)} of {len(tests)} files passed")
            print_names("passed after a failure",
                        [test for test in passed if "FAIL" in self.record.history[f"{phase.label}/{test}"]])
            for title, verdict in ("skipped", "skip"), ("failed", "FAIL"), ("not run yet", None):
                names = self.having(verdict, phase, tests)
                print_names(title, ["all"] if len(names) == len(tests) > 1 else names)


def print_names(title, names):
    if names:
        print(textwrap.fill(" ".join(names), 120, initial_indent=f"  {title}: ", subsequent_indent="    ",
                            break_on_hyphens=False))
