"""pool.py - runs tests side by side. Most of them often wait, so more are started while a processor is idle."""
import contextlib
import dataclasses
import math
import os
import pathlib
import signal
import subprocess
import time

import sanitizers

SAMPLE_S = 1
IDLE_CORES_MIN = 0.4  # for one more test
KILL_AFTER_S = 30  # a script that is told to end first stops its nodes and mounts
EXIT_SKIPPED = 77
TIMED_OUT = "timed out"


@dataclasses.dataclass
class Job:
    label: str
    command: list
    repeat: str  # the command for a person
    log: pathlib.Path
    priority: int
    limit_s: float


@dataclasses.dataclass
class Result:
    job: Job
    output: str
    error: str  # empty if it exited as passed or skipped
    seconds: float
    cpu_seconds: float  # with all processes that it has waited for
    reports: list  # of sanitizers, from any of its processes


class Run:
    def __init__(self, job, directory):
        self.job, self.began, self.ended_at = job, time.monotonic(), None
        self.reports = sanitizers.Reports()
        job.log.parent.mkdir(parents=True, exist_ok=True)
        with open(job.log, "wb") as log:
            self.child = subprocess.Popen(job.command, cwd=directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                          env={**os.environ, **self.reports.variables()}, start_new_session=True)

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
            if self.ended_at is None and now > self.began + self.job.limit_s:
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


def idle_seconds():
    """Returns the idle time, so far, of the processors that this process may use."""
    ours = {f"cpu{n}" for n in os.sched_getaffinity(0)}
    rows = map(str.split, pathlib.Path("/proc/stat").read_text().splitlines())
    return sum(int(row[4]) for row in rows if row[0] in ours) / os.sysconf("SC_CLK_TCK")


class Pool:
    """Runs `least` jobs at a time, and up to `most`, in order. on_result(result) is called for each that ends."""

    def __init__(self, directory, least, most, on_result):
        self.directory, self.least, self.most, self.on_result = directory, least, most, on_result
        self.running = []
        self.begin_sample()

    def run(self, jobs, start_before=math.inf):
        """Starts jobs until that monotonic time. Each runs until it ends or reaches its own limit."""
        waiting = list(jobs)
        try:
            while waiting or self.running:
                if time.monotonic() >= start_before:
                    waiting.clear()
                while waiting and self.has_room():
                    self.running.append(Run(waiting.pop(0), self.directory))
                    self.begin_sample()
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

    def begin_sample(self):
        self.sample = time.monotonic(), idle_seconds()

    def has_room(self):
        if len(self.running) < self.least:
            return True
        began, idle_before = self.sample
        if (seconds := time.monotonic() - began) < SAMPLE_S:
            return False
        self.begin_sample()
        return len(self.running) < self.most and (self.sample[1] - idle_before) / seconds >= IDLE_CORES_MIN

    def collect(self):
        time.sleep(0.05)
        results = []
        for run in list(self.running):
            if result := run.poll():
                self.running.remove(run)
                results.append(result)
        return results
