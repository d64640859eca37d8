"""runner.py - builds for the phases of the plan, and runs the tests that meson lists for them."""
import contextlib
import itertools
import math
import os
import shlex
import subprocess

import sanitizers
from builds import PLAIN, ROOT
from pool import Job, Lane, Pool
from report import Report, times


class BuildFailed(Exception):
    pass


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


class Runner:
    """text: only tests whose label contains it are selected. tier: the option of run.sh that repeats a test."""

    def __init__(self, text, tier):
        self.text, self.tier, self.report, self.tests = text, tier, Report(), {}

    def tests_of(self, build):
        if build not in self.tests:
            must(build.setup_command())
            self.tests[build] = build.tests()
        return self.tests[build]

    def select(self, phase, is_filtered=True):
        """Returns the phase's tests. A chroot has the same ones as this system, and takes minutes to make."""
        tests = self.tests_of(PLAIN if phase.build.prefix else phase.build)
        return phase.select(tests, self.text if is_filtered else "")

    def prepare(self, phase, tests):
        """Builds the tests, and returns their jobs, the longest first. A failed build is reported, and has none."""
        with self.reporting(f"the build for {phase.label}"):
            if tests:
                self.report.progress(f"building for {phase.label}")
                entries = self.tests_of(phase.build)
                must(phase.build.compile_command(tests))
                if phase.before:
                    must(phase.before)
                return longest_first(self.job(phase, test, entries[test]) for test in tests)
        return []

    def job(self, phase, test, entry):
        build, label = phase.build, f"{phase.label}/{test}"
        variables = [f"{name}={os.environ.get(name, value)}" for name, value in phase.variables_of(test).items()]
        fixed = [f"{name}={value}" for name, value in entry["env"].items() if name not in sanitizers.OPTIONS]
        # A shell ignores SIGINT in what it starts in the background, and the tests would inherit that.
        command = [*build.prefix, "env", "--default-signal", *variables, *fixed, *phase.wrapper, *entry["cmd"]]
        if build.is_sanitized:  # meson would not collect the reports
            repeat = ["env", *variables, "tests/run.sh", label, self.tier]
        else:
            repeat = [*build.prefix, "env", *variables, "meson", "test", "-C", build.directory, "--no-rebuild",
                      "--timeout-multiplier", f"{phase.slowdown:g}",
                      *(["--wrapper", shlex.join(phase.wrapper)] if phase.wrapper else []), "-v", entry["name"]]
        lane = Lane.SPARE if phase.only_computes(test) else Lane.TIMED
        return Job(label, command, shlex.join(repeat), build.path / "test-logs" / f"{label}.log", entry["priority"],
                   entry["timeout"] * phase.slowdown or math.inf, lane)

    @contextlib.contextmanager
    def reporting(self, what):
        try:
            yield
        except BuildFailed as failure:
            self.report.fail(what, str(failure))

    def run(self, phases):
        """Consecutive phases that allow as many tests at a time share a pool.

        A pool's builds come before its tests. Those of the next pool begin in its spare lane, as a head start:
        prepare() completes them, and reports their failures."""
        selected = [(phase, tests) for phase in phases if (tests := self.select(phase))]
        groups = [list(group) for _, group in itertools.groupby(selected, lambda pair: pair[0].jobs)]
        for i, group in enumerate(groups):
            jobs = longest_first(job for phase, tests in group for job in self.prepare(phase, tests))
            in_use = {phase.build for phase, _ in group}
            builds = [build_job(phase, tests) for later in groups[i + 1:i + 2] for phase, tests in later
                      if phase.build not in in_use]

            def on_result(result, builds=builds):
                if result.job in builds:
                    self.report.progress(f"ended {times(result)}")
                else:
                    self.report.add(result)

            Pool(ROOT, group[0][0].jobs, on_result).run(builds + jobs)


def build_job(phase, tests):
    return Job(f"the build for {phase.label}", phase.build.compile_command(tests), "",
               phase.build.path / "test-logs/build.log", 0, math.inf, Lane.SPARE)


def longest_first(jobs):
    return sorted(jobs, key=lambda job: -job.priority)
