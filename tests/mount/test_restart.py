"""The option restart: what continues after a crash or a reload of the worker, and what must fail."""
import errno
import fcntl
import json
import mmap
import os
import pathlib
import re
import shutil
import signal
import subprocess

import pytest

import kvtest
from clusters.keys import get
from features.writebehind import hold, workplace
from kvctl import kvctl
from kvtest import KVFS, SHORT_TIMEOUT, SHORT_TIMEOUT_S, soon, wait_until
from failures.outages import await_calls, error_of, opened, outage, proceed, program
from failures.restarts import LIMIT_S, crash, reload, try_reload, worker_of
from host.renames import EXCHANGE, renameat2

PAGE = mmap.PAGESIZE
LARGE = os.urandom(3 << 20)
NO_WRITEBACK = "writeback=3600"
SHORT_LEASE = SHORT_TIMEOUT, f"lock_lease={3 * SHORT_TIMEOUT_S}"
either_way = pytest.mark.parametrize("replace_worker", [crash, reload])


def crashes_at_exit(log):
    """Counts the workers that crashed after a hand-over or a stop. Each other crash causes a restart or an abort."""
    n_signalled, n_handled = log.count(" worker-killed "), len(re.findall(" (worker-crashed|mount-aborted) ", log))
    return max(n_signalled - n_handled, 0) + log.count("the worker has crashed while it stopped")


@pytest.fixture
def make_mount(make_mount, cluster):
    """Also stops the test's mounts, and fails if a worker has crashed on its way out."""
    yield make_mount
    for made in reversed(cluster.mounts):
        n_restarts = made.log().count(" worker-crashed ")
        made.close()
        assert (crashes_at_exit(made.log()), made.log().count(" worker-crashed ")) == (0, n_restarts), made.log()


@pytest.fixture
def mount(make_mount):
    made = make_mount("restart", NO_WRITEBACK)
    made.status()
    return made


def uncached_read(f):
    os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return os.pread(f.fileno(), 2 * len(LARGE), 0)


def is_locked(path):
    with open(path, "r+b") as f:
        return error_of(fcntl.lockf, f, fcntl.LOCK_EX | fcntl.LOCK_NB) == errno.EAGAIN


def refusal(mount, **how):
    done = try_reload(mount, **how)
    assert done.returncode == 32
    return done.stderr


def assert_aborted(mount, reason):
    assert mount.proc.returncode == 32
    assert reason in next(line for line in mount.log().splitlines() if "mount-aborted" in line)
    assert error_of(open, mount.path / "below", "w") == errno.ENOTCONN


# --- what continues ---

@either_way
@pytest.mark.parametrize("options", [(), ("writebehind",)], ids=["default", "writebehind"])
def test_clean_files_and_working_directories_continue(cluster, make_mount, stack, replace_worker, options):
    cluster.http("PUT", "/kv/top/", b"")
    mount = make_mount("restart", "subdir=top", *options)
    (workplace(mount) / "old/sub").mkdir(parents=True)
    (mount.path / "old/sub/large").write_bytes(LARGE)
    (mount.path / "linked").write_bytes(b"one")
    os.link(mount.path / "linked", mount.path / "alias")
    reader, linked = opened(stack, mount.path / "old/sub/large", "rb"), opened(stack, mount.path / "linked")
    log = opened(stack, mount.path / "log", "ab")
    inside = program(stack, mount, "os.chdir('old/sub')", "print(os.listdir())")
    os.rename(mount.path / "old", mount.path / "new")
    for line in b"1\n", b"2\n":
        log.write(line)
        os.fsync(log.fileno())
        assert replace_worker(mount)
    assert uncached_read(reader) == LARGE
    assert inside.communicate(b"\n")[0] == b"['large']\n"
    linked.write(b"two")
    assert (mount.path / "alias").read_bytes() == b"two"
    log.write(b"3\n")
    os.fsync(log.fileno())
    assert get(cluster, "top/log") == b"1\n2\n3\n"
    kind = "crashes" if replace_worker is crash else "reloads"
    assert mount.status()["restart"][f"n_{kind}"] == 2
    assert mount.metric(f"kvfs_{kind}_total") == 2
    assert mount.stop() == 0
    assert not kvtest.is_mounted(mount.path)


