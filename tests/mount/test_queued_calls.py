"""Calls beyond max_threads wait through an outage, and meanwhile the mount can be inspected and stopped."""
import errno
import fcntl
import os
import signal

import pytest

from failures.outages import await_calls, opened, outage, proceed, program
from failures.restarts import reload, try_reload, worker_of
from kvtest import not_on, soon

LIMIT_S = 60
N_THREADS = 2
OPTIONS = ("timeout=1", f"max_threads={N_THREADS}")
PAST_THE_TIMEOUT_MS = 2000
NO_QUORUM = "not enough nodes for a quorum"


def blockers_of(stack, mount):
    """They have their own directory, since the revocation of a cached name would hold up their lookups."""
    (mount.path / "empty").mkdir()
    return [program(stack, mount, "os.chdir('empty')", f"try: os.stat('missing{i}')\nexcept FileNotFoundError: pass")
            for i in range(N_THREADS)]


def occupy_all_threads(mount, blockers):
    soon(lambda: mount.status()["feed_live"], False)
    proceed(*blockers)
    await_calls(mount, N_THREADS, 700)


def exit_codes(programs):
    return {p.wait(LIMIT_S) for p in programs}


def test_queued_calls_outlast_the_timeout_and_a_reload(cluster, make_mount, stack):
    m = make_mount("hard", "restart", *OPTIONS)
    blockers = blockers_of(stack, m)
    writers = [program(stack, m, f"f = open('f{i}', 'wb', 0); os.fsync(f)",
                       f"f.write(b'{i}23' * 500000); f.close()") for i in range(4)]
    with outage(cluster):
        occupy_all_threads(m, blockers)
        proceed(*writers)
        await_calls(m, N_THREADS + len(writers), PAST_THE_TIMEOUT_MS)
        assert NO_QUORUM in try_reload(m).stderr
    assert exit_codes(blockers + writers) == {0}
    soon(lambda: NO_QUORUM in try_reload(m).stderr, False)  # the mount's next ping ends that refusal
    assert m.status()["restart"]["n_reloads"] == 1
    assert all(cluster.http("GET", f"/kv/f{i}").body == b"%d23" % i * 500000 for i in range(4))


def test_the_option_memory_limits_the_threads_after_a_reload_too(cluster, make_mount, stack):
    m = make_mount("hard", "timeout=1", "restart", "memory=96M")
    reload(m)
    p = program(stack, m, "from concurrent.futures import ThreadPoolExecutor",
                "assert not any(ThreadPoolExecutor(200).map(os.path.exists, map(str, range(200))))")
    with outage(cluster):
        soon(lambda: m.status()["feed_live"], False)
        proceed(p)
        soon(lambda: m.status()["n_calls"] > 200, True)
        assert len(os.listdir(f"/proc/{worker_of(m)}/task")) < 100
    assert p.wait(LIMIT_S) == 0


def test_only_a_fatal_signal_ends_a_queued_write_and_the_old_contents_stay(cluster, make_mount, stack):
    not_on("container", "the mount cannot see its callers' signals")
    m = make_mount("hard", *OPTIONS)
    (m.path / "f").write_text("old")
    blockers = blockers_of(stack, m)
    p = program(stack, m, "signal.signal(signal.SIGTERM, lambda *_: os._exit(3))\n"
                "f = open('f', 'wb', 0); f.write(b'half')", "f.write(bytes(100000))")
    with outage(cluster):
        occupy_all_threads(m, blockers)
        proceed(p)
        await_calls(m, N_THREADS + 1, 100)
        p.terminate()
        await_calls(m, N_THREADS + 1, PAST_THE_TIMEOUT_MS)
        p.kill()
        assert p.wait(LIMIT_S) == -signal.SIGKILL
    assert exit_codes(blockers) == {0}
    soon(lambda: m.status()["files"]["n_discards"], 1)
    assert (m.path / "f").read_text() == "old"


def test_a_killed_program_whose_close_is_queued_releases_its_lock(cluster, make_mount, stack):
    m = make_mount("hard", *OPTIONS)
    (m.path / "f").touch()
    blockers = blockers_of(stack, m)
    p = program(stack, m, "f = open('f', 'r+b', 0); fcntl.lockf(f, fcntl.LOCK_EX)\n"
                "if os.fork() == 0: os.read(0, 1); os._exit(0)  # keeps the file open", "")
    with outage(cluster):
        occupy_all_threads(m, blockers)
        p.kill()
        await_calls(m, N_THREADS + 1, 100)
    assert p.wait(LIMIT_S) == -signal.SIGKILL
    fcntl.lockf(opened(stack, m.path / "f"), fcntl.LOCK_EX)


def test_queued_calls_fail_at_the_limit_of_hard(cluster, make_mount, stack):
    """If each had to wait for a thread first, the last would fail after 150 seconds."""
    m = make_mount("hard=3", *OPTIONS)
    p = program(stack, m, "from concurrent.futures import ThreadPoolExecutor; pool = ThreadPoolExecutor(100)",
                "calls = [pool.submit(os.stat, str(i)) for i in range(100)]\n"
                f"assert all(call.exception().errno == {errno.EHOSTDOWN} for call in calls)")
    with outage(cluster):
        soon(lambda: m.status()["feed_live"], False)
        proceed(p)
        assert p.wait(LIMIT_S) == 0


@pytest.mark.parametrize("permissions", ["no_permissions", "default_permissions"])
def test_a_mount_without_a_free_thread_shows_its_directories_and_stops(cluster, make_mount, stack, permissions):
    if permissions != "rw":
        not_on("container", "the mount cannot tell that its owner is calling")
    m = make_mount("hard", permissions, *OPTIONS)
    assert cluster.http("PUT", "/kv/d/f", b"").status == 201
    directory = os.open(m.path / "d", os.O_PATH)
    stack.callback(os.close, directory)
    number = os.fstat(directory).st_ino
    blockers = blockers_of(stack, m)
    queued = program(stack, m, "os.chdir('d')", "os.listxattr('.')")
    tried = program(stack, m, "os.chdir('d')", "os.getxattr('.', 'user.kvfs.version')")
    with outage(cluster):
        occupy_all_threads(m, blockers)
        proceed(queued, tried)
        await_calls(m, N_THREADS + 2, PAST_THE_TIMEOUT_MS)
        assert os.fstat(directory).st_ino == number and os.statvfs(m.path).f_namemax == 255
        assert m.stop(LIMIT_S) == 0
        assert exit_codes([queued, tried]) == {1}
