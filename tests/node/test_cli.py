"""test_cli.py - how kvnode starts, refuses to start, and stops: options, messages and exit codes."""
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import signal
import socket
import subprocess

from kvtest import KVNODE, Claims, Cluster, Threads, connect, eq, request, wait_until
from ports import free_ports

BASE = free_ports()


def run(*args, cwd=None, timeout=20):
    p = subprocess.run([KVNODE, *args], capture_output=True, text=True, cwd=cwd, timeout=timeout, check=False)
    return p.returncode, p.stdout, p.stderr


def usage(t):
    with t.claim("--help and --version, with one dash or two, print to stdout and exit with 0"):
        for arg in ("--help", "-help"):
            code, out, err = run(arg)
            eq((code, err), (0, ""))
            assert out.startswith("usage: kvnode"), out
        for arg in ("--version", "-version"):
            code, out, err = run(arg)
            eq((code, err), (0, ""))
            assert out.startswith("kvnode "), out

    with t.claim("usage errors are printed to stderr, name what is wrong, and exit with 2"):
        for args, word in [
            ("", "--id"),
            ("--id", "id"),
            ("--nonsense", "nonsense"),
            ("--id a stray", "stray"),
            ("--id a --gateway h:1", "exclude"),
            ("--id a --store tape", "tape"),
            ("--id a --fsync maybe", "maybe"),
            ("--id a --store redis://:secret@h:1/0", "--redis-password-file"),
            ("--gateway h:1 --data d", "gateway"),
            ("--gateway h:1 --store rocksdb", "--store"),
            ("--gateway h:1 --fsync always", "--fsync"),
            ("--id=", "--id"),
            ("-id= --config x", "--id"),
            ("--id a --data=", "--data"),
            ("--id a --tombstone-age 0", "--tombstone-age 0"),
            ("--id a --tombstone-age -1", "seconds"),
            ("--id a --cache-size 32", "at least 8M"),
            ("--id a --memory 256", "must be a size of at least 64M"),
            ("--id a --store memory --spin-down", "--store rocksdb"),
            ("--id a --scrub-period 1h", "--scrub-period 1h"),
            ("--id a --scrub-period 99999999999999999999", "seconds"),
            ("--gateway h:1 --accept-data-loss", "--accept-data-loss"),
        ]:
            code, out, err = run(*args.split())
            eq((code, out), (2, ""), args)
            assert word in err, (args, err)


def bad_configs(t, folder):
    def config(**changes):
        nodes = [node(f"n{i}", f"localhost:{BASE + i}") for i in (1, 2, 3)]
        return {"nodes": nodes, "replication_factor": 3, **changes}

    def node(name, addr):
        return {"id": name, "addr": addr}

    def refused(name, text, *words):
        path = folder / name
        path.write_text(text if isinstance(text, str) else json.dumps(text))
        code, out, err = run("--config", str(path), "--id", "n1", "--store", "memory")
        eq((code, out), (1, ""), err)
        for word in (name, *words):
            assert word in err, (word, err)

    with t.claim("a bad configuration is refused, naming file, field and value"):
        refused("trailing.json", json.dumps(config()) + " x")
        refused("none.json", config(nodes=[]), "nodes")
        refused("twice.json", config(nodes=[node("n1", "h:1"), node("n1", "h:2")]), "n1")
        refused("sameaddr.json", config(nodes=[node("n1", "h:1"), node("n2", "h:1")]), "h:1")
        refused("port.json", config(nodes=[node("n1", "h:70000")]), "70000")
        refused("noport.json", config(nodes=[node("n1", "no-port")]), "no-port")
        refused("rf.json", config(replication_factor=0), "replication_factor")
        refused("type.json", config(replication_factor="3"), "replication_factor")
        refused("unknown.json", config(colour="red"), "colour", "red")
        refused("hash.json", config(hash="md5"), "md5")

    with t.claim("options may be written with one dash or two, with = or without; the default is ./cluster.json"):
        (folder / "here").mkdir()
        (folder / "here" / "cluster.json").write_text(json.dumps(config()))
        for args in (("--id", "n8"), ("-id", "n8"), ("--id=n8",), ("-id=n8",)):
            for where in ((), ("-config", "cluster.json"), ("--config=cluster.json",), ("-config=cluster.json",)):
                code, _, err = run(*args, *where, cwd=folder / "here")
                eq(code, 1)
                assert 'cluster.json: there is no node "n8"' in err, err

    with t.claim("a missing configuration file, or an id that is not in it, is refused by name"):
        code, _, err = run("--config", str(folder / "absent.json"), "--id", "n1")
        eq(code, 1)
        assert "absent.json" in err, err
        good = folder / "good.json"
        good.write_text(json.dumps(config()))
        code, _, err = run("--config", str(good), "--id", "n9")
        eq(code, 1)
        assert "n9" in err and "good.json" in err, err
        code, _, err = run("--id", "n1", cwd=folder / "empty")
        eq(code, 1)
        assert "cluster.json" in err, err

    with t.claim("a gateway refuses a replication_factor above the number of nodes"):
        path = folder / "gateway.json"
        path.write_text(json.dumps(config(replication_factor=4)))
        code, _, err = run("--config", str(path), "--gateway", f"localhost:{BASE + 9}")
        eq(code, 1)
        assert "replication_factor" in err, err


