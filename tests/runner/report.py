"""report.py - the summary of tests/run.sh. Meson counts programs; this counts the test cases in their output."""
import re
import time

# The result lines of a script, and of cmocka, which repeats some in its own summary.
PASSED = re.compile(r"^(?:ok|\[ +OK \]) (.*)", re.M)
FAILED = re.compile(r"^(?:not ok|\[ +FAILED +\](?! \d)) (.*)", re.M)
SKIPPED = re.compile(r"^(?:# skipped:|\[ +SKIPPED \](?! \d)) (.*)", re.M)
TAIL_LINES = 60
N_SLOWEST = 10
LINKER_NOISE = "Cannot export local symbol"  # gold, for each symbol of the sanitizer runtime


def print_tail(name, *outputs):
    print(f"--- {name} failed:")
    for output in filter(None, outputs):
        lines = [line for line in output.splitlines() if LINKER_NOISE not in line]
        print(*lines[-TAIL_LINES:], sep="\n")


def cases(test):
    """Returns the passed, failed and skipped cases of one program. A crash, or no result at all, is a failure."""
    output = f"{test['stdout']}\n{test.get('stderr', '')}"
    passed = PASSED.findall(output)
    failed = list(dict.fromkeys(FAILED.findall(output)))
    skipped = list(dict.fromkeys(SKIPPED.findall(output)))
    if not failed and test["result"] not in ("OK", "SKIP"):
        failed.append(f"{test['result']}, exit status {test['returncode']}")
    if not (passed or failed or skipped):
        failed.append("reported no result")
    return passed, failed, skipped


class Report:
    def __init__(self):
        self.began, self.n_passed, self.failures, self.skips, self.durations = time.monotonic(), 0, [], [], []

    def add(self, name, test, repeat):
        """test: its entry in meson's log, or None if there is none. repeat: the command that runs it again."""
        if test is None:
            self.failures.append(f"FAILED {name}: meson did not run it")
            return
        passed, failed, skipped = cases(test)
        self.n_passed += len(passed)
        self.failures += [f"FAILED {name}: {case}" for case in failed]
        self.skips += [f"SKIPPED {name}: {case}" for case in skipped]
        self.durations.append((test["duration"], name))
        if failed:
            print_tail(name, test["stdout"], test.get("stderr"))
            self.failures[-1] += f"\n  repeat with: {repeat}"

    def skip(self, what):
        self.skips.append(f"SKIPPED {what}")

    def fail(self, what, output):
        print_tail(what, output)
        self.failures.append(f"FAILED {what}")

    def finish(self):
        """Returns the exit status: 1 if anything failed, or nothing passed."""
        print(f"{time.monotonic() - self.began:.0f} s in all. The slowest tests:")
        for seconds, name in sorted(self.durations, reverse=True)[:N_SLOWEST]:
            print(f"{seconds:6.0f} s  {name}")
        print(*self.skips, *self.failures, f"{self.n_passed} passed, {len(self.failures)} failed", sep="\n")
        return 0 if self.n_passed and not self.failures else 1
