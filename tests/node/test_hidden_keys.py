"""test_hidden_keys.py - a key that holds up a move or a recovery is named only to those who may list it."""
from clusters.elastic import numbers
from kvctl import run
from kvtest import Claims, eq, wait_until
from clusters.tokens import TokenCluster

SECRET = "private/salaries"
PATHS = ["/health", "/ready", "/status", "/status/node-1", "/status/node-2", "/status/node-3", "/ring", "/layout",
         "/metrics", "/token", "/kv?prefix=guest/", "/kv?prefix=guest/&delimiter=/&start_after=a&limit=1",
         "/kv/guest/a", "/replicas/guest/a", "/replica/guest/a"]


def corrupt_all_copies():
    for i in c.procs:
        c.sigstop(i)
    for pack in c.dir.glob("node-*/values/**/*"):
        if pack.is_file():
            with open(pack, "r+b") as f:
                f.write(b"corrupt" * 10_000)
    for i in c.procs:
        c.sigcont(i)


def obstacle(token, path, field):
    response = c.call(token, "GET", path)
    return response.json().get("repair", {}).get(field, "") if response.status == 200 else ""


def check_hidden(stuck, field):
    path = f"/status/node-{stuck}"
    wait_until(lambda: SECRET in obstacle("admin", path, field), 60, "an admin is told the key")
    assert SECRET in obstacle("reader", path, field)
    assert obstacle("guest", path, field).startswith("a key: ")


with Claims() as t, TokenCluster(rf=2, fsync="never") as c:
    c.start()
    c.create("guest", "--prefix", "guest/")
    c.create("reader", "--role", "read-only")
    eq(c.call("guest", "PUT", "/kv/guest/a", b"a").status, 201)
    eq(c.call("admin", "PUT", f"/kv/{SECRET}", b"x" * (3 << 20)).status, 201)
    owners = numbers(c.call("admin", "GET", f"/replicas/{SECRET}").json()["replicas"])
    corrupt_all_copies()

    with t.claim("a key that holds up a move is hidden from a token for another prefix"):
        run(c, "ring", "set", "replication_factor=3", "--no-wait")
        check_hidden(min(set(c.nodes()) - owners), "move_waits_for")
        for token in "guest", "nobody":
            eq([(i, p) for i in c.procs for p in PATHS if b"private" in c.call(token, "GET", p, node=i).body], [])
        run(c, "ring", "abort")

    with t.claim("so is one that holds up a recovery, also in /health, which needs no token"):
        lost = max(owners)
        c.replace_disk(lost, wait=False)
        check_hidden(lost, "waits_for")
        assert b"waits for a key: " in c.call("nobody", "GET", "/health", node=lost).body
