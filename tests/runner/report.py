"""report.py - the summary of tests/run.sh. It counts the test cases in the output of each program."""
import os
import re
import time

import sanitizers
from pool import TIMED_OUT

# The result lines of a script, of pytest, and of cmocka, which repeats some in its own summary.
PASSED = re.compile(r"^(?:ok|PASSED|\[ +OK \]) (.*)", re.M)
FAILED = re.compile(r"^(?:not ok|(?:FAILED|ERROR)(?= tests/)|\[ +FAILED +\](?! \d)) (.*)", re.M)
SKIPPED = re.compile(r"^(?:# skipped:|SKIPPED \[\d+\] \S+|XFAIL|\[ +SKIPPED \](?! \d)) (.*)", re.M)
TAIL_LINES = 60
REPORTS_SHOWN, REPORT_LINES = 3, 100  # the log has all
N_SLOWEST = 10
LINKER_NOISE = "Cannot export local symbol"  # gold, for each symbol of the sanitizer runtime


def print_tail(name, output):
    lines = [line for line in output.splitlines() if LINKER_NOISE not in line]
    print(f"--- {name} failed:", *lines[-TAIL_LINES:], sep="\n", flush=True)


def cases(result):
    """Returns the passed, failed and skipped cases of one program.

    A crash, a hang, a sanitizer's report, or no result at all is a failure."""
    passed = PASSED.findall(result.output)
    failed = list(dict.fromkeys(FAILED.findall(result.output)))
    skipped = list(dict.fromkeys(SKIPPED.findall(result.output)))
    if result.error == TIMED_OUT or (result.error and not failed):
        failed.append(result.error)
    failed += dict.fromkeys(line for report in result.reports for line in sanitizers.summaries(report))
    if not (passed or failed or skipped):
        failed.append("reported no result")
    return passed, failed, skipped


def times(result):
    return f"{result.seconds:4.0f} s {result.cpu_seconds:4.0f} s CPU  {result.job.label}"


class Report:
    def __init__(self):
        self.began, self.n_passed, self.failures, self.skips, self.durations = time.monotonic(), 0, [], [], []

    def progress(self, text):
        print(f"at {time.monotonic() - self.began:4.0f} s: {text}", flush=True)

    def add(self, result):
        """Returns the verdict on the whole program: "pass", "FAIL", or "skip" if none of its cases ran."""
        name = result.job.label
        passed, failed, skipped = cases(result)
        self.n_passed += len(passed)
        self.failures += [f"FAILED {name}: {case}" for case in failed]
        self.skips += [f"SKIPPED {name}: {case}" for case in skipped]
        self.durations.append((result.seconds, times(result)))
        verdict = "FAIL" if failed else "pass" if passed else "skip"
        self.progress(f"{verdict} {times(result)}")
        if failed:
            print_tail(name, result.output)
            for report in result.reports[:REPORTS_SHOWN]:
                print(*report.splitlines()[:REPORT_LINES], sep="\n", flush=True)
            self.failures[-1] += f"\n  repeat with: {result.job.repeat}"
        return verdict

    def fail(self, what, output):
        print_tail(what, output)
        self.failures.append(f"FAILED {what}")

    def finish(self, is_anything_due=True):
        """Returns the exit status: 1 if anything failed, or if tests were due and none passed."""
        used = os.times()
        print(f"{time.monotonic() - self.began:.0f} s in all, {used.children_user + used.children_system:.0f} s CPU. "
              "The slowest tests:")
        for _, line in sorted(self.durations, reverse=True)[:N_SLOWEST]:
            print(line)
        print(*self.skips, *self.failures, f"{self.n_passed} passed, {len(self.failures)} failed", sep="\n")
        return 1 if self.failures or (is_anything_due and not self.n_passed) else 0
