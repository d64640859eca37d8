"""test_provisioner_deletion.py - what the provisioner deletes, and all that it must keep."""
import json
import os

import pytest

from fake_kube import CLAIMS, VOLUMES, Refusal
from kvctl import kvctl
from kvtest import soon
from provisioning import AS_OF_0_6_0, MIB, RETAIN, Site, until


@pytest.fixture
def site(cluster):
    with Site(cluster) as made:
        made.start()
        yield made


@pytest.fixture
def claim(site):
    return site.claim().bound().put()


def test_a_whole_tree_is_deleted_and_nothing_beside_it(site, claim, cluster, make_mount):
    neighbour = site.claim().recorded().put()
    mount = make_mount(f"subdir={claim.directory}", "exclusive", "writebehind")
    mount.path.chmod(0o2770)
    (mount.path / "a/b/c/empty").mkdir(parents=True)
    for i in range(1100):  # more than a page
        (mount.path / f"a/b/{i}").touch()
    os.link(mount.path / "a/b/0", mount.path / "link")
    (mount.path / "out").symlink_to(f"../{neighbour.handle}")
    assert mount.stop(120) == 0

    def markers():  # as the replicas store them, since listings hide soft-deleted ones
        return [path for path in ("", "a/", "a/b/")
                if sum(cluster.replica(i, claim.directory + path)[0] == 200 for i in cluster.nodes()) >= 2]

    assert len(markers()) == 3
    claim.put("file/hidden").delete().gone()
    assert markers() == []
    assert neighbour.keys() == ["", "file"]
    assert os.listdir(make_mount().path / "volumes") == [".csi", neighbour.handle]


def test_a_holder_keeps_the_volume_until_it_dies(claim, cluster, make_mount):
    mount = make_mount(f"subdir={claim.directory}", "exclusive", "writebehind", "lock_lease=10")
    claim.delete().events("VolumeFailedDelete", "is still mounted by process")
    assert (mount.path / "file").read_text() == "data"
    mount.kill9()
    claim.gone()
    assert json.loads(kvctl(cluster, "--json", "tree", "list").stdout) == {"trees": []}


def test_a_silent_holder_delays_no_other_deletion(site, make_mount):
    held = [site.claim().bound().put() for _ in range(10)]  # more than there are threads
    make_mount(f"subdir={held[0].directory}", "exclusive", "lock_lease=3600").kill9()
    for claim in held[1:]:
        site.cluster.http("PUT", f"/kv/volumes/.csi/user:{claim.handle}:dead", b"3600000\nw1\n")
    for claim in held:
        claim.delete()
    site.catch_up()
    assert all("file" in claim.keys() for claim in held)
    site.cluster.http("PUT", f"/kv/volumes/.csi/user:{held[1].handle}:dead", b"2000\nw1\n")
    held[1].gone()


@pytest.mark.parametrize("patch", [None, AS_OF_0_6_0])
@pytest.mark.parametrize("claim_comes", ["before", "after", "never"])
def test_a_copy_of_a_volume_keeps_the_files(site, claim, claim_comes, patch):
    volume, request = claim.recorded().export(patch)
    if claim_comes == "before":
        site.kube.create(CLAIMS, request)
    site.kube.create(VOLUMES, volume)
    claim.events("VolumeRetained", "To adopt the files, set this volume's spec.claimRef.uid")
    if claim_comes == "after":
        site.kube.create(CLAIMS, request)
    site.kube.patch(VOLUMES, claim.handle, {"spec": {"persistentVolumeReclaimPolicy": "Delete"}})
    soon(lambda: claim.volume()["spec"]["persistentVolumeReclaimPolicy"], "Retain")
    site.kube.delete(VOLUMES, claim.handle)
    soon(claim.volume, None)
    claim.kept()


def test_a_copy_beside_the_first_claim_is_still_a_copy(site, claim):
    first = claim.recorded().object()
    volume, _ = claim.export()
    site.kube.create(CLAIMS, first)
    site.kube.create(VOLUMES, volume)
    claim.events("VolumeRetained", "may be a copy")
    claim.delete().kept()


@pytest.mark.parametrize("policy", ["Delete", "Retain"])
def test_a_volume_of_0_6_0_becomes_the_owner_while_its_claim_lives(site, policy):
    claim = site.claim(of=site.add_class("old", reclaimPolicy=policy)).recorded().put()
    site.stop()
    site.kube.patch(VOLUMES, claim.handle, AS_OF_0_6_0)
    site.cluster.http("DELETE", "/kv?prefix=volumes/.csi/")
    site.start()
    assert claim.recorded().handle in site.volumes("list").stdout
    claim.delete()
    site.kube.patch(VOLUMES, claim.handle, {"spec": {"persistentVolumeReclaimPolicy": "Delete"}})
    claim.gone()


