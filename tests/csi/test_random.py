"""test_random.py - a seeded run of the whole driver: kubelets that omit calls, killed plugins, and copied objects.

It checks that no file is deleted wrongly, that a replaced pod never writes a fenced volume, and that nothing stays
held without a pod. KVTEST_SEED repeats the choices, but not their timing. CSI_STEPS makes the run longer."""
# Needs real time: it kills during calls, and lets short leases expire.
import collections
import contextlib
import dataclasses
import itertools
import os
import random
import signal
import threading

import pytest

from fake_kube import CLAIMS, VOLUMES
from kubelet import (LIMIT_S, MANY, ONCE, SHORT_LEASE, Refused, Volume, crash, eventually, held_trees, processes_with,
                     write_durably)
from kvtest import soon, wait_until
from provisioning import AS_OF_0_6_0, Claim, Site

SEED = int(os.environ.get("KVTEST_SEED", random.SystemRandom().randrange(1 << 30)))
STEPS = int(os.environ.get("CSI_STEPS", 60))
RETRIED = "UNAVAILABLE", "ABORTED", "DATA_LOSS"
LIVE_MAX = 3


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(n=1, rf=1)


@dataclasses.dataclass(eq=False)
class Data:
    claim: Claim
    mode: int
    is_copy: bool = False
    is_deleted: bool = False  # its claim is
    files: set = dataclasses.field(default_factory=lambda: {"file"})  # that were acknowledged
    staged_on: set = dataclasses.field(default_factory=set)  # as the kubelets believe

    @property
    def may_vanish(self):
        return self.is_deleted and not self.is_copy


@dataclasses.dataclass(eq=False)
class Pod:
    name: str
    data: Data
    volume: Volume
    is_replaced: bool = False


