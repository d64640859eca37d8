"""test_install_checks.py - kvctl install with real nodes and mounts, which run from the files that it installs."""
import json
import os
import subprocess

import pytest

from host.install_target import Machine
from kvctl import kvctl
from kvtest import Mount, need_fuse, soon, wait_until
from clusters.secured import SecuredCluster

pytestmark = pytest.mark.root

UNIT = "kvnode@node-1.service"
UP_TO_DATE = "This machine is up to date.\n"


def make_bundle(cluster, *args):
    return kvctl(cluster, "bundle", *args, text=True).stdout


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path.resolve())


@pytest.fixture
def init(make_cluster, machine):
    """Each init(n) is a `kvctl init` with the same address for node-1, which the machine's unit runs on one disk."""
    host = make_cluster(n=1, start=False)
    host.config_path = machine.etc / "cluster.json"

    def start():
        host.start(wait=False)
        host.wait_logged(1, "listening")

    machine.actions = {"start": start, "stop": host.stop}
    return lambda n: make_cluster(SecuredCluster, n=n, base_port=host.base_port, start=False)


def move_peer(cluster):
    first, second, third = cluster.config["nodes"]
    cluster.configure(nodes=[first, second | {"addr": f"localhost:{cluster.port(4)}"}, third])


def test_the_first_node_needs_no_peer(machine, init):
    bundle = make_bundle(init(3), "node-1")
    machine.install(bundle)
    assert machine.warnings == ""
    assert machine.install(bundle) == UP_TO_DATE


def test_a_cluster_forms_after_a_second_init(machine, init):
    mistyped, cluster = init(3), init(3)
    move_peer(mistyped)
    machine.install(make_bundle(mistyped, "node-1"))
    machine.sh("mv etc/kvfs etc/kvfs.old")
    assert f"would stop {UNIT}" in machine.refuses(make_bundle(cluster, "node-1"), "--dry-run", code=0)
    machine.install(make_bundle(cluster, "node-1"))
    assert machine.warnings == ""
    cluster.start(2, 3)
    assert cluster.status()["nodes"][1]["addr"] == cluster.config["nodes"][1]["addr"]


def test_old_data_after_a_second_init_gets_a_warning(machine, init):
    old = init(1)
    machine.install(make_bundle(old, "node-1"))
    soon(lambda: old.http("PUT", "/kv/a", b"kept").status < 300, True)
    machine.sh("rm -r etc/kvfs")
    machine.install(make_bundle(init(1), "node-1"))
    assert "the data of an earlier installation" in machine.warnings


def test_a_member_that_lost_its_files_keeps_running(machine, init):
    bundle = make_bundle(init(1), "node-1")
    machine.install(bundle)
    machine.sh("rm -r etc/kvfs")
    assert UNIT not in machine.install(bundle)
    assert machine.warnings == ""


def test_a_corrected_address_needs_a_restart(machine, init):
    cluster = init(3)
    machine.install(make_bundle(cluster, "node-1"))
    move_peer(cluster)
    assert f"systemctl restart {UNIT}" in machine.install(make_bundle(cluster, "node-1"), code=1)


def test_data_of_another_cluster_is_reported_and_kept(machine, init):
    old = init(1)
    machine.install(make_bundle(old, "node-1"))
    bundle = make_bundle(old, "node-1")  # waits for the cluster to form
    old.http("PUT", "/kv/a", b"kept")
    machine.sh("rm -r etc/kvfs")
    copy = bundle.replace(old.http("GET", "/status").json()["cluster_id"], "1" * 16)
    assert "its data belongs to another cluster" in machine.install(copy, code=1)
    machine.sh("rm -r etc/kvfs")
    output = machine.install(make_bundle(init(3), "node-1"), "--json", code=1)
    assert json.loads(output.splitlines()[0]).keys() == {"dry_run", "changes"}
    assert "its data belongs to another ring" in output
    machine.sh("rm -r etc/kvfs")
    machine.install(bundle)
    soon(lambda: old.http("GET", "/kv/a").body, b"kept")


