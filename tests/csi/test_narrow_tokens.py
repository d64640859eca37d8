"""test_narrow_tokens.py - a worker whose token may not write the driver's records still serves its volumes."""
import pytest

from kubelet import (LIMIT_S, MANY, ONCE, ONCE_POD, READ_ONLY_MANY, SHORT_LEASE, Volume, crash, eventually, refused,
                     stored, write_durably)
from kvctl import kvctl
from kvtest import wait_until

pytestmark = pytest.mark.root


@pytest.fixture
def cluster(cluster_with_volumes):
    return cluster_with_volumes


@pytest.fixture
def worker_with(cluster, make_worker):
    def make(*rights):
        cluster.create("narrow", *rights)
        cluster.save("csi", cluster.tokens["narrow"])
        return make_worker("w1")

    return make


def assert_one_warning(worker):
    warning, = (line for line in worker.log().splitlines() if ".csi/" in line)
    for words in "warn records-denied", "an old pod can return", "a volume in use can be deleted":
        assert words in warning


@pytest.mark.parametrize("mode", [ONCE, ONCE_POD, MANY])
def test_a_token_for_one_volume_serves_every_call(cluster, worker_with, mode):
    volume = Volume(worker_with("--prefix", "volumes/a/"), mode, SHORT_LEASE)
    write_durably(volume.up() / "f", "first")
    crash(volume, 1)
    volume.wait_normal()
    assert (volume.up() / "f").read_text() == "first"  # as a restarted kubelet does
    with refused("DATA_LOSS"):
        eventually(volume.unpublish)
    volume.down()
    write_durably(volume.up("next") / "f", "second")
    volume.down("next")
    assert stored(cluster, "f") == b"second"
    assert_one_warning(volume.worker)


@pytest.mark.parametrize("prefix", ["volumes/", "volumes/a/"])
def test_a_read_only_token_serves_readers(cluster, worker_with, prefix):
    assert cluster.call("admin", "PUT", "/kv/volumes/a/f", b"data").status == 201
    volume = Volume(worker_with("--prefix", prefix, "--role", "read-only"), READ_ONLY_MANY)
    for pod in "first", "next":
        assert (volume.up(pod) / "f").read_text() == "data"
        volume.wait_normal(pod)
        volume.down(pod)
    assert_one_warning(volume.worker)


def test_a_wider_token_takes_effect_without_a_restart(cluster, worker_with):
    def is_recorded():
        volume.up()
        volume.down()
        return cluster.call("admin", "GET", "/kv/volumes/.csi/holder:a").status == 200

    wide = cluster.tokens["csi"]
    volume = Volume(worker_with("--prefix", "volumes/a/"), ONCE)
    assert not is_recorded()
    cluster.save("csi", wide)
    wait_until(is_recorded, LIMIT_S, "the worker records itself as the holder", 0.2)


@pytest.mark.parametrize("failure", ["outage", "revoked"])
def test_no_other_failure_skips_the_records(cluster, worker, failure):
    volume = Volume(worker, ONCE, SHORT_LEASE)
    volume.up()
    worker.stop()
    crash(volume)
    if failure == "outage":
        cluster.stop(1)
    else:
        kvctl(cluster, "token", "revoke", "csi")
        wait_until(lambda: cluster.call("csi", "GET", "/status").status == 401, LIMIT_S, "the token is refused")
    worker.start()
    with refused("cannot read the last holder"):
        volume.publish()
    assert "records-denied" not in worker.log()
