"""test_failover.py - real applications move to a standby, while those on the old exclusive mount keep running."""
import contextlib
import itertools
import os
import signal

import pytest

import contract
import events
import kvtest
import platforms
from application import record, run
from embedded import Lmdb, MappedLmdb, Sqlite, SqliteWal
from file_users import Ext4, Git, Service
from kvtest import wait_until
from clusters.networked import CLIENT
from failures.restarts import worker_of
from servers import MariaDb, Nginx, Postgres, Redis
from features.standby import stand_by
from test_applications import installed, tail, template_of  # noqa: F401
from testbed import Testbed
from worker import Worker
from features.writebehind import barrier

pytestmark = pytest.mark.root

MACHINES = CLIENT, "standby"
OPTIONS = "allow_other", *contract.MODES["recommended"], "lock_lease=6"
LIMIT_S = 180  # for each phase; it only catches hangs
N_RECORDS = 3  # that each application writes in each phase
NUMBERS_PER_TERM = 100_000
DISK_SIZE = "3g"  # each term writes about 35 MB


class RemotePostgres(Postgres):
    def start(self):
        """These machines share their processes. A real one would not see the old server, and replace the file."""
        (self.directory / "postmaster.pid").unlink(missing_ok=True)
        super().start()


class RemoteExt4(Ext4):
    def start(self):
        """They share their loop devices too, and `mount -o loop` would wait for that of a frozen mount."""
        platforms.unshare(platforms.CLONE_NEWNS)
        device = run("losetup", "--find", "--show", self.directory / "image").strip()
        try:
            run("mount", "-t", "ext4", "-o", "errors=remount-ro", device, self.scratch)
        finally:
            run("losetup", "--detach", device)  # takes effect at the unmount


# Shell jobs are left out: they ignore errors from close, so they acknowledge nothing.
APPLICATIONS = RemotePostgres, MariaDb, Redis, Nginx, Sqlite, SqliteWal, Lmdb, MappedLmdb, RemoteExt4, Git, Service


class Term:
    """One mount, and the applications that run on it."""

    def __init__(self, cluster, mount, number, templates):
        self.cluster, self.mount, self.machine = cluster, mount, MACHINES[number % 2]
        self.workers, self.n_flushed = [], {}
        local = cluster.dir / f"term-{number}"
        for kind, template in templates.items():
            (local / kind.name).mkdir(parents=True)
            os.chown(local / kind.name, template.stat().st_uid, -1)
            self.workers.append(Worker(kind(mount.path / kind.name, local / kind.name), local))
            self.workers[-1].n_begun.value = number * NUMBERS_PER_TERM

    def wait_for_records(self):
        for worker, n_before in [(worker, worker.n_attempts()) for worker in self.workers]:
            wait_until(lambda: worker.n_attempts() >= n_before + N_RECORDS or not worker.is_running(), LIMIT_S,
                       f"{worker.application.name} writes", interval_s=0.2)
            assert worker.is_running() and not worker.reported("error") + worker.reported("wrong"), \
                f"{describe(worker)}\n{tail(self.mount.log())}"

    def flush(self):
        """With write-behind, this confirms the records of the applications that do not sync."""
        self.n_flushed = {worker: len(worker.reported("done")) for worker in self.workers}
        barrier(self.mount.path)

    def kill(self):
        for worker in self.workers:
            worker.kill()


def describe(worker):
    return "\n".join([str(worker.log_path), *worker.reported("error")[:3], *worker.reported("wrong")[:3],
                      tail(worker.log_path.read_text(errors="replace"))])


@contextlib.contextmanager
def killed(term):
    os.kill(worker_of(term.mount), signal.SIGKILL)
    yield


@contextlib.contextmanager
def frozen(term):
    pid = worker_of(term.mount)
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def cut_off(term):
    return events.isolated(term, [term.machine])


def check_prefixes(mount):
    """These applications make a file for each record, and never sync. No term's files may have a gap."""
    for kind in Git, Nginx:
        found = {int(path.name) for path in (mount.path / kind.name).glob("[0-9]*")}
        assert [n for n in found if n % NUMBERS_PER_TERM > 0 and n - 1 not in found] == [], f"{kind.name} has a gap"


def check_records(checker, writers, n_flushed):
    """n_flushed: by writer, for those whose later records may be lost."""
    checker.process.join(LIMIT_S)
    assert checker.reported("stored"), describe(checker)
    stored = set(checker.reported("stored")[0])
    done = [n for writer in writers for n in writer.reported("done")[:n_flushed.get(writer)]]
    print(f"{checker.application.name}: {len(done)} records were done")
    assert [n for n in done if record(n) not in stored] == [], f"{checker.application.name} has lost records"


@pytest.mark.parametrize("n_failovers", [3, pytest.param(30, marks=pytest.mark.soak)])
@pytest.mark.parametrize("mode", [(), ("writebehind",)], ids=["exclusive", "writebehind"])
def test_nothing_that_either_side_acknowledged_is_lost(template_of, mode, n_failovers):  # noqa: F811
    def begin_term(mount, start):
        mount.wait_mounted(LIMIT_S)
        check_prefixes(mount)
        terms.append(Term(cluster, mount, len(terms), templates))
        stack.callback(terms[-1].kill)
        for worker in terms[-1].workers:
            start(worker)
        return terms[-1]

    def next_standby():
        return stand_by(cluster, f"mnt{len(terms)}", options, cluster.machines[MACHINES[len(terms) % 2]].prefix())

    kvtest.need_fuse()
    templates = {kind: template_of(kind) for kind in installed(APPLICATIONS)}
    terms, options = [], [*OPTIONS, *mode]
    with Testbed(clients=MACHINES) as cluster, contextlib.ExitStack() as stack:
        for i in cluster.nodes():
            cluster.resize_disk(i, DISK_SIZE)
        first = cluster.mount_on_client([*options, "exclusive"])
        run("cp", "-a", "--sparse=always", *templates.values(), first.path)
        active = begin_term(first, Worker.resume_writing)
        active.wait_for_records()
        for failure in itertools.islice(itertools.cycle([cut_off, frozen, killed]), n_failovers):
            active.flush()
            old, standby = active, next_standby()
            with failure(old):
                active = begin_term(standby, Worker.resume_writing)
                active.wait_for_records()
            assert old.mount.wait_ended(LIMIT_S) == 32
            active.wait_for_records()
            old.kill()
        active.flush()
        standby = next_standby()
        with killed(active):
            active.kill()
            begin_term(standby, Worker.start_checking)
        n_flushed = {worker: n for term in terms for worker, n in term.n_flushed.items()
                     if mode and not worker.application.syncs}
        for *writers, checker in zip(*(term.workers for term in terms)):
            check_records(checker, writers, n_flushed)
