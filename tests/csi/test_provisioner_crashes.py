"""test_provisioner_crashes.py - provisioners that are killed at each step, are paused, or run side by side."""
import contextlib
import itertools
import threading

import pytest

from fake_kube import CLAIMS, EVENTS, VOLUMES, Refusal
from kvtest import soon
from provisioning import MIB, RETAIN, Site, until
from failures.tripwire import Tripwire

STEPS_MAX = 60


@pytest.fixture
def site(cluster):
    with Site(cluster) as made:
        yield made


@pytest.fixture(params=["kubernetes", "kvfs"])
def kill_at(request, site):
    """kill_at(n, is_done) runs a provisioner, and kills it before its n-th write to Kubernetes or to kvfs.

    It returns False if the work was done with fewer writes."""
    def run(n, is_done):
        writes, tripped = itertools.count(1), threading.Event()

        def intercept(verb, resource, _name):
            if verb in ("create", "patch", "delete") and resource != EVENTS and next(writes) >= n:
                tripped.set()
                raise Refusal(503, "ServiceUnavailable")

        with contextlib.closing(Tripwire(site.cluster)) as wire:
            if request.param == "kvfs":
                wire.arm(n)
            else:
                site.kube.intercept = intercept
            site.start("--config", wire.config_path)
            until(lambda: tripped.is_set() or wire.tripped.is_set() or is_done(), f"write {n}, or the end")
            site.kill()
        site.kube.intercept = lambda *_: None
        return not is_done()

    return run


def sweep(site, attempt):
    """Calls attempt(1), attempt(2) and so on, until one is not interrupted. A volume in use must survive them all."""
    site.start()
    bystander = site.claim().bound().put()
    last = next(n for n in range(1, STEPS_MAX) if not attempt(n))
    assert last > 1
    assert (bystander.keys(), bystander.quota()) == (["", "file"], MIB)


@pytest.mark.parametrize("meanwhile", ["nothing", "deleted", "bound elsewhere"])
def test_killed_while_provisioning(site, kill_at, meanwhile):
    def attempt(n):
        site.kill()
        claim = site.claim()
        was_killed = kill_at(n, claim.is_bound)
        if meanwhile == "deleted":
            claim.delete()
        elif meanwhile == "bound elsewhere":
            site.add_volume(f"static-{n}", "static", claimRef=claim.reference)
        site.start()
        if meanwhile != "deleted":
            if claim.bound().object()["spec"]["volumeName"] == claim.handle:
                assert claim.put().keys() == ["", "file"]
                soon(claim.quota, MIB)
            else:
                soon(claim.volume, None)
            claim.delete()
        claim.gone()
        return was_killed

    sweep(site, attempt)


def test_killed_while_expanding(site, kill_at):
    def attempt(n):
        claim = site.claim().bound()
        site.kill()
        claim.resize("2Mi")
        was_killed = kill_at(n, lambda: claim.capacity() == "2Mi")
        site.start()
        soon(lambda: (claim.capacity(), claim.volume()["spec"]["capacity"]["storage"], claim.quota()),
             ("2Mi", "2Mi", 2 * MIB))
        return was_killed

    sweep(site, attempt)


def test_killed_while_deleting(site, kill_at):
    def attempt(n):
        claim = site.claim().bound().put().put("a/b")
        site.kill()
        was_killed = kill_at(n, claim.delete().is_gone)
        site.start()
        claim.gone()
        return was_killed

    sweep(site, attempt)


def test_two_provisioners_share_the_work(site):
    site.start()
    site.start()
    claims = [site.claim() for _ in range(12)]
    for claim in claims[8:]:
        claim.delete()
    for claim in claims[:8]:
        claim.bound().put().resize("2Mi")
    for claim in claims[4:8]:
        claim.delete()
    soon(site.quotas, {claim.directory: 2 * MIB for claim in claims[:4]})
    soon(lambda: [claim.keys() for claim in claims], [["", "file"]] * 4 + [[]] * 8)
    soon(lambda: len(site.kube.all(VOLUMES)), 4)


def overtake(site, claim):
    """Another provisioner makes and deletes the claim's volume. Returns the length of the history after that."""
    site.start()
    claim.bound().delete().gone()
    with site.running.pop() as second:
        second.kill()
    return len(site.kube.history)


def assert_nothing_returns(site, claim, since):
    site.catch_up()
    assert (claim.keys(), claim.quota()) == ([], None)
    assert claim.handle not in [change["object"]["metadata"]["name"] for _, change in site.kube.history[since:]]


def test_a_paused_provisioner_brings_back_no_quota(site):
    paused, resumed = threading.Event(), threading.Event()
    claim = site.claim(metadata={"finalizers": ["kvfs/provisioning"]})

    def delay_response(*request):
        if request != ("patch", CLAIMS, claim.name) or paused.is_set():
            return None
        response = 200, claim.object()
        paused.set()
        resumed.wait()
        return response

    site.kube.intercept = delay_response
    site.start()
    until(paused.is_set, "the first provisioner is about to write to kvfs")
    since = overtake(site, claim)
    resumed.set()
    assert_nothing_returns(site, claim, since)


def test_a_paused_provisioner_brings_back_no_directory(site):
    claim = site.claim()
    with contextlib.closing(Tripwire(site.cluster)) as wire:
        with wire.holding(b"trusted.kvfs.volume") as held:
            site.start("--config", wire.config_path)
            until(held.is_set, "the first provisioner writes the marker")
            since = overtake(site, claim)
        assert_nothing_returns(site, claim, since)


def test_a_paused_provisioner_cannot_undo_retain(site):
    with site.holding("create", VOLUMES) as reached:
        claim = site.claim()
        site.start()
        reached()
        site.start()
        site.kube.patch(VOLUMES, claim.bound().put().handle, RETAIN)
        site.kube.delete(VOLUMES, claim.delete().handle)
        until(claim.is_gone, "only the data is left")
    claim.events("VolumeRetained", "never confirmed")
    claim.kept()
