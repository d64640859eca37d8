"""test_machine_credentials.py - kvctl on machines whose tokens or keys are missing."""
import shutil

import pytest

from kvctl import kvctl, problems
from kvtest import soon
from clusters.secured import SecuredCluster


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(SecuredCluster, n=1)


def test_a_key_that_stays_unusable_is_a_problem(cluster):
    key = cluster.dir / "node-1.key"
    moved = key.rename(cluster.dir / "moved")
    soon(lambda: problems(cluster), ["task_failing"], 60)
    assert f"'credentials' keeps failing: {key}: No such file" in kvctl(cluster, "status", code=5, text=True).stdout
    moved.rename(key)
    soon(lambda: problems(cluster), [])


def test_the_file_of_another_cluster_is_a_problem(cluster):
    original = shutil.copy(cluster.config_path, cluster.dir / "original.json")
    cluster.configure(nodes=[{"id": "stranger", "addr": f"127.0.0.1:{cluster.port(1) + 1}"}])
    soon(lambda: problems(None, "--config", original), ["task_failing"], 60)
    shutil.copy(original, cluster.config_path)
    soon(lambda: problems(cluster), [])


@pytest.mark.parametrize("token", ["node.token", "mount.token"])
def test_a_machines_token_stands_in_only_to_inspect(cluster, tmp_path, token):
    (cluster.dir / "mount.token").write_bytes(kvctl(cluster, "token", "create", "mount").stdout)
    for name in "cluster.json", "ca.pem":
        shutil.copy(cluster.dir / name, tmp_path)
    assert b"--token-file" in kvctl(None, "status", cwd=tmp_path, code=1).stderr
    shutil.copy(cluster.dir / token, tmp_path)
    for command in "status", "config --write", "ring status":
        kvctl(None, *command.split(), cwd=tmp_path)
    assert b"--token-file" in kvctl(None, "token", "revoke", "mount", cwd=tmp_path, code=1).stderr
    assert b"absent" in kvctl(None, "status", "--token-file", "absent", cwd=tmp_path, code=1).stderr
