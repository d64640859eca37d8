"""worker.py - runs an application in a process of its own, so that its locks, mappings and crashes are its own."""
import contextlib
import faulthandler
import json
import multiprocessing
import os
import signal
import time
import traceback

from application import Server, run

FORK = multiprocessing.get_context("fork")
PAUSE_AFTER_ERROR_S = 0.5
PAUSED_POLL_S = 0.1


class Worker:
    """The child appends what happens to a local file, which stays readable if the child hangs or dies."""

    def __init__(self, application, directory):
        self.application, self.process = application, None
        self.restarts_after_errors = FORK.RawValue("b")
        self.log_path, self.report_path = (directory / f"{application.name}.{end}" for end in ("out", "report"))
        self.report_path.touch()
        self.pausing, self.paused, self.stopping = (FORK.RawValue("b") for _ in range(3))
        self.n_begun = FORK.RawValue("i")  # records
        self.server_pid, self.next_reload = FORK.RawValue("i"), 0

    def reported(self, kind):
        """Returns the child's reports of one kind: "done", "error", "wrong" (a wrong result) or "stored"."""
        lines = self.report_path.read_text().split("\n")[:-1]
        return [value for found, value in map(json.loads, lines) if found == kind]

    def n_attempts(self):
        return len(self.reported("done")) + len(self.reported("error"))

    def is_running(self):
        return self.process.is_alive()

    def start_writing(self, template):
        """It pauses once it has started."""
        def install_and_write():
            run("cp", "-a", "--sparse=always", template, self.application.directory)
            self._write()

        self.pausing.value = True
        self._fork(install_and_write, "error")

    def revive(self):
        """A failed read of a mapped page kills the process with SIGBUS."""
        if not self.is_running():
            self._report("error", f"it ended with {self.process.exitcode}")
            self.resume_writing()

    def resume_writing(self):
        self._fork(self._write, "error")

    def start_checking(self):
        self._fork(self._check, "wrong")

    def reload(self):
        """Sends the application a signal that it handles."""
        if not self.is_running() or time.monotonic() < self.next_reload:
            return
        self.next_reload = time.monotonic() + self.application.reload_interval_s
        os.kill(self.server_pid.value or self.process.pid, self.application.reload_signal)

    def kill(self):
        if self.process and self.is_running():
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)

    def _fork(self, work, kind_of_failure):
        def child():
            os.setsid()
            faulthandler.disable()  # SIGBUS is expected after the loss of a lock
            with open(self.log_path, "a") as log:
                os.dup2(log.fileno(), 1)
                os.dup2(log.fileno(), 2)
            try:
                work()
            except Exception as error:
                self._report(kind_of_failure, f"{error!r}\n{traceback.format_exc()}")

        self.process = FORK.Process(target=child)
        self.process.start()

    def _report(self, kind, value):
        with open(self.report_path, "a") as reports:
            reports.write(json.dumps([kind, value]) + "\n")

    def _write(self):
        self.application.start()
        if isinstance(self.application, Server):
            self.server_pid.value = self.application.process.pid
        signal.signal(signal.SIGHUP, lambda *_: None)
        signal.siginterrupt(signal.SIGHUP, False)  # SA_RESTART
        while not self.stopping.value:
            self.paused.value = self.pausing.value
            if not self.paused.value:
                self.n_begun.value += 1
                self._attempt(self.n_begun.value - 1)
            time.sleep(PAUSED_POLL_S if self.paused.value else self.application.pause_s)
        self.application.stop()

    def _attempt(self, n):
        try:
            self.application.write(n)
        except AssertionError as wrong_result:
            self._report("wrong", f"record {n}: {wrong_result}")
        except Exception as error:
            self._report("error", f"record {n} at {time.strftime('%T', time.gmtime())}: {error!r}")
            time.sleep(PAUSE_AFTER_ERROR_S)
            if self.restarts_after_errors.value:
                self._restart()
        else:
            self._report("done", n)

    def _restart(self):
        """As a service manager would, until it starts."""
        while not self.stopping.value:
            with contextlib.suppress(Exception):  # its error has been reported
                self.application.stop()
            try:
                return self.application.start()
            except Exception as error:
                self._report("error", f"restart: {error!r}")
                time.sleep(PAUSE_AFTER_ERROR_S)

    def _check(self):
        self.application.start()
        self._report("stored", list(self.application.read_back()))
        self.application.stop()
