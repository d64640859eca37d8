"""test_slow_names.py - the driver works when name lookups outlast its timeouts."""
import pytest

from clusters.named import NamedCluster
from kubelet import ONCE, Volume
from provisioning import Site


@pytest.fixture
def cluster(make_cluster):
    made = make_cluster(NamedCluster, n=1, rf=1)
    made.start()
    return made


@pytest.fixture(autouse=True)
def with_its_names(cluster, monkeypatch):
    for name, value in cluster.variables.items():
        monkeypatch.setenv(name, value)


@pytest.mark.root
def test_the_plugins_first_calls_succeed(cluster, make_worker):
    assert cluster.http("PUT", "/kv/volumes/a/f", b"data").status == 201
    cluster.delay(5200, 1)
    volume = Volume(make_worker("w1"), ONCE, "timeout=5")
    volume.stage()
    assert (volume.publish() / "f").read_text() == "data"
    volume.down()


def test_the_provisioner_reaches_kubernetes_behind_two_dead_name_servers(cluster):
    (cluster.dir / "api.test").write_text("127.0.0.1")
    with Site(cluster, host="api.test") as site:
        (cluster.dir / "api.test.ms").write_text("11000")
        site.start()
        site.claim().bound()
