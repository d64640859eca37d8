"""reach.py SIM_WHOLE REPORT... - what `sim_whole --reach` checks, for seeds that several processes have shared.

Each process has written its report with --reach-part. That ends with the names which it should have reached."""
import pathlib
import re
import sys

TITLE = re.compile(r"(\S.*?) +times +seeds +first seed")
COUNTER = re.compile(r"  (.*?) +(\d+) +\d+ +\d+")
UNREACHED = "unreached: "


def unreached(reports):
    """Returns the title and the name of each counter that a report misses, and that none has reached."""
    missed, reached = set(), set()
    for lines in map(str.splitlines, reports):
        assert lines[-1:] == ["end"], "a report is incomplete"
        title, zeros = None, set()
        for line in lines:
            if line.startswith(UNREACHED):
                counters = {counter for counter in zeros if counter[1] == line.removeprefix(UNREACHED).strip()}
                assert counters, f"the report has no counter for the line {line!r}"
                missed |= counters
            elif found := TITLE.fullmatch(line):
                title = found[1]
            elif found := COUNTER.fullmatch(line):
                (reached if int(found[2]) else zeros).add((title, found[1].strip()))
    return sorted(missed - reached)


def main(program, *paths):
    if old := [path.name for path in paths if not path.exists() or path.stat().st_mtime < program.stat().st_mtime]:
        print(f"not ok these seeds must run first: {' '.join(old)}")
        return 1
    if names := unreached(path.read_text() for path in paths):
        print("not ok no seed reaches:", "; ".join(map(": ".join, names)))
        return 1
    print("ok the seeds reach all modes, workloads, requests, faults and checks")
    return 0


if __name__ == "__main__":
    sys.exit(main(*map(pathlib.Path, sys.argv[1:])))
