"""test_bundle_install.py - kvctl install, in a mount namespace with its own /etc and a stand-in for systemctl.

test_install_checks.py adds real nodes and mounts, and package/test_deploy.py runs it under systemd."""
import contextlib
import json
import os
import socket
import subprocess

import pytest

from host.install_target import GID, OWN_NETWORK, Machine
from kvctl import kvctl
from kvtest import ROOT
from clusters.secured import SecuredCluster

pytestmark = pytest.mark.root

TOKEN = "kvfs_" + "7" * 64 + "\n"


@pytest.fixture
def machine(tmp_path):
    yield Machine(tmp_path.resolve())
    subprocess.run(["chattr", "-Rf", "-i", tmp_path / "mnt"], check=False)


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(SecuredCluster, n=1, start=False)


def make_bundle(cluster, name="node-1"):
    return json.loads(kvctl(cluster, "bundle", name).stdout)


def with_files(bundle, files):
    return {**bundle, "files": {name: text for name, text in (bundle["files"] | files).items() if text is not None}}


def with_config(bundle, **fields):
    return with_files(bundle, {"cluster.json": json.dumps(json.loads(bundle["files"]["cluster.json"]) | fields)})


@pytest.fixture
def bundle(cluster):
    return with_files(make_bundle(cluster), {"mount.token": TOKEN})


def test_a_node_is_set_up_as_the_dry_run_says(machine, bundle):
    planned = machine.refuses(bundle, "--dry-run", code=0).replace("would ", "")
    changes = json.loads(machine.refuses(bundle, "--dry-run", "--json", code=0))["changes"]
    assert machine.install(bundle) == planned == "".join(f"{c['action']} {c['target']}\n" for c in changes)
    assert {path.name: path.read_text() for path in machine.etc.iterdir()} == bundle["files"]
    for name, access in {".": (0o755, 0), "node.token": (0o640, GID), "node-1.key": (0o640, GID),
                         "mount.token": (0o600, 0), "cluster.json": (0o644, GID)}.items():
        found = (machine.etc / name).stat()
        assert (found.st_mode & 0o777, found.st_gid) == access, name
    assert sorted(os.listdir(machine.root / "units")) == ["enable kvnode@node-1.service", "start kvnode@node-1.service"]
    assert machine.refuses(bundle, code=0) == ""
    assert "node node-1: it does not respond" in machine.warnings


def test_a_repeat_renews_and_repairs(machine, cluster, bundle):
    machine.install(bundle)
    machine.sh("cd etc/kvfs; chmod 600 node.token; echo damaged >cluster.json")
    assert machine.install(make_bundle(cluster)).splitlines() == [
        f"write /etc/kvfs/{name}" for name in ("node.token", "node-1.pem", "node-1.key", "cluster.json")]


def test_a_repeat_finishes_after_a_failure(machine, bundle):
    machine.sh("touch broken-start")
    assert "journalctl -u kvnode@node-1" in machine.install(bundle, code=1)
    machine.sh("rm broken-start")
    assert machine.install(bundle) == "start kvnode@node-1.service\n"


def test_a_failed_write_replaces_no_file(machine, cluster, bundle):
    machine.install(bundle)
    renewed = with_files(make_bundle(cluster), {"cluster.json": bundle["files"]["cluster.json"] + " " * 9000})
    # If TMPDIR exists, TSan writes and maps a larger file there, and would get SIGBUS from the part that is cut off.
    assert "too large" in machine.install(renewed, code=1, before="ulimit -f 8; export TMPDIR=/nowhere")
    assert {path.name: path.read_text() for path in machine.etc.iterdir()} == bundle["files"]


def test_a_new_node_joins_until_it_is_a_member(machine, cluster):
    first, second = (f"localhost:{cluster.port(i)}" for i in (2, 3))
    assert f"kvctl node add new={first}" in machine.install(make_bundle(cluster, f"new={first}"))
    moved = make_bundle(cluster, f"new={second}")
    assert "restart kvnode@new" in machine.install(moved)
    assert (machine.etc / "new.join").read_text() == f"KVNODE_JOIN=--join {second}\n"
    assert "start" not in machine.install(with_config(moved, nodes=[{"id": "new", "addr": second}]))
    assert not (machine.etc / "new.join").exists()


