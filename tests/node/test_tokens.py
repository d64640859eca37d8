"""test_tokens.py - the life of tokens: securing a cluster, creation, rotation, revocation, outages."""
import json
import os
import subprocess

from kvctl import kvctl, run
from kvtest import Claims, Threads, connect, eq, meanwhile, need_root, soon
from ports import free_ports
from clusters.tokens import TokenCluster, bearer, new_token

BASE = free_ports()


def statuses(name, path="/token"):
    return {c.call(name, "GET", path, node=i).status for i in c.procs}


def put(name, key, node=1):
    answer = c.call(name, "PUT", f"/kv/{key}", b"value", node)
    assert answer.status // 100 == 2, answer


def roll(name, **auth):
    c.config_path.write_text(json.dumps({**c.config, "auth": {**c.config["auth"], **auth}}))
    for i in c.nodes():
        with meanwhile(1, lambda *_: put(name, "load", i % 3 + 1)):
            eq(c.stop(i), [0])
            c.start(i)


def watch(name, query=""):
    conn = connect(c.port(1))
    conn.request("GET", "/watch" + query, headers=bearer(c.tokens[name]))
    stream = conn.getresponse()
    assert b"latest" in stream.readline()
    return stream


def warns(address, **auth):
    """Whether a node warns at its start, in a network namespace of its own."""
    c.config_path.write_text(json.dumps({**c.config, "auth": {**c.config["auth"], **auth}}))
    command = ["unshare", "--net", *c.command(1, ["--listen", f"{address}:{c.port(1)}"])]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as node:
        line = next(s for s in node.stderr if " no-authentication " in s or " listening " in s)
        node.kill()
    return " no-authentication " in line


def next_key(stream):
    return next(line for line in map(json.loads, stream) if "kind" in line)


with Claims() as t, TokenCluster(base_port=BASE) as c:
    with t.claim("two rolling restarts secure an open cluster, and no write fails"):
        c.config_path.write_text(json.dumps({k: v for k, v in c.config.items() if k != "auth"}))
        c.start()
        roll("nobody", allow_anonymous=True)
        eq(c.status()["auth"], "optional")
        assert c.metric(1, "kvfs_anonymous_requests_total") > 0
        c.create("app")
        roll("app")
        eq(statuses("nobody"), {401})

    with t.claim("a new token works at once, even with a large body"):
        c.create("team", "--prefix", "team/")
        value = os.urandom(300_000)
        eq(c.call("team", "PUT", "/kv/team/large", value).status // 100, 2)
        eq(c.call("team", "GET", "/kv/team/large", node=2).body, value)
        eq(c.call("team", "GET", "/token", node=3).json(), {"role": "read-write", "prefix": "team/"})

    with t.claim("tokens that are created at the same time are all listed"):
        Threads(3, lambda i: kvctl(c, "token", "create", f"t{i}")).join()
        listed = run(c, "token", "list")["tokens"]
        eq([row["name"] for row in listed], ["admin", "app", "t0", "t1", "t2", "team"])

    with t.claim("kvctl explains what it refuses"):
        c.save("unknown", new_token())
        c.save("malformed", "secret with spaces " * 3)
        for code, text, *args in [
            (1, "exists already", "create", "admin"),
            (1, "exists already", "create", "app"),
            (1, "no token is named x", "revoke", "x"),
            (2, "NAME must be", "revoke", c.tokens["app"]),
            (2, "--role root", "create", "x", "--role", "root"),
            (2, "--prefix", "create", "x", "--prefix", ""),
            (2, "--prefix", "create", "x", "--prefix", "a" * 255 + "/"),
            (2, "--prefix", "create", "x", "--prefix", "a/", "--role", "admin"),
            (4, "only an admin", "create", "x", "--token-file", c.file("app")),
            (4, "only an admin", "list", "--token-file", c.file("app")),
            (4, "unknown or revoked", "list", "--token-file", c.file("unknown")),
            (1, "malformed.token", "list", "--token-file", c.file("malformed")),
        ]:
            said = kvctl(c, "token", *args, code=code).stderr.decode()
            assert text in said and "kvfs_" not in said and "secret" not in said, said

    with t.claim("a watch shows neither keys outside the prefix nor whole lock names, and ends on revocation"):
        keys, locks = watch("team"), watch("team", "?prefix_base64=AGxvY2sv")
        for key in (b"other", b"\0lock/0123456789abcdef", b"team/a"):
            eq(c.send("admin", "ACCEPT", key, ahead_s=60).status, 200)
        eq(next_key(keys)["key"], "team/a")
        eq(next_key(locks)["key_base64"], "AGxvY2svMDEyMw==")
        kvctl(c, "token", "revoke", "team")
        eq(statuses("team"), {401})
        assert len(keys.read(20_000)) < 20_000

    with t.claim("the first admin token is replaced, also at a node that was frozen meanwhile"):
        c.create("root", "--role", "admin")
        c.sigstop(3)
        done = kvctl(c, "token", "revoke", "admin", "--token-file", c.file("root"), code=5)
        assert b"node-3 has not confirmed" in done.stderr and b"last admin" not in done.stderr, done.stderr
        c.sigcont(3)
        eq(c.call("admin", "GET", "/token", node=3).status, 401)
        eq((statuses("admin"), statuses("root")), ({401}, {200}))

    with t.claim("revoking the last admin token warns, and says how to get another"):
        done = kvctl(c, "--json", "token", "revoke", "root", "--token-file", c.file("root"))
        eq(json.loads(done.stdout) | {"note": ""}, {"name": "root", "role": "revoked", "unconfirmed": [], "note": ""})
        assert b"last admin token" in done.stderr and b"--role admin" in done.stderr, done.stderr
        c.create("root", "--role", "admin", "--token-file", c.file("node"))

    with t.claim("the node token rotates without a restart"), meanwhile(1, lambda *_: put("app", "load")):
        old, new = c.tokens["old"], c.tokens["new"] = c.tokens["node"], new_token()
        c.save("node", old, new)
        eq(statuses("new"), {200})
        reloads = [c.log(i).count("credentials-reloaded") for i in c.nodes()]
        c.save("node", new, old)
        soon(lambda: all(c.log(i).count("credentials-reloaded") > n for i, n in zip(c.nodes(), reloads)), True)
        c.save("node", new)
        soon(lambda: statuses("old"), {401})
        put("app", "kept")
        soon(lambda: statuses("app", "/replica/kept"), {200})

    with t.claim("without a quorum, a restarted node goes by its saved table and a new gateway admits nobody"):
        c.kill9()
        c.start(1)
        with c.gateway() as gateway:
            eq(c.call("app", "GET", "/kv/kept?read=one").body, b"value")
            eq(statuses("admin"), {401})
            eq(gateway.wait_ready().http("GET", "/kv/kept?read=one", headers=bearer(c.tokens["admin"])).status, 503)

    with t.claim("no token is in a log, a store, /status or /metrics"):
        texts = [c.call("app", "GET", path).body for path in ("/status", "/metrics")]
        eq(c.stop(), [0])
        texts += [f.read_bytes() for f in c.dir.rglob("*") if f.is_file() and f.suffix != ".token"
                  and f.stat().st_size < 32 << 20]
        eq([name for name, token in c.tokens.items() if token and any(token.encode() in x for x in texts)], [])

    with t.claim("a node warns if it admits anonymous requests beyond loopback"):
        need_root()
        assert " no-authentication " not in c.log(1)
        eq((warns("0.0.0.0", allow_anonymous=True), warns("0.0.0.0")), (True, False))
