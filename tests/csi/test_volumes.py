"""test_volumes.py - kvfs-csi-volumes, and what workers and the provisioner tell each other through kvfs."""
import json
import re
import subprocess

import pytest

from fake_kube import CLAIMS, EVENTS, NAMESPACE, VOLUMES
from kubelet import MANY, ONCE, SHORT_LEASE, Volume, crash, write_durably
from kvtest import soon
from provisioning import LIMIT_S, MIB, VOLUMES_COMMAND, Site, until


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(n=1, rf=1)


@pytest.fixture
def site(cluster):
    with Site(cluster) as made:
        made.start()
        yield made


def listed(site):
    head, *rows = map(str.split, site.volumes("list").stdout.splitlines())
    assert head == ["VOLUME", "RECORDED", "SIZE", "CLAIM"]
    return {handle: (size, claim) for handle, _, size, claim in rows}


def objects(site, *handles):
    return json.loads(site.volumes("objects", *handles).stdout)["items"]


def test_the_list_follows_the_claims(site):
    assert listed(site) == {} and "no volume is recorded" in site.volumes("objects", code=1).stderr
    grown, deleted, removed = (site.claim().recorded() for _ in range(3))
    grown.resize("2Mi")
    deleted.delete().gone()
    site.cluster.http("DELETE", f"/kv?prefix={removed.directory}")
    soon(lambda: listed(site), {grown.handle: ("2Mi", f"{NAMESPACE}/{grown.name}")})


def test_the_objects_bind_the_files_in_a_new_kubernetes(site):
    site.add_class("tuned", parameters={"writeBehind": "false"}, mountOptions=["timeout=9"])
    claim = site.claim(of="tuned", accessModes=["ReadWriteMany"]).recorded().put()
    old, _ = claim.export()
    volume, request = objects(site)
    assert volume["spec"] == {**old["spec"], "persistentVolumeReclaimPolicy": "Retain",
                              "claimRef": {"namespace": NAMESPACE, "name": claim.name}}
    assert request["metadata"] == {"namespace": NAMESPACE, "name": claim.name}
    assert request["spec"] == {"volumeName": claim.handle, "storageClassName": "tuned",
                               "accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Mi"}}}
    site.kube.create(VOLUMES, volume)
    site.kube.create(CLAIMS, request)
    soon(claim.bound().resize("2Mi").quota, 2 * MIB)
    soon(lambda: listed(site)[claim.handle][0], "2Mi")
    site.kube.patch(VOLUMES, claim.handle, {"spec": {"persistentVolumeReclaimPolicy": "Delete"}})
    claim.delete().events("VolumeRetained", "made for another claim")
    claim.kept()


def test_the_user_chooses_between_volumes_of_one_claim(site):
    first = site.claim(of=site.add_class("keep", reclaimPolicy="Retain")).recorded().delete()
    second = site.claim(metadata={"name": first.name}).recorded()
    done = site.volumes("objects", code=1)
    assert done.stdout == "" and first.handle in done.stderr and second.handle in done.stderr
    assert objects(site, first.handle)[1]["spec"]["volumeName"] == first.handle


def test_a_record_can_neither_hide_others_nor_choose_the_source(site):
    damaged, edited = site.claim().recorded(), site.claim().recorded()
    site.cluster.http("PUT", f"/kv/volumes/.csi/claim:{damaged.handle}", b"{")
    record = site.cluster.http("GET", f"/kv/volumes/.csi/claim:{edited.handle}").json()
    record |= {"hostPath": {"path": "/"}, "csi": {"volumeHandle": damaged.handle}}
    site.cluster.http("PUT", f"/kv/volumes/.csi/claim:{edited.handle}", json.dumps(record).encode())
    volume, _ = objects(site)
    assert "hostPath" not in volume["spec"] and volume["spec"]["csi"]["volumeHandle"] == edited.handle
    assert f"skipping {damaged.handle}" in site.volumes("list").stderr
    assert "malformed" in site.volumes("objects", damaged.handle, code=1).stderr


def test_wrong_arguments_are_named(site):
    for arguments, code, words in [([], 2, "expected list"), (["show"], 2, "'show'"), (["wait"], 2, "needs a volume"),
                                   (["wait", ""], 2, "volume handle"), (["list", "--prefix", "a"], 2, "prefix"),
                                   (["objects", "absent"], 1, "no claim is recorded for absent")]:
        assert words in site.volumes(*arguments, code=code).stderr


@pytest.mark.root
@pytest.mark.parametrize("mode", [MANY, ONCE])
def test_a_deletion_and_a_restore_wait_for_the_last_pod(site, worker, mode):
    claim = site.claim().bound()
    volume = Volume(worker, mode, handle=claim.handle)
    write_durably(volume.up() / "file", "data")
    with subprocess.Popen([VOLUMES_COMMAND, "--config", site.cluster.config_path, "wait", claim.handle],
                          stderr=subprocess.PIPE, text=True) as waiting:
        try:
            assert re.match(f"Waiting: {claim.directory} is still", waiting.stderr.readline())
            claim.delete().events("VolumeFailedDelete", "is still in use on w1" if mode == MANY else "is still mounted")
            assert "file" in claim.keys() and waiting.poll() is None
            volume.down()
            assert waiting.wait(LIMIT_S) == 0
        finally:
            waiting.kill()
    claim.gone()


def loss_events(site, words):
    return until(lambda: [(e["type"], e["involvedObject"]["kind"], e["involvedObject"]["name"])
                          for e in site.kube.all(EVENTS) if e["reason"] == "VolumeDataLost" and words in e["message"]],
                 f"an event says '{words}'")


@pytest.mark.root
def test_a_loss_becomes_an_event_of_the_claim(site, worker):
    claim = site.claim().bound()
    site.cluster.http("PUT", "/kv/volumes/.csi/loss:elsewhere:w9", b"in another Kubernetes")
    volume = Volume(worker, ONCE, "lock_lease=3600", handle=claim.handle)
    (volume.up() / "report").write_text("unflushed")
    crash(volume)
    assert loss_events(site, "on the worker w1: ") == [("Warning", "PersistentVolumeClaim", claim.name)]
    soon(lambda: [record for record in site.records() if record.startswith("loss:")], ["loss:elsewhere:w9"])


@pytest.mark.root
@pytest.mark.real_time
def test_the_successor_reports_for_a_worker_that_never_returns(site, worker, make_worker):
    claim = site.claim().bound()
    old = Volume(worker, ONCE, SHORT_LEASE, handle=claim.handle)
    (old.up() / "report").write_text("unflushed")
    worker.stop()
    crash(old)
    new = Volume(make_worker("w2"), ONCE, handle=claim.handle)
    new.up()
    assert loss_events(site, "previous mount's unflushed changes") == [("Warning", "PersistentVolumeClaim", claim.name)]
    new.down()