@pytest.mark.root
@either_way
def test_a_bind_mounted_directory_continues(mount, stack, tmp_path, replace_worker):
    (mount.path / "volume").mkdir()
    subprocess.run(["mount", "--bind", mount.path / "volume", tmp_path], check=True)
    stack.callback(subprocess.run, ["umount", "-l", tmp_path], check=True)
    assert replace_worker(mount)
    (tmp_path / "f").write_text("after")
    assert (mount.path / "volume/f").read_text() == "after"


@either_way
def test_a_snapshot_stays_open(cluster, mount, stack, replace_worker):
    (mount.path / "f").write_bytes(LARGE)
    kvctl(cluster, "snapshot", "create", "s")
    f = opened(stack, mount.path / ".kvfs/snapshots/s/f", "rb")
    assert replace_worker(mount)
    assert uncached_read(f) == LARGE


@either_way
def test_a_wait_for_a_lock_continues_and_can_be_interrupted(mount, make_mount, stack, replace_worker):
    held = opened(stack, make_mount().path / "f", "w+b")
    fcntl.flock(held, fcntl.LOCK_EX)
    patient, killed = (program(stack, mount, "f = open('f')", "fcntl.flock(f, fcntl.LOCK_SH)") for _ in range(2))
    proceed(patient, killed)
    for _ in range(2):
        await_calls(mount, 2, 50)
        assert replace_worker(mount)
    killed.kill()
    assert killed.wait(LIMIT_S) == -signal.SIGKILL
    assert patient.poll() is None
    held.close()
    assert patient.wait(LIMIT_S) == 0


def test_a_crash_in_an_outage_repeats_reads_and_fails_changes(cluster, make_mount, stack):
    mount = make_mount("restart", "hard")
    (mount.path / "f").write_text("old")
    (mount.path / "g").touch()
    reader = program(stack, mount, "", "print(open('f').read())")
    changer = program(stack, mount, "g = os.open('g', os.O_RDONLY)",
                      "try: os.fchmod(g, 0o600)\nexcept OSError as e: print(e.errno)")
    with outage(cluster):
        proceed(reader, changer)
        await_calls(mount, 2, 300)
        assert crash(mount) and crash(mount)
        assert int(changer.stdout.readline()) == errno.EIO
        assert "not reloaded" in refusal(mount)
    assert reader.stdout.readline() == b"old\n"


def test_a_rename_in_a_crash_succeeds_and_happens_once(mount):
    def rename(*_):
        os.rename(mount.path / names[-1], mount.path / str(len(names)))
        names.append(str(len(names)))

    names = ["0"]
    (mount.path / "0").write_text("moving")
    with kvtest.meanwhile(1, rename):
        for _ in range(10):
            wait_until(lambda before=len(names): len(names) > before + 3, LIMIT_S, "renames continue")
            assert crash(mount)
    assert [name for name in names if (mount.path / name).exists()] == names[-1:]
    assert (mount.path / names[-1]).read_text() == "moving"


def test_an_exchange_in_a_crash_succeeds_and_happens_once(cluster, mount, stack):
    def exchange(*_):
        renameat2(mount.path / "a", mount.path / "b", EXCHANGE)
        at_a.append(b"b" if at_a[-1] == b"a" else b"a")
        assert (mount.path / "a").read_bytes() == get(cluster, "a") == at_a[-1]
        assert [uncached_read(f) for f in readers] == [b"a", b"b"]

    at_a = [b"a"]
    for name in "ab":
        (mount.path / name).write_text(name)
    readers = [opened(stack, mount.path / name, "rb") for name in "ab"]
    with kvtest.meanwhile(1, exchange):
        for _ in range(10):
            wait_until(lambda before=len(at_a): len(at_a) > before + 3, LIMIT_S, "exchanges continue")
            assert crash(mount)


def test_the_name_of_a_new_file_outlasts_a_crash(cluster, mount, stack):
    opened(stack, mount.path / "synced", "wb")
    stack.callback(os.close, directory := os.open(mount.path, os.O_RDONLY))
    os.fdatasync(directory)
    assert cluster.http("GET", "/kv/synced").status == 200
    mode = os.fstat(opened(stack, mount.path / "unsynced", "wb").fileno()).st_mode
    assert crash(mount)
    os.fdatasync(directory)
    assert cluster.http("GET", "/kv/unsynced").status == 200
    assert (mount.path / "unsynced").stat().st_mode == mode


