"""main.py - what tests/run.sh runs: chooses the phases of the plan, runs them, and reports."""
import argparse
import os
import signal
import subprocess
import sys

import plan
from builds import ROOT
from runner import Runner
from soak import Record, Soak, working_tree_id

RECORDS = ROOT / "build-soak"


def processes_and_mounts():
    commands = ["pgrep", "-af", f"^{ROOT}/build[^ ]*/(node/kvnode|fs/kvfs)"], \
        ["findmnt", "-rn", "-t", "fuse.kvfs", "-o", "TARGET"]
    return {line for command in commands
            for line in subprocess.run(command, capture_output=True, text=True, check=False).stdout.splitlines()}


def parse_arguments():
    parser = argparse.ArgumentParser("tests/run.sh", description="Without arguments, runs the quick unit tests, a few "
                                     "seeds of the simulation, and the main paths of the mount, HTTP and S3. "
                                     "See docs/internals/testing.md.")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--full", action="store_true", help="what CI runs: also long tests, linters and sanitizers")
    mode.add_argument("--rest", action="store_true", help="only what --full adds to the default")
    mode.add_argument("--part", choices=plan.PARTS, help="one part of --rest, so that machines can share it")
    mode.add_argument("--both", action="store_true", help="on the plain build and under sanitizers, and fuzzing")
    mode.add_argument("--soak", nargs="?", const=0, type=float, metavar="MINUTES",
                      help="fresh seeds, long runs, sanitizers and platforms. Continues what has not passed for this "
                      "commit; starts no test after MINUTES")
    mode.add_argument("--platform", choices=plan.PLATFORMS, help="the mount suite and the explorer there")
    parser.add_argument("--continue", dest="record", metavar="RECORD",
                        help="with --soak: use an earlier commit's record, to run only what has not passed there")
    parser.add_argument("filter", nargs="?", default="", metavar="FILTER",
                        help="only tests whose name contains this; without an option, any test on the plain build")
    args = parser.parse_args()
    if args.record and args.soak is None:
        parser.error("--continue needs --soak")
    if args.record and not (RECORDS / args.record).is_dir():
        parser.error(f"--continue: {RECORDS} has no record {args.record}")
    return args


def choose_phases(args):
    if args.platform:
        return [plan.on_platform(args.platform)]
    if args.full:
        return [*plan.default(), *plan.rest()]
    if args.rest:
        return plan.rest()
    if args.part:
        return plan.rest((args.part,))
    if args.both:
        return plan.both()
    return plan.plain() if args.filter else plan.default()


def tier_option(args):
    return "--soak" if args.soak is not None else "--both" if args.both else "--full"


def main():
    args = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    before = processes_and_mounts()
    if args.full or args.rest or args.part or args.soak is not None:
        os.environ.setdefault("KVTEST_STRICT", "1")
    runner, soak = Runner(args.filter, tier_option(args)), None
    try:
        with runner.reporting("the setup of a build"):
            if args.soak is None:
                runner.run(choose_phases(args))
            else:
                soak = Soak(runner, Record(RECORDS / (args.record or working_tree_id())), plan.soak, plan.fresh_seeds)
                soak.run(args.soak)
    except KeyboardInterrupt:
        runner.report.fail("the run", "It was interrupted.")
    if leaked := processes_and_mounts() - before:
        runner.report.fail("leaked processes or mounts", "\n".join(sorted(leaked)))
    return runner.report.finish(is_anything_due=not (soak and soak.is_complete()))


if __name__ == "__main__":
    sys.exit(main())
