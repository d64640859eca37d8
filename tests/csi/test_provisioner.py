"""test_provisioner.py - provisioning and expansion, the events of their failures, and the client of the API."""
import os
import subprocess
import time

import pytest

from clusters.disks import SmallDiskCluster
from fake_kube import CLAIMS, EVENTS, PAGE, RAW, RIGHTS, VOLUMES, Refusal
from kvctl import kvctl
from kvtest import soon
from provisioning import LIMIT_S, MIB, Site, until
from clusters.secured import SecuredCluster

FAILED = "ProvisioningFailed"


@pytest.fixture
def site(cluster):
    with Site(cluster) as made:
        yield made


def test_a_volume_follows_its_claim_and_class(site):
    label = {"key": "storage", "values": ["kvfs"]}
    site.add_class("tuned", parameters={"writeBehind": "false"}, mountOptions=["timeout=9"], reclaimPolicy="Retain",
                   allowedTopologies=[{"matchLabelExpressions": [label]}])
    site.start()
    modes = ["ReadWriteMany", "ReadWriteOnce", "ReadOnlyMany"]
    claim = site.claim("3Gi", "tuned", {"finalizers": ["other/one"]}, accessModes=modes[::-1]).bound()
    assert claim.volume()["spec"] == {
        "accessModes": modes, "capacity": {"storage": "3Gi"}, "mountOptions": ["timeout=9"],
        "claimRef": {"apiVersion": "v1", "kind": "PersistentVolumeClaim", **claim.reference},
        "csi": {"driver": "kvfs", "volumeHandle": claim.handle, "volumeAttributes": {"writeBehind": "false"}},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [{**label, "operator": "In"}]}]}},
        "persistentVolumeReclaimPolicy": "Retain", "storageClassName": "tuned"}
    assert claim.object()["metadata"]["finalizers"] == ["other/one"]
    assert claim.events("ProvisioningSucceeded", claim.directory)[0]["type"] == "Normal"
    soon(claim.quota, 3 << 30)


def test_any_pod_may_write_its_volume_but_other_users_cannot_reach_it(site, make_mount):
    site.start()
    claim = site.claim().bound()
    root = make_mount().path / claim.directory
    assert (root.stat().st_mode, root.parent.stat().st_mode) == (0o40777, 0o40700)
    assert os.listxattr(root) == (["trusted.kvfs.volume"] if os.geteuid() == 0 else [])


def test_claims_on_several_pages_get_their_sizes(site):
    sizes = {"1": 1, "1500m": 2, "2k": 2000, "1.5Gi": 3 << 29, "5G": 5 * 10**9, "12e6": 12 * 10**6, "1E": 10**18,
             "1Ei": 1 << 60, "107374182400m": 107374183}
    assert len(sizes) > 2 * PAGE
    claims = {site.claim(text, metadata={"annotations": {"a\0": "\\u0000\0"}}): n for text, n in sizes.items()}
    site.start()
    soon(site.quotas, {claim.bound().directory: n for claim, n in claims.items()})


def test_a_claim_waits_for_its_consumer_and_other_drivers_keep_theirs(site):
    site.start()
    late = site.claim(of=site.add_class("late", volumeBindingMode="WaitForFirstConsumer"))
    other = site.claim(metadata={"annotations": {"volume.kubernetes.io/storage-provisioner": "nfs"}})
    site.catch_up()
    assert (late.volume(), late.keys(), other.volume(), other.keys()) == (None, [], None, [])
    site.kube.patch(CLAIMS, late.name, {"metadata": {"annotations": {"volume.kubernetes.io/selected-node": "w1"}}})
    late.bound()


def test_expansion_makes_room_and_every_right_of_the_manifest_is_needed(site, cluster):
    site.start()
    claim = site.claim().bound()
    soon(claim.quota, MIB)
    until(lambda: cluster.http("PUT", f"/kv/{claim.directory}{next(site.numbers)}", b"x" * 2 * MIB).status == 507,
          "the quota is enforced")
    soon(claim.resize("1Ti").capacity, "1Ti")
    assert claim.volume()["spec"]["capacity"] == {"storage": "1Ti"}
    until(lambda: cluster.http("PUT", f"/kv/{claim.directory}big", b"x" * 2 * MIB).status < 300, "there is room")
    claim.resize("2Ei").events("VolumeResizeFailed", "'2Ei'")
    until(lambda: ("patch", EVENTS) in [request[:2] for request in site.kube.requests], "the failure repeats")
    assert len(claim.events("VolumeResizeFailed", "'2Ei'")) == 1
    claim.delete().gone()
    assert {request[:2] for request in site.kube.requests} == RIGHTS