def test_a_mount_gets_the_manuals_line_once(machine, bundle):
    path, fstab = machine.root / "mnt/new/a b", machine.root / "etc/fstab"
    machine.refuses(bundle, "--mount", path, "--dry-run", code=0)
    machine.install(bundle, "--mount", f"/{path}/")
    assert path.is_dir() and os.access(path, os.W_OK) == ("cannot make" in machine.warnings)
    assert (machine.root / "units/start a b").exists()
    comment, line = fstab.read_text().splitlines()
    assert comment == "# no newline"
    assert line.replace(f"{path.parent}/a\\040b", "/mnt/kv") in (ROOT / "docs/operations/kvctl.md").read_text()
    fstab.write_text(edited := line.replace("hard", "ro"))
    machine.install(bundle, "--mount", path)
    assert fstab.read_text() == edited
    assert (machine.root / "etc/updatedb.conf").read_text() == 'PRUNEFS="fuse.kvfs nfs"\n'


def test_only_mount_needs_and_replaces_the_token(machine, bundle):
    without, other = (with_files(bundle, {"mount.token": token}) for token in (None, TOKEN.replace("7", "8")))
    assert "no token" in machine.refuses(without, "--mount", machine.mount_point)
    machine.install(bundle)
    assert "mount.token" not in machine.install(other) + machine.install(without, "--mount", machine.mount_point)
    assert "mount.token" in machine.install(other, "--mount", machine.mount_point)


def test_the_ca_can_be_replaced_in_steps(machine, cluster, bundle):
    machine.install(bundle)
    for step in "--new-ca", "node-1", "--retire-ca --force":
        kvctl(cluster, "cert", *step.split())
        machine.install(make_bundle(cluster))
    assert "shares no CA" in machine.refuses(bundle)


def test_another_cluster_is_refused(machine, make_cluster, cluster, bundle):
    foreign = make_bundle(make_cluster(SecuredCluster, n=1, start=False))
    machine.install(with_config(bundle, cluster_id="1" * 16))
    assert "another cluster_id" in machine.refuses(with_config(bundle, cluster_id="2" * 16))
    assert "shares no CA" in machine.refuses(foreign)
    machine.sh("cd etc/kvfs; mv ca.pem own.pem")
    assert "ca.pem: No such file" in machine.refuses(foreign)
    machine.sh("sed -i s/ca.pem/own.pem/ etc/kvfs/cluster.json")
    assert "shares no CA" in machine.refuses(foreign)
    machine.sh("cd etc/kvfs; mv own.pem ca.pem; rm cluster.json")
    assert "shares no CA" in machine.refuses(foreign)
    (machine.etc / "cluster.json").write_text(json.dumps({"nodes": cluster.config["nodes"], "replication_factor": 1}))
    assert "names no CA" in machine.refuses(bundle)