def temporary_files(t, c):
    with t.claim("a gateway says at its start if it can have no temporary files"):
        gateway = subprocess.Popen([KVNODE, "--config", str(c.config_path), "--gateway", f"localhost:{BASE + 9}"],
                                   env={**os.environ, "TMPDIR": "/nowhere"}, stderr=subprocess.PIPE, text=True)
        try:
            log = iter(gateway.stderr.readline, "")
            lines = list(itertools.takewhile(lambda line: " listening " not in line, log))
            assert any('no-temporary-files dir=/nowhere error="No such file or directory"' in x for x in lines), lines
        finally:
            gateway.terminate()
            gateway.communicate(timeout=20)


def second_process(t, c):
    other = c.dir / "other.json"
    nodes = [{"id": f"node-{i}", "addr": f"localhost:{BASE + 5 + i}"} for i in (1, 2)]
    other.write_text(json.dumps({"nodes": nodes, "replication_factor": 2}))

    with t.claim("a node does not start if its port is in use, and names the address"):
        code, _, err = run("--config", str(c.config_path), "--id", "node-1", "--data", str(c.dir / "elsewhere"))
        eq(code, 1)
        assert f"localhost:{c.port(1)}" in err and "in use" in err, err
        assert not (c.dir / "elsewhere").exists(), "no data directory was created"

    with t.claim("a second process on the same data directory is refused, and the first one keeps working"):
        code, _, err = run("--config", str(other), "--id", "node-1", "--data", str(c.data_dir(1)))
        eq(code, 1)
        assert str(c.data_dir(1)) in err, err
        eq(c.http("PUT", "/kv/alive", b"x").status // 100, 2)

    with t.claim("a node refuses the data directory of another one, and names both"):
        c.stop(1)
        code, _, err = run("--config", str(other), "--id", "node-2", "--data", str(c.data_dir(1)))
        eq(code, 1)
        assert "node-1" in err and "node-2" in err, err
        name = c.data_dir(1) / "node-id"
        name.write_bytes(b"node-1\r\n")  # as some editors write it
        code, _, err = run(*c.command(1)[1:])
        eq((code, 'of node "node-1\\x0d", not of node-1 (file node-id)' in err), (1, True), err)
        name.write_text("node-1\n")
        c.start(1)

    with t.claim("a node does not start if its address is not one of this machine"):
        far = c.dir / "far.json"
        far.write_text(json.dumps({"nodes": [{"id": "far", "addr": "192.0.2.1:8081"}], "replication_factor": 1}))
        code, _, err = run("--config", str(far), "--id", "far", "--store", "memory")
        eq(code, 1)
        assert "192.0.2.1:8081" in err, err


def stopping(t, c):
    with t.claim("a node stopped by SIGTERM during writes exits with 0, and no acknowledged write is lost"):
        acked = []

        def write(w):
            with contextlib.suppress(OSError, http.client.HTTPException):  # when the node stops
                conn = connect(c.port(1))
                for i in range(100000):
                    if request(0, "PUT", f"/kv/stop-{w}-{i}", b"v", conn=conn).status == 201:
                        acked.append(f"stop-{w}-{i}")

        writers = Threads(4, write)
        wait_until(lambda: len(acked) > 100, 20, "a hundred writes")
        eq(c.stop(1), [0])
        writers.join(20)
        for key in acked:
            eq(c.http("GET", f"/kv/{key}", node=2).status, 200, key)
        c.start(1)

    with t.claim("a stalled upload does not keep a node from stopping"):
        conn = connect(c.port(1))
        conn.putrequest("PUT", "/kv/stalled", skip_accept_encoding=True)
        conn.putheader("Content-Length", "1000")
        conn.endheaders()
        conn.send(b"part")
        eq(c.stop(1), [0])
        conn.close()
        c.start(1)
        eq(c.http("GET", "/kv/stalled").status, 404)

    with t.claim("requests that wait for a quorum in vain get 503, and do not keep a node from stopping"):
        c.sigstop(2)
        c.sigstop(3)
        try:
            waiting = Threads(5, lambda _: c.http("PUT", "/kv/waits", b"x").status)
            c.wait_metric(1, 'kvfs_http_in_flight{route="kv"}', 5)
            eq(c.stop(1), [0])
            eq(waiting.join(10), [503] * 5)
        finally:
            c.sigcont(2)
            c.sigcont(3)
        c.start(1)

    with t.claim("a node exits with 0 on SIGINT as well"):
        c.procs[1].send_signal(signal.SIGINT)
        eq(c.procs.pop(1).wait(15), 0)
        c.start(1)


@contextlib.contextmanager
def started(c, *before):
    """A gateway, started by the command `before`; its log is in c.dir."""
    args = ["-config", c.config_path, "-gateway", f"localhost:{BASE + 5}"]
    with open(c.dir / "gateway.log", "w") as log:
        p = subprocess.Popen([*before, KVNODE, *args], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        wait_until(lambda: serves(BASE + 5), 20, "it listens")
        yield p
    finally:
        p.kill()
        p.wait()


def serves(port):
    with contextlib.suppress(ConnectionRefusedError):
        return request(port, "GET", "/health").status == 200


def started_by_others(t, c):
    with t.claim("the end of its terminal (SIGHUP) ends a node, unless it was started with nohup"):
        signal.signal(signal.SIGHUP, signal.SIG_DFL)
        for before, stopped_by in (("env", "HUP"), ("nohup", "TERM")):
            with started(c, before) as p:
                p.send_signal(signal.SIGHUP)
                p.send_signal(signal.SIGTERM)
                eq(p.wait(15), 0)
            assert f"stopping signal={stopped_by}" in (c.dir / "gateway.log").read_text(), before

    with t.claim("so does a node that still waits for its Redis"):
        c.stop(1)
        args = ["--config", c.config_path, "--id", "node-1", "--data", c.dir / "waits", "--store", "redis://127.0.0.1:1/0"]
        with subprocess.Popen([KVNODE, *args], stderr=subprocess.PIPE, text=True) as p:
            try:
                assert "redis-waits" in p.stderr.readline()
                p.send_signal(signal.SIGHUP)
                eq(p.wait(15), 0)
            finally:
                p.kill()
        c.start(1)

    with t.claim("nothing that a node opens takes the place of closed standard descriptors, which its log goes to"):
        with started(c, "sh", "-c", 'exec "$0" "$@" <&- >&- 2>&-') as p:
            eq({os.readlink(f"/proc/{p.pid}/fd/{fd}") for fd in range(3)}, {"/dev/null"})


def readiness(t, c):
    with t.claim("the service manager is notified of READY and STOPPING, and the log says once that it listens"):
        path = str(c.dir / "notify")
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as s:
            s.bind(path)
            s.settimeout(15)
            c.stop(2)
            os.environ["NOTIFY_SOCKET"] = path
            try:
                c.start(2)
            finally:
                del os.environ["NOTIFY_SOCKET"]
            eq(s.recv(100), b"READY=1")
            c.stop(2)
            eq(s.recv(100), b"STOPPING=1")
        last = c.last_log(2)
        eq(last.count(" info listening "), 1)
        c.start(2)

    with t.claim("a node with the address localhost listens on 127.0.0.1 and, if the machine has it, on ::1"):
        eq(request(c.port(1), "GET", "/health", host="127.0.0.1").status, 200)
        names = {a[4][0] for a in socket.getaddrinfo("localhost", c.port(1), type=socket.SOCK_STREAM)}
        ours = pathlib.Path("/proc/net/if_inet6")
        if "::1" in names and ours.exists() and ours.read_text():
            eq(request(c.port(1), "GET", "/health", host="::1").status, 200)

    with t.claim("a badly balanced ring is logged once at start, with the remedy"):
        path = c.dir / "skewed.json"
        nodes = [{"id": f"node-{i}", "addr": f"localhost:{BASE + 5 if i == 1 else 1000 + i}"} for i in range(1, 6)]
        path.write_text(json.dumps({"nodes": nodes, "replication_factor": 2, "virtual_nodes": 1}))
        args = ["--config", str(path), "--id", "node-1", "--store", "memory"]
        p = subprocess.Popen([KVNODE, *args], stderr=subprocess.PIPE, text=True)
        try:
            seen = []
            for line in p.stderr:
                seen.append(line)
                if " listening " in line:
                    break
        finally:
            p.kill()
            p.wait()
            p.stderr.close()
        text = "".join(seen)
        eq(text.count("ring-unbalanced"), 1)
        assert "fnv1a-mix" in text, text


def long_names(t):
    with t.claim("/status names the node that a new one waits for, even if the name is cut within a character"):
        with Cluster(n=5, base_port=BASE + 5, rf=5, store="memory", start=False) as c:
            for i, node in enumerate(c.config["nodes"]):
                node["id"] = "\u0436" * 120 + f"-{i}"
            c.config_path.write_text(json.dumps(c.config))
            args = ["--config", c.config_path, "--id", c.config["nodes"][0]["id"], "--store", "memory"]
            p = subprocess.Popen([KVNODE, *args], stderr=subprocess.DEVNULL)
            try:
                def waits_for():
                    with contextlib.suppress(ConnectionRefusedError):
                        return c.status()["repair"]["waits_for"]

                want = "\u0436" * 120 + "-1: Connection refused; " + "\u0436" * 67 + "?"
                wait_until(lambda: waits_for() == want, 20, "it says which node it waits for")
            finally:
                p.terminate()
                eq(p.wait(20), 0)


def memory_store(t):
    with t.claim("nodes with --store memory serve requests without a data directory"):
        with Cluster(n=3, base_port=BASE + 5, store="memory") as c:
            eq(c.http("PUT", "/kv/x", b"1").status, 201)
            eq(c.http("GET", "/kv/x", node=2).body, b"1")
            assert not c.data_dir(1).exists()
            eq(c.stop(), [0, 0, 0])


with Claims() as t:
    usage(t)
    with Cluster(base_port=BASE) as c:
        (c.dir / "empty").mkdir()
        bad_configs(t, c.dir)
        temporary_files(t, c)
        second_process(t, c)
        stopping(t, c)
        started_by_others(t, c)
        readiness(t, c)
    long_names(t)
    memory_store(t)
