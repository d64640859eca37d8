"""restarts.py - crashes and reloads the worker of a mount with the option restart."""
import contextlib
import os
import pathlib
import signal
import subprocess

from kvtest import KVFS, wait_until

LIMIT_S = 60


def descendants(pid):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        for child in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            yield int(child)
            yield from descendants(child)


def is_worker(pid):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return b"\0--worker\0" in pathlib.Path(f"/proc/{pid}/cmdline").read_bytes()
    return False


def worker_of(mount):
    """The pid in .kvfs/status may be one of another namespace. The oldest worker is the one that serves."""
    return next(filter(is_worker, descendants(mount.proc.pid)))


def crash(mount, how=signal.SIGKILL):
    """Kills the worker. True once the next one serves; False once the supervisor has given up."""
    before = mount.log().count(" recovered ")
    os.kill(worker_of(mount), how)
    wait_until(lambda: mount.proc.poll() is not None or mount.log().count(" recovered ") > before, LIMIT_S,
               "the mount recovers or ends")
    return mount.proc.poll() is None and mount.status()["restart"]["n_crashes"] > 0


def try_reload(mount, **how):
    return subprocess.run([KVFS, "--reload", mount.path], capture_output=True, text=True, timeout=LIMIT_S,
                          check=False, **how)


def reload(mount):
    done = try_reload(mount)
    assert (done.returncode, done.stderr) == (0, "")
    return True
