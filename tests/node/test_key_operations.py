"""test_key_operations.py - copy, move and deletion by prefix over HTTP."""
import base64
import random

from clusters.keys import tar_of_links
from kvctl import kvctl
from kvtest import Claims, eq, metric, together, wait_until
from ports import free_ports
from clusters.tokens import TokenCluster, bearer

BASE = free_ports()
LARGE = random.Random(1).randbytes(3 << 20)
STALE = '"0000000000000001-0000000000000001"'


def call(method, target, body=None, token="admin", node=1, **headers):
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    return c.http(method, f"/kv{target}", body, bearer(c.tokens[token]) | headers, node)


def put(key, value=b"v", **headers):
    return call("PUT", f"/{key}", value, **headers).headers["ETag"]


def etag(key):
    return call("HEAD", f"/{key}").headers["ETag"]


def value(key):
    answer = call("GET", f"/{key}")
    return answer.body if answer.status == 200 else answer.status


def keys(prefix):
    return [entry["key"] for entry in call("GET", f"?prefix={prefix}").json()["keys"]]


def link(first, *others):
    """Makes a file with these names."""
    kvctl(c, "restore", "-", input=tar_of_links((first.encode(), first, *others)))
    eq(call("PUT", f"/{first}", b"", If_None_Match="*").status, 412)  # clears the link's intent


def block_bytes():
    texts = [c.call("admin", "GET", "/metrics", node=i).body.decode() for i in c.nodes()]
    return sum(metric(text, f"kvnode_block_bytes_{what}_total") for text in texts for what in ("stored", "served"))