def test_an_invalid_bundle_is_refused(machine, cluster, bundle):
    text = json.dumps(bundle)
    cases = [
        ("", "empty"), ("\0", "not text"), (" " * (17 << 20), "too large"), (text * 2, "damaged"),
        *((text[:n], "truncated") for n in (1, text.index(TOKEN[:9]) + 9, len(text) // 2, -2, -1)),
        ("Welcome!\n" + text, "login banner"),
        ({}, "not the output"), (bundle | {"more": 1}, "not the output"), (bundle | {"kvfs_bundle": 2}, "newer"),
        *((bundle | {"name": name}, "a name has") for name in ("", "../x", "-x", "a b", "x" * 65)),
        (bundle | {"name": "ca"}, "reserved"),
        (bundle | {"addr": "a b:1"}, "no letter"), (bundle | {"addr": "other:1"}, "not valid for the host"),
        ({name: value for name, value in bundle.items() if name != "addr"}, "unexpected file"),
        *((with_files(bundle, {name: "x"}), "unexpected file") for name in ("../x", "ca.key", "node-1.env", "b.pem")),
        *((with_files(bundle, {name: None}), f"{name} is missing") for name in {*bundle["files"]} - {"mount.token"}),
        *((with_files(bundle, {name: "x"}), name) for name in bundle["files"]),
        (with_files(bundle, {"node-1.key": make_bundle(cluster)["files"]["node-1.key"]}), "does not match"),
        (with_files(bundle, {"mount.token": cluster.admin_token}), "admin token"),
        (with_config(bundle, tls={"ca_file": "../x"}), "must name"),
    ]
    for bad, message in cases:
        assert message in machine.refuses(bad)


@pytest.mark.parametrize("script, message", [
    *((f"mv {path} moved; ln -s $PWD/moved {path}", "symlink")
      for path in ("etc/kvfs", "etc/fstab", "etc/updatedb.conf", "mnt", "mnt/kv")),
    *((f"ln -s $PWD/absent etc/kvfs/{name}", "is a symlink")
      for name in ("ca.pem", "cluster.json", "node-1.key", "node-1.join", "mount.token")),
    ("mkfifo etc/kvfs/node.token", "not a regular file"),
    ("chmod g+w etc/kvfs", "only by root"),
    ("chown 1 etc/kvfs", "only by root"),
    (": >etc/group", "no group kvfs"),
    ("touch broken-cat", "needs systemd"),
    ("touch mnt/kv/file", "not empty"),
    ("echo none $PWD/mnt/kv/ ext4 defaults >etc/fstab", "another file system"),
])
def test_an_unfit_machine_is_refused(machine, bundle, script, message):
    machine.sh("mkdir etc/kvfs mnt/kv; " + script)
    assert message in machine.refuses(bundle, "--mount", machine.mount_point)


def test_wrong_use_is_refused(machine, bundle):
    for path in "", "kv", "/", "/mnt/../kv", "/mnt/a\nb", "/mnt/*", "/etc", "/var/lib/kvfs/a", "/a" * 3000:
        assert "--mount: " in machine.refuses(bundle, "--dry-run", "--mount", path, code=2)
    assert ": tmpfs" in machine.refuses(bundle, "--mount", machine.root / "mnt", before="mount -t tmpfs none mnt")
    assert "as root" in machine.refuses(bundle, code=4, prefix=["unshare", "--user"])


def test_a_terminal_is_refused_and_echoes_no_secret(machine, cluster):
    """As with ssh -tt, the bundle reaches the terminal before install starts."""
    master, terminal = os.openpty()
    echo = b""
    with open(master, "r+b", buffering=0) as screen:
        with open(terminal):
            kvctl_output = kvctl(cluster, "bundle", "node-1").stdout
            os.set_blocking(master, False)  # like ssh, which keeps what the terminal has no room for
            assert b"kvfs_" in kvctl_output[:screen.write(kvctl_output)].partition(b"node.token\":")[2]
            os.set_blocking(master, True)
            echo += screen.read(1)
            assert "from a pipe" in machine.refuses(terminal, code=2)
        with contextlib.suppress(OSError):  # EIO marks the end
            while piece := screen.read(4096):
                echo += piece
    assert echo.isspace()


@pytest.mark.parametrize("nat", [
    "echo 'KVNODE_OPTIONS=\"--listen 0.0.0.0:8081\"' >>far.env",
    "echo Environment=KVNODE_OPTIONS=-listen=0.0.0.0:8081 >>properties",
    "echo NetworkNamespacePath=/run/netns/far >>properties",
])
def test_the_wrong_machine_is_refused_unless_it_is_behind_nat(machine, cluster, nat):
    bundle = make_bundle(cluster, "far=192.0.2.1:8081")
    machine.sh("""echo "EnvironmentFiles=$PWD/far.env (ignore_errors=yes)" >>properties
                  echo '# KVNODE_OPTIONS=--listen 0.0.0.0:8081' >far.env
                  echo KVNODE_OPTIONS=--block-lease 60 >>far.env""")
    assert "Is this the right machine?" in machine.refuses(bundle, prefix=OWN_NETWORK)
    machine.sh(nat)
    assert "start kvnode@far" in machine.install(bundle, prefix=OWN_NETWORK)


def test_a_port_in_use_is_refused(machine, cluster, bundle):
    with socket.create_server(("127.0.0.1", cluster.port(1))):
        assert "already in use" in machine.refuses(bundle)
        machine.sh("echo MainPID=7 >properties")  # the node itself, which is still opening its store
        assert "would start" in machine.refuses(bundle, "--dry-run", code=0)


def test_a_kubernetes_worker_runs_the_plugin(machine, bundle):
    files = {name: bundle["files"][name] for name in ("ca.pem", "cluster.json")}
    worker = {"kvfs_bundle": 1, "name": "w1", "files": {**files, "csi.token": TOKEN}}
    machine.sh("touch broken-cat")
    assert "the package kvfs-csi" in machine.refuses(worker)
    machine.sh("rm broken-cat")
    assert "without --csi" in machine.refuses(worker, "--mount", machine.mount_point)
    assert machine.install(worker).endswith("enable kvfs-csi-plugin.service\nstart kvfs-csi-plugin.service\n")
    assert (machine.etc / "csi.token").stat().st_mode & 0o777 == 0o600
    assert machine.refuses(worker, code=0) == ""
    assert machine.install(with_files(worker, {"csi.token": TOKEN.replace("7", "8")})).splitlines() == [
        "write /etc/kvfs/csi.token", "restart kvfs-csi-plugin.service"]
