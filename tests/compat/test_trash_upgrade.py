"""Both versions log the process that a tombstone of either names."""
import json
import os

import pytest

import mixed
from cases import with_previous_release
from host.users import acting_as
from kvctl import kvctl
from kvtest import soon


@pytest.fixture
def cluster(make_cluster, release):
    return make_cluster(mixed.Mixed, old_build=release.build())


@pytest.mark.root
@with_previous_release
def test_old_nodes_and_mounts_accept_them(cluster, make_mount):
    cluster.upgrade_node(1)
    cluster.dir.chmod(0o755)
    new, old = make_mount("allow_other"), cluster.old_mount()
    new.path.chmod(0o777)
    for name in "by-mount", "by-http", "by-old":
        (new.path / name).write_text("first")
    with acting_as(1234):
        (new.path / "by-mount").unlink()
        (new.path / "by-http").unlink()
    (old.path / "by-old").unlink()
    soon(lambda: os.listdir(old.path), [])

    def logged():
        done = kvctl(cluster, "--json", "deletions", "--list")
        return {e["key"]: (e["kind"], e["uid"], e["pid"]) for e in json.loads(done.stdout)["events"]}

    soon(logged, {"by-mount": ("mount", 1234, os.getpid()), "by-http": ("mount", 1234, os.getpid()),
                  "by-old": ("mount", 0, os.getpid())})
    cluster.stop(1)
    (old.path / "by-mount").write_text("second")
    assert cluster.http("PUT", "/kv/by-http", b"second", node=2).status == 201
    for name in "by-mount", "by-http":
        soon((old.path / name).read_text, "second")
        assert ((old.path / name).stat().st_uid, (old.path / name).stat().st_gid) == (0, 0)
