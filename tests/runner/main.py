"""main.py - what tests/run.sh runs: chooses the phases of the plan, runs them, and reports."""
import argparse
import os
import signal
import subprocess
import sys

import plan
import record
import sources
import tiers
import times
from builds import ROOT
from record import Record
from report import print_names
from runner import ANY_INPUTS, SAME_INPUTS, CommandFailed, Runner
from soak import Soak


def processes_and_mounts():
    commands = ["pgrep", "-af", f"^{ROOT}/build[^ ]*/(node/kvnode|fs/kvfs)"], \
        ["findmnt", "-rn", "-t", "fuse.kvfs", "-o", "TARGET"]
    return {line for command in commands
            for line in subprocess.run(command, capture_output=True, text=True, check=False).stdout.splitlines()}


def parse_arguments():
    parser = argparse.ArgumentParser("tests/run.sh", allow_abbrev=False, description="Without arguments, runs the "
                                     "quick unit tests, a few seeds of the simulation, and the main paths of the "
                                     "mount, HTTP and S3. See docs/internals/testing.md.")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--tier", choices=("1", "2", "both", "due"), help="what CI adds to the default. due: the first "
                      "tier, and also the second if this version is not yet a release of the compatibility tests")
    mode.add_argument("--full", action="store_true", help="the default and both tiers")
    mode.add_argument("--part", choices=plan.PARTS, help="one part of --tier both, so that machines can share it")
    mode.add_argument("--both", action="store_true", help="on the plain build and under sanitizers, and fuzzing")
    mode.add_argument("--soak", nargs="?", const=0, type=float, metavar="MINUTES",
                      help="fresh seeds, long runs, sanitizers and platforms. Begins with what has gone longest "
                      "without a pass; starts no test after MINUTES")
    mode.add_argument("--platform", choices=plan.PLATFORMS, help="the mount suite, the cases and the explorer there")
    mode.add_argument("--write-times", action="store_true", help="update tests/runner/times.tsv from earlier runs")
    again = parser.add_mutually_exclusive_group()
    again.add_argument("--resume", dest="resumes", action="store_const", const=SAME_INPUTS,
                       help="skip what has passed with the same programs and files")
    again.add_argument("--failed", dest="resumes", action="store_const", const=ANY_INPUTS,
                       help="skip what has passed last time, whatever has changed")
    parser.add_argument("filter", nargs="?", default="", metavar="FILTER",
                        help="only tests whose name contains this; without an option, any test on the plain build")
    args = parser.parse_args()
    args.is_ci = bool(args.tier or args.full or args.part or args.write_times)
    return args


def choose_phases(args, runner):
    if args.platform:
        return [plan.on_platform(args.platform)]
    if args.both:
        return plan.both()
    if not args.is_ci:
        return plan.plain() if args.filter else plan.default()
    tier = tiers.due() if args.tier == "due" else args.tier
    runner.report.progress({"1": "the first tier", "2": "the second tier"}.get(tier, "both tiers"))
    if tier == "1":
        return tiers.first_alone(runner.plain_tests, runner.times)
    if tier == "2":
        return tiers.second()
    return [*(plan.default() if args.full else []), *tiers.both(args.part)]


def run_tests(args, runner):
    selected = [(phase, tests) for phase in choose_phases(args, runner) if (tests := runner.select(phase))]
    runner.run(selected, installs=args.is_ci, resumes=args.resumes)


def run_soak(args, runner, tree):
    """Returns whether any test was due."""
    runner.inputs = lambda *_: tree.id
    soak = Soak(runner, tree.id, record.DIRECTORY, plan.soak, plan.fresh_seeds)
    release, commit = sources.last_release()
    try:
        soak.run(args.soak)
    finally:
        soak.summarize(release, float([0, *sources.git("log", "-1", "--format=%ct", commit)][-1]))
    return not soak.is_complete()


def write_times(runner):
    phases = *plan.default(), *tiers.both(), tiers.quick_lint()
    labels = {phase.label_of(test) for phase in phases for test in runner.select(phase, is_filtered=False)}
    missing = times.write(runner.record, labels)
    print(f"{times.PATH.relative_to(ROOT)} has rows for {len(labels) - len(missing)} of {len(labels)} tests.")
    print_names("No run has passed", missing)


def main():
    args = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    before, tree, is_soak = processes_and_mounts(), sources.Tree(), args.soak is not None
    if args.is_ci or is_soak:
        os.environ.setdefault("KVTEST_STRICT", "1")
    # Other modes give the same labels to other runs.
    name = "soak" if is_soak else "other" if args.both or args.platform or (args.filter and not args.is_ci) else "ci"
    runner = Runner(Record(record.DIRECTORY / name), tree.inputs, text=args.filter,
                    mode="--soak" if is_soak else "--both" if args.both else "--full")
    if args.write_times:
        return write_times(runner)
    is_anything_due = True
    try:
        if is_soak:
            is_anything_due = run_soak(args, runner, tree)
        else:
            run_tests(args, runner)
    except CommandFailed as failure:
        runner.report.fail("the setup of the build", str(failure))
    except KeyboardInterrupt:
        runner.report.fail("the run", "It was interrupted.")
    if leaked := processes_and_mounts() - before:
        runner.report.fail("leaked processes or mounts", "\n".join(sorted(leaked)))
    if args.is_ci:
        runner.report.print_costs(runner.times)
    return runner.report.finish(is_anything_due)


if __name__ == "__main__":
    sys.exit(main())
