"""A mount that sends deltas goes on with whole blocks when a replica is downgraded, and old mounts read its files."""
import pytest

import mixed
from cases import with_programs_of
from clusters.networked import NetworkedCluster
from workloads.pages import Image

pytestmark = pytest.mark.root


class MixedNetworked(NetworkedCluster, mixed.Mixed):
    pass


@with_programs_of(lambda release: release.name == "0.8.0")
def test_deltas_end_and_resume_with_a_replicas_version(make_cluster, release):
    cluster = make_cluster(MixedNetworked)
    image = Image(cluster, "image")
    mount = cluster.mount_on_client()
    path = mount.path / "image"
    image.warm_up(path, 1)

    cluster.old_build, cluster.upgraded = release.build(), {1, 2}
    cluster.stop(3)
    cluster.start(3)
    mount.wait_alive(*cluster.nodes())
    cluster.stop(2)  # so that each write needs the old node
    for _ in range(3):
        image.commit(path, 16)
        image.read_pages(path, 16)
    cluster.start(2)
    image.check_replicas()
    assert ((cluster.old_mount().path / "image").read_bytes() == image.contents) is True

    cluster.upgrade_node(3)
    image.warm_up(path, 3)
    image.check_replicas()