def crash_with_a_typo(mount):
    """Returns the correct configuration."""
    correct = mount.config_path.read_text()
    mount.config_path.write_text(correct + ",")
    os.kill(worker_of(mount), signal.SIGKILL)
    mount.wait_logged("waiting-for-config")
    return correct


def test_calls_wait_for_a_broken_configuration_and_sigkill_never_counts(mount, stack):
    (mount.path / "f").write_text("old")
    reader = program(stack, mount, "", "print(open('f').read())")
    correct = crash_with_a_typo(mount)
    proceed(reader)
    for n in range(2, 6):
        os.kill(worker_of(mount), signal.SIGKILL)
        soon(lambda: mount.log().count("waiting-for-config"), n)
    mount.config_path.write_text(correct)
    assert reader.stdout.readline() == b"old\n"


@pytest.mark.parametrize("end", ["signal", "unmount"])
def test_a_mount_that_waits_for_its_configuration_can_be_ended(mount, end):
    crash_with_a_typo(mount)
    if end == "signal":
        mount.proc.terminate()
    else:
        subprocess.run(["fusermount3", "-uz", mount.path], check=True, timeout=LIMIT_S)
    assert mount.proc.wait(LIMIT_S) == 32
    assert not kvtest.is_mounted(mount.path)


def test_df_shows_space_before_a_new_worker_has_joined(cluster, mount):
    with outage(cluster):
        assert crash(mount)
        assert os.statvfs(mount.path).f_bavail > 0


# --- what a crash loses ---

def test_a_file_with_unstored_data_fails_for_good(mount, stack):
    (mount.path / "f").write_bytes(b"stored")
    writer, reader = opened(stack, mount.path / "f"), opened(stack, mount.path / "f", "rb")
    writer.write(b"LOST")
    for replace_worker in crash, reload, crash:
        assert replace_worker(mount)
        assert error_of(writer.write, b"more") == errno.EIO
        assert error_of(fcntl.flock, writer, fcntl.LOCK_EX) == errno.EIO
        soon(lambda: error_of(os.pread, reader.fileno(), 6, 0), errno.EIO)
    assert mount.log().count("not_stored key=f ") == 1
    again = opened(stack, mount.path / "f")
    assert again.read() == b"stored"
    assert [error_of(os.fsync, again.fileno()) for _ in range(2)] == [errno.EIO, 0]
    assert [error_of(os.fsync, writer.fileno()) for _ in range(2)] == [errno.EIO, errno.EIO]
    assert error_of(writer.close) == errno.EIO


def test_a_page_whose_write_back_a_crash_has_cut_short_is_reported_lost(cluster, make_mount, stack):
    """A worker that has not joined its cluster holds the request back, so the file has no dirty data yet."""
    def has_left_the_kernel():
        return any(c["call"] == "write" for c in mount.status()["calls"]) or "not_stored key=f " in mount.log()

    mount = make_mount("restart", "hard", NO_WRITEBACK)
    (mount.path / "f").write_bytes(bytes(PAGE))
    writer = program(stack, mount, "f = open('f', 'r+b', 0); pages = mmap.mmap(f.fileno(), 0); pages[0] = 1",
                     "try: pages.flush()\nexcept OSError as e: print(e.errno, flush=True); input()")
    with outage(cluster):
        assert crash(mount)
        proceed(writer)
        wait_until(has_left_the_kernel, LIMIT_S, "the page is written back")
        assert crash(mount)
    assert int(writer.stdout.readline()) == errno.EIO
    again = opened(stack, mount.path / "f")
    assert again.read() == get(cluster, "f") == bytes(PAGE)
    assert error_of(os.fsync, again.fileno()) == errno.EIO
    assert mount.log().count("not_stored key=f ") == 1


