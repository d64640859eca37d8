"""test_access.py - every route and replica message against every kind of token."""
import contextlib
import re

from features import wire
from kvctl import kvctl
from kvtest import ROOT, Claims, connect, eq, request, soon
from ports import free_ports
from clusters.tokens import TokenCluster, bearer, new_token

BASE = free_ports()
PUBLIC = ["--public", "pub/"]
CREATED = {
    "second-admin": ["--role", "admin"],
    "writer": [],
    "reader": ["--role", "read-only"],
    "team-writer": ["--prefix", "team/"],
    "team-reader": ["--prefix", "team/", "--role", "read-only"],
    "revoked": ["--role", "admin"],
}
ADMINS = {"node", "admin", "second-admin"}
WRITERS = ADMINS | {"writer"}
READERS = WRITERS | {"reader"}
TEAM_WRITERS = WRITERS | {"team-writer"}
VALID = READERS | {"team-writer", "team-reader"}
ANYONE = VALID | {"nobody", "unknown", "revoked", "stored-hash"}
LOCK, LEASE, TABLE = b"\0lock/" + b"a" * 16, b"\0lease/" + b"a" * 16, b"\0tokens"
SNAPSHOT = b"\0snap/0000000000000001/"

# Each row ends with those who succeed. Other valid tokens get 403, and the rest 401.
REQUESTS = [
    ("GET /health", ANYONE),
    ("GET /ready", ANYONE),
    ("GET /", ANYONE),
    ("GET /openapi.json", ANYONE),
    ("GET /page/index.html", ANYONE),
    ("GET /status", VALID),
    ("GET /status/node-2", VALID),
    ("GET /problems", VALID),
    ("GET /ring", VALID),
    ("GET /layout", VALID),
    ("GET /metrics", VALID),
    ("GET /token", VALID),
    ("GET /snapshots", VALID),
    ("GET /quotas", VALID),
    ("GET /backups", VALID),
    ("GET /usage", VALID),
    ("GET /usage?prefix=team/", VALID),
    ("GET /usage?prefix=other/", READERS),
    ("GET /admin/layout", ADMINS),
    ("GET /passes/scrub", ADMINS),
    ("POST /passes/expire", ADMINS),
    ("GET /activity", ADMINS),
    ("GET /activity/overview", ADMINS),
    ("GET /activity/deletions", ADMINS),
    ("GET /trash?prefix=team/", VALID),
    ("GET /trash?key=team/a", VALID),
    ("GET /trash?prefix=team", READERS),
    ("GET /trash?key=pub/a", READERS),
    ("GET /kv/team/a", VALID),
    ("GET /kv/team%2Fa", VALID),
    ("HEAD /kv/team/a", VALID),
    ("GET /kv/team2", READERS),
    ("GET /kv/team2?read=one", READERS),
    ("HEAD /kv/team2", READERS),
    ("PUT /kv/team/b", TEAM_WRITERS),
    ("PUT /kv/other", WRITERS),
    ("POST /kv/team/b?append", TEAM_WRITERS),
    ("POST /kv/other?append", WRITERS),
    ("DELETE /kv/team/b", TEAM_WRITERS),
    ("DELETE /kv/other", WRITERS),
    ("GET /kv?prefix=team/", VALID),
    ("GET /kv?prefix=team", READERS),
    ("GET /kv", READERS),
    ("GET /kv?prefix_base64=AGxvY2sv", READERS),  # locks
    ("GET /kv?prefix_base64=AA%3D%3D", ADMINS),  # all internal keys
    ("GET /replicas/team/a", VALID),
    ("GET /replicas/team2", READERS),
    ("POST /tickets?key=team/a", VALID),
    ("POST /tickets?key=team2", READERS),
    ("GET /download/TICKET", ANYONE),
    ("GET /kv/pub/a", VALID | {"nobody"}),
    ("HEAD /kv/pub/a", VALID | {"nobody"}),
    ("GET /kv/pub/a?read=one", READERS),
    ("GET /kv?prefix=pub/", READERS),
    ("GET /usage?prefix=pub/", READERS),
    ("GET /replicas/pub/a", READERS),
    ("POST /tickets?key=pub/a", READERS),
    ("POST /kv/team/b?copy_from=pub/a", WRITERS),
    ("PUT /kv/pub/b", WRITERS),
    ("DELETE /kv/pub/b", WRITERS),
]
NODE_REQUESTS = [
    ("GET /replica/team/a", VALID),
    ("GET /replica/team2", READERS),
    ("GET /replica/pub/a", READERS),
    ("GET /watch", VALID),
    ("GET /watch?prefix=pub/", READERS),
    ("GET /watch?prefix=team/", VALID),
    ("GET /watch?prefix=team", READERS),
    ("GET /watch?prefix_base64=AGxvY2sv", VALID),
    ("GET /watch?prefix_base64=AGxvY2svYWFh", READERS),  # would reveal lock names digit by digit
    ("GET /watch?prefix_base64=AA%3D%3D", ADMINS),
]
READS = [("READ", None), ("READ", "WANT_VALUE"), ("READ", "PEEK"), ("READ", "RECORD_ONLY"), ("READ", "SETTLE"),
         ("READ", "RESOLVE"), ("READ", "PROMISE"), ("READ", "LOOKUP"), ("LIST", "ROSTER"),
         ("LIST", None), ("LIST", "DELIMITER"), ("LIST", "BOUNDED_WALK"),
         ("READ", "CONDITIONAL"), ("LIST", "NO_SKIP"), ("FETCH", None), ("FETCH", "EXCERPTS"), ("HOLD", None),
         ("READ", "BY_BLOCKS"), ("READ", "COMPRESSED"), ("FETCH", "COMPRESSED")]
