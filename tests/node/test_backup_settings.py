"""test_backup_settings.py - a full backup keeps quotas, the snapshot schedule and the trash's settings."""
import json
import subprocess

import pytest

from kvctl import kvctl, run
from clusters.costs import PausableCluster
from clusters.secured import SecuredCluster
from features.trash_space import summary


@pytest.fixture
def cluster(make_cluster):
    """Its data exceeds its quota."""
    made = make_cluster(SecuredCluster)
    assert made.http("PUT", "/kv/team/f", bytes(5000)).status == 201
    kvctl(made, "quota", "set", "team/", "--bytes=1000")
    kvctl(made, "snapshot", "schedule", "hourly=24", "daily=7")
    return made


def token(cluster, role):
    (cluster.dir / role).write_bytes(kvctl(cluster, "token", "create", role, "--role", role).stdout)
    return "--token-file", cluster.dir / role


def settings(cluster):
    quotas = {quota["prefix"]: quota["max_bytes"] for quota in run(cluster, "quota", "list")["quotas"]}
    return quotas, kvctl(cluster, "snapshot", "schedule").stdout


def test_a_restore_applies_the_settings_or_names_them(cluster, make_cluster):
    archive = kvctl(cluster, *token(cluster, "read-only"), "backup", "-").stdout
    assert subprocess.check_output(["tar", "-t"], input=archive, stderr=subprocess.STDOUT) == b"team/f\n"
    new = make_cluster(SecuredCluster, n=1)
    unset = settings(new)

    def restore(*args):
        return kvctl(new, "--json", "restore", "--overwrite", *args, "-", input=archive)

    assert restore("--prefix=team/").stderr == b""
    said = restore(*token(new, "read-write")).stderr
    assert b"schedule hourly=24 daily=7: setting it needs an admin" in said and b"quota team/ --bytes 1000" in said
    assert settings(new) == unset
    assert json.loads(restore().stdout)["settings_restored"] == 2
    assert settings(new) == settings(cluster) != unset
    assert restore().stderr == b""

    kvctl(new, "quota", "remove", "team/")
    kvctl(new, "snapshot", "schedule", "hourly=48")
    own = settings(new)
    assert json.loads(restore().stdout)["settings_skipped"] == 2
    assert settings(new) == own


def test_the_settings_apply_when_the_restore_returns(cluster, make_cluster):
    kvctl(cluster, "trash", "keep", "3d")
    archive = kvctl(cluster, "backup", "-").stdout
    new = make_cluster(PausableCluster, n=1, rf=1)
    new.start()
    with new.clock_stopped():  # so the node looks for no change by itself
        kvctl(new, "restore", "-", input=archive)
        assert summary(new)["keep_s"] == 3 * 86400
        assert new.http("PUT", "/kv/team/more", b"v").status == 507


def test_the_last_node_still_has_the_settings(cluster, make_cluster):
    saved = settings(cluster)
    cluster.kill9(2, 3)
    new = make_cluster(n=1, rf=1)
    kvctl(new, "restore", "-", input=kvctl(cluster, "backup", "--without-quorum", "-").stdout)
    assert settings(new) == saved


def test_a_backup_without_keys_names_the_settings(cluster):
    cluster.http("DELETE", "/kv/team/f")
    assert b"left out the quota team/" in kvctl(cluster, "backup", "-").stderr


@pytest.mark.parametrize("setting, named", [(("keep", "3d"), b"trash keep 259200s"), (("off",), b"trash off")])
def test_a_restore_applies_the_trashs_settings_or_names_them(cluster, make_cluster, setting, named):
    def policy(of):
        return [summary(of)[field] for field in ("state", "keep_s", "excluded")]

    def restore(*args):
        return kvctl(new, "restore", "--overwrite", *args, "-", input=archive).stderr

    kvctl(cluster, "trash", *setting)
    kvctl(cluster, "trash", "exclude", "cache/")
    kvctl(cluster, "trash", "empty", "team/")
    archive = kvctl(cluster, *token(cluster, "read-only"), "backup", "-").stdout
    new = make_cluster(SecuredCluster, n=1)
    said = restore(*token(new, "read-write"))
    assert named + b": setting it needs an admin" in said and b"trash exclude cache/" in said
    assert policy(new) != policy(cluster)
    assert restore() == b""
    assert policy(new) == policy(cluster)
    assert restore() == b""

    kvctl(new, "trash", "keep", "2h")
    own = policy(new)
    assert named + b": the cluster has its own settings" in restore()
    assert policy(new) == own
