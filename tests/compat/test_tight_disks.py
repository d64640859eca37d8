"""A new node copies compressed blocks from nodes of the previous release, and keeps their form."""
import pytest

from cases import with_previous_release
from clusters.tight import TightCluster
from mixed import Mixed


class TightMixed(TightCluster, Mixed):
    pass


@pytest.mark.root
@with_previous_release
def test_a_replaced_disk_recovers_from_old_nodes(make_cluster, release):
    c = make_cluster(TightMixed, old_build=release.build())
    c.start()
    values = c.load()
    c.stop(2)
    c.upgraded.add(2)
    c.check_recovery(2, values)