class Run:
    """A step returns False if it does not apply now."""

    def __init__(self, site, workers):
        self.site, self.workers, self.random = site, workers, random.Random(SEED)
        self.all, self.pods, self.numbers, self.counts = [], [], itertools.count(), collections.Counter()

    def pick(self, candidates):
        return self.random.choice(candidates) if candidates else None

    def live(self):
        return [data for data in self.all if not data.is_deleted]

    def call(self, worker, function):
        """Sometimes the plugin is killed during the call, which is then repeated."""
        if self.random.random() < 0.15:
            killer = threading.Timer(self.random.random() * 0.03, worker.proc.kill)
            killer.start()
            with contextlib.suppress(Refused):
                function()
            killer.join()
            self.kill_plugin(worker)
        eventually(function, RETRIED)

    def kill_plugin(self, worker=None):
        worker = worker or self.pick(self.workers)
        worker.stop(signal.SIGKILL)
        worker.start()

    def create_claim(self):
        if len(self.live()) >= LIVE_MAX:
            return False
        mode = self.random.choice([ONCE, ONCE, MANY])
        claim = self.site.claim(accessModes=["ReadWriteOnce" if mode == ONCE else "ReadWriteMany"])
        self.all.append(Data(claim.bound().put(), mode))
        return True

    def delete_claim(self):
        if not (data := self.pick(self.live())):
            return False
        data.claim.delete()
        data.is_deleted = True
        return True

    def copy_objects(self):
        if not (data := self.pick(self.live())):
            return False
        volume, claim = data.claim.export(self.random.choice([None, AS_OF_0_6_0]))
        volume["spec"]["persistentVolumeReclaimPolicy"] = "Delete"
        for kind, body in self.random.sample([(VOLUMES, volume), (CLAIMS, claim)], 2):
            self.site.kube.create(kind, body)
        if self.random.random() < 0.5:
            uid = data.claim.object()["metadata"]["uid"]
            self.site.kube.patch(VOLUMES, data.claim.handle, {"spec": {"claimRef": {"uid": uid}}})
        data.is_copy = True
        return True

    def start_pod(self, data=None, worker=None):
        if not (data := data or self.pick(self.live())):
            return False
        worker = worker or self.pick(self.workers)
        pod = Pod(f"pod{next(self.numbers)}", data, Volume(worker, data.mode, SHORT_LEASE, handle=data.claim.handle))
        try:
            if worker not in data.staged_on:
                self.call(worker, pod.volume.stage)
                data.staged_on.add(worker)
            self.call(worker, lambda: pod.volume.publish(pod.name))
        except Refused as error:
            assert data.mode == ONCE and "has an exclusive mount" in str(error)
            return False
        for other in self.pods:
            other.is_replaced |= other.data is data and data.mode == ONCE and other.volume.worker is not worker
        self.pods.append(pod)
        return True

    def stop_pod(self):
        if not (pod := self.pick(self.pods)):
            return False
        worker = pod.volume.worker
        self.pods.remove(pod)
        self.call(worker, lambda: pod.volume.unpublish(pod.name))
        if not any(other.data is pod.data and other.volume.worker is worker for other in self.pods):
            fate = self.random.choice(["unstaged", "forgotten", "kept"])
            if fate == "unstaged":
                self.call(worker, pod.volume.unstage)
            if fate != "kept":
                pod.data.staged_on.discard(worker)
        return True

    def restart_kubelet(self):
        """It stages and publishes again for each of its pods, also for those that were replaced."""
        worker = self.pick(self.workers)
        for pod in [pod for pod in self.pods if pod.volume.worker is worker and not pod.data.may_vanish]:
            self.call(worker, pod.volume.stage)
            try:
                self.call(worker, lambda: pod.volume.publish(pod.name))
            except Refused as error:
                assert pod.is_replaced and "delete this pod" in str(error)
                continue
            if pod.is_replaced:  # only its first call is refused
                assert "delete this pod" in pod.volume.stats(pod.name).condition.text
                with pytest.raises(OSError, match="not connected"):
                    os.statvfs(pod.volume.target(pod.name))

    def working_fenced_pod(self):
        pod = self.pick([pod for pod in self.pods if pod.data.mode == ONCE and not pod.is_replaced and
                         not pod.data.is_deleted])
        if pod:
            pod.volume.wait_normal(pod.name)
        return pod

    def crash_mount(self):
        if not (pod := self.working_fenced_pod()):
            return False
        crash(pod.volume)
        return True

    def fail_over(self):
        if not (pod := self.working_fenced_pod()):
            return False
        old = pod.volume.worker
        new, = (worker for worker in self.workers if worker is not old)
        old.stop(signal.SIGKILL)
        crash(pod.volume)
        assert self.start_pod(pod.data, new)
        if self.random.random() < 0.5:  # the successor restarts, so the tree is free when the old worker returns
            successor = self.pods.pop()
            self.call(new, lambda: successor.volume.unpublish(successor.name))
        old.start()
        return True

    def let_all_pods_write(self):
        for pod in self.pods:
            name = f"{pod.name}-{next(self.numbers)}"
            try:
                write_durably(pod.volume.target(pod.name) / name, name)
            except OSError:
                self.counts["fenced" if pod.is_replaced else "failed"] += 1
            else:
                assert not pod.is_replaced, f"{pod.name} has written after another worker"
                pod.data.files.add(name)
                self.counts["written"] += 1

    def check_files(self):
        for data in self.all:
            assert data.may_vanish or data.files <= set(data.claim.keys()), f"{data.claim.name} has lost files"

    def step(self):
        weights = {self.create_claim: 3, self.delete_claim: 1, self.copy_objects: 1.5, self.start_pod: 6,
                   self.stop_pod: 4, self.kill_plugin: 1, self.restart_kubelet: 1, self.crash_mount: 0.5,
                   self.fail_over: 1}
        self.take(*self.random.choices(list(weights), list(weights.values())))

    def take(self, action):
        print(action.__name__, "does not apply" if action() is False else "")
        self.let_all_pods_write()
        self.check_files()


@pytest.mark.root
def test_random_calls_kills_and_copies(cluster, make_worker):
    print(f"KVTEST_SEED={SEED}")
    with Site(cluster) as site:
        site.start()
        run = Run(site, [make_worker(name, "--idle-timeout", "1") for name in ("w1", "w2")])
        run.all.append(Data(site.claim().bound().put(), ONCE))
        for action in run.start_pod, run.fail_over, run.copy_objects:  # so that each check has work with any seed
            run.take(action)
        for _ in range(STEPS):
            run.step()
        for pod in run.pods:
            if not pod.is_replaced and not pod.data.may_vanish:
                pod.volume.wait_normal(pod.name)
        run.let_all_pods_write()

        for pod in run.pods:  # the replaced ones stay, and nothing is unstaged
            if not pod.is_replaced:
                eventually(lambda: pod.volume.unpublish(pod.name), RETRIED)
        for data in run.live():
            data.claim.delete()
            data.is_deleted = True
        for worker in run.workers:
            wait_until(lambda: not processes_with(f"--run-dir={worker.run_dir}"), LIMIT_S, "all mounts end", 0.1)
        for data in run.all:
            site.volumes("wait", data.claim.handle)  # a crashed mount leaves a lease that must expire
            if data.may_vanish:
                data.claim.gone()
        site.catch_up()
        run.check_files()
        soon(lambda: held_trees(cluster), [])
        assert run.counts["written"] and run.counts["fenced"], run.counts