NEWEST, OLDEST = bytes(7) + b"\2", b"\xff" * 6 + b"\0\0"  # the ends of keys of the trash
WRITES = [("PREPARE", {}), ("ACCEPT", {}), ("ACCEPT", {"flag": "SAME_VALUE"}), ("ACCEPT", {"tree": True}),
          ("PREPARE", {"flag": "GRACE"}), ("READ", {"flag": "PARENTS"}), ("STAGE", {"value": b"x"}),
          ("ACCEPT", {"flag": "EXEMPT"}), ("TURN", {}), ("ACCEPT", {"flag": "FOR_ACCESS"}),
          ("STAGE", {"flag": "FOR_ACCESS", "value": b"x"}), ("ACCEPT", {"flag": "UNSTAMPED"}),
          ("STAGE", {"flag": "UNCACHED", "value": b"x"}), ("STAGE", {"flag": "DELTAS", "value": b"x"}),
          ("ACCEPT", {"flag": "DELTAS", "value": b"x", "tree": True})]
MESSAGES = [
    *((kind, key, {"flag": flag}, who) for kind, flag in READS
      for key, who in [(b"team/a", VALID), (b"team", READERS), (b"pub/a", READERS), (TABLE, ADMINS)]),
    *(("READ", key, {"flag": "SETTLE", "tag": wire.CHECK_MOVES}, who)
      for key, who in [(b"team/a", VALID), (b"team", READERS), (TABLE, ADMINS)]),
    *((kind, key, fields, who) for kind, fields in WRITES
      for key, who in [(b"team/m", TEAM_WRITERS), (b"team", WRITERS), (b"\0other", ADMINS)]),
    *((kind, key, {}, VALID) for kind in ("READ", "PREPARE", "ACCEPT", "TURN") for key in (LOCK, LEASE)),
    *((kind, b"team/m", {"flag": "RESTORE"}, ADMINS) for kind in ("ACCEPT", "FETCH", "HOLD")),
    ("STAGE", b"team/m", {"flag": "RESTORE", "value": b"x"}, ADMINS),
    ("STAGE", b"team/m", {"flag": "FIRST", "value": b"x"}, TEAM_WRITERS),
    *(("STAGE", key, {"flag": "FROM", "node": 1, "source": source, "value": b"absent"}, who)
      for key, source, who in [(b"team/m", b"team/a", TEAM_WRITERS), (b"team/m", b"other", WRITERS),
                               (b"other", b"team/a", WRITERS), (b"team/m", TABLE, ADMINS)]),
    *(("ACCEPT", key, {"flag": "SPLICE", "source": source, "value": b"xy"}, who)
      for key, source, who in [(b"team/m", b"team/a", TEAM_WRITERS), (b"team/m", b"other", WRITERS),
                               (b"other", b"team/a", WRITERS), (b"team/m", TABLE, ADMINS)]),
    ("ACCEPT", b"team/m", {"notes": wire.note("intent", b"team/n")}, TEAM_WRITERS),
    ("ACCEPT", b"team/m", {"notes": wire.note("intent", b"other")}, WRITERS),
    ("ACCEPT", LOCK, {"notes": wire.note("intent", b"team/n")}, ADMINS),
    ("STAGE", LOCK, {"value": b"x"}, ADMINS),
    ("ACCEPT", LOCK, {"tree": True}, ADMINS),
    ("READ", b"\0lock", {"flag": "PEEK"}, ADMINS),
    ("PREPARE", TABLE, {}, ADMINS),
    ("LIST", b"", {}, READERS),
    ("LIST", b"\0lock/", {}, READERS),
    *((kind, b"", {}, VALID) for kind in ("PAUSE", "RESUME")),
    *(("VIEW", key, {"flag": flag}, who) for flag in (None, "UNSETTLED")
      for key, who in [(b"team/", VALID), (b"team", READERS), (TABLE, ADMINS)]),
    *(("DELEGATE", b"\0journal/" + tree + b"batch", {"tag": wire.HOLDER}, who)
      for tree, who in [(b"team/", TEAM_WRITERS), (b"", WRITERS)]),
    *(("TRASH", key, {"flag": flag}, who) for flag in (None, "DELIMITER", "NO_SKIP")
      for key, who in [(b"team/", VALID), (b"team/a\0", VALID), (b"team", READERS)]),
    *(("READ", b"\0gone/" + name + bytes(9) + inverted_stamp, {}, who)
      for name, inverted_stamp, who in [(b"team/a", NEWEST, VALID), (b"team", NEWEST, READERS),
                                        (b"team/a", OLDEST, ADMINS)]),
    ("READ", b"\0snapshots", {}, VALID),
    ("PREPARE", b"\0snapshots", {}, ADMINS),
    ("READ", SNAPSHOT + b"team/a", {}, VALID),
    ("READ", SNAPSHOT + b"team", {}, READERS),
    ("PREPARE", SNAPSHOT + b"team/a", {}, ADMINS),
    ("HELLO", b"", {}, VALID),
    ("HELLO", b"", {"flag": "RECLAIM"}, VALID),
    ("HELLO", b"", {"flag": "FLUSH_FEED"}, VALID),
    ("HELLO", b"", {"node": 0}, ADMINS),
    ("HELLO", b"", {"flag": "MARK"}, ADMINS),
    ("USAGE", b"team/", {}, VALID),
    ("USAGE", b"other/", {}, READERS),
    *(("USAGE", b"team/", {"question": question}, ADMINS) for question in (1, 2)),
    ("DIGEST", b"", {}, ADMINS),
    ("KEYS", b"", {}, ADMINS),
    ("DROP", b"team/gone", {}, ADMINS),
    ("REAP", b"", {}, ADMINS),
    ("REAP", b"", {"flag": "DROPS"}, ADMINS),
    ("PLEDGE", b"", {}, ADMINS),
    ("PLEDGE", b"", {"flag": "RECLAIM"}, ADMINS),
    ("SHARDS", b"team/a", {}, ADMINS),
]


