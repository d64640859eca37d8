"""main.py - what tests/run.sh runs: builds, runs the tests that meson lists for each phase of the plan, and reports."""
import argparse
import contextlib
import math
import os
import random
import shlex
import signal
import subprocess
import sys
import time

import plan
from builds import PLAIN, ROOT
from pool import Job, Pool
from report import Report

SEEDED_PHASE_S = 5 * 60  # at most, in one round of the soak


class BuildFailed(Exception):
    pass


class Runner:
    def __init__(self, text):
        self.text, self.report, self.tests = text, Report(), {}

    @staticmethod
    def must(command):
        """Returns the output of a build step."""
        with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, errors="replace") as child:
            try:
                output, _ = child.communicate()
            finally:
                child.terminate()
        if child.returncode != 0:
            raise BuildFailed(output)
        return output

    def tests_of(self, build):
        if build not in self.tests:
            self.must(build.setup_command())
            self.tests[build] = build.tests()
        return self.tests[build]

    def is_selected(self, phase):
        """A chroot has the same tests as this system, and takes minutes to make."""
        return not self.text or phase.select(self.tests_of(PLAIN if phase.build.prefix else phase.build), self.text)

    def prepare(self, phase):
        """Returns the phase's tests, once they are built."""
        if tests := phase.select(self.tests_of(phase.build), self.text):
            self.report.progress(f"building for {phase.label}")
            self.must(phase.build.compile_command(tests))
            if phase.before:
                self.must(phase.before)
        return tests

    def job(self, phase, test):
        entry, build = self.tests[phase.build][test], phase.build
        variables = [f"{name}={os.environ.get(name, value)}" for name, value in phase.variables.items()]
        fixed = [f"{name}={value}" for name, value in entry["env"].items()]
        # A shell ignores SIGINT in what it starts in the background, and the tests would inherit that.
        command = [*build.prefix, "env", "--default-signal", *variables, *fixed, *phase.wrapper, *entry["cmd"]]
        repeat = [*build.prefix, "env", *variables, "meson", "test", "-C", build.directory, "--no-rebuild",
                  "--timeout-multiplier", f"{phase.slowdown:g}",
                  *(["--wrapper", shlex.join(phase.wrapper)] if phase.wrapper else []), "-v", entry["name"]]
        return Job(f"{phase.label}/{test}", command, shlex.join(repeat),
                   build.path / "test-logs" / phase.label / f"{test}.log", entry["priority"],
                   entry["timeout"] * phase.slowdown or float("inf"))

    @contextlib.contextmanager
    def reporting(self, what):
        try:
            yield
        except BuildFailed as failure:
            self.report.fail(what, str(failure))

    def run_together(self, phases, share_s=lambda: math.inf):
        """Runs their tests in one pool. All builds come first: beside a compiler, tests with short timeouts fail.

        share_s: returns the time for the tests. With a limit their order is random, so that none always starves."""
        jobs, built = [], []
        for phase in phases:
            with self.reporting(f"the build for {phase.label}"):
                jobs += [self.job(phase, test) for test in self.prepare(phase)]
                built.append(phase)
        end = time.monotonic() + share_s()
        jobs.sort(key=lambda job: -job.priority if end == math.inf else random.random())
        with Pool(ROOT, jobs, *min(phase.jobs for phase in phases)) as pool:
            while not pool.is_done():
                for result in pool.step():
                    self.report.add(result)
                if time.monotonic() > end and (left_out := pool.stop_early()):
                    names = " ".join(sorted(job.label for job in left_out))
                    self.report.skip(f"{len(left_out)} of {len(jobs)} tests, for lack of time: {names}")
        for phase in built:
            if phase.after:
                with self.reporting(f"the report of {phase.label}"):
                    print(self.must(phase.after), end="", flush=True)

    def run_in_turn(self, phases, end):
        """Each phase gets an equal share of the time that is left once it is built. Builds can use up the time of
        the last phases, so the order is random."""
        for i, phase in enumerate(random.sample(phases, len(phases))):
            if time.monotonic() > end:
                self.report.skip(f"the whole phase {phase.label}, for lack of time")
            elif phase.is_self_timed:
                self.run_together([phase])
            else:
                self.run_together([phase], lambda: (end - time.monotonic()) / (len(phases) - i))

    def soak(self, minutes):
        """Runs every phase once. Further rounds of fresh seeds use the time that is left."""
        def run_round(make_phases):
            """Returns False if the filter leaves nothing of it."""
            seed = random.randrange(1, 1 << 30)
            if n_phases := sum(bool(self.is_selected(phase)) for phase in make_phases(seed, SEEDED_PHASE_S)):
                print(f"Seed {seed}", flush=True)
                seconds = int(min(SEEDED_PHASE_S, (end - time.monotonic()) / n_phases))
                self.run_in_turn(list(filter(self.is_selected, make_phases(seed, seconds))), end)
            return n_phases > 0

        end = time.monotonic() + (minutes * 60 or math.inf)
        run_round(plan.soak)
        while minutes and not self.report.failures and time.monotonic() < end and run_round(plan.fresh_seeds):
            pass


def processes_and_mounts():
    commands = ["pgrep", "-af", f"^{ROOT}/build[^ ]*/(node/kvnode|fs/kvfs)"], \
        ["findmnt", "-rn", "-t", "fuse.kvfs", "-o", "TARGET"]
    return {line for command in commands
            for line in subprocess.run(command, capture_output=True, text=True, check=False).stdout.splitlines()}


def parse_arguments():
    parser = argparse.ArgumentParser("tests/run.sh", description="Without arguments, runs the unit tests, the "
                                     "simulation and short tests of each feature. See docs/internals/testing.md.")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--full", action="store_true", help="what CI runs: also long tests, linters and sanitizers")
    mode.add_argument("--rest", action="store_true", help="only what --full adds to the default")
    mode.add_argument("--both", action="store_true", help="on the plain build and under sanitizers, and fuzzing")
    mode.add_argument("--soak", nargs="?", const=0, type=float, metavar="MINUTES",
                      help="fresh seeds, long runs, sanitizers and platforms; with MINUTES, each gets a share")
    mode.add_argument("--platform", choices=plan.PLATFORMS, help="the mount suite and the explorer there")
    parser.add_argument("filter", nargs="?", default="", metavar="FILTER",
                        help="only tests whose name contains this; without an option, any test on the plain build")
    return parser.parse_args()


def choose_phases(args):
    if args.platform:
        return [plan.on_platform(args.platform)]
    if args.full:
        return [*plan.default(), *plan.rest()]
    if args.rest:
        return plan.rest()
    if args.both:
        return plan.both()
    return plan.plain() if args.filter else plan.default()


def main():
    args = parse_arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    before = processes_and_mounts()
    if args.full or args.rest or args.soak is not None:
        os.environ.setdefault("KVTEST_STRICT", "1")
    runner = Runner(args.filter)
    if args.soak is not None:
        with runner.reporting("the setup of a build"):
            runner.soak(args.soak)
    else:
        runner.run_together(choose_phases(args))
    if leaked := processes_and_mounts() - before:
        runner.report.fail("leaked processes or mounts", "\n".join(sorted(leaked)))
    return runner.report.finish()


if __name__ == "__main__":
    sys.exit(main())
