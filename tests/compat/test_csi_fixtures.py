"""This Kubernetes driver continues with the volumes, the ledger and the objects that a release's driver has left."""
import json
import subprocess

import pytest

import archive
from cases import with_data_of
from csi_driver import CLAIM_MODES, PORT, has_ledger, running_worker
from dataset import single_node
from fake_kube import CLAIMS, NAMESPACE, VOLUMES
from kubelet import ONCE, SHORT_LEASE, Volume, crash, write_durably
from kvtest import need_fuse, soon
from provisioning import LIMIT_S, MIB, VOLUMES_COMMAND, Claim, Site, until

pytestmark = [pytest.mark.root, with_data_of(has_ledger)]


@pytest.fixture
def site(release):
    """Its provisioner has not started yet."""
    need_fuse()
    with single_node(PORT) as c, Site(c) as made:
        archive.restore(c, release.commit, "csi")
        c.start()
        for kind in CLAIMS, VOLUMES:
            for stored in archive.description(release.commit, "csi")[kind]:
                made.kube.create(kind, stored)
        yield made


@pytest.fixture
def claims(site):
    return {name: Claim(site, site.kube.get(CLAIMS, name)) for name in CLAIM_MODES}


def test_the_ledger_names_the_claims_and_the_worker_of_a_shared_volume(site, claims):
    for name, claim in claims.items():
        volume, _ = json.loads(site.volumes("objects", claim.handle).stdout)["items"]
        assert volume["spec"] == {**claim.volume()["spec"], "persistentVolumeReclaimPolicy": "Retain",
                                  "claimRef": {"namespace": NAMESPACE, "name": name}}
    with subprocess.Popen([VOLUMES_COMMAND, "--config", site.cluster.config_path, "wait", claims["many"].handle],
                          stderr=subprocess.PIPE, text=True) as waiting:
        try:
            assert waiting.stderr.readline().endswith("is still in use on w1\n")
        finally:
            waiting.kill()


def test_the_volumes_are_mounted_expanded_and_deleted(site, claims):
    site.start()
    claims["once"].events("VolumeDataLost", "on the worker w1: the mount has ended without a flush")
    with running_worker(site.cluster, "w2") as worker:
        for name, claim in claims.items():
            volume = Volume(worker, CLAIM_MODES[name][1], handle=claim.handle)
            assert (volume.up() / "file").read_text() == name
            write_durably(volume.target() / "new", "data")
            volume.down()
            assert "new" in claim.keys() and claim.quota() == MIB
            soon(claim.resize("2Mi").quota, 2 * MIB, LIMIT_S)
    claims["once"].delete().gone()


def test_the_record_of_the_last_holder_bars_a_pod(site, claims):
    path = f"/kv/volumes/.csi/holder:{claims['once'].handle}"
    record = site.cluster.http("GET", path).body
    with running_worker(site.cluster, "w2") as worker:
        volume = Volume(worker, ONCE, SHORT_LEASE, handle=claims["once"].handle)
        volume.up()
        assert site.cluster.http("PUT", path, record).status < 300  # as if w1 had taken the volume back
        crash(volume)
        until(lambda: "the worker w1 has taken the volume over" in worker.log(), "the pod is barred")
