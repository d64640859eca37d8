"""hangs.py - makes a search fail if it stands still, and reports what everybody is waiting for."""
import contextlib
import faulthandler
import pathlib
import signal
import subprocess
import threading
import time

from kvtest import tell_of_hang

STILL_LIMIT_S = 80  # a call gives up after 30 s, and a join of threads after 100 s
PART_LIMIT_S = 65  # for each part of the report, which may hang as well; gdb has 60 s


class Hang(Exception):
    pass


def show(title, text):
    print(f"# {title}:", *text.splitlines(), sep="\n#   ", flush=True)


def show_own_threads():
    faulthandler.dump_traceback(file=1)
    for task in pathlib.Path("/proc/self/task").iterdir():
        with contextlib.suppress(OSError):
            show(f"thread {task.name} in the kernel", (task / "stack").read_text())


def show_status(mount):
    show(f"the log of {mount.path.name}", mount.log()[-3000:])
    show(f"the status of {mount.path.name}", (mount.path / ".kvfs/status").read_text())


def within_limit(function, *args):
    thread = threading.Thread(target=function, args=args, daemon=True)
    thread.start()
    thread.join(PART_LIMIT_S)


def report(log, mounts):
    show("the last steps", "\n".join(log))
    show_own_threads()
    subprocess._USE_VFORK = False  # a child that closes our descriptors on a stuck mount would stop all threads
    for mount in mounts:
        within_limit(show_status, mount)
        within_limit(tell_of_hang, mount.proc)


@contextlib.contextmanager
def watching(search):
    """Ends the block with Hang if no step begins for too long. For the main thread, on which SIGTERM must raise."""
    ended, hung = threading.Event(), threading.Event()

    def watch():
        seen, since = None, time.monotonic()
        while time.monotonic() < since + STILL_LIMIT_S:
            if ended.wait(1):
                return
            if (progress := search.progress()) != seen:
                seen, since = progress, time.monotonic()
        hung.set()
        mounts = [mount for mount in (*search.rig.mounts.values(), search.rig.observing_mount) if mount.proc]
        report(search.latest.log if search.latest else [], mounts)
        processes = [mount.proc for mount in mounts if mount.proc]
        if not ended.is_set():
            signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)
        for process in processes:  # only that is sure to end a call
            process.kill()

    watcher = threading.Thread(target=watch, daemon=True)
    watcher.start()
    try:
        yield
    finally:
        ended.set()
        watcher.join()
        if hung.is_set():
            raise Hang(f"no step has begun for {STILL_LIMIT_S} s; the stacks are above")
