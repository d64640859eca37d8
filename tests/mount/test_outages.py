"""The failure policy: what a mount keeps, waits for and reports while the cluster cannot take a write."""
import contextlib
import errno
import fcntl
import mmap
import os
import signal
import subprocess
import time

import pytest

import platforms
from clusters.keys import get
from features.writebehind import hold
from kvtest import KVFS, Mount, not_on, soon, wait_until
from failures.outages import await_calls, error_of, opened, outage, proceed, program
from failures.tripwire import Tripwire
from features.quotas import set_quota

LIMIT_S = 60
TIMEOUT = "timeout=1"
LEASE = "lock_lease=3"
PAST_THE_LEASE_MS = 3500
PAGE = mmap.PAGESIZE


def await_overdue_lease(locked):
    soon(lambda: error_of(os.pwrite, locked.fileno(), b"\0", PAGE), errno.EHOSTDOWN)


def test_hard_calls_wait_past_the_lease_and_take_effect_once(cluster, make_mount, stack):
    m = make_mount("hard", TIMEOUT, LEASE)
    calls = {"mkdir": "os.mkdir('new')",
             "create": "open('new', 'x').close()",
             "rename": "os.rename('f', 'new')",
             "link": "os.link('f', 'new')",
             "list": "assert os.listdir('.') == ['f']",
             "append": "f.write(b'+'); f.close()",
             "lock": "fcntl.flock(f, fcntl.LOCK_EX | fcntl.LOCK_NB)"}
    for name in [*calls, "guarded"]:
        (m.path / name).mkdir()
        (m.path / name / "f").write_text("old")
    programs = [program(stack, m, f"os.chdir('{name}'); f = open('f', 'ab', 0)", call) for name, call in calls.items()]
    programs.append(program(stack, m, "f = open('guarded/f', 'r+b', 0); fcntl.flock(f, fcntl.LOCK_EX)",
                            "f.write(b'new'); fcntl.flock(f, fcntl.LOCK_UN)"))
    with outage(cluster):
        soon(lambda: m.status()["feed_live"], False)
        proceed(*programs)
        await_calls(m, len(programs), PAST_THE_LEASE_MS)
    assert [p.wait(LIMIT_S) for p in programs] == [0] * len(programs)
    assert [get(cluster, key) for key in ("append/f", "guarded/f", "rename/new")] == [b"old+", b"new", b"old"]


def test_a_hard_call_fails_at_its_limit(cluster, make_mount):
    m = make_mount("hard=2", TIMEOUT)
    with outage(cluster):
        assert error_of(os.stat, m.path / "f") == errno.EHOSTDOWN


def test_a_new_file_does_not_open_in_an_outage_without_what_others_have_appended(cluster, make_mount, stack):
    m = make_mount(TIMEOUT, "writeback=600")
    f = stack.enter_context(open(m.path / "f", "ab", buffering=0))
    f.write(b"ours")
    assert cluster.http("POST", "/kv/f?append", b"theirs ").status == 201
    with outage(cluster):
        assert error_of(open, f"/proc/self/fd/{f.fileno()}") == errno.EHOSTDOWN
    assert (m.path / "f").read_bytes() == b"theirs ours"


def test_only_a_fatal_signal_ends_a_hard_unlock_and_the_lock_outlives_it(cluster, make_mount, stack):
    not_on("container", "the mount cannot see its callers' signals")
    m, n = make_mount("hard", TIMEOUT), make_mount()
    p = program(stack, m, "signal.signal(signal.SIGTERM, lambda *_: os._exit(3))\n"
                "f = open('f', 'wb', 0); fcntl.lockf(f, fcntl.LOCK_EX)",
                "f.write(b'kept'); fcntl.lockf(f, fcntl.LOCK_UN)")
    with outage(cluster):
        proceed(p)
        await_calls(m, 1, 100)
        p.terminate()
        await_calls(m, 1, 2000)
        p.kill()
        assert p.wait(LIMIT_S) == -signal.SIGKILL
    f = opened(stack, n.path / "f")
    fcntl.lockf(f, fcntl.LOCK_EX)
    assert f.read() == b"kept"