def test_retain_keeps_data_and_quota_unless_it_is_changed(site):
    site.add_class("keep", reclaimPolicy="Retain")
    kept, changed = (site.claim(of="keep").bound().put().delete() for _ in range(2))
    changed.kept()
    site.kube.delete(VOLUMES, kept.handle)
    site.kube.patch(VOLUMES, changed.handle, {"spec": {"persistentVolumeReclaimPolicy": "Delete"}})
    changed.gone()
    until(kept.is_gone, "the retained volume's object is gone")
    assert (kept.keys(), kept.quota()) == (["", "file"], MIB)


def test_retain_at_the_last_moment(site, claim):
    with site.holding("delete", VOLUMES) as reached:
        claim.delete()
        reached()
        site.kube.patch(VOLUMES, claim.handle, RETAIN)
    claim.kept()


def test_a_volume_that_is_deleted_first_waits_for_its_claim(site, claim):
    site.kube.delete(VOLUMES, claim.handle)
    claim.kept()
    claim.delete().gone()


def test_a_new_claim_of_the_same_name_gets_a_new_volume(site, claim):
    with site.kube.changed:
        new = site.claim(metadata={"name": claim.delete().name})
    new.bound().put()
    soon(claim.keys, [])
    new.kept()


def test_a_pre_existing_volume_is_left_alone(site):
    claim = site.claim(of="", metadata={"annotations": None}).put()
    site.add_volume(claim.handle, claim.handle, claimRef=claim.reference)
    claim.bound().resize("2Mi").events("VolumeResizeFailed", "pre-existing")
    site.kube.patch(VOLUMES, claim.handle, {"spec": {"capacity": {"storage": "2Mi"}}})
    soon(claim.capacity, "2Mi")
    claim.delete().kept()
    assert claim.quota() is None
    assert {verb for verb, _, name in site.kube.requests if name == claim.handle} == {"get"}


def test_a_directory_that_another_volume_names_is_kept(site, claim):
    for name in "abcd":  # so that it is not on the first page
        site.add_volume(name, name)
    site.add_volume("shared", claim.handle)
    claim.delete().events("VolumeRetained", "the volume shared uses it too")
    site.kube.delete(VOLUMES, "shared")
    site.kube.delete(VOLUMES, claim.handle)
    claim.kept()


def test_a_volume_that_passed_to_another_claim_is_kept(site, claim):
    heir = site.claim(metadata={"annotations": None})
    site.kube.patch(VOLUMES, claim.handle, {"spec": {"claimRef": heir.reference}})
    claim.delete()
    heir.bound().delete()
    claim.events("VolumeRetained", "made for another claim")
    claim.kept()


def test_a_directory_that_was_replaced_is_kept(claim, make_mount):
    root = make_mount().path / claim.directory
    root.rename(root.with_name("moved"))
    root.mkdir()
    claim.put().delete().events("VolumeRetained", "did not make it")
    claim.kept()


def test_a_volume_from_a_backup_is_still_the_drivers(claim, cluster):
    kvctl(cluster, "backup", cluster.dir / "backup.tar")
    cluster.http("DELETE", "/kv?prefix=volumes/")
    assert claim.keys() == []
    kvctl(cluster, "restore", "--overwrite", cluster.dir / "backup.tar")
    assert claim.keys() == ["", "file"]
    claim.delete().gone()


def test_only_kubernetes_itself_can_say_that_a_claim_is_gone(site, claim):
    site.kube.is_controlling = False
    site.kube.patch(VOLUMES, claim.handle, {"status": {"phase": "Released"}})
    claim.events("VolumeFailedDelete", "still exists")
    for response, words in [((404, b"a proxy"), "status 404"), ((404, Refusal(404, "NotFound").status), "NotFound"),
                            ((200, b"{}"), "lacks metadata")]:
        site.kube.intercept = lambda *request, response=response: request == ("get", CLAIMS, claim.name) and response
        site.kube.patch(VOLUMES, claim.handle, {"metadata": {"annotations": {"retry": words}}})
        claim.events("VolumeFailedDelete", words)
    assert claim.keys() == ["", "file"]


def test_nothing_is_deleted_when_kubernetes_loses_its_objects(site, claim):
    site.stop()
    with site.kube.changed:
        site.kube.objects.update({CLAIMS: {}, VOLUMES: {}})
    site.start()
    claim.kept()


def test_a_provisioner_with_another_prefix_leaves_the_volume(site, claim):
    site.stop()
    site.start("--prefix", "other/")
    claim.delete().events("VolumeFailedDelete", "--prefix other/")
    site.start()
    claim.gone()
