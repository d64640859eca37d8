"""application.py - what the suite needs to know about an application.

An application stores numbered records. To add one, subclass Application or Server, define write() and read_back(),
and list it in test_applications.py. Its methods run in a process of its own; see worker.py."""
import contextlib
import random
import signal
import subprocess

from kvtest import wait_until

SERVER_LIMIT_S = 120


def record(n):
    """Returns the text of record n: one line of 2 KB that starts with the number."""
    return f"{n}:{random.Random(n).randbytes(1000).hex()}"


def run(*command, accept=(0,), **how):
    """Returns the command's output. Raises if its exit status is not in accept."""
    done = subprocess.run(command, capture_output=True, errors="replace", check=False, **how)
    if done.returncode not in accept:
        raise RuntimeError(f"{command[0]} exited with {done.returncode}: {done.stdout[-500:]}{done.stderr[-500:]}")
    return done.stdout


class Application:
    name = None
    needs = ()  # programs, and Python modules as "python3-MODULE"
    pause_s = 0.2  # between records
    idles = False  # it writes before and after the event, but not during it
    survives_errors = False  # after errors it continues without a restart
    syncs = True  # before it reports a record as done
    lock_file = None  # a file in its directory that it locks
    reload_signal = signal.SIGHUP
    reload_interval_s = 0  # at least
    discards = ()  # the reasons in contract.py for which it can lose a record without seeing an error

    def __init__(self, directory, scratch):
        """directory: on the mount. scratch: on a local disk, for sockets and configuration."""
        self.directory, self.scratch = directory, scratch

    @classmethod
    def prepare(cls, template):
        """Fills a local directory, of which each scenario gets a copy."""

    def start(self):
        """Opens the data. It is called again on a new mount, before read_back()."""

    def write(self, n):
        """Stores record n. Returning means that the application has reported it as done."""
        raise NotImplementedError

    def read_back(self):
        """Runs the application's own integrity check, which raises if it fails. Returns the stored records."""
        raise NotImplementedError

    def path_of(self, n):
        """Returns the file that holds record n. Only needed with `discards`."""
        return self.directory / str(n)

    def stop(self):
        pass


class Server(Application):
    """A daemon and its client. It is stopped as if it had crashed: a clean shutdown could rewrite what was lost."""

    user = ()  # options of setpriv
    crash_signal = signal.SIGKILL
    process = client = None

    def command(self):
        raise NotImplementedError

    def connect(self):
        """Returns a client, or raises while the server is not ready."""
        raise NotImplementedError

    def start(self):
        def connected():
            assert self.process.poll() is None, f"{self.name} exited with {self.process.returncode} while starting"
            with contextlib.suppress(Exception):
                return self.connect()

        self.process = subprocess.Popen(["setpriv", *self.user, "--pdeathsig=KILL", *self.command()], cwd=self.scratch)
        self.client = wait_until(connected, SERVER_LIMIT_S, f"{self.name} accepts connections", interval_s=0.2)

    def stop(self):
        self.process.send_signal(self.crash_signal)
        self.process.wait()
