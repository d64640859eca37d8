"""report.py - the summary of tests/run.sh. It counts the test cases in the output of each program."""
import os
import re
import time

# The result lines of a script, of pytest, and of cmocka, which repeats some in its own summary.
PASSED = re.compile(r"^(?:ok|PASSED|\[ +OK \]) (.*)", re.M)
FAILED = re.compile(r"^(?:not ok|(?:FAILED|ERROR)(?= tests/)|\[ +FAILED +\](?! \d)) (.*)", re.M)
SKIPPED = re.compile(r"^(?:# skipped:|SKIPPED \[\d+\] \S+|XFAIL|\[ +SKIPPED \](?! \d)) (.*)", re.M)
TAIL_LINES = 60
N_SLOWEST = 10
LINKER_NOISE = "Cannot export local symbol"  # gold, for each symbol of the sanitizer runtime


def print_tail(name, output):
    lines = [line for line in output.splitlines() if LINKER_NOISE not in line]
    print(f"--- {name} failed:", *lines[-TAIL_LINES:], sep="\n", flush=True)


def cases(result):
    """Returns the passed, failed and skipped cases of one program. A crash, or no result at all, is a failure."""
    passed = PASSED.findall(result.output)
    failed = list(dict.fromkeys(FAILED.findall(result.output)))
    skipped = list(dict.fromkeys(SKIPPED.findall(result.output)))
    if result.stopped_at is not None:
        # A script's case may fail because its nodes were stopped. pytest reports earlier failures only at its end.
        failed = [case for case in failed if f"not ok {case}" not in result.output[result.stopped_at:]]
        skipped.append("unfinished when its phase's time was over")
    elif not failed and result.error:
        failed.append(result.error)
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
        name = result.job.label
        passed, failed, skipped = cases(result)
        self.n_passed += len(passed)
        self.failures += [f"FAILED {name}: {case}" for case in failed]
        self.skips += [f"SKIPPED {name}: {case}" for case in skipped]
        self.durations.append((result.seconds, times(result)))
        self.progress(f"{'FAIL' if failed else 'pass' if passed else 'skip'} {times(result)}")
        if failed:
            print_tail(name, result.output)
            self.failures[-1] += f"\n  repeat with: {result.job.repeat}"

    def skip(self, what):
        self.skips.append(f"SKIPPED {what}")

    def fail(self, what, output):
        print_tail(what, output)
        self.failures.append(f"FAILED {what}")

    def finish(self):
        """Returns the exit status: 1 if anything failed, or nothing passed."""
        used = os.times()
        print(f"{time.monotonic() - self.began:.0f} s in all, {used.children_user + used.children_system:.0f} s CPU. "
              "The slowest tests:")
        for _, line in sorted(self.durations, reverse=True)[:N_SLOWEST]:
            print(line)
        print(*self.skips, *self.failures, f"{self.n_passed} passed, {len(self.failures)} failed", sep="\n")
        return 0 if self.n_passed and not self.failures else 1