def test_a_refused_claim_gets_an_event_and_nothing_else(site):
    claims = {
        "colour": site.claim(of=site.add_class("a", parameters={"colour": "red"})),
        "writeBehind": site.claim(of=site.add_class("b", parameters={"writeBehind": "é" * 600})),
        "token_file": site.claim(of=site.add_class("c", mountOptions=["token_file=x"])),
        "more than 32": site.claim(of=site.add_class("d", mountOptions=["timeout=9"] * 33)),
        "provisioner is not kvfs": site.claim(of=site.add_class("e", provisioner="nfs")),
        "no/such?class NotFound": site.claim(of="no/such?class"),
        "names no StorageClass": site.claim(of=""),
        "timeout: '9999' is not": site.claim(of=site.add_class("f", mountOptions=["timeout=9999"])),
        "cannot be combined with sync": site.claim(of=site.add_class("g", mountOptions=["sync"])),
        "cannot be combined with nocto": site.claim(of=site.add_class("h", mountOptions=["nocto"],
                                                                      parameters={"writeBehind": "false"})),
        "at least the timeout": site.claim(of=site.add_class("i", mountOptions=["hard=1"])),
        "combined with ReadOnlyMany": site.claim(accessModes=["ReadOnlyMany", "ReadWriteOnce"]),
        "Block": site.claim(volumeMode="Block"),
        "dataSource": site.claim(dataSource={"name": "x"}),
        "a dataSource": site.claim(dataSourceRef={"name": "x"}),
        "selector": site.claim(selector={"matchLabels": {"a": "b"}}),
        "volumeAttributesClassName": site.claim(volumeAttributesClassName="gold"),
        **{f"'{size}' is not a size": site.claim(size) for size in ("0", "-1", "1GB", "1e99", "9" * 50)},
    }
    site.start()
    for cause, claim in claims.items():
        assert claim.events(FAILED, cause)[0]["type"] == "Warning"
        assert claim.keys() == [] and claim.delete().is_gone()
    assert site.quotas() == {}


def test_options_are_checked_for_the_claims_own_mode(site):
    site.add_class("direct", mountOptions=["sync"], parameters={"writeBehind": "false"})
    site.add_class("shared", mountOptions=["sync", "memory=256Mi"])
    site.start()
    site.claim(of="direct").bound()
    site.claim(of="shared", accessModes=["ReadWriteMany"]).bound()


def test_a_populators_claim_is_left_to_it(site):
    site.start()
    claim = site.claim(dataSourceRef={"apiGroup": "example.org", "kind": "Archive", "name": "x"})
    site.catch_up()
    assert claim.volume() is None and claim.name not in [e["involvedObject"]["name"] for e in site.kube.all(EVENTS)]


@pytest.mark.parametrize("member, raw", [("managedFields", b'[{"f:a":' * 2100 + b'"]}\\""' + b"}]" * 2100),
                                         ("managedFields", b'[{"\\ud800": 1e999}]'),
                                         ("unknown", b"[" * 2100 + b"]" * 2100)], ids=["deep", "odd", "elsewhere"])
def test_one_unreadable_claim_stops_no_other(site, member, raw):
    site.kube.raw = raw
    listed = site.claim(metadata={member: RAW})
    site.start()
    listed.bound()
    site.claim(metadata={member: RAW}).bound()
    assert "watch-failed" not in site.log()


def test_a_slow_claim_delays_no_other(site):
    site.start()
    with site.holding("create", VOLUMES) as reached:
        slow = site.claim()
        reached()
        site.claim().bound()
        assert not slow.is_bound() and FAILED not in site.log()
    slow.bound()


def test_an_overloaded_api_server_gets_its_pause(site):
    times = []

    def refuse_once(*_):
        times.append(time.monotonic())
        if len(times) == 1:
            raise Refusal(429, "TooManyRequests", retry_after_s=2)

    site.start()
    until(lambda: [verb for verb, _, _ in site.kube.requests].count("watch") >= 2, "both watches have begun")
    site.kube.intercept = refuse_once
    first = site.claim()
    until(lambda: "status 429" in site.log(), "the refusal has arrived")
    for claim in first, *(site.claim() for _ in range(5)):
        claim.bound()
    assert times[1] - times[0] >= 2


