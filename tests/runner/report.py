"""report.py - the summary of tests/run.sh. It counts the test cases in the output of each program."""
import collections
import os
import re
import textwrap
import time

import sanitizers
import times
from pool import TIMED_OUT
from record import FAIL, PASS, SKIP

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


def print_names(title, names):
    if names:
        print(textwrap.fill(" ".join(names), 120, initial_indent=f"{title}: ", subsequent_indent="    ",
                            break_on_hyphens=False, break_long_words=False))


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


def costs(result):
    return f"{result.seconds:4.0f} s {result.cpu_seconds:4.0f} s CPU  {result.job.label}"


class Report:
    def __init__(self):
        self.began, self.n_passed, self.failures, self.skips = time.monotonic(), 0, [], []
        self.results, self.n_earlier = [], 0

    def progress(self, text):
        print(f"at {time.monotonic() - self.began:4.0f} s: {text}", flush=True)

    def add(self, result):
        """Returns the verdict on the whole program, and the number of its cases that have passed."""
        name = result.job.label
        passed, failed, skipped = cases(result)
        self.n_passed += len(passed)
        self.failures += [f"FAILED {name}: {case}" for case in failed]
        self.skips += [f"SKIPPED {name}: {case}" for case in skipped]
        self.results.append(result)
        verdict = FAIL if failed else PASS if passed else SKIP
        self.progress(f"{verdict} {costs(result)}")
        if failed:
            print_tail(name, result.output)
            for report in result.reports[:REPORTS_SHOWN]:
                print(*report.splitlines()[:REPORT_LINES], sep="\n", flush=True)
            self.failures[-1] += f"\n  repeat with: {result.job.repeat}"
        return verdict, len(passed)

    def add_build(self, result):
        """Like add(), for a job that has only an exit status."""
        verdict = FAIL if result.error else PASS
        self.results.append(result)
        self.progress(f"{verdict} {costs(result)}")
        if result.error:
            self.fail(result.job.label, result.output)
        return verdict, 0

    def add_earlier(self, entry):
        self.n_earlier += 1
        self.n_passed += entry.n_passed

    def fail(self, what, output):
        print_tail(what, output)
        self.failures.append(f"FAILED {what}")

    def print_costs(self, rows):
        """Prints the sums by phase and suite, and the tests that differ from their rows in the table of times."""
        suites = collections.defaultdict(list)
        for result in self.results:
            suites["/".join(result.job.label.split("/")[:2])].append(result)
        for suite, results in sorted(suites.items()):
            print(f"{sum(result.seconds for result in results):4.0f} s "
                  f"{sum(result.cpu_seconds for result in results):4.0f} s CPU  {suite}, {len(results)} in all")
        tests = {result.job.label: result.cpu_seconds for result in self.results
                 if not result.job.label.startswith(times.BUILD_PREFIX)}
        unknown = sorted(tests.keys() - rows.keys(), key=tests.get, reverse=True)
        print_names(f"Tests without a row in {times.PATH.name}: {len(unknown)}. The costliest", unknown[:N_SLOWEST])
        for label in sorted(tests.keys() & rows.keys()):
            if times.is_slower(tests[label], rows[label]):
                print(f"Slower than in {times.PATH.name}: {label}, {tests[label]:.0f} s CPU "
                      f"instead of {rows[label].cpu_seconds:.0f}")

    def finish(self, is_anything_due=True):
        """Returns the exit status: 1 if anything failed, or if tests were due and none passed."""
        seconds, cpu_seconds = time.monotonic() - self.began, sum(os.times()[:4])
        idle = max(0, 1 - cpu_seconds / seconds / len(os.sched_getaffinity(0)))
        print(f"{seconds:.0f} s in all, {cpu_seconds:.0f} s CPU, processors {idle:.0%} idle. The slowest jobs:")
        for result in sorted(self.results, key=lambda result: -result.seconds)[:N_SLOWEST]:
            print(costs(result))
        if self.n_earlier:
            print(f"{self.n_earlier} tests were not repeated. The count includes their earlier passes.")
        print(*self.skips, *self.failures, f"{self.n_passed} passed, {len(self.failures)} failed", sep="\n")
        return 1 if self.failures or (is_anything_due and not self.n_passed) else 0