def test_handled_signals_interrupt_nothing_on_a_healthy_cluster(mount, stack):
    p = program(stack, mount, "got = []; signal.signal(signal.SIGHUP, lambda *_: got.append(1))",
                "while len(got) < 100: os.mkdir('d'); os.rename('d', 'e'); os.rmdir('e')\nos._exit(0)")
    proceed(p)
    wait_until(lambda: p.send_signal(signal.SIGHUP) or p.poll() is not None, LIMIT_S, "it ends", interval_s=0.005)
    assert p.returncode == 0


def test_mapped_pages_survive_an_overdue_lease_and_a_failed_unlock(cluster, make_mount, stack):
    m = make_mount(TIMEOUT, LEASE)
    (m.path / "f").write_bytes(bytes(2 * PAGE))
    f = opened(stack, m.path / "f")
    fcntl.flock(f, fcntl.LOCK_EX)
    memory = stack.enter_context(mmap.mmap(f.fileno(), PAGE))
    memory[:4] = b"kept"
    with outage(cluster):
        await_overdue_lease(f)
        assert error_of(memory.flush) == errno.EHOSTDOWN
        assert error_of(fcntl.flock, f, fcntl.LOCK_UN) == errno.EHOSTDOWN
    soon(lambda: get(cluster, "f")[:4], b"kept")
    os.fstat(f.fileno())  # drops pages that the mount has refused
    assert memory[:4] == b"kept"


def test_a_lock_that_is_closed_in_an_outage_stays_until_its_data_is_stored(cluster, make_mount, stack):
    m, n = make_mount(TIMEOUT), make_mount()
    p = program(stack, m, "lock = open('lock', 'w'); fcntl.flock(lock, fcntl.LOCK_EX); out = open('out', 'wb', 0)",
                "out.write(b'kept'); os._exit(0)")
    with outage(cluster):
        proceed(p)
        assert p.wait(LIMIT_S) == 0
        soon(lambda: [call for call in m.status()["calls"] if call["call"] == "release"], [])
    fcntl.flock(opened(stack, n.path / "lock"), fcntl.LOCK_EX)
    assert (n.path / "out").read_bytes() == b"kept"


def test_a_lock_that_meets_an_outage_after_its_grant_fails_within_one_timeout(cluster, make_mount, stack):
    timeout_s = 4
    wire = stack.enter_context(contextlib.closing(Tripwire(cluster)))
    m = stack.enter_context(Mount(wire.config_path, cluster.dir / "wired", [f"timeout={timeout_s}"]))
    n = make_mount()
    (n.path / "guarded").write_bytes(b"x")
    rival = opened(stack, n.path / "guarded")
    fcntl.flock(rival, fcntl.LOCK_SH)  # so the other mount must tell the nodes of its release
    p = program(stack, m, "lock = open('guarded')",
                "try: fcntl.flock(lock, fcntl.LOCK_SH)\nexcept OSError as e: print(e.errno, flush=True)\ninput()")
    read_of_any_version = b"guarded" + bytes(16)  # the lock's table has the name too
    with wire.holding(read_of_any_version, reads_too=True) as revalidating:
        proceed(p)
        assert revalidating.wait(LIMIT_S)
        began = time.monotonic()
        with outage(cluster):
            assert int(p.stdout.readline()) == errno.EHOSTDOWN
            assert time.monotonic() - began < 1.75 * timeout_s
    soon(lambda: error_of(fcntl.flock, rival, fcntl.LOCK_EX | fcntl.LOCK_NB), 0)


