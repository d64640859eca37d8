"""Three mounts make sqlite bank transfers while nodes and mounts are killed and frozen, and snapshots are taken.

    BANK_SECONDS=600   how long (default: each fault once)
    KVTEST_SEED=7      repeats the choice of faults
"""
import contextlib
import os
import random
import time

from workloads import bank
from kvtest import Claims, Cluster, eq, wait_until
from faultrun.photographer import BANK, BANK_FOLDER, Photographer

SECONDS = float(os.environ.get("BANK_SECONDS", "0"))
SEED = int(os.environ.get("KVTEST_SEED", 1))
LEASE_S = 2
LIMIT_S = 120


class Run:
    def __init__(self, cluster):
        self.c, self.rng = cluster, random.Random(SEED)
        self.mounts = [cluster.mount(f"m{i}", [f"lock_lease={LEASE_S}", "timeout=1"]) for i in range(3)]
        self.tellers = bank.Tellers(BANK, cluster.dir / "committed")
        self.auditor = cluster.mount("auditor")
        (self.auditor.path / BANK_FOLDER).mkdir()
        bank.create(self.auditor.path / BANK)

    def await_progress(self):
        goal = len(self.tellers.committed()) + self.rng.randrange(5, 15)
        wait_until(lambda: len(self.tellers.committed()) >= goal, LIMIT_S, "more transfers are committed")

    def kill_node(self, i):
        self.c.kill9(i + 1)
        self.await_progress()
        self.c.start(i + 1)

    def freeze_node(self, i):
        self.c.sigstop(i + 1)
        self.await_progress()
        self.c.sigcont(i + 1)

    def freeze_quorum(self, i):
        others = set(self.c.nodes()) - {i + 1}
        for node in others:
            self.c.sigstop(node)
        time.sleep(self.rng.uniform(0.5, 1.5) * LEASE_S)
        for node in others:
            self.c.sigcont(node)

    def kill_mount(self, i):
        self.mounts[i].kill9()
        self.tellers.dismiss(self.mounts[i].path)
        self.mounts[i].start()
        self.tellers.hire(self.mounts[i].path)

    def freeze_mount(self, i):
        self.mounts[i].sigstop()
        self.await_progress()  # if it holds a lock, that outlasts its lease
        self.mounts[i].sigcont()

    def each_fault_once(self):
        faults = [self.kill_node, self.freeze_node, self.freeze_quorum, self.kill_mount] + [self.freeze_mount] * 3
        for fault in self.rng.sample(faults, len(faults)):
            self.await_progress()
            fault(self.rng.randrange(3))
        return len(faults)


with Claims() as t, Cluster() as c, contextlib.closing((run := Run(c)).tellers):
    print(f"# seed {SEED}", flush=True)
    with t.claim("transfers go on through all faults, and each sees the same total"):
        end = time.monotonic() + SECONDS
        for m in run.mounts:
            run.tellers.hire(m.path)
        photographer = Photographer(c, run.tellers, [BANK_FOLDER])
        n_faults = run.each_fault_once()
        while time.monotonic() < end:
            n_faults += run.each_fault_once()
        for m in run.mounts:
            run.tellers.dismiss(m.path)
        print(f"# {len(run.tellers.committed())} transfers, {n_faults} faults", flush=True)
    with t.claim("each snapshot has a whole bank, with the transfers that were committed before it"):
        photographer.stop()
        print(f"# snapshots: {dict(photographer.counts)}", flush=True)
        photographer.check_kept(run.auditor.path)
    with t.claim("no committed transfer is missing, the balances match, and integrity_check is ok"):
        bank.audit(run.auditor.path / BANK, run.tellers.committed())
    with t.claim("the mounts stop cleanly"):
        eq([m.stop() for m in run.mounts], [0] * 3)