def route_of(line):
    """The row of the node's route table that serves a request."""
    path = line.split()[1].partition("?")[0]
    return path if path in ROUTES else path[:path.index("/", 1) + 1]


def status_of(port, name, line):
    method, path = line.split()
    if method == "DELETE":
        c.call("node", "PUT", path, b"")
    if path.endswith("TICKET"):
        issued = request(port, "POST", "/tickets?key=team2", headers=bearer(c.tokens["reader"]))
        path = path.replace("TICKET", issued.json()["ticket"])
    with contextlib.closing(connect(port)) as conn:
        conn.request(method, path, headers=bearer(c.tokens[name]))
        return conn.getresponse().status


def check(row, allowed, status_for):
    for name in sorted(ANYONE):
        status = status_for(name)
        want = 200 if name in allowed else 403 if name in VALID else 401
        eq(200 if status // 100 == 2 else status, want, f"{row} by {name}")


ROUTES = set(re.findall(r'\{"(/[^"]*)",', (ROOT / "node/routes/service.c").read_text()))

with Claims() as t, TokenCluster(base_port=BASE, store="memory", args=[*PUBLIC, "--clock-wait", "1"]) as c:
    with t.claim("the table has every route, message kind and flag"):
        eq({route_of(line) for line, _ in REQUESTS + NODE_REQUESTS} | {"/replica"}, ROUTES)
        eq({kind for kind, *_ in MESSAGES}, set(wire.KINDS))
        eq({fields.get("flag") for _, _, fields, _ in MESSAGES} - {None}, set(wire.FLAGS))

    c.start()
    for name, options in CREATED.items():
        c.create(name, *options)
    c.tokens.update({"unknown": new_token(), "stored-hash": c.config["auth"]["admin_sha256"]})
    for key in ("team/a", "team2", "pub/a"):
        eq(c.call("revoked", "PUT", f"/kv/{key}", b"x").status // 100, 2)
    c.wait("repaired")
    kvctl(c, "token", "revoke", "revoked")

    with t.claim("a node's routes admit exactly the listed tokens"):
        for line, allowed in REQUESTS + NODE_REQUESTS:
            check(line, allowed, lambda name: status_of(c.port(1), name, line))

    with t.claim("so do a gateway's"), c.gateway(*PUBLIC) as gateway:
        gateway.wait_ready()
        for line, allowed in REQUESTS:
            if "/passes/" not in line:  # a gateway has no such tasks
                check(line, allowed, lambda name: status_of(gateway.port, name, line))

    with t.claim("so do replica messages"):
        for kind, key, fields, allowed in MESSAGES:
            absent = {404: 200} if kind in ("RESUME", "VIEW") else {}  # no cut is open
            if fields.get("flag") == "FROM":
                absent = {424: 200}  # the source has no such block

            def status_for(name):
                status = c.send(name, kind, key, **fields).status
                return absent.get(status, status)

            check((kind, key, fields), allowed, status_for)

    with t.claim("a READ gets a promise only with a token that may write the key"):
        for name in sorted(VALID):
            body = c.send(name, "READ", f"team/{name}".encode(), flag="PROMISE", ahead_s=120).body
            eq(bool(body[-9] & 2), name in TEAM_WRITERS, name)  # the flags, before the checksum

    with t.claim("an unknown path needs a token too, and 401 names the scheme"):
        refusal = c.call("nobody", "GET", "/nothing")
        eq((refusal.status, refusal.headers["WWW-Authenticate"]), (401, 'Bearer realm="kvfs"'))
        eq(c.call("reader", "GET", "/nothing").status, 404)

    with t.claim("a prefix token may send a stored block again, but not other bytes with its checksum"):
        # These first bytes zero a product in XXH3, which then ignores the next eight.
        real, forged = (bytes.fromhex("b8fe6c3923a44bbe") + text + bytes(16) for text in (b"original", b"tampered"))
        eq(wire.block_ref(real), wire.block_ref(forged))
        eq(c.send("admin", "STAGE", b"other", value=real).status, 200)
        eq([c.send("team-writer", "STAGE", b"team/m", value=v).status for v in (real, forged)], [200, 403])

    with t.claim("a ballot far ahead of the clock is refused, as is one of an era that no node is in"):
        year, era = 365 * 86400, 2**53 // 10**6
        for kind in ("PREPARE", "ACCEPT"):
            for name, key in (("team-writer", b"team/m"), ("reader", LOCK)):
                assert b"over an hour ahead" in c.send(name, kind, key, ahead_s=year).body
        eq(c.send("team-writer", "PREPARE", b"team/m", ahead_s=era).status, 503)
        eq(c.send("admin", "PREPARE", b"other", ahead_s=year).status, 200)
        for i in c.nodes():
            soon(lambda: c.send("team-writer", "PREPARE", b"team/m", ahead_s=era + 60, to=i).status, 200)
            eq(c.send("team-writer", "PREPARE", b"team/m", ahead_s=era + year, to=i).status, 503)
