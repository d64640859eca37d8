"""test_control.py - .kvfs, where a mount reports on itself: it answers with and without nodes, and disturbs no program."""
import contextlib
import json
import os
import re
import subprocess
import sys

import platforms
from failures.outages import outage
from kvtest import KVFS, Claims, Cluster, Threads, eq, soon, wait_until

LIMIT_S = 20


def run(*args, **kw):
    return subprocess.run([str(a) for a in args], capture_output=True, text=True, timeout=LIMIT_S, check=False, **kw)


def refused(*args):
    r = run(*args)
    if r.returncode == 0 or not any(x in r.stderr for x in ("Read-only", "not permitted", "Permission denied")):
        raise AssertionError(f"{args}: {r.returncode} {r.stderr!r}")


def cat(path):
    """Returns the file's text. Another thread reads it, so that a hang fails the claim."""
    return Threads(1, lambda _: path.read_text()).join(LIMIT_S)[0]


with Claims() as t, Cluster(fsync="never") as c:
    m = c.mount(options=["writeback=3600"])  # files stay dirty until they are closed
    patient = c.mount("patient", ["timeout=600"])  # a call that waits for frozen nodes hangs
    k = m.path / ".kvfs"
    (m.path / "dir").mkdir()
    (m.path / "dir" / "f").write_text("x")
    (m.path / "plain").write_text("x")

    with t.claim(".kvfs exists, but is not listed in the root"):
        eq(sorted(os.listdir(k)), ["activity", "config", "locks", "metrics", "replicas", "snapshots", "status", "trash", "version"])
        eq(sorted(os.listdir(m.path)), ["dir", "plain"])
        for command in (("find", m.path), ("du", "-a", m.path), ("ls", "-laR", m.path), ("grep", "-r", "version", m.path)):
            r = run(*command)
            eq((".kvfs" in r.stdout, r.stderr), (False, ""), command)

    with t.claim("version, config and status describe the program, the cluster and the mount"):
        eq(run("cat", k / "version").stdout, run(KVFS, "--version").stdout.split()[1] + "\n")
        eq({f: c.config[f] for f in ("nodes", "replication_factor")}.items() <= json.loads(cat(k / "config")).items(), True)
        s = json.loads(cat(k / "status"))
        soon(lambda: [(n["id"], n["addr"], n["alive"]) for n in m.status()["nodes"]],
             [(f"node-{i}", f"localhost:{c.port(i)}", True) for i in c.nodes()])
        eq((s["mountpoint"], s["pid"], s["ring"]["total_vnodes"]), (str(m.path), platforms.pid_of_kvfs(m), 300))

    with t.claim("kvfs accepts the config that another mount shows"):
        r = run(KVFS, k / "config", c.dir / "nowhere")
        eq("nowhere" in r.stderr, True, r.stderr)

    with t.claim("status names the files that are not stored yet"):
        fd = os.open(m.path / "dirty", os.O_CREAT | os.O_WRONLY)
        os.write(fd, b"12345")
        s = json.loads(cat(k / "status"))
        eq([(d["key"], d["size"]) for d in s["files"]["dirty"]], [("dirty", 5)])
        os.close(fd)
        eq(json.loads(cat(k / "status"))["files"]["n_dirty"], 0)

    with t.claim("metrics count calls, written bytes and failed calls, and show which nodes are up"):
        def counts():
            lines = (line.rsplit(" ", 1) for line in cat(k / "metrics").splitlines() if not line.startswith("#"))
            return {name: float(v) for name, v in lines}

        before = counts()
        (m.path / "counted").write_bytes(bytes(1000))
        with contextlib.suppress(FileNotFoundError):
            os.stat(m.path / "none")
        after = counts()
        for name, n in (("kvfs_written_bytes_total", 1000), ('kvfs_call_seconds_count{call="write"}', 1)):
            eq(after[name] - before[name], n, name)
        name = 'kvfs_call_errors_total{call="lookup",error="ENOENT"}'
        eq(after[name] > before.get(name, 0), True)
        soon(lambda: [counts()[f'kvfs_peer_up{{node="node-{i}"}}'] for i in c.nodes()], [1, 1, 1])

    with t.claim("replicas/PATH has the same bytes as a node's answer to GET /replicas/KEY"):
        for key, path in (("user:42", "user:42"), ("dir/f", "dir/f"), ("plain", "plain"), ("never%20stored", "never stored")):
            want = c.http("GET", f"/replicas/{key}").body
            got = (k / "replicas" / path).read_bytes()
            eq(got, want)
            eq(os.stat(k / "replicas" / path).st_size, len(want))
            eq(run("cmp", k / "replicas" / path, "-", input=want.decode()).returncode, 0)

    with t.claim("keys named .kvfs stay reachable: in the root under an escaped name, elsewhere under their own"):
        keys = {".kvfs": "%2Ekvfs/%00key", ".kvfs/status": "%2Ekvfs/status", "%252Ekvfs": "%252Ekvfs", "sub/.kvfs": "sub/.kvfs"}
        for key in keys:
            eq(c.http("PUT", f"/kv/{key}", key.encode()).status, 201)
        for key, path in keys.items():
            wait_until((m.path / path).exists, LIMIT_S, f"{path} is there")
            eq((m.path / path).read_bytes(), key.encode(), key)
        wait_until(lambda: {"%2Ekvfs", "%252Ekvfs"} <= set(os.listdir(m.path)), LIMIT_S, "they are listed")
        eq(json.loads(cat(k / "status"))["version"] != "", True)
        (m.path / "sub" / "another").mkdir()
        (m.path / "sub" / "another" / ".kvfs").write_text("mine")
        eq(c.http("GET", "/kv/sub/another/.kvfs").body, b"mine")

    with t.claim("every attempt to change .kvfs or something in it is refused"):
        (m.path / "moved").write_text("x")
        for command in (("sh", "-c", f"echo x > {k}/status"), ("sh", "-c", f"echo x >> {k}/config"), ("touch", k / "new"), ("mkdir", k / "new"),
                        ("rm", "-f", k / "status"), ("rmdir", k / "replicas"), ("mv", k, m.path / "other"), ("mv", m.path / "moved", k),
                        ("mv", k / "version", m.path), ("ln", "-s", "x", k / "new"), ("chmod", "777", k / "status"), ("chown", "1", k),
                        ("truncate", "-s", "0", k / "metrics"),
                        (sys.executable, "-c", "import os, sys; os.setxattr(sys.argv[1], 'user.x', b'1')", k / "status")):
            refused(*command)
        r = run("rm", "-rf", k)
        eq((r.returncode != 0, sorted(os.listdir(k))), (True, ["activity", "config", "locks", "metrics", "replicas", "snapshots", "status", "trash", "version"]))
        eq("ircular" in r.stderr, False)
        eq(os.listxattr(k / "status"), [])

    with t.claim("cp and tail work on the files in .kvfs"):
        for name in ("config", "version", "replicas/plain"):
            eq(run("cp", k / name, m.path / "copied").returncode, 0)
            eq((m.path / "copied").read_text(), (k / name).read_text())
        eq(run("cp", "-a", k, c.dir / "copy").returncode, 0)
        eq(json.loads((c.dir / "copy" / "status").read_text())["pid"], platforms.pid_of_kvfs(m))
        eq(run("tail", "-c", "3", k / "config").stdout, (k / "config").read_text()[-3:])

    with t.claim("rm -rf of everything in the mount removes all files, and prints no error because of .kvfs"):
        r = run("sh", "-c", f"rm -rf {m.path}/* {m.path}/.[!.]*; ls -A {m.path}")
        eq((r.stdout, r.stderr), ("", ""))

    with t.claim(".kvfs answers at once while no node does, and names the waiting calls and the files that cannot be stored"):
        (m.path / "a").mkdir()
        (m.path / "a" / "b").write_text("x")
        want = c.http("GET", "/replicas/a/b").body
        fd = os.open(m.path / "unstored", os.O_CREAT | os.O_WRONLY)
        os.write(fd, b"1")
        with outage(c, c.nodes()):
            p = subprocess.Popen(["stat", str(m.path / "waits")], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            wait_until(lambda: any(x["pid"] == platforms.pid_for_kvfs(p.pid) and x["call"] == "lookup" for x in json.loads(cat(k / "status"))["calls"]),
                       LIMIT_S, "status names the waiting call")
            for name in ("version", "status", "metrics", "config", "replicas/user:42"):
                cat(k / name)
                cat(patient.path / ".kvfs" / name)
            eq((k / "replicas" / "a" / "b").read_bytes(), want)
            for key in ("x/y", "x"):  # nobody can tell now whether these are directories
                eq(json.loads((k / "replicas" / key).read_text())["key"], key)
            p.wait(LIMIT_S)
            wait_until(lambda: not any(n["alive"] for n in json.loads(cat(k / "status"))["nodes"]), LIMIT_S, "status shows all nodes as down")
            with contextlib.suppress(OSError):
                os.fsync(fd)
            dirty, = json.loads(cat(k / "status"))["files"]["dirty"]
            eq((dirty["key"], dirty["last_error"]), ("unstored", "Host is down"))
        m.wait_alive(*c.nodes())
        os.close(fd)
        c.kill9()
        for name in ("version", "status", "metrics", "config", "replicas/user:42"):
            cat(k / name)

    with t.claim("the log has one line when a node goes down, and one when it is back"):
        c.start()
        m.wait_alive(*c.nodes())
        from_here = wait_until(lambda: (log := m.log()).count(" node-down ") == log.count(" node-up ") and len(log),
                               LIMIT_S, "the log says so")
        c.kill9(2)
        wait_until(lambda: "node-down node=node-2" in m.log()[from_here:], LIMIT_S, "the log says that node-2 is down")
        for n in range(50):
            (m.path / "a" / "b").write_text(str(n))
        c.start(2)
        wait_until(lambda: "node-up node=node-2" in m.log()[from_here:], LIMIT_S, "the log says that node-2 is up")
        for n in range(50):
            (m.path / "a" / "b").write_text(str(n))
        events, slow = [], set()
        for event, node, rest in re.findall(r" (node-\w+) (node=\S+)(.*)", m.log()[from_here:]):
            if event == "node-down" and "timed out" in rest and node not in slow:  # a stall is an outage of its own
                slow.add(node)
            elif event == "node-up" and node in slow:
                slow.remove(node)
            else:
                events.append([event, node])
        eq(events, [["node-down", "node=node-2"], ["node-up", "node=node-2"]])
