"""pool.py - runs jobs side by side, in two lanes.

Tests with real timeouts run a fixed number at a time, so each run puts the same load on them. They often wait, and
jobs that only compute use that time at a lower priority."""
import contextlib
import dataclasses
import enum
import math
import os
import pathlib
import signal
import subprocess
import time

import sanitizers

# A tenth of the usual share. With much less, a job could hold a lock of the file system for as long as a timeout.
SPARE_NICENESS = 10
KILL_AFTER_S = 30  # a script that is told to end first stops its nodes and mounts
EXIT_SKIPPED = 77
TIMED_OUT = "timed out"


class Lane(enum.Enum):
    TIMED = enum.auto()
    SPARE = enum.auto()  # its result must not depend on how slowly it runs


@dataclasses.dataclass
class Job:
    label: str
    command: list
    repeat: str  # the command for a person
    log: pathlib.Path
    priority: int
    limit_s: float
    lane: Lane = Lane.TIMED


@dataclasses.dataclass
class Result:
    job: Job
    output: str
    error: str  # empty if it exited as passed or skipped
    seconds: float
    cpu_seconds: float  # with all processes that it has waited for
    reports: list  # of sanitizers, from any of its processes


def lower_priority():
    """Linux may share the processors among sessions first, and each job has its own."""
    os.nice(SPARE_NICENESS)
    with contextlib.suppress(OSError):
        pathlib.Path("/proc/self/autogroup").write_text(str(SPARE_NICENESS))


class Run:
    def __init__(self, job, directory):
        self.job, self.began, self.ended_at = job, time.monotonic(), None
        self.deadline = self.began + job.limit_s
        self.reports = sanitizers.Reports()
        job.log.parent.mkdir(parents=True, exist_ok=True)
        with open(job.log, "wb") as log:
            self.child = subprocess.Popen(job.command, cwd=directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                          env={**os.environ, **self.reports.variables()}, start_new_session=True,
                                          preexec_fn=lower_priority if job.lane is Lane.SPARE else None)

    def end(self):
        self.ended_at = self.ended_at or time.monotonic()
        self.send(signal.SIGTERM)

    def send(self, number):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.child.pid, number)

    def poll(self):
        """Returns the result, or None while it runs. Enforces the time limit."""
        pid, status, usage = os.wait4(self.child.pid, os.WNOHANG)
        now = time.monotonic()
        if pid == 0:
            if self.ended_at is None and now > self.deadline:
                self.end()
            elif self.ended_at is not None and now > self.ended_at + KILL_AFTER_S:
                self.send(signal.SIGKILL)
            return None
        code = self.child.returncode = os.waitstatus_to_exitcode(status)
        error = "" if code in (0, EXIT_SKIPPED) else f"exit status {code}"
        output, reports = self.job.log.read_text(errors="replace"), self.reports.take()
        with open(self.job.log, "a") as log:
            log.writelines(reports)
        return Result(self.job, output, TIMED_OUT if self.ended_at else error, now - self.began,
                      usage.ru_utime + usage.ru_stime, reports)


class Pool:
    """Runs n_timed timed jobs at a time, and a spare one for each processor. Calls on_result(result) for each."""

    def __init__(self, directory, n_timed, on_result):
        self.directory, self.on_result = directory, on_result
        self.widths = {Lane.TIMED: n_timed, Lane.SPARE: len(os.sched_getaffinity(0))}
        self.running = []

    def run(self, jobs, start_before=math.inf):
        """Starts jobs in order, until that monotonic time. Each runs until it ends or reaches its own limit."""
        waiting = list(jobs)
        try:
            while waiting or self.running:
                if time.monotonic() >= start_before:
                    waiting.clear()
                for job in list(waiting):
                    if len(self.in_lane(job.lane)) < self.widths[job.lane]:
                        waiting.remove(job)
                        self.running.append(Run(job, self.directory))
                for result in self.collect():
                    self.on_result(result)
        finally:
            self.abandon()

    def abandon(self):
        """Ends the jobs that an interruption has left running. Only a sanitizer's report counts against them."""
        for run in self.running:
            run.end()
        while self.running:
            for result in self.collect():
                if result.reports:
                    self.on_result(dataclasses.replace(result, output="", error=""))

    def in_lane(self, lane):
        return [run for run in self.running if run.job.lane is lane]

    def collect(self):
        time.sleep(0.05)
        if self.in_lane(Lane.TIMED):  # those may leave no processor time, so the limits of the others begin later
            for run in self.in_lane(Lane.SPARE):
                run.deadline = time.monotonic() + run.job.limit_s
        results = []
        for run in list(self.running):
            if result := run.poll():
                self.running.remove(run)
                results.append(result)
        return results
