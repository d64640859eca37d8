"""pool.py - runs tests side by side. Most of them often wait, so more are started while a processor is idle."""
import contextlib
import dataclasses
import os
import pathlib
import signal
import subprocess
import time

SAMPLE_S = 1
IDLE_CORES_MIN = 0.4  # for one more test
KILL_AFTER_S = 30  # a script that is told to end first stops its nodes and mounts
EXIT_SKIPPED = 77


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
    stopped_at: int = None  # if the pool's time ended before the job: the length of its output until then


class Run:
    def __init__(self, job, directory):
        self.job, self.began, self.ended_at = job, time.monotonic(), None
        self.stopped_at = None
        job.log.parent.mkdir(parents=True, exist_ok=True)
        with open(job.log, "wb") as log:
            self.child = subprocess.Popen(job.command, cwd=directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                          start_new_session=True)

    def end(self):
        self.ended_at = self.ended_at or time.monotonic()
        self.send(signal.SIGTERM)

    def stop_early(self):
        """Ends it without blaming it."""
        if self.ended_at is None:
            self.stopped_at = len(self.job.log.read_text(errors="replace"))
            self.end()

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
        error = "timed out" if self.ended_at else "" if code in (0, EXIT_SKIPPED) else f"exit status {code}"
        return Result(self.job, self.job.log.read_text(errors="replace"), error, now - self.began,
                      usage.ru_utime + usage.ru_stime, self.stopped_at)


def idle_seconds():
    """Returns the idle time, so far, of the processors that this process may use."""
    ours = {f"cpu{n}" for n in os.sched_getaffinity(0)}
    rows = map(str.split, pathlib.Path("/proc/stat").read_text().splitlines())
    return sum(int(row[4]) for row in rows if row[0] in ours) / os.sysconf("SC_CLK_TCK")


class Pool(contextlib.AbstractContextManager):
    """Runs `least` jobs at a time, and up to `most`, in order. Leaving the `with` block ends those that run."""

    def __init__(self, directory, jobs, least, most):
        self.directory, self.least, self.most, self.running = directory, least, most, []
        self.waiting = list(jobs)
        self.begin_sample()

    def __exit__(self, *_):
        for run in self.running:
            run.end()
        while self.running:
            self.collect()

    def is_done(self):
        return not self.waiting and not self.running

    def stop_early(self):
        """Ends the running jobs, whose results step() still returns. Returns the jobs that have not started."""
        for run in self.running:
            run.stop_early()
        left_out, self.waiting = self.waiting, []
        return left_out

    def step(self):
        """Starts what there is room for, waits a moment, and returns the results of the jobs that have ended."""
        while self.waiting and self.has_room():
            self.running.append(Run(self.waiting.pop(0), self.directory))
            self.begin_sample()
        return self.collect()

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
