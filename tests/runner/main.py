"""main.py - what tests/run.sh runs: builds, runs the tests that meson lists for each phase of the plan, and reports."""
import argparse
import concurrent.futures
import contextlib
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

SOAK_ROUND_S = 20 * 60


class BuildFailed(Exception):
    pass


class Runner(contextlib.ExitStack):
    """Compiles for later phases while the tests of earlier ones run, which leave processor time unused."""

    def __init__(self, text):
        super().__init__()
        self.text, self.report, self.children, self.tests = text, Report(), set(), {}
        self.compiler = concurrent.futures.ThreadPoolExecutor(1)
        self.callback(self.stop)

    def stop(self):
        self.compiler.shutdown(wait=False, cancel_futures=True)
        for child in list(self.children):
            child.terminate()
            child.wait()

    def execute(self, command, **how):
        with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.DEVNULL, **how) as child:
            self.children.add(child)
            try:
                output, _ = child.communicate()
            finally:
                child.terminate()
                self.children.discard(child)
        return child.returncode, output

    def must(self, command):
        status, output = self.execute(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace")
        if status != 0:
            raise BuildFailed(output)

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
            print(f"Building for {phase.label}", flush=True)
            self.must(phase.build.compile_command(tests))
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
        return Job(f"{phase.label}/{test}", test, command, shlex.join(repeat),
                   build.path / "test-logs" / phase.label / f"{test}.log", entry["priority"],
                   entry["timeout"] * phase.slowdown or float("inf"))

    def begin_builds(self, phases):
        return [(phase, self.compiler.submit(self.prepare, phase)) for phase in phases]

    def test(self, builds):
        """Runs the tests of these phases in one pool, each from when it is built."""
        with Pool(ROOT, *min(phase.jobs for phase, _ in builds)) as pool:
            while builds or not pool.is_done():
                while builds and builds[0][1].done():
                    phase, built = builds.pop(0)
                    try:
                        pool.add([self.job(phase, test) for test in built.result()])
                    except BuildFailed as failure:
                        self.report.fail(f"the build for {phase.label}", str(failure))
                for result in pool.step():
                    self.report.add(result)

    def run_together(self, phases):
        self.test(self.begin_builds(phases))

    def run_in_turn(self, phases, end):
        """Begins no phase after the end."""
        for phase, built in self.begin_builds(phases):
            if time.monotonic() > end:
                built.cancel()
                self.report.skip(f"{phase.label}: the time is over")
            else:
                self.test([(phase, built)])

    def soak(self, minutes):
        """Fresh seeds get half of the time, and whatever the rest leaves. Without a limit, one round."""
        def fresh_round(seconds):
            """Returns False if the filter leaves nothing of it."""
            seed = random.SystemRandom().randrange(1, 1 << 30)
            if phases := list(filter(self.is_selected, plan.fresh_seeds(seed, int(seconds)))):
                print(f"Seed {seed}", flush=True)
                self.run_in_turn(phases, end)
            return bool(phases)

        end = time.monotonic() + (minutes * 60 if minutes else float("inf"))
        has_seeds = fresh_round(minutes * 30 if minutes else SOAK_ROUND_S)
        self.run_in_turn(list(filter(self.is_selected, plan.once())), end)
        while minutes and has_seeds and not self.report.failures and (left := end - time.monotonic()) > 0:
            fresh_round(min(left, SOAK_ROUND_S))


def processes_and_mounts():
    commands = ["pgrep", "-af", f"^{ROOT}/build[^ ]*/(node/kvnode|fs/kvfs)"], \
        ["findmnt", "-rn", "-t", "fuse.kvfs", "-o", "TARGET"]
    return {line for command in commands
            for line in subprocess.run(command, capture_output=True, text=True, check=False).stdout.splitlines()}


def parse_arguments():
    parser = argparse.ArgumentParser("tests/run.sh",
                                     description="Without options, runs the gate. See docs/internals/testing.md.")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--quick", action="store_true", help="only the plain build")
    mode.add_argument("--both", action="store_true", help="on the plain build and under sanitizers, and fuzzing")
    mode.add_argument("--soak", nargs="?", const=0, type=float, metavar="MINUTES",
                      help="fresh seeds, long runs, sanitizers and platforms; all of them, or as many as fit")
    mode.add_argument("--platform", choices=plan.PLATFORMS, help="the mount suite and the explorer there")
    parser.add_argument("filter", nargs="?", default="", metavar="FILTER",
                        help="only tests whose name contains this; implies --both, unless there is another option")
    return parser.parse_args()


def main():
    args = parse_arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    before = processes_and_mounts()
    with Runner(args.filter) as runner:
        if args.soak is not None:
            try:
                runner.soak(args.soak)
            except BuildFailed as failure:
                runner.report.fail("the setup of a build", str(failure))
        elif args.platform:
            runner.run_together([plan.on_platform(args.platform)])
        elif args.quick:
            runner.run_together(plan.quick())
        else:
            runner.run_together(plan.both() if args.both or args.filter else plan.gate())
    if leaked := processes_and_mounts() - before:
        runner.report.fail("leaked processes or mounts", "\n".join(sorted(leaked)))
    return runner.report.finish()


if __name__ == "__main__":
    sys.exit(main())
