"""test_tls_rotation.py - an open cluster is secured and its CA replaced while a mount keeps writing."""
import json
import re
import socket
import subprocess
import time

from kvctl import kvctl
from kvtest import KVFS, Claims, Mount, eq, meanwhile, read_all, request, soon, wait_until
from clusters.secured import SecuredCluster


def reloading(logs, change):
    """Makes the change, and waits until each process has taken it up."""
    def counts():
        return [log.read_text().count("credentials-reloaded") for log in logs]

    before = counts()
    change()
    wait_until(lambda: all(now > then for now, then in zip(counts(), before)), 30, "all have reloaded")


def refused_mount(c, **fields):
    config = {name: value for name, value in {**c.config, **fields}.items() if value is not None}
    (c.dir / "other.json").write_text(json.dumps(config))
    (c.dir / "other").mkdir(exist_ok=True)
    args = [KVFS, c.dir / "other.json", c.dir / "other", "-f", "-o", "timeout=3"]
    done = subprocess.run(args, capture_output=True, text=True, timeout=60)
    eq(done.returncode, 32)
    return done.stderr


with Claims() as t, SecuredCluster(3, fsync="never", start=False) as c:
    auth = c.config["auth"]
    c.configure(tls=None, auth=None)
    c.start()
    m = c.mount()
    nodes = [c.log_path(i) for i in c.nodes()]
    everyone = [*nodes, m.log_path]

    def write(_, k):
        (m.path / "file").write_text(str(k))
        eq((m.path / "file").read_text(), str(k))
        time.sleep(0.01)

    def restart_nodes():
        for i in c.nodes():
            eq(c.stop(i), [0])
            c.start(i)
            m.wait_alive(*c.nodes())

    with t.claim("a client with TLS explains a cluster without"):
        assert "TLS handshake failed" in refused_mount(c, tls={"ca_file": "ca.pem"})

    with t.claim("TLS is turned on without a restart or a failed write, and plain streams end"), meanwhile(1, write):
        watch = socket.create_connection(("127.0.0.1", c.port(1)), timeout=30)
        watch.sendall(b"GET /watch HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        for mode, plain in ("allow", 200), ("prefer", 200), ("require", 426):
            reloading(everyone, lambda: c.configure(tls={"ca_file": "ca.pem", "mode": mode}))
            eq((request(c.port(1), "GET", "/health").status, c.http("GET", "/health").status), (plain, 200), mode)
        eq(read_all(watch)[:12], b"HTTP/1.1 200")

    with t.claim("a client without TLS is told that the cluster requires it"):
        assert "it requires TLS" in refused_mount(c, tls=None)

    with t.claim("the CA is replaced without a failed write, and not retired too early"), meanwhile(1, write):
        (c.dir / "old.pem").write_bytes((c.dir / "ca.pem").read_bytes())
        reloading(everyone, lambda: kvctl(c, "cert", "--new-ca"))
        assert b"node-1 may still need" in kvctl(c, "cert", "--retire-ca", code=1).stderr
        reloading(nodes, lambda: [kvctl(c, "cert", f"node-{i}") for i in c.nodes()])
        reloading(everyone, lambda: kvctl(c, "cert", "--retire-ca"))
        eq((c.dir / "ca.pem").read_text().count("BEGIN"), 1)
        assert "is not trusted" in refused_mount(c, tls={"ca_file": "old.pem"})

    with t.claim("the running mount takes up a token before the nodes require one"), meanwhile(1, write):
        reloading(everyone, lambda: c.configure(auth=auth))
        restart_nodes()
        eq(c.http("GET", "/kv/file", token="").status, 401)

    with t.claim("a secured mount follows the change feed"):
        wait_until(lambda: all(c.metric(i, "kvfs_watchers") > 0 for i in c.nodes()), 30, "it watches all nodes")
        c.http("PUT", "/kv/other", b"1")
        soon((m.path / "other").exists, True)

    with t.claim("a mount with the old CA logs why it rejects a node that was down before"):
        (c.dir / "stale.json").write_text(json.dumps({**c.config, "tls": {"ca_file": "old.pem"}}))
        c.stop(1)
        with Mount(c.dir / "stale.json", c.dir / "stale", ["hard", "timeout=1"]) as stale:
            stale.wait_logged("Connection refused")
            c.start(1)
            wait_until(lambda: re.search("node-down node=node-1 .*is not trusted", stale.log()), 30, "it is logged")