def test_a_program_cannot_rename_a_partial_file_into_place(mount, stack):
    kvtest.wait_feed(mount.path, 3)
    (mount.path / "config").write_text("good")
    partial = opened(stack, mount.path / "tmp", "xb")
    partial.write(b"better")
    os.kill(worker_of(mount), signal.SIGKILL)  # the rename comes by the name that the kernel has cached
    assert error_of(os.rename, mount.path / "tmp", mount.path / "config") == errno.EIO
    assert error_of(partial.close) == errno.EIO
    assert (mount.path / "config").read_text() == "good"


def test_the_holder_of_a_lost_lock_changes_nothing(cluster, make_mount, stack):
    mount = make_mount("restart", *SHORT_LEASE)
    for name in "db", "journal", "mapped":
        (mount.path / name).write_bytes(bytes(PAGE))
    db, journal, mapped = (opened(stack, mount.path / name) for name in ("db", "journal", "mapped"))
    pages = stack.enter_context(mmap.mmap(mapped.fileno(), PAGE))
    fcntl.lockf(db, fcntl.LOCK_EX)
    pages[0] = 1
    assert crash(mount)
    assert error_of(db.write, b"x") == error_of(journal.write, b"x") == error_of(pages.flush) == errno.EIO
    assert {get(cluster, name) for name in ("db", "journal", "mapped")} == {bytes(PAGE)}
    db.close()
    again = opened(stack, mount.path / "db")
    fcntl.lockf(again, fcntl.LOCK_EX | fcntl.LOCK_NB)  # a conflict would mean that a live process has the lock
    again.write(b"y")
    again.close()
    assert get(cluster, "db")[:1] == b"y"


@either_way
def test_deleted_and_overwritten_files_never_show_other_contents(cluster, mount, stack, replace_worker):
    for name in "deleted", "overwritten":
        (mount.path / name).write_bytes(LARGE)
    deleted, overwritten = opened(stack, mount.path / "deleted"), opened(stack, mount.path / "overwritten", "rb")
    os.unlink(mount.path / "deleted")
    deleted.write(b"private")
    for name in "deleted", "overwritten":
        cluster.http("PUT", f"/kv/{name}", LARGE[::-1])
        assert (mount.path / name).read_bytes() == LARGE[::-1]
    assert replace_worker(mount) and replace_worker(mount)
    if replace_worker is crash:
        assert error_of(uncached_read, deleted) == error_of(uncached_read, overwritten) == errno.ESTALE
    else:
        assert uncached_read(deleted) == b"private" + LARGE[7:]
        assert uncached_read(overwritten) == LARGE


@either_way
def test_a_listing_is_never_short(cluster, mount, replace_worker):
    names = [f"{i:0200}" for i in range(200)]  # more than one getdents call returns
    for name in names:
        cluster.http("PUT", f"/kv/d/{name}", b"")
    with os.scandir(mount.path / "d") as listing:
        os.unlink(next(listing))
        assert replace_worker(mount) and replace_worker(mount)
        if replace_worker is crash:
            assert error_of(list, listing) == errno.ESTALE
        else:
            assert [entry.name for entry in listing] == names[1:]


def test_no_recovery_after_write_behind_has_lost_changes(make_mount):
    mount = make_mount("restart", "writebehind", NO_WRITEBACK)
    (hold(mount, "top") / "d").mkdir()
    assert not crash(mount)
    assert_aborted(mount, "write-behind")


def test_no_recovery_after_a_closed_file_has_lost_data(cluster, make_mount, stack):
    mount = make_mount("restart", SHORT_TIMEOUT)
    f = opened(stack, mount.path / "f", "xb")
    with outage(cluster):
        f.write(b"queued")
        assert error_of(f.close) == errno.EHOSTDOWN
        soon(lambda: mount.status()["files"]["n_queued"], 1)
        assert not crash(mount)
    assert_aborted(mount, "closed files")
    assert "not_stored key=f " in mount.log()


def test_no_recovery_if_the_worker_keeps_failing(mount):
    assert [crash(mount, signal.SIGALRM) for _ in range(3)] == [True, True, False]
    assert_aborted(mount, "3 workers")


def test_the_worker_stores_its_data_if_the_supervisor_is_killed(cluster, mount, stack):
    kvtest.not_on("container", "the supervisor's death ends its pid namespace")
    opened(stack, mount.path / "f", "wb").write(b"dirty")
    mount.proc.kill()
    soon(lambda: get(cluster, "f"), b"dirty")


