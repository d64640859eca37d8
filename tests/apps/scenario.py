"""scenario.py - takes applications side by side through one event, on one mount.

They write before, during and after the event. Then they stop, the mount ends, and each one checks its data through a
new mount, which can show only what the cluster has."""
import collections
import contextlib
import os
import re
import time

import contract
from kvtest import Threads, wait_until
from platforms import libc
from host.users import failure
from worker import Worker
from features.writebehind import barrier

OPTIONS = os.environ.get("APPS_OPTIONS")  # replace those of the mode, whose contract still applies
LIMIT_S = 120  # for each phase; it only catches hangs
N_RECORDS = 3  # that each application writes in each phase before and after the event
WRITE_BACK_BEFORE_END_S = 4
CALL_ERRORS = re.compile(r'^kvfs_call_errors_total{call="(.*)",error="(.*)"} (\d+)$', re.M)


class Scenario:
    def __init__(self, cluster, mode, event):
        self.cluster, self.mode, self.event = cluster, mode, event
        self.mount = cluster.mount_on_client([OPTIONS] if OPTIONS else [*contract.MODES[mode], *event.options])
        self.root = self.mount.path / "apps"
        self.workers = {}  # by the application's class
        self.stuck = {}  # by worker: what it failed to do in time
        self.barrier_error = self.exit_code = None
        self.call_errors = None  # from the event's start until all have recovered: counts by (call, error)
        self.n_flushed = {}  # by worker: the records that had ended before the last barrier
        self.unflushed_in_crash = collections.defaultdict(set)  # by worker: numbers of records

    def close(self):
        for worker in self.workers.values():
            worker.kill()

    def key_of(self, path):
        return str(path.relative_to(self.mount.path))

    def may_see_errors(self, worker):
        return contract.may_see_errors(worker.application, self.mode, self.event.kind)

    def flush(self):
        """A barrier may fail, to report an earlier crash. It then promises nothing."""
        n_ended = {worker: worker.n_begun.value - 1 for worker in self.workers.values()}
        if failure(barrier, self.root) is None:
            self.n_flushed = n_ended

    def note_crash(self):
        for worker in self.workers.values():
            self.unflushed_in_crash[worker].update(range(self.n_flushed[worker], worker.n_begun.value))

    def run(self, templates):
        """templates: by the application's class, the directory that its prepare() has filled."""
        self._start(templates)
        root_fd = os.open(self.root, os.O_RDONLY)
        try:
            # Mapped files get one version in the cluster and a later one in memory.
            self._warm_up()
            libc.syncfs(root_fd)
            self._warm_up()
            errors_before = self._count_call_errors()
            self._go_through_event(root_fd)
        finally:
            os.close(root_fd)
        self._wait_for_recovery()
        self.call_errors = self._count_call_errors() - errors_before
        self._stop()
        self._check()

    def _count_call_errors(self):
        found = CALL_ERRORS.findall((self.mount.path / ".kvfs/metrics").read_text())
        return collections.Counter({(call, error): int(count) for call, error, count in found})

    def _wait_for_each(self, what, condition):
        """Waits until the condition holds for every worker, and notes those for which it does not."""
        def pending():
            return [worker for worker in self.workers.values() if worker not in self.stuck and not condition(worker)]

        with contextlib.suppress(AssertionError):
            wait_until(lambda: not any(map(Worker.is_running, pending())), LIMIT_S, what, interval_s=0.2)
        self.stuck.update(dict.fromkeys(pending(), what))

    def _start(self, templates):
        self.root.mkdir()
        for kind, template in templates.items():
            scratch = self.cluster.dir / kind.name
            scratch.mkdir()
            os.chown(scratch, template.stat().st_uid, -1)
            self.workers[kind] = Worker(kind(self.root / kind.name, scratch), self.cluster.dir)
            self.workers[kind].restarts_after_errors.value = self.event.kind is contract.Kind.CRASH
            self.workers[kind].start_writing(template)
        self._wait_for_each("start", lambda worker: worker.paused.value)

    def _warm_up(self):
        """Those that are done pause, so that they do not starve the slow ones on a busy machine."""
        def is_done(worker):
            worker.pausing.value = worker.n_attempts() >= goals[worker]
            return worker.pausing.value

        goals = {worker: worker.n_attempts() + N_RECORDS for worker in self.workers.values()}
        self._wait_for_each("write before the event", is_done)
        self.stuck.update({worker: "write without errors before the event" for worker in goals
                           if worker.reported("error")})

    def _go_through_event(self, root_fd):
        for worker in self.workers.values():
            worker.pausing.value = worker.application.idles
        self._wait_for_each("become idle", lambda worker: worker.paused.value == worker.pausing.value)
        with self.event.happen(self):
            time.sleep(max(0, self.event.seconds - WRITE_BACK_BEFORE_END_S))
            # The kernel would write dirty pages back by itself, but at a time that depends on its settings.
            write_back = Threads(1, lambda _: libc.syncfs(root_fd))
            time.sleep(WRITE_BACK_BEFORE_END_S)
            if self.event.kind in (contract.Kind.OUTAGE, contract.Kind.LOCKS_TAKEN):
                nodes = self.mount.status()["nodes"]
                assert sum(node["alive"] for node in nodes) < 2, f"the mount has a majority in the outage: {nodes}"
        write_back.join(LIMIT_S)
        self.mount.wait_alive(*self.cluster.nodes())

    def _wait_for_recovery(self):
        """Each application must store new records, and then pauses as in the warm-up. The test judges its errors."""
        def has_recovered(worker):
            if worker.restarts_after_errors.value:
                worker.revive()
            worker.pausing.value = len(worker.reported("done")) >= goals[worker]
            return worker.pausing.value

        goals = {worker: len(worker.reported("done")) + N_RECORDS for worker in self.workers.values()}
        for worker in self.workers.values():
            if not worker.application.survives_errors:
                worker.restarts_after_errors.value = True
            worker.pausing.value = False
        self._wait_for_each("continue after the event", has_recovered)

    def _stop(self):
        for worker in self.workers.values():
            worker.stopping.value = True
        self._wait_for_each("stop", lambda worker: not worker.is_running())
        self.close()
        self.barrier_error = failure(barrier, self.root)
        self.exit_code = self.mount.stop(LIMIT_S)

    def _check(self):
        self.cluster.mount_on_client(())
        for worker in self.workers.values():
            worker.start_checking()
        self._wait_for_each("finish its check", lambda worker: not worker.is_running())