def test_a_member_that_missed_a_change_of_the_ring_gets_a_warning(machine, init):
    cluster = init(1)
    machine.install(make_bundle(cluster, "node-1"))
    bundle = json.loads(make_bundle(cluster, "node-1"))
    bundle["files"]["cluster.json"] = json.dumps(json.loads(bundle["files"]["cluster.json"]) | {"virtual_nodes": 7})
    machine.actions["stop"]()
    machine.sh("rm units/start*")
    machine.install(bundle)
    assert "yet to receive the current ring" in machine.warnings


def test_a_node_with_other_credentials_fails(machine, init):
    machine.actions["start"] = init(1).start
    assert "does not use the installed credentials" in machine.install(make_bundle(init(1), "node-1"), code=1)


def test_a_node_that_stops_at_once_fails(machine, init):
    machine.actions["start"] = (machine.root / f"units/start {UNIT}").unlink
    assert "it has stopped" in machine.install(make_bundle(init(1), "node-1"), code=1)


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(SecuredCluster, n=1)


@pytest.fixture
def client(cluster):
    return make_bundle(cluster, "web1")


@pytest.fixture
def mount(machine, client):
    """The mount that install has started. Its parent is a shared mount, so that install's namespace sees it."""
    need_fuse()
    machine.sh("mount --make-shared -t tmpfs none mnt")
    try:
        with Mount(machine.etc / "cluster.json", machine.mount_point, ["hard", f"token_file={machine.etc}/mount.token"],
                   start=False) as made:
            machine.actions = {"start": made.start, "restart": lambda: (made.kill9(), made.start())}
            machine.install(client, "--mount", made.path)
            assert "warning" not in machine.warnings
            yield made
    finally:
        subprocess.run(["umount", "--lazy", machine.root / "mnt"], check=True)


def test_a_dead_mount_is_restarted(machine, client, mount):
    (mount.path / "a").mkdir()
    assert machine.install(client, "--mount", mount.path) == UP_TO_DATE
    mount.proc.kill()
    mount.proc.wait()
    restart = machine.actions.pop("restart")
    assert "kvfs has died" in machine.install(client, "--mount", mount.path, code=1)
    machine.actions["restart"] = restart
    assert machine.install(client, "--mount", mount.path) == f"restart {mount.path}\n"
    assert machine.warnings == "" and os.listdir(mount.path) == ["a"]


def test_a_mount_without_its_cluster_gets_a_warning(machine, cluster, client, mount):
    cluster.stop()
    wait_until(lambda: not mount.status()["nodes"][0]["alive"], 60, "the mount loses its node")
    assert machine.install(client, "--mount", mount.path) == ""
    assert f"(localhost:{cluster.port(1)})" in machine.warnings and "firewall" in machine.warnings


def test_a_frozen_mount_is_left_alone(machine, client, mount):
    mount.sigstop()
    assert machine.install(client, "--mount", mount.path) == ""
    assert "although the cluster is available" in machine.warnings


def test_a_mount_of_another_cluster_fails(machine, make_cluster, mount):
    other = make_bundle(make_cluster(SecuredCluster, n=1), "web1")
    machine.sh("rm -r etc/kvfs")
    assert "a mount of another cluster" in machine.install(other, "--mount", mount.path, code=1)


def test_a_kubernetes_worker_checks_the_cluster(machine, cluster):
    bundle = make_bundle(cluster, "w1", "--csi")
    machine.install(bundle)
    assert machine.install(bundle) == UP_TO_DATE
    kvctl(cluster, "token", "revoke", "csi-w1")
    token = (machine.etc / "csi.token").read_text().strip()
    wait_until(lambda: cluster.http("GET", "/status", token=token).status == 401, 60, "the token is refused")
    machine.install(bundle)
    assert "refuses /etc/kvfs/csi.token" in machine.warnings
    cluster.stop()
    machine.install(bundle)
    assert "firewall" in machine.warnings
