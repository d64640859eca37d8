"""The previous release still runs formats 1 and 2. Today's programs refuse it there, and leave its stores usable."""
import subprocess
from unittest import mock

import pytest

import dataset
import kvtest
import mixed
import wide_rings
from cases import with_previous_release
from kvctl import kvctl
from release import RELEASES

pytestmark = with_previous_release
TOO_OLD = "its kvnode or its format is too old: update it, and start it once with --upgrade"


@pytest.mark.parametrize("store", mixed.CLUSTERS)
@pytest.mark.parametrize("founder", [old for old in RELEASES if old.format < 3], ids=lambda old: old.name)
def test_a_refused_store_stays_usable(make_cluster, release, founder, store):
    c = make_cluster(mixed.CLUSTERS[store], old_build=release.build(), n=wide_rings.N_NODES, start=False)
    expected = wide_rings.restore(c, founder, store)
    c.upgraded.update(c.nodes())
    for i in c.nodes():
        assert subprocess.run(c.command(i), capture_output=True, timeout=60, check=False).returncode == 1
    c.upgraded.clear()
    c.start()
    assert mixed.formats(c) == [founder.format] * c.n
    dataset.compare(dataset.describe_keys(c), expected["keys"])
    c.check_stores_kept()


@pytest.mark.parametrize("number", "12")
def test_nodes_in_an_old_format_count_as_down(make_cluster, release, number):
    kvtest.need_fuse()
    c = make_cluster(mixed.Mixed, old_build=release.build(), args=["--format", number])
    assert kvctl(c, "status", code=3, text=True).stdout.count(TOO_OLD) >= c.n
    assert TOO_OLD in kvctl(c, "du", code=3, text=True).stderr
    (c.dir / "mnt").mkdir()
    done = subprocess.run([kvtest.KVFS, c.config_path, c.dir / "mnt", "-f", "-o", "timeout=2"], capture_output=True,
                          text=True, timeout=60, check=False)
    assert done.returncode == 32 and TOO_OLD in done.stderr, done

    c.stop(3)
    c.wipe(3)
    c.args = []
    c.upgraded.add(3)
    c.start(3, wait=False)
    mixed.wait_logged(c, 3, f'node-down node=node-1 addr=localhost:{c.port(1)} reason="{TOO_OLD}')
    assert c.http("GET", "/health", node=3).status == 503


def test_an_old_client_writes_only_once_a_new_cluster_has_its_id(make_cluster, release):
    """Until then it would write in format 1."""
    c = make_cluster(mixed.Mixed, old_build=release.build(), n=2, rf=1, start=False)
    c.upgraded.update(c.nodes())
    c.start(1)
    key = next(key for key in map("k{}".format, range(99)) if c.http("GET", f"/replica/{key}").status == 404)
    with mock.patch.object(kvtest, "KVNODE", str(release.build() / "node/kvnode")), \
            kvtest.Gateway(c.config_path, c.port(9), c.dir / "gateway.log") as gateway:
        refused = gateway.wait_ready().http("PUT", f"/kv/{key}", b"v")
        assert refused.status == 503 and b"update it, or start all nodes" in refused.body
        assert "peer-too-old addr=" in c.log(1)
        c.start(2)
        mixed.wait_cluster_id(c)
        assert gateway.http("PUT", f"/kv/{key}", b"v").status == 201
