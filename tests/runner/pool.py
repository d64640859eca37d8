"""pool.py - one queue of jobs, which run side by side in lanes.

Each job limits how many run in its lane, which bounds the load on the tests with real timeouts. They often wait,
and builds and jobs that only compute use that time at a lower priority."""
import contextlib
import dataclasses
import enum
import math
import os
import pathlib
import signal
import subprocess
import time
import uuid

import connections
import sanitizers

# A tenth of the usual share. With much less, a job could hold a lock of the file system for as long as a timeout.
LOW_NICENESS = 10
GRACE_S = 15  # for a script that is told to end to stop its nodes and mounts; as long again once those are aborted
EXIT_SKIPPED = 77
TIMED_OUT = "timed out"


class Lane(enum.IntEnum):
    BUILD = enum.auto()  # uses all processors. Other jobs wait for it, so no spare one starts meanwhile
    TIMED = enum.auto()
    SPARE = enum.auto()  # its result must not depend on how slowly it runs
    ALONE = enum.auto()  # load could hide its race, so it runs when all other lanes are empty


@dataclasses.dataclass
class Job:
    label: str
    command: list
    log: pathlib.Path
    lane: Lane = Lane.TIMED
    width: int = 1  # while it runs, its lane has at most so many jobs
    limit_s: float = math.inf
    expected_s: float = 0
    repeat: str = ""  # the command for a person
    inputs: str = ""  # a hash of all that its result depends on


@dataclasses.dataclass
class Result:
    job: Job
    output: str
    error: str  # empty if it exited as passed or skipped
    seconds: float
    cpu_seconds: float  # with all processes that it has waited for
    reports: list  # of sanitizers, from any of its processes


def lower_priority():
    """Linux may share the processors among sessions first, so all such jobs stay in the runner's, with one share."""
    os.setpgid(0, 0)
    os.nice(LOW_NICENESS)


class Run:
    def __init__(self, job, directory, is_low):
        self.job, self.began, self.ended_at = job, time.monotonic(), None
        self.deadline = self.began + job.limit_s
        self.reports, self.mark = sanitizers.Reports(), uuid.uuid4().hex
        self.last_resorts = [self.abort_mounts, self.kill]
        variables = {**os.environ, **self.reports.variables(), connections.MARK: self.mark}
        job.log.parent.mkdir(parents=True, exist_ok=True)
        with open(job.log, "wb") as log:
            self.child = subprocess.Popen(job.command, cwd=directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                          env=variables, start_new_session=not is_low,
                                          preexec_fn=lower_priority if is_low else None)

    def end(self):
        self.ended_at = self.ended_at or time.monotonic()
        self.send(signal.SIGTERM)

    def abort_mounts(self):
        connections.abort(self.child.pid, self.mark)

    def kill(self):
        self.abort_mounts()
        self.send(signal.SIGKILL)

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
            elif self.ended_at is not None and self.last_resorts and now > self.ended_at + GRACE_S:
                self.ended_at = now
                self.last_resorts.pop(0)()
            return None
        if self.ended_at is not None:
            self.abort_mounts()  # its other processes may still wait for them
        code = self.child.returncode = os.waitstatus_to_exitcode(status)
        error = "" if code in (0, EXIT_SKIPPED) else f"exit status {code}"
        output, reports = self.job.log.read_text(errors="replace"), self.reports.take()
        with open(self.job.log, "a") as log:
            log.writelines(reports)
        return Result(self.job, output, TIMED_OUT if self.ended_at else error, now - self.began,
                      usage.ru_utime + usage.ru_stime, reports)


class Pool:
    """Calls on_result(result) for each job. That may add more jobs."""

    def __init__(self, directory, on_result):
        self.directory, self.on_result = directory, on_result
        self.waiting, self.running = [], []

    def add(self, *jobs):
        """A lane starts wide and then narrows, so it seldom drains. Of equal widths, the longest job starts first."""
        self.waiting += jobs
        self.waiting.sort(key=lambda job: (job.lane, -job.width, -job.expected_s))

    def run(self, start_before=math.inf):
        """Starts jobs until that monotonic time. Each runs until it ends or reaches its own limit."""
        try:
            while self.waiting or self.running:
                if time.monotonic() >= start_before:
                    self.waiting.clear()
                self.start_jobs()
                for result in self.collect():
                    self.on_result(result)
        finally:
            self.abandon()

    def start_jobs(self):
        """No job overtakes another of its lane, or a narrow one might never start."""
        full_lanes = set()
        for job in list(self.waiting):
            if job.lane not in full_lanes and self.has_room_for(job):
                self.waiting.remove(job)
                self.running.append(Run(job, self.directory, self.has_low_priority(job)))
            else:
                full_lanes.add(job.lane)

    def has_low_priority(self, job):
        """A build yields only if there are timed jobs, since no more arrive before it ends."""
        lanes = {other.lane for other in (*self.waiting, *(run.job for run in self.running))}
        return job.lane is Lane.SPARE or (job.lane is Lane.BUILD and Lane.TIMED in lanes)

    def has_room_for(self, job):
        jobs = [job, *(run.job for run in self.running)]
        lanes = {other.lane for other in jobs}
        if (Lane.ALONE in lanes and len(lanes) > 1) or (job.lane is Lane.SPARE and Lane.BUILD in lanes):
            return False
        widths = [other.width for other in jobs if other.lane is job.lane]
        return len(widths) <= min(widths)

    def abandon(self):
        """Ends the jobs that an interruption has left running. Only a sanitizer's report counts against them."""
        for run in self.running:
            run.end()
        while self.running:
            for result in self.collect():
                if result.reports:
                    self.on_result(dataclasses.replace(result, output="", error=""))

    def collect(self):
        time.sleep(0.05)
        spare = [run for run in self.running if run.job.lane is Lane.SPARE]
        if len(spare) < len(self.running):  # the others may leave no processor time, so these limits begin later
            for run in spare:
                run.deadline = time.monotonic() + run.job.limit_s
        results = []
        for run in list(self.running):
            if result := run.poll():
                self.running.remove(run)
                results.append(result)
        return results