# --- reloads ---

def test_a_reload_hands_over_locks_dirty_data_and_mappings(cluster, make_mount, stack):
    mount, other = make_mount("restart", NO_WRITEBACK), make_mount()
    (mount.path / "f").write_bytes(bytes(2 * PAGE))
    holder = program(stack, mount, "f = open('f', 'r+b', 0); fcntl.lockf(f, fcntl.LOCK_EX); f.write(b'a')\n"
                     "pages = mmap.mmap(f.fileno(), 0); pages[-1] = 1",
                     "f.write(b'b'); fcntl.lockf(f, fcntl.LOCK_UN); print(flush=True); input()")
    for _ in range(2):
        reload(mount)
        assert is_locked(other.path / "f") and is_locked(mount.path / "f")
    proceed(holder)
    assert holder.stdout.readline() == b"\n"
    assert not is_locked(other.path / "f")
    assert get(cluster, "f") == b"ab" + bytes(2 * PAGE - 3) + b"\1"


@pytest.mark.parametrize("data, options", [(b"", ()), (LARGE * 2, ()), (b"small", ("writebehind",))],
                         ids=["empty", "large", "writebehind"])
def test_a_file_without_a_name_can_be_linked_after_a_reload(cluster, make_mount, stack, data, options):
    mount = make_mount("restart", *options)
    f = opened(stack, os.open(workplace(mount, "d"), os.O_TMPFILE | os.O_WRONLY, 0o600), "wb")
    f.write(data)
    os.fchmod(f.fileno(), 0o640)
    os.setxattr(f.fileno(), "user.a", b"kept")
    reload(mount)
    f.write(data[:3])
    os.utime(f.fileno(), (1, 2))
    reload(mount)
    assert os.listdir(workplace(mount, "d")) == []
    subprocess.run(["ln", "-L", "/proc/self/fd/0", mount.path / "d/f"], stdin=f, check=True)
    os.fsync(f.fileno())
    assert get(cluster, "d/f") == data + data[:3]
    seen = make_mount().path / "d/f"
    assert (seen.stat().st_mode & 0o777, seen.stat().st_mtime, os.getxattr(seen, "user.a")) == (0o640, 2, b"kept")


def test_a_reload_stores_accepted_data_at_a_full_quota(cluster, mount, stack):
    (mount.path / "q").mkdir()
    (mount.path / "q/filler").write_bytes(bytes(PAGE))
    opened(stack, mount.path / "q/f", "wb").write(b"accepted")
    kvctl(cluster, "quota", "set", "q/", "--bytes=1")
    wait_until(lambda: cluster.http("PUT", f"/kv/q/{os.urandom(4).hex()}", b"x").status == 507, LIMIT_S,
               "the quota is enforced")
    reload(mount)
    assert get(cluster, "q/f") == b"accepted"


def test_a_reload_publishes_an_overwrite_and_its_writer_continues(cluster, mount, stack):
    (mount.path / "f").write_text("old")
    writer = program(stack, mount, "f = open('f', 'wb', 0); f.write(b'ne')", "f.write(b'w'); f.close()")
    reload(mount)
    assert get(cluster, "f") == b"ne"
    proceed(writer)
    assert writer.wait(LIMIT_S) == 0
    assert get(cluster, "f") == b"new"


def test_a_mount_serves_and_follows_changes_after_an_abandoned_reload(cluster, make_mount, stack):
    """The reload looks for conflicts only once it has paused the mount."""
    mount = make_mount("restart", "writebehind", "attr_timeout=3600", NO_WRITEBACK)
    cluster.http("PUT", "/kv/d/", b"")
    worker = worker_of(mount)
    (hold(mount, "top") / "f").write_text("mine")
    os.kill(worker, signal.SIGSTOP)
    stack.callback(error_of, os.kill, worker, signal.SIGCONT)
    wait_until(lambda: kvtest.is_frozen(worker), LIMIT_S, "the worker is frozen")
    cluster.http("PUT", "/kv/top/f", b"theirs")
    os.kill(worker, signal.SIGCONT)
    kvtest.wait_feed(mount.path, 3)
    writer = program(stack, mount, "", "with open('g', 'w') as f: f.write('after')")
    assert "write conflicts" in refusal(mount)
    assert worker_of(mount) == worker
    proceed(writer)
    assert writer.wait(LIMIT_S) == 0
    # The kernel keeps what it gets for this call until it is notified.
    subprocess.run(["stat", "--cached=never", mount.path / "d"], check=True, stdout=subprocess.DEVNULL)
    assert (mount.path / "d").stat().st_mode & 0o777 != 0o700
    (make_mount().path / "d").chmod(0o700)
    soon(lambda: (mount.path / "d").stat().st_mode & 0o777, 0o700)
    assert subprocess.run([KVFS, "--sync", mount.path], check=False, timeout=LIMIT_S).returncode == 32
    assert get(cluster, "g") == b"after"
    reload(mount)


