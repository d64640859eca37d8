"""runner.py - turns phases into jobs for one queue: the installation, builds, and the tests that meson lists."""
import functools
import math
import os
import shlex
import subprocess

import plan
import sanitizers
import times
from builds import PLAIN, ROOT
from pool import Job, Lane, Pool
from record import FAIL, PASS
from report import Report

SAME_INPUTS, ANY_INPUTS = "same", "any"  # with which a test must have passed, for a resumed run to skip it
LOGS = PLAIN.path / "test-logs"
# No test with real timeouts runs while packages are unpacked, and start their services.
INSTALLATION = Job(f"{times.BUILD_PREFIX}packages", ["bash", "deps.sh", "full"], LOGS / "packages.log", Lane.TIMED)


class CommandFailed(Exception):
    pass


def must(command):
    """Returns its output."""
    with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, errors="replace") as child:
        try:
            output, _ = child.communicate()
        finally:
            child.terminate()
    if child.returncode != 0:
        raise CommandFailed(output)
    return output


def build_job(name, *commands):
    label = times.BUILD_PREFIX + name
    script = " && ".join(map(shlex.join, commands))
    return Job(label, ["sh", "-c", script], LOGS / f"{label}.log", Lane.BUILD, repeat=script)


class Runner:
    """text: only tests whose label contains it are selected. mode: the option of run.sh that repeats a test.

    inputs(test, command, programs) hashes what a result depends on."""

    def __init__(self, record, inputs, text="", mode="--full"):
        self.record, self.inputs, self.text, self.mode = record, inputs, text, mode
        self.report, self.times, self.configured = Report(), times.read(), set()

    @functools.cached_property
    def plain_tests(self):
        """Other builds have the same tests, but their setup may need packages or a chroot."""
        must(PLAIN.setup_command())
        self.configured.add(PLAIN)
        return list(PLAIN.tests())

    def select(self, phase, is_filtered=True):
        return phase.select(phase.build.test_names(self.plain_tests), self.text if is_filtered else "")

    def run(self, selected, installs=False, resumes=None, start_before=math.inf):
        """selected: pairs of a phase and its tests. installs: the queue also has `deps.sh full`."""
        queue = Queue(self, resumes)
        builds = {phase.build: self.build(phase.build, selected) for phase, _ in selected}
        # An installation may replace the compiler and headers, so it overlaps no build.
        packages = [INSTALLATION] if installs and selected else []
        queue.add(packages, after=[builds[PLAIN]] if PLAIN in builds else [])
        for phase, tests in selected:
            steps = [builds[phase.build]]
            queue.add(steps, after=[] if phase.build == PLAIN else packages)
            if phase.before:
                before = build_job(f"for/{phase.label}", phase.before)
                queue.add([before], after=[*steps, *packages])
                steps.append(before)
            for test in tests:
                needs = steps if plan.matches(test, plan.SELF_CONTAINED) else [*steps, *packages]
                queue.add_test(phase, test, [*(job.label for job in needs), *phase.labels_before(test, tests)])
        queue.run(start_before)

    def build(self, build, selected):
        tests = [test for phase, tests in selected if phase.build == build for test in tests]
        setup = [] if build in self.configured else [build.setup_command()]
        return build_job(f"{build.path.name}/{'+'.join(build.targets(tests))}", *setup, build.compile_command(tests))

    def job(self, phase, test, entry):
        build, label = phase.build, phase.label_of(test)
        variables = [f"{name}={os.environ.get(name, value)}" for name, value in phase.variables_of(test).items()]
        fixed = [f"{name}={value}" for name, value in entry["env"].items() if name not in sanitizers.OPTIONS]
        # A shell ignores SIGINT in what it starts in the background, and the tests would inherit that.
        command = [*build.prefix, "env", "--default-signal", *variables, *fixed, *phase.wrapper, *entry["cmd"]]
        if build.is_sanitized:  # meson would not collect the reports
            repeat = ["env", *variables, "tests/run.sh", label, self.mode]
        else:
            repeat = [*build.prefix, "env", *variables, "meson", "test", "-C", build.directory, "--no-rebuild",
                      "--timeout-multiplier", f"{phase.slowdown:g}",
                      *(["--wrapper", shlex.join(phase.wrapper)] if phase.wrapper else []), "-v", entry["name"]]
        return Job(label, command, build.path / "test-logs" / f"{label}.log", *phase.place_of(test),
                   limit_s=entry["timeout"] * phase.slowdown or math.inf,
                   expected_s=self.times.get(label, times.UNKNOWN).seconds,
                   repeat=shlex.join(repeat), inputs=self.inputs(test, command, entry["programs"]))


class Queue:
    """Hands each job to the pool when those that it needs have passed. A test's job is made only then, because its
    command and its inputs come from the build."""

    def __init__(self, runner, resumes):
        self.runner, self.resumes, self.pool = runner, resumes, Pool(ROOT, self.on_result)
        self.blocked, self.passed = {}, set()  # by label: the labels that it needs, and a function that queues it
        self.tests_of = functools.cache(lambda build: build.tests())

    def add(self, jobs, after):
        for job in jobs:
            self.blocked[job.label] = {other.label for other in after}, functools.partial(self.pool.add, job)

    def add_test(self, phase, test, needs):
        self.blocked[phase.label_of(test)] = set(needs), functools.partial(self.queue_test, phase, test)

    def queue_test(self, phase, test):
        self.runner.configured.add(phase.build)
        job = self.runner.job(phase, test, self.tests_of(phase.build)[test])
        entry = self.runner.record.latest(job.label)
        if self.resumes and entry and entry.verdict == PASS and (self.resumes == ANY_INPUTS or
                                                                 entry.inputs == job.inputs):
            self.runner.report.add_earlier(entry)
            self.passed.add(job.label)
        else:
            self.pool.add(job)

    def release(self):
        while ready := [label for label, (needs, _) in self.blocked.items() if needs <= self.passed]:
            for label in ready:
                self.blocked.pop(label)[1]()

    def on_result(self, result):
        report, label = self.runner.report, result.job.label
        verdict, n_passed = report.add_build(result) if label.startswith(times.BUILD_PREFIX) else report.add(result)
        self.runner.record.add(result, verdict, n_passed)
        if verdict != FAIL:
            self.passed.add(label)
            self.release()

    def run(self, start_before):
        self.release()
        self.pool.run(start_before)
        if self.blocked and self.runner.report.failures:
            self.runner.report.progress(f"{len(self.blocked)} jobs have not run, since they need one that has failed")
        else:
            assert not self.blocked or start_before < math.inf, f"jobs wait for each other: {list(self.blocked)}"
