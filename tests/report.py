"""report.py DIR - prints the summary of tests/run.sh, and exits with 1 if anything failed or nothing passed.

DIR holds BUILD.json, meson's test log of each build, and STEP.error, the output of each other step that failed.
Meson counts programs; this counts the test cases in their output.
"""
import json
import pathlib
import re
import sys

# The result lines of a script, and of cmocka, which repeats some in its own summary.
PASSED = re.compile(r"^(?:ok|\[ +OK \]) (.*)", re.M)
FAILED = re.compile(r"^(?:not ok|\[ +FAILED +\](?! \d)) (.*)", re.M)
SKIPPED = re.compile(r"^(?:# skipped:|\[ +SKIPPED \](?! \d)) (.*)", re.M)
TAIL_LINES = 60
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


def main(results):
    n_passed, failures, skips = 0, [], []
    for log in sorted(results.glob("*.json")):
        for test in map(json.loads, log.read_bytes().splitlines()):
            name = f"{log.stem}/{test['name'].split()[-1]}"
            passed, failed, skipped = cases(test)
            n_passed += len(passed)
            failures += [f"FAILED {name}: {case}" for case in failed]
            skips += [f"SKIPPED {name}: {case}" for case in skipped]
            if failed:
                print_tail(name, test["stdout"], test.get("stderr"))
    for log in sorted(results.glob("*.error")):
        print_tail(log.stem, log.read_text(errors="replace"))
        failures.append(f"FAILED {log.stem}")
    print(*skips, *failures, f"{n_passed} passed, {len(failures)} failed", sep="\n")
    return 0 if n_passed and not failures else 1


if __name__ == "__main__":
    sys.exit(main(pathlib.Path(sys.argv[1])))
