"""A mount that is killed or crashes ends, and so do its callers, even while it waits in the kernel to revoke a name.

A core dump waits for all threads, whatever the limit on its size."""
import contextlib
import ctypes
import os
import pathlib
import re
import resource
import signal
import subprocess

import pytest

import platforms
from kvtest import Mount, is_frozen, is_mounted, wait_feed, wait_until

pytestmark = pytest.mark.root
LIMIT_S = 30


def threads(pid):
    return pathlib.Path(f"/proc/{pid}/task").iterdir()


def thread_in(pid, function):
    """Returns the id of a thread that waits in this function of the kernel, or None."""
    for task in threads(pid):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            if function in (task / "stack").read_text():
                return int(task.name)
    return None


def children(pid):
    return [int(child) for child in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


@pytest.fixture
def stuck(cluster, make_mount):
    """Yields a mount that revokes a name in a directory whose lock a waiting call holds, and that call."""
    for key in "d/name/", "d/file":
        assert cluster.http("PUT", f"/kv/{key}", b"").status == 201
    resource.setrlimit(resource.RLIMIT_CORE, (0, resource.getrlimit(resource.RLIMIT_CORE)[1]))
    mount = make_mount("timeout=60")
    wait_feed(mount.path, cluster.n)
    for name in "name", "file":
        os.stat(mount.path / "d" / name)
    mount.sigstop()
    wait_until(lambda: is_frozen(mount.proc.pid), LIMIT_S, "all threads of the mount are stopped")
    assert cluster.http("DELETE", "/kv/d/name/").status == 204
    for node in range(2, cluster.n + 1):
        cluster.sigstop(node)
    with subprocess.Popen(["unlink", mount.path / "d/file"], stderr=subprocess.DEVNULL) as call:
        try:
            wait_until(lambda: thread_in(call.pid, "request_wait_answer"), LIMIT_S, "unlink waits")
            mount.sigcont()
            wait_until(lambda: thread_in(mount.proc.pid, "fuse_reverse_inval_entry"), LIMIT_S, "the mount waits")
            yield mount, call
        finally:
            subprocess.run(["umount", "--force", mount.path], stderr=subprocess.DEVNULL, check=False)


def check_end(mount, call, number):
    """pid 1 ignores its own signals, so in a container only the failure is certain."""
    if platforms.NAME == "user" and not os.path.ismount("/sys/fs/fuse/connections"):
        number = signal.SIGKILL  # it cannot have a watchdog
    code = mount.wait_ended(LIMIT_S)
    assert code == -number or (platforms.NAME == "container" and code != 0)
    assert (call.wait(LIMIT_S), is_mounted(mount.path)) == (1, True)


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGABRT])
def test_it_ends_by_the_signal_so_that_a_core_is_kept(stuck, number):
    stuck[0].proc.send_signal(number)
    check_end(*stuck, number)


@pytest.mark.skipif(bool(os.environ.get("KVFS_TEST_SANITIZED")), reason="the sanitizer would report the fault")
@pytest.mark.skipif(platforms.NAME == "container", reason="its threads have no names there")
def test_so_it_does_after_a_fault_on_a_thread_that_takes_no_other_signals(stuck):
    pid = stuck[0].proc.pid
    io_thread = next(int(task.name) for task in threads(pid) if (task / "comm").read_text() == "kvfs-io-0\n")
    assert ctypes.CDLL(None).tgkill(pid, io_thread, signal.SIGSEGV) == 0
    check_end(*stuck, signal.SIGSEGV)
    assert " error crashed signal=SEGV " in stuck[0].log()


def test_without_its_watchdog_it_ends_without_a_core(stuck):
    mount = stuck[0]
    for child in children(mount.proc.pid):
        os.kill(child, signal.SIGKILL)
        wait_until(lambda: ") Z " in pathlib.Path(f"/proc/{child}/stat").read_text(), LIMIT_S,
                   "the watchdog has ended")
    mount.proc.send_signal(signal.SIGABRT)
    check_end(*stuck, signal.SIGKILL)
    assert " error crashed signal=ABRT " in mount.log()


OVERFLOW = """
#include <signal.h>
static int descend(volatile char *above) { volatile char frame[256] = {*above}; return descend(frame) + frame[1]; }
static void overflow(int number) { descend((volatile char *)&number); }
__attribute__((constructor)) static void install(void) { signal(SIGFPE, overflow); }
"""


@pytest.mark.skipif(bool(os.environ.get("KVFS_TEST_SANITIZED")), reason="the sanitizer would report the fault")
@pytest.mark.skipif(platforms.NAME != "host", reason="it needs the names of threads, and preloads a library")
@pytest.mark.parametrize("name", ["kvfs", "kvfs-io-0", "notify"])
def test_a_stack_overflow_is_logged_on_any_thread(cluster, stack, name):
    """The notifier has a descriptor table of its own, without stderr."""
    library = cluster.dir / "overflow.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", library], input=OVERFLOW.encode(), check=True)
    resource.setrlimit(resource.RLIMIT_CORE, (0, resource.getrlimit(resource.RLIMIT_CORE)[1]))
    preloading = ["env", f"LD_PRELOAD={library}"]
    mount = stack.enter_context(Mount(cluster.config_path, cluster.dir / "mnt", prefix=preloading))
    wait_feed(mount.path, cluster.n)
    thread = next(int(task.name) for task in threads(mount.proc.pid) if (task / "comm").read_text() == f"{name}\n")
    assert ctypes.CDLL(None).tgkill(mount.proc.pid, thread, signal.SIGFPE) == 0
    assert mount.wait_ended(LIMIT_S) == -signal.SIGSEGV
    assert re.search(" error crashed signal=SEGV address=0x[0-9a-f]{8,} instruction=0x", mount.log())