def test_an_existing_directory_is_not_adopted(site):
    claim = site.claim().put()
    site.start()
    claim.events(FAILED, "was not made for this claim")
    claim.delete().kept()


def test_the_limit_of_quotas(site, cluster):
    kvctl(cluster, "quota", "set", *(f"q{i}/" for i in range(999)), "--bytes", "1M")
    site.start()
    last, refused = site.claim().bound(), site.claim()
    refused.events(FAILED, "limit of 1,000 quotas")
    assert refused.keys() == []
    last.delete()
    refused.bound()


def test_work_continues_after_an_outage(site, cluster):
    site.start()
    grown, deleted = site.claim().bound(), site.claim().bound().put()
    site.stop()
    cluster.stop(*cluster.nodes()[1:])
    site.start()
    new = site.claim()
    for claim, reason in [(new, FAILED), (grown.resize("2Mi"), "VolumeResizeFailed"),
                          (deleted.delete(), "VolumeFailedDelete")]:
        claim.events(reason, "the kvfs cluster is unavailable")
    cluster.start(*cluster.nodes()[1:])
    new.bound()
    deleted.gone()
    soon(grown.capacity, "2Mi")


@pytest.mark.root
def test_a_full_cluster(make_cluster):
    cluster = make_cluster(SmallDiskCluster, size=200, n=1, rf=1)
    filler = cluster.inside(1, "filler")
    disk = os.statvfs(filler.parent)
    with open(filler, "wb") as file:
        os.posix_fallocate(file.fileno(), 0, disk.f_bavail * disk.f_frsize - MIB // 2)
    until(lambda: cluster.http("PUT", "/kv/big", os.urandom(2 * MIB)).status == 507, "the node is full")
    with Site(cluster) as site:
        site.start()
        claim = site.claim()
        claim.events(FAILED, "the kvfs cluster is full")
        filler.unlink()
        claim.bound()


def test_a_secured_cluster_needs_an_admin_token(make_cluster):
    cluster = make_cluster(SecuredCluster)
    weak = cluster.dir / "weak.token"
    weak.write_bytes(kvctl(cluster, "token", "create", "weak", "--role", "read-write").stdout)
    with Site(cluster) as site:
        site.start("--token-file", weak)
        claim = site.claim()
        claim.events(FAILED, "needs an admin token")
        site.stop()
        site.start()
        claim.bound().put().delete().gone()


def test_the_api_server_is_verified_and_its_token_can_be_replaced(site, cluster):
    kvctl(None, "init", cluster.dir / "other", "api=127.0.0.1:1")
    site.start("--kube-ca-file", cluster.dir / "other/ca.pem")
    until(lambda: "certificate" in site.log(), "the certificate is refused")
    site.stop()
    assert site.kube.requests == []
    site.kube.token = "renewed"
    site.start()
    until(lambda: "status 401" in site.log(), "the token is refused")
    site.kube.token_file.write_text("renewed")
    site.claim().bound()


def test_watches_recover(site):
    faults = {("list", CLAIMS): [(503, b"busy")], ("list", VOLUMES): [(200, b"[]")],
              ("watch", CLAIMS): [(200, b'{"type": "ADD')], ("watch", VOLUMES): [(200, b" " * (17 * MIB))]}
    site.kube.intercept = lambda verb, resource, _: (faults.get((verb, resource)) or [None]).pop()
    site.start()
    until(lambda: all(words in site.log() for words in ("status 503", "not a JSON object", "exceeds 16 MiB")),
          "each fault is logged")
    site.catch_up()
    with site.kube.changed:
        missed = site.claim()
        site.kube.oldest = len(site.kube.history)
    missed.bound()


def test_wrong_arguments_are_named(site, cluster):
    (cluster.dir / "two").write_text("one\ntwo\n")
    for arguments, code, words in [(["--server", site.kube.url.replace("https", "http")], 2, "expected https"),
                                   (["--prefix", "../"], 2, "--prefix"), (["--colour"], 2, "--colour"),
                                   (["--kube-token-file", cluster.dir / "two"], 1, "two: expected one token"),
                                   (["--kube-ca-file", cluster.dir / "absent"], 1, "absent: No such file"),
                                   (["--config", cluster.dir / "absent"], 1, "absent")]:
        done = subprocess.run(site.command(*arguments), capture_output=True, text=True, timeout=LIMIT_S, check=False)
        assert done.returncode == code and words in done.stderr, done
