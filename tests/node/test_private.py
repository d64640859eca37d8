"""test_private.py - a cluster without tokens serves only its own user, on every port of its nodes and gateways."""
import contextlib
import json
import os
import shutil
import socket
import subprocess

import pytest

from kvctl import KVCTL, kvctl, run
from kvtest import KVFS, KVNODE, connect, raw, read_all, request, soon, unavailable
from clusters.named import NamedCluster
from clusters.s3 import OpenS3, fails
from clusters.tokens import TokenCluster, bearer
from host.install_target import OWN_NETWORK
from host.sandbox import WITHOUT_SOCK_DIAG
from host.users import ALICE, BOB, ROOT, as_file_user

GATEWAY = 9
NOBODY = 65534


class Private(OpenS3):
    """Its nodes run as `uid`."""
    uid = None

    def program(self, path):
        """Returns a copy that every user can reach."""
        self.dir.chmod(0o777)
        self.config_path.chmod(0o644)
        copy = self.dir / os.path.basename(path)
        return copy if copy.exists() else shutil.copy(path, copy)

    def command(self, i, extra=()):
        words = super().command(i, extra)
        return words if self.uid is None else ["setpriv", f"--reuid={self.uid}", self.program(KVNODE), *words[1:]]

    def run_as(self, uid, program, *arguments):
        return subprocess.run([self.program(program), *arguments], user=uid, group=uid, extra_groups=[], text=True,
                              capture_output=True, timeout=60, env={**os.environ, "TMPDIR": "/tmp"}, check=False)

    def fill(self):
        assert self.http("PUT", "/kv/box/", b"").status == self.http("PUT", "/kv/box/key", b"secret").status == 201


@pytest.fixture(autouse=True)
def not_open(monkeypatch):
    monkeypatch.delenv("KVNODE_OPEN", raising=False)


@pytest.fixture
def cluster(make_cluster):
    c = make_cluster(Private, store="memory", args=["--s3-domain", "s3.test"])
    c.fill()
    return c


@pytest.fixture
def urls(cluster):
    """The port and the path of one file: over HTTP and S3, at a node and at a gateway."""
    with cluster.gateway("--s3", f"localhost:{cluster.s3_port(GATEWAY)}") as gateway:
        gateway.wait_ready()
        soon(lambda: gateway.http("GET", "/ready").status, 200)
        yield [url for i in (1, GATEWAY)
               for url in ((cluster.port(i), "/kv/box/key"), (cluster.s3_port(i), "/box/key"))]


def names_remedies(text):
    return "kvctl init" in text and "kvnode --open" in text


def is_refused(response):
    return response.status == 403 and names_remedies(response.body.decode()) and b"secret" not in response.body


def send(uid, *arguments, **options):
    with as_file_user(uid):  # which decides the owner of a new socket
        return request(*arguments, **options)