def test_a_failed_unlock_discards_no_data_of_another_lock(cluster, make_mount, stack):
    m = make_mount(TIMEOUT)
    brief, lasting = (opened(stack, m.path / name, "wb") for name in ("brief", "lasting"))
    for f in brief, lasting:
        fcntl.lockf(f, fcntl.LOCK_EX)
    with outage(cluster):
        lasting.write(b"kept")
        assert error_of(fcntl.lockf, brief, fcntl.LOCK_UN) == errno.EHOSTDOWN
    soon(lambda: get(cluster, "lasting"), b"kept")
    fcntl.lockf(brief, fcntl.LOCK_EX)
    assert m.status()["files"]["n_discards"] == 0


def test_a_discard_that_nobody_saw_fails_the_next_fsync_once(cluster, make_mount, stack):
    m = make_mount(TIMEOUT)
    (m.path / "f").write_text("old")
    f = opened(stack, m.path / "f", "ab")
    with outage(cluster):
        f.write(b" lost")
        assert error_of(f.close) == errno.EHOSTDOWN
        soon(lambda: m.status()["files"]["n_queued"], 1)
        m.sigstop()
    assert cluster.http("PUT", "/kv/f", b"theirs").status < 300
    m.sigcont()
    soon(lambda: m.status()["files"]["n_discards"], 1)
    assert "cause=file-replaced" in m.log()
    later = opened(stack, m.path / "f")
    assert [error_of(os.fsync, later) for _ in range(2)] == [errno.ESTALE, 0]


def test_a_shell_that_overwrites_in_an_outage_loses_nothing(cluster, make_mount, stack):
    m = make_mount(TIMEOUT)
    scripts = {"plain": "echo new", "linked": "echo new", "killed": "echo new; kill -KILL $$",
               "children": "/bin/true; /bin/echo -n ne; echo w", "empty": ":"}
    for name in scripts:
        (m.path / name).write_text("the old contents")
    os.link(m.path / "linked", m.path / "link")
    shells = [stack.enter_context(subprocess.Popen(["bash", "-c", f"exec >{name}; echo >&2; read; {script}"],
                                                   cwd=m.path, stdin=subprocess.PIPE, stderr=subprocess.PIPE))
              for name, script in scripts.items()]
    assert [p.stderr.readline() for p in shells] == [b"\n"] * len(shells)
    with outage(cluster):
        for p in shells:
            p.communicate(b"\n", LIMIT_S)
        # `echo >&2` closes a copy of the descriptor. A mount that cannot see the others stores "empty" then.
        soon(lambda: m.status()["files"]["n_queued"], len(shells) - platforms.BLIND)
    soon(lambda: m.status()["files"]["n_queued"], 0)
    want = dict.fromkeys([*scripts, "link"], b"new\n") | {"empty": b""}
    assert {name: get(cluster, name) for name in want} == want
    assert m.status()["files"]["n_discards"] == 0


def test_an_overwrite_that_is_killed_in_a_write_leaves_the_old_contents(cluster, make_mount, stack):
    not_on("container", "the mount cannot see its callers' signals")
    m = make_mount("hard", TIMEOUT)
    (m.path / "f").write_text("old")
    writer = program(stack, m, "f = open('f', 'wb', 0); f.write(b'new')", "while True: f.write(os.urandom(1 << 20))")
    with outage(cluster):
        proceed(writer)
        await_calls(m, 1, 1500)
        writer.kill()
        assert writer.wait(LIMIT_S) == -signal.SIGKILL
    soon(lambda: m.status()["files"]["n_dirty"], 0)
    assert (get(cluster, "f"), (m.path / "f").read_bytes()) == (b"old", b"old")
    assert "overwrite-failed" in m.log()


def test_the_later_of_two_overwrites_in_an_outage_wins(cluster, make_mount, stack):
    m = make_mount(TIMEOUT)
    (m.path / "f").write_text("old")
    first, second = opened(stack, m.path / "f", "wb"), opened(stack, m.path / "f")
    with outage(cluster):
        first.write(b"the first")
        assert error_of(first.close) == errno.EHOSTDOWN
        second.truncate(0)
        second.write(b"second")
        assert error_of(second.close) == errno.EHOSTDOWN
    soon(lambda: m.status()["files"]["n_dirty"], 0)
    assert get(cluster, "f") == b"second"