def test_a_reload_runs_the_installed_program_and_a_crash_the_last_good_one(cluster, make_mount, monkeypatch):
    def install(source):
        os.rename(shutil.copy(source, cluster.dir / "new"), installed)

    installed = cluster.dir / "kvfs"
    install(KVFS)
    monkeypatch.setattr(kvtest, "KVFS", str(installed))
    mount = make_mount("restart")
    install("/bin/false")
    assert f"cannot start {installed}" in refusal(mount)
    assert crash(mount)
    install(KVFS)
    reload(mount)
    assert os.path.samefile(f"/proc/{worker_of(mount)}/exe", installed)


def test_a_reload_names_a_broken_configuration(mount):
    with open(mount.config_path, "w") as f:
        json.dump({"nodes": 1}, f)
    assert str(mount.config_path) in refusal(mount)
    (mount.path / "f").write_text("it still works")


def test_a_crash_at_exit_is_reported_after_a_reload_and_a_stop(cluster):
    preload = ["env", f"LD_PRELOAD={pathlib.Path(KVFS).resolve().parents[1]}/tests/libexit_crash.so",
               f"ASAN_OPTIONS={os.environ.get('ASAN_OPTIONS', '')}:verify_asan_link_order=0"]
    with kvtest.Mount(cluster.config_path, cluster.dir / "mnt", ["restart"], prefix=preload) as mount:
        # On a busy machine, the supervisor may kill a worker before that reaches its exit.
        wait_until(lambda: reload(mount) and crashes_at_exit(mount.log()), LIMIT_S, "the crash is logged")
        assert mount.status()["restart"]["n_crashes"] == 0
        n_before = crashes_at_exit(mount.log())
        assert mount.stop() == 32
        assert crashes_at_exit(mount.log()) > n_before


def test_a_reload_needs_the_option(make_mount):
    assert "without the option restart" in refusal(make_mount())


def test_the_option_is_refused_if_the_mount_would_hide_its_configuration(cluster, tmp_path):
    config = shutil.copy(cluster.config_path, tmp_path)
    done = subprocess.run([KVFS, config, tmp_path, "-o", "restart"], capture_output=True, text=True, check=False)
    assert done.returncode == 32
    assert f"option restart: {config} would be hidden" in done.stderr


# --- a cold start ---

@pytest.mark.parametrize("options", [(), ("restart", "writebehind")], ids=["alone", "restart-writebehind"])
def test_a_hard_mount_appears_without_a_quorum(cluster, make_mount, stack, options):
    with outage(cluster):
        mount = make_mount("hard", "timeout=1", *options)
        early = program(stack, mount, "", "f = open('f', 'wb', 0); fcntl.lockf(f, fcntl.LOCK_EX); f.write(b'early')\n"
                        "os.fsync(f.fileno()); print(flush=True); input()")
        proceed(early)
        await_calls(mount, 1, 1500)
    assert early.stdout.readline() == b"\n"
    assert get(cluster, "f") == b"early"
    assert is_locked(make_mount().path / "f")


def test_a_mount_that_has_never_had_a_quorum_has_nothing_to_sync(cluster, make_mount):
    """umount runs this command, so a shutdown would wait for it."""
    with outage(cluster):
        mount = make_mount("hard", "timeout=1", "restart", "writebehind")
        subprocess.run([KVFS, "--sync", mount.path], check=True, timeout=LIMIT_S)