with Claims() as t:
    with TokenCluster(base_port=BASE, store="memory") as c:
        c.start()
        c.create("team", "--prefix", "team/")
        c.create("other", "--prefix", "other/")
        c.create("reader", "--role", "read-only")

        for name, data in ("empty", b""), ("small", b"v"), ("large", LARGE):
            with t.claim(f"a {name} value is copied and moved with its type, and no blocks travel"):
                put(name, data, Content_Type="text/x-test")
                wait_until(lambda: all(c.call("admin", "HEAD", f"/replica/{name}", node=i).status == 200
                                       for i in c.nodes()), 30, "all replicas have the source")
                before = block_bytes()
                copied = call("POST", f"/{name}.copy?copy_from={name}")
                eq((copied.status, copied.headers["ETag"]), (201, etag(f"{name}.copy")))
                moved = call("POST", f"/{name}.moved?move_from={name}", node=2)
                eq((moved.status, moved.json()["version"]), (201, etag(f"{name}.moved").strip('"')))
                assert block_bytes() - before < len(LARGE) / 10
                eq([value(name), value(f"{name}.copy"), value(f"{name}.moved")], [404, data, data])
                for how in "copy", "moved":
                    eq(call("HEAD", f"/{name}.{how}").headers["Content-Type"], "text/x-test")
                eq(call("POST", f"/{name}.copy?append", b"+").status, 200)
                eq([value(f"{name}.copy"), value(f"{name}.moved")], [data + b"+", data])

        for how in "copy_from", "move_from":
            with t.claim(f"{how} checks conditions on both keys, and a refusal changes no version"):
                source, target = put("from", b"new"), put("to", b"old")
                for condition in {"If_Match": STALE}, {"If_None_Match": "*"}:
                    answer = call("POST", f"/to?{how}=from", **condition)
                    eq((answer.status, answer.headers["ETag"]), (412, target))
                for condition in {"Kvfs_Source_If_Match": STALE}, {"Kvfs_Source_If_None_Match": source}:
                    answer = call("POST", f"/to?{how}=from", **condition)
                    eq((answer.status, answer.headers["Kvfs-Source-ETag"]), (412, source))
                eq(call("POST", f"/to?{how}=none").status, 404)
                eq(call("POST", f"/to?{how}=from", If_Match=target, Kvfs_Source_If_Match=source).status, 200)
                eq(value("to"), b"new")

        for source in "plain", "alias", "home":
            for target in "plain", "alias", "home":
                with t.claim(f"a conditional move succeeds at once from a {source} name to a {target} name"):
                    top = f"{source}-{target}"
                    for side in "s", "t":
                        put(f"{top}/{side}-plain", f"{top}/{side}-alias".encode())
                        link(f"{top}/{side}-alias", f"{top}/{side}-home")
                    old, new = f"{top}/s-{source}", f"{top}/t-{target}"
                    versions = {"If_Match": etag(new), "Kvfs_Source_If_Match": etag(old)}
                    eq(call("POST", f"/{new}?move_from={old}", **versions).status, 200)
                    eq((value(old), value(new), len(keys(f"{top}/"))), (404, f"{top}/s-alias".encode(), 5))

        with t.claim("of racing moves of one key, one succeeds"):
            for n in range(5):
                put("job")
                answers = together(*(lambda i=i: call("POST", f"/taken/{n}/{i}?move_from=job", node=i)
                                     for i in c.nodes()))
                eq((sorted(a.status for a in answers), len(keys(f"taken/{n}/"))), ([201, 404, 404], 1))

        with t.claim("bad copies and moves are refused, and change nothing"):
            link("pair/a", "pair/b")
            version = put("from")
            for method, target in [("POST", "/from?move_from=from"), ("POST", "/dir/?move_from=from"),
                                   ("POST", "/to?move_from=dir/"), ("POST", "/to?move_from="),
                                   ("POST", "/to?move_from=from&ttl=5"), ("POST", "/to?move_from=from&append"),
                                   ("POST", "/to?copy_from=from%00"), ("PUT", "/to?copy_from=from")]:
                eq(call(method, target, b"").status, 400, target)
            eq(call("POST", "/to?move_from=from", b"body").status, 400)
            eq(call("POST", "/pair/a?move_from=pair/b").status, 409)
            eq((etag("from"), keys("pair/")), (version, ["pair/a", "pair/b"]))

        with t.claim("a token copies and moves only within its prefix, also through a link"):
            put("team/own")
            link("other/file", "team/window")
            for how in "copy_from", "move_from":
                for target, source in ("team/x", "from"), ("x", "team/own"), ("team/x", "team/window"), \
                                      ("team/window", "team/own"):
                    eq(call("POST", f"/{target}?{how}={source}", token="team").status, 403, f"{how} {source} {target}")
                eq(call("POST", f"/team/{how}?{how}=team/own", token="team").status, 201)
            eq((value("other/file"), value("team/x")), (b"other/file", 404))

        with t.claim("a prefix is deleted page by page, and nothing else"):
            for key in ["logs", "logs0", "logs/", *(f"logs/{n // 50}/{n}" for n in range(150))]:
                put(key)
            link("logs/a", "logs/b", "kept")
            counts, cursor = [], ""
            while cursor is not None:
                page = call("DELETE", f"?prefix=logs/&limit=100&cursor={cursor}").json()
                counts.append(page["deleted"])
                cursor = page["cursor"]
            eq((sum(counts), max(counts) <= 100), (153, True))
            eq((keys("logs"), value("kept")), (["logs", "logs0"], b"logs/a"))
            eq(call("DELETE", "?prefix=logs/").json(), {"deleted": 0, "next": None, "cursor": None})

        with t.claim("an absent, empty or internal prefix is refused, as is what would be ignored"):
            before = keys("")
            internal = base64.b64encode(b"\0").decode()
            for query in "", "?prefix=", "?prefix", "?prefix_base64=", f"?key_prefix_base64={internal}", "?limit=5", \
                         "?prefix=l/&delimiter=/", "?prefix=l/&snapshot=s", "?prefix=l/&limit=0":
                eq(call("DELETE", query).status, 400, query)
            eq(call("DELETE", "?key_prefix=l", If_Match="*").status, 400)
            eq(keys(""), before)

        with t.claim("a token deletes only within its prefix"):
            for token, prefix in ("team", "team"), ("team", "l"), ("reader", "team/"):
                eq(call("DELETE", f"?key_prefix={prefix}", token=token).status, 403)
            stopped = call("DELETE", "?prefix=team/", token="team")
            eq((stopped.status, "team/window" in stopped.json()["detail"]), (403, True))
            eq((keys("team/"), value("other/file")), (["team/window"], b"other/file"))

        with t.claim("all three work with a node down"):
            c.kill9(3)
            eq(call("POST", "/down/a?copy_from=large.moved").status, 201)
            eq(call("POST", "/down/b?move_from=down/a").status, 201)
            eq(value("down/b"), LARGE)
            eq(call("DELETE", "?prefix=down/").json()["deleted"], 1)