def test_a_write_that_is_refused_after_a_failed_close_leaves_the_old_contents(cluster, make_mount, stack):
    m = make_mount(TIMEOUT)
    (m.path / "team").mkdir()
    (m.path / "team/f").write_text("old")
    set_quota(cluster, "team/", "--bytes=8")
    os.statvfs(m.path / "team")
    f = opened(stack, m.path / "team/f", "wb")
    cluster.kill9()
    assert error_of(os.fsync, f) == errno.EHOSTDOWN
    assert error_of(f.write, b"much too long") == errno.EDQUOT
    assert error_of(f.close) == errno.EDQUOT
    soon(lambda: m.status()["files"]["n_dirty"], 0)
    assert "cause=overwrite-failed" in m.log()
    cluster.start()
    assert get(cluster, "team/f") == b"old"


def test_after_a_revocation_a_guarded_file_fails_until_the_unlock(make_mount, stack):
    m, n = make_mount(TIMEOUT, LEASE, "writeback=600"), make_mount()
    (m.path / "data").write_text("old")
    lock, data = opened(stack, m.path / "lock", "wb"), opened(stack, m.path / "data")
    fcntl.flock(lock, fcntl.LOCK_EX)
    data.write(b"new")
    with m.frozen(), open(n.path / "lock") as theirs:
        fcntl.flock(theirs, fcntl.LOCK_EX)
    assert error_of(os.fsync, data) == errno.EIO
    assert "cause=lock-revoked" in m.log()
    os.fstat(data.fileno())
    assert error_of(os.pread, data.fileno(), 3, 0) == errno.EIO
    fcntl.flock(lock, fcntl.LOCK_UN)
    fcntl.flock(lock, fcntl.LOCK_EX)
    assert os.pread(data.fileno(), 3, 0) == b"old"


def test_with_write_behind_a_lost_lock_fails_only_its_own_file(make_mount, stack):
    m, n = make_mount(TIMEOUT, LEASE, "writebehind", "writeback=600"), make_mount()
    locked = opened(stack, hold(m, "d") / "locked", "wb")
    fcntl.flock(locked, fcntl.LOCK_EX)
    locked.write(b"lost")
    with m.frozen(), open(n.path / "d/locked") as theirs:
        fcntl.flock(theirs, fcntl.LOCK_EX)
    m.wait_alive(1, 2, 3)
    assert error_of(os.fsync, locked) == errno.EIO
    assert "cause=lock-revoked" in m.log()
    stack.callback(os.close, directory := os.open(m.path, os.O_RDONLY))
    assert error_of(os.fsync, directory) == 0
    assert subprocess.call([KVFS, "--sync", m.path]) == 32


def test_sigterm_stores_mapped_pages(cluster, mount, stack):
    (mount.path / "f").write_bytes(bytes(PAGE))
    program(stack, mount, "f = open('f', 'r+b'); memory = mmap.mmap(f.fileno(), 0); memory[:4] = b'kept'", "")
    assert mount.stop() == 0
    assert get(cluster, "f")[:4] == b"kept"


def test_a_hard_mount_stores_what_is_left_after_its_unmount(cluster, make_mount):
    m = make_mount("hard", "writebehind", TIMEOUT, "writeback=600")
    (hold(m, "d") / "f").write_text("kept")
    with outage(cluster):
        subprocess.run(["fusermount3", "-u", m.path], check=True)
        with pytest.raises(subprocess.TimeoutExpired):
            m.proc.wait(4)  # any other mount gives up after two timeouts
    assert m.proc.wait(LIMIT_S) == 0
    assert get(cluster, "d/f") == b"kept"
