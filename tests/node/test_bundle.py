"""test_bundle.py - what kvctl bundle gives a machine, and what it refuses."""
import json
import os
import socket
import ssl

import pytest

from kvctl import create_token, kvctl
from kvtest import soon
from clusters.secured import SecuredCluster


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(SecuredCluster, n=1)


@pytest.fixture
def stopped(make_cluster):
    return make_cluster(SecuredCluster, start=False)


def files(cluster, name):
    return json.loads(kvctl(cluster, "bundle", name).stdout)["files"]


def refusal(cluster, name, *options, code=1):
    done = kvctl(cluster, "bundle", name, *options, code=code, text=True)
    assert done.stdout == ""
    return done.stderr


def test_a_node_gets_only_its_own_files(stopped):
    ca = (stopped.dir / "ca.pem").read_text()
    (stopped.dir / "both.pem").write_text(ca + (stopped.dir / "ca.key").read_text())
    stopped.configure(tls={"ca_file": str(stopped.dir / "both.pem")})
    got = files(stopped, "node-2")
    assert sorted(got) == ["ca.pem", "cluster.json", "node-2.key", "node-2.pem", "node.token"]
    assert got["ca.pem"] == ca and stopped.admin_token not in str(got)
    assert json.loads(got["cluster.json"])["tls"] == {"ca_file": "ca.pem"}


def test_a_client_can_follow_the_last_node_at_once(stopped):
    assert "needs a running cluster" in refusal(stopped, "web", code=3)
    for i in stopped.nodes():
        stopped.start(i, wait=False)
    soon(lambda: all(" listening " in stopped.log(i) for i in stopped.nodes()), True)
    got = files(stopped, "web")
    assert sorted(got) == ["ca.pem", "cluster.json", "mount.token"]
    assert "cluster_id" in got["cluster.json"]
    stopped.stop(*stopped.nodes())
    assert files(stopped, "web") == got


def test_a_token_is_kept_until_it_is_revoked(cluster):
    def put(token):
        return cluster.http("PUT", "/kv/k", b"v", token=token.strip()).status

    saved = cluster.dir / "mount-web.token"
    token, other = (files(cluster, name)["mount.token"] for name in ("web", "node-1"))
    assert files(cluster, "web")["mount.token"] == token and saved.stat().st_mode & 0o077 == 0
    assert put(token) < 300
    kvctl(cluster, "token", "revoke", "mount-web")
    assert put(token) == 401 and put(other) < 300
    assert "revoked" in refusal(cluster, "web")
    saved.unlink()
    assert put(files(cluster, "web")["mount.token"]) < 300
    kvctl(cluster, "token", "revoke", "mount-node-1")
    assert "mount.token" not in files(cluster, "node-1")


def test_a_token_that_was_made_by_hand_stays_valid(cluster):
    token = create_token(cluster, "mount-web")
    assert "mount.token" not in files(cluster, "web")
    assert cluster.http("GET", "/kv", token=token).status == 200
    assert list(cluster.dir.glob("mount-*")) == []


def test_admin_tokens_are_needed_but_never_sent(cluster):
    (cluster.dir / "mount-web.token").write_bytes(kvctl(cluster, "token", "create", "t", "--role", "admin").stdout)
    assert "an admin token" in refusal(cluster, "web")
    (cluster.dir / "wrong").write_text("x" * 64)
    assert "access denied" in refusal(cluster, "node-1", "--token-file", cluster.dir / "wrong", code=4)
    cluster.stop(1)
    (cluster.dir / "node.token").write_text(cluster.admin_token)
    assert "contains the admin token" in refusal(cluster, "node-1")


def test_a_renewal_keeps_the_id_and_the_additional_names(cluster):
    def served(binary):
        with socket.create_connection((cluster.host(1), cluster.port(1))) as plain, \
                cluster.context.wrap_socket(plain, server_hostname="node-1") as tls:
            return tls.getpeercert(binary)

    assert [name for _, name in served(False)["subjectAltName"]] == ["localhost", "node-1"]
    kvctl(cluster, "cert", "node-1", "s3.example", "127.0.0.9")
    first, second = (files(cluster, "node-1")["node-1.pem"] for _ in range(2))
    assert first != second
    soon(lambda: served(True), ssl.PEM_cert_to_DER_cert(second))
    assert [name for _, name in served(False)["subjectAltName"]] == ["localhost", "node-1", "s3.example", "127.0.0.9"]


def test_a_renewal_never_changes_the_issuer(stopped):
    old = (stopped.dir / "node-1.pem").read_text()
    kvctl(stopped, "cert", "--new-ca")
    assert files(stopped, "node-1")["node-1.pem"] == old
    (stopped.dir / "ca.key").unlink()
    assert files(stopped, "node-1")["node-1.pem"] == old
    assert b"not renewed" in kvctl(stopped, "bundle", "node-1").stderr
    assert "ca.key: No such file" in refusal(stopped, "new=localhost:1")


def test_other_refusals(stopped):
    for name in "", "../x", "ca", "a b", "new=localhost", "new=localhost:1,zone=a":
        refusal(stopped, name, code=2)
    assert "over 64 characters" in refusal(stopped, "x" * 60)
    assert "node move" in refusal(stopped, "node-1=localhost:1")
    assert "new.key" in files(stopped, "new=localhost:1")
    assert "not a known node" in refusal(stopped, "new")
    master, terminal = os.openpty()
    with open(master), open(terminal):
        assert b"secrets" in kvctl(stopped, "bundle", "node-1", stdout=terminal, code=2).stderr
    stopped.configure(tls=None)
    assert "needs TLS" in refusal(stopped, "node-1")


def test_a_kubernetes_worker_reaches_only_the_volumes(cluster):
    got = json.loads(kvctl(cluster, "bundle", "w1", "--csi").stdout)["files"]
    assert sorted(got) == ["ca.pem", "cluster.json", "csi.token"]
    assert cluster.http("PUT", "/kv/volumes/k", b"v", token=got["csi.token"].strip()).status // 100 == 2
    assert cluster.http("PUT", "/kv/volumes2", b"v", token=got["csi.token"].strip()).status == 403
    assert json.loads(kvctl(cluster, "bundle", "w1", "--csi").stdout)["files"] == got
    (cluster.dir / "csi-w1.token").unlink()
    assert "kvctl token revoke csi-w1" in refusal(cluster, "w1", "--csi")