def get_for_host(port, path, host):
    return raw(port, f"GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())


def refused_uids(cluster, node=1):
    return cluster.status(node)["refused_uids"]


# --- users ---


@pytest.mark.root
def test_another_user_can_neither_read_nor_write(cluster, urls):
    for port, path in urls:
        for method, body in ("GET", None), ("PUT", b"changed"), ("DELETE", None):
            assert is_refused(send(ALICE, port, method, path, body))
        assert send(ALICE, port, "HEAD", path).status == 403
        assert request(port, "GET", path).body == b"secret"
    assert f"uid {ALICE}" in fails(send(ALICE, cluster.s3_port(1), "GET", "/"), 403, "AccessDenied")


@pytest.mark.root
def test_only_health_and_ready_stay_open(cluster):
    paths = [path.split("{")[0] for path in cluster.http("GET", "/openapi.json").json()["paths"]]
    served = {path for path in [*paths, "/", "/replica", "/admin/layout", "/nothing"]
              for method in ("GET", "POST") if not is_refused(send(ALICE, cluster.port(1), method, path, b""))}
    assert served == {"/health", "/ready"}
    assert [send(BOB, cluster.port(1), "GET", path).status for path in served] == [200, 200]
    assert refused_uids(cluster) == [ALICE]


@pytest.mark.root
def test_a_users_cluster_serves_that_user_and_root(make_cluster):
    cluster = make_cluster(Private, store="memory", start=False)
    cluster.uid = ALICE
    cluster.start()
    cluster.fill()
    assert [send(uid, cluster.port(2), "GET", "/kv/box/key").status for uid in (ALICE, ROOT, BOB)] == [200, 200, 403]
    assert cluster.run_as(ALICE, KVCTL, "--config", cluster.config_path, "snapshot", "list").returncode == 0


@pytest.mark.root
@pytest.mark.parametrize("family, address", [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1"),
                                             (socket.AF_INET6, "::ffff:127.0.0.1")])
def test_the_user_is_known_for_each_kind_of_socket(make_cluster, family, address):
    try:
        socket.create_server((address, 0), family=family, dualstack_ipv6=family == socket.AF_INET6).close()
    except (OSError, ValueError):
        unavailable("IPv6")
    cluster = make_cluster(n=1, rf=1, store="memory", hosts={1: "[::1]" if address == "::1" else "127.0.0.1"},
                           start=False)
    cluster.hosts = {1: address}
    cluster.start()
    for uid, status in (ROOT, b"200"), (ALICE, b"403"):
        with as_file_user(uid), socket.socket(family) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
            client.connect((address, cluster.port(1)))
            client.sendall(b"GET /ring HTTP/1.0\r\n\r\n")
            assert read_all(client).split()[1] == status


@pytest.mark.root
def test_a_client_that_has_closed_its_socket_does_not_pass_for_root(cluster):
    def puts():
        return sum(float(line.split()[-1]) for line in cluster.http("GET", "/metrics").body.decode().splitlines()
                   if line.startswith("kvfs_http_requests_total{") and 'method="PUT"' in line)

    before = puts()
    cluster.sigstop(1)
    with as_file_user(ALICE), socket.create_connection(("127.0.0.1", cluster.port(1))) as client:
        client.sendall(b"PUT /kv/box/key HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx")
    cluster.sigcont(1)
    soon(puts, before + 1)
    assert cluster.http("GET", "/kv/box/key").body == b"secret"


def test_a_client_that_has_finished_sending_is_served(cluster):
    cluster.sigstop(1)
    with socket.create_connection(("127.0.0.1", cluster.port(1)), 60) as client:
        client.sendall(b"GET /ring HTTP/1.0\r\n\r\n")
        client.shutdown(socket.SHUT_WR)
        cluster.sigcont(1)
        assert read_all(client).split()[1] == b"200"


@pytest.mark.root
def test_each_refused_user_is_logged_once(cluster):
    assert refused_uids(cluster) == []
    for uid in ALICE, BOB, ALICE:
        with as_file_user(uid), contextlib.closing(connect(cluster.port(1))) as conn:
            assert all(is_refused(request(None, "GET", "/status", conn=conn)) for _ in range(2))
        assert is_refused(send(uid, cluster.s3_port(1), "GET", "/"))
    lines = [line for line in cluster.log(1).splitlines() if " user-refused " in line]
    assert [line.split("uid=")[1].split()[0] for line in lines] == [str(ALICE), str(BOB)]
    assert all(map(names_remedies, lines))
    assert (refused_uids(cluster), refused_uids(cluster, 2)) == ([ALICE, BOB], [])


def check_stoppable(cluster):
    cluster.wait("stoppable")
    assert run(cluster, "status")["may_stop_any"]


@pytest.mark.root
def test_a_user_whom_all_nodes_refuse_is_no_problem(cluster):
    for i in 1, 2:
        assert is_refused(send(ALICE, cluster.port(i), "GET", "/metrics"))
    check_stoppable(cluster)


@pytest.mark.root
def test_a_refused_user_halts_a_rolling_restart(cluster):
    cluster.restart(1, extra=["--open"])
    check_stoppable(cluster)
    for uid in ALICE, BOB:
        assert is_refused(send(uid, cluster.port(2), "GET", "/kv/box/key"))
    halted = run(cluster, "status", code=5)
    problem, = halted["problems"]
    assert (problem["kind"], problem["node"]) == ("refused_users", "node-2")
    assert f"uid {ALICE}, {BOB}" in problem["cause"] and names_remedies(problem["next_step"])
    assert not halted["may_stop_any"] and [node["may_stop"] for node in halted["nodes"]] == [False, True, False]
    assert b"Do not stop another node: node-2 refuses users" in kvctl(cluster, "status", code=5).stdout

    cluster.restart(2, extra=["--open"])
    assert send(ALICE, cluster.port(2), "GET", "/kv/box/key").body == b"secret"
    check_stoppable(cluster)


@pytest.mark.root
def test_kvctl_and_a_mount_say_why_they_are_refused(cluster):
    for command in ["status"], ["snapshot", "create", "s"], ["du"], ["token", "list"]:
        done = cluster.run_as(ALICE, KVCTL, "--config", cluster.config_path, *command)
        assert done.returncode == 4 and names_remedies(done.stderr), done
    (mountpoint := cluster.dir / "theirs").mkdir()
    os.chown(mountpoint, ALICE, ALICE)
    done = cluster.run_as(ALICE, KVFS, cluster.config_path, mountpoint)
    assert done.returncode != 0 and "only its own user" in done.stderr and names_remedies(done.stderr), done


@pytest.mark.root
@pytest.mark.parametrize("sandbox, cause", [(WITHOUT_SOCK_DIAG, "does not name a socket's owner"),
                                            (["unshare", f"--map-user={NOBODY}"], "unmapped users"),
                                            (["unshare", "--user"], "unmapped users")],
                         ids=["seccomp", "nobody", "unmapped"])
def test_a_node_that_cannot_tell_the_users_starts_only_if_it_is_open(make_cluster, sandbox, cause):
    cluster = make_cluster(n=1, rf=1, start=False)
    for command in cluster.command(1), [KVNODE, "--config", cluster.config_path, "--gateway", "localhost:1"]:
        done = subprocess.run([*sandbox, *command], capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 1 and cause in done.stderr and names_remedies(done.stderr), done
    assert not cluster.data_dir(1).exists()
    with open(cluster.log_path(1), "wb") as log:
        cluster.procs[1] = subprocess.Popen([*sandbox, *cluster.command(1, ["--open"])], stderr=log)
    cluster.wait_ready(1)


@pytest.mark.root
def test_nobody_is_a_user_like_any_other_where_all_are_mapped(make_cluster):
    cluster = make_cluster(Private, n=1, rf=1, store="memory", start=False)
    cluster.uid = NOBODY
    cluster.start()
    assert [send(uid, cluster.port(1), "GET", "/kv").status for uid in (NOBODY, ALICE)] == [200, 403]


def test_a_request_from_a_proxy_is_refused(urls):
    for port, path in urls:
        for name, value in ("X-Forwarded-For", "192.0.2.1"), ("forwarded", "for=192.0.2.1"), ("Via", "1.1 proxy"):
            assert is_refused(request(port, "GET", path, headers={name: value}))
            assert is_refused(request(port, "DELETE", path, headers={name: value}))
        assert request(port, "GET", path).body == b"secret"


# --- other sites ---


def test_a_request_for_another_host_is_refused(cluster, urls):
    for port, path in urls:
        for host in "site.example", "localhost.example", "evillocalhost", "127.0.0.1.example", "192.0.2.1", "[::2]":
            for response in (get_for_host(port, path, f"{host}:{port}"),
                             get_for_host(port, f"http://{host}{path}", "localhost")):
                assert b" 403 " in response and names_remedies(response.decode()), (host, response)
        for host in "localhost", f"LocalHost.:{port}", "app.localhost", f"127.0.0.9:{port}", f"[::1]:{port}":
            assert get_for_host(port, path, host).endswith(b"secret"), host
    assert get_for_host(cluster.s3_port(1), "/key", "box.s3.test").endswith(b"secret")
    assert get_for_host(cluster.s3_port(1), "/box/key", "s3.test").endswith(b"secret")
    assert b" 200 " in get_for_host(cluster.port(1), "/health", "site.example")
    assert refused_uids(cluster) == []


def test_a_node_serves_its_own_name_but_not_to_other_pages(make_cluster):
    cluster = make_cluster(NamedCluster)
    cluster.start()
    assert cluster.http("PUT", "/kv/key", b"secret").status == 201
    response = get_for_host(cluster.port(1), "/kv/key", f"kv1.test:{cluster.port(1)}")
    assert response.endswith(b"secret") and b"Cross-Origin-Resource-Policy: same-origin" in response


def test_a_page_of_another_origin_can_neither_read_nor_write(urls):
    def fetch(site, dest):
        return {"Sec-Fetch-Site": site, "Sec-Fetch-Dest": dest}

    for port, path in urls:
        for site in "cross-site", "same-site":
            for dest in "script", "image", "iframe", "empty":
                assert is_refused(request(port, "GET", path, headers=fetch(site, dest)))
            page = {**fetch(site, "empty"), "Origin": "http://localhost:1"}
            assert "Access-Control-Allow-Origin" not in request(port, "GET", path, headers=page).headers
            for method in "POST", "PUT", "DELETE":
                assert request(port, method, path, b"", page).status == 403
        for headers in fetch("same-origin", "empty"), fetch("none", "document"), fetch("cross-site", "document"):
            assert request(port, "GET", path, headers=headers).body == b"secret"


# --- listening, and --open ---


def start_alone(cluster, *options, **variables):
    """Returns the log up to a successful start, or the whole of a failed one, in a network of its own."""
    command = [*OWN_NETWORK, KVNODE, "--config", cluster.config_path, *options]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, env={**os.environ, **variables}) as node:
        log = ""
        for line in node.stderr:
            log += line
            if " listening " in line:
                node.kill()
    return log


@pytest.mark.root
@pytest.mark.parametrize("options", ["--id node-1 --store memory --listen 0.0.0.0:1",
                                     "--id node-1 --store memory --s3 0.0.0.0:1", "--gateway 0.0.0.0:1",
                                     "--gateway localhost:2 --s3 0.0.0.0:1"])
def test_it_listens_beyond_loopback_only_if_it_is_open(make_cluster, options):
    cluster = make_cluster(n=1, rf=1, start=False)
    for variables in {}, {"KVNODE_OPEN": "0"}:
        log = start_alone(cluster, *options.split(), **variables)
        assert " listening " not in log and "not on 0.0.0.0:1" in log and names_remedies(log), log
    for flags, variables in (["--open"], {}), ([], {"KVNODE_OPEN": "1"}):
        log = start_alone(cluster, *options.split(), *flags, **variables)
        assert " listening " in log and " no-authentication " in log, log
    assert "KVNODE_OPEN=yes: must be 1 or 0" in start_alone(cluster, *options.split(), KVNODE_OPEN="yes")


@pytest.mark.root
@pytest.mark.parametrize("how", ["flag", "variable", "allow_anonymous"])
def test_an_open_node_serves_everyone(make_cluster, monkeypatch, how):
    if how == "variable":
        monkeypatch.setenv("KVNODE_OPEN", "1")
    if how == "allow_anonymous":
        cluster = make_cluster(TokenCluster, n=1, rf=1, store="memory")
        cluster.config["auth"]["allow_anonymous"] = True
        cluster.config_path.write_text(json.dumps(cluster.config))
    else:
        cluster = make_cluster(n=1, rf=1, store="memory", args=["--open"] * (how == "flag"), start=False)
    cluster.start()
    assert send(ALICE, cluster.port(1), "PUT", "/kv/key", b"shared").status == 201
    assert get_for_host(cluster.port(1), "/kv/key", "proxy.example").endswith(b"shared")
    assert cluster.http("GET", "/kv/key", headers={"X-Forwarded-For": "192.0.2.1"}).body == b"shared"


@pytest.mark.root
def test_tokens_decide_alone_whether_or_not_it_is_open(make_cluster):
    cluster = make_cluster(TokenCluster, n=1, rf=1, store="memory", args=["--open"])
    cluster.start()
    assert send(ALICE, cluster.port(1), "GET", "/kv").status == 401
    cluster.stop()
    cluster.args = []
    cluster.start()
    assert send(ALICE, cluster.port(1), "GET", "/kv", None, bearer(cluster.tokens["admin"])).status == 200
