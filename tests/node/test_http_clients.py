"""test_http_clients.py - what URL encoders, browsers, proxies and load balancers need from a node."""
import re
from urllib.parse import quote, urlencode

from kvtest import Claims, Cluster, eq, raw, wait_until
from ports import free_ports

BASE = free_ports()
KEYS = ["My Documents/" + name for name in ("a b", "a c", "a!", "a+b", "x??????>>>>>>", "é")]


def names(page):
    return [entry["key"] for entry in page["keys"]]


def page_through(c, field, parameter, **query):
    found = []
    for _ in range(len(KEYS) + 1):
        page = c.http("GET", "/kv?" + urlencode({"limit": 1, **query})).json()
        found += names(page)
        if page[field] is None:
            return found
        assert re.fullmatch(r"[A-Za-z0-9_-]+", page["cursor"]), page
        query[parameter] = page[field]
    raise AssertionError(f"the listing does not end: {found}")


def fill(c):
    for key in KEYS:
        eq(c.http("PUT", "/kv/" + quote(key, safe="/+"), b"x").status, 201)


def cursors(t, c):
    fill(c)
    with t.claim("paging by cursor returns every key, also beside start_after"):
        eq(page_through(c, "cursor", "cursor"), KEYS)
        eq(page_through(c, "cursor", "cursor", start_after="A"), KEYS)
    with t.claim("a malformed cursor is refused by name"):
        a = c.http("GET", "/kv?cursor=!!")
        eq((a.status, a.json()["detail"]), (400, 'cursor is not the "cursor" of an earlier page'))


def plus_as_space(t, c):
    fill(c)
    with t.claim("with query_plus: space, form-encoded prefixes and positions work"):
        eq(page_through(c, "next", "start_after", prefix="My Documents/"), KEYS)
    with t.claim("a + in base64 stays a digit"):
        c.http("PUT", "/kv/%3E%3E%3E", b"x")
        eq(names(c.http("GET", "/kv?prefix_base64=Pj4+").json()), [">>>"])


def browsers(t, c):
    c.http("PUT", "/kv/page", b"<p>", {"Content-Type": "text/html"})
    with t.claim("writes from another origin get 403 and change nothing"):
        for origin in ("http://other.example", "null", "http://127.0.0.1:1", ""):
            for method, path in (("POST", "/kv/page?append"), ("PUT", "/kv/page"), ("DELETE", "/kv/page"),
                                 ("POST", "/replica")):
                eq(c.http(method, path, b"x", {"Origin": origin}).status, 403, f"{method} {path} from {origin}")
        eq(c.http("GET", "/kv/page", headers={"Origin": "null"}).body, b"<p>")
    with t.claim("same-origin writes succeed, also behind a proxy that rewrites Host"):
        eq(c.http("PUT", "/kv/own", b"x", {"Origin": f"http://127.0.0.1:{c.port(1)}"}).status, 201)
        for site, status in (("same-origin", 200), ("same-site", 403)):
            eq(c.http("PUT", "/kv/own", b"x", {"Origin": "https://kv.example", "Sec-Fetch-Site": site}).status, status)
    with t.claim("every response for a value is sandboxed, not sniffed, and revalidated"):
        c.wait_repaired(["page"])
        for path, headers in (("/kv/page", {}), ("/kv/page", {"Range": "bytes=0-0"}),
                              ("/kv/page", {"If-None-Match": "*"}), ("/replica/page", {})):
            got = c.http("GET", path, headers=headers).headers
            eq([got["Content-Security-Policy"], got["X-Content-Type-Options"], got["Cache-Control"]],
               ["sandbox", "nosniff", "no-cache"])
    with t.claim("/watch tells proxies not to buffer"):
        eq(c.http("HEAD", "/watch").headers["X-Accel-Buffering"], "no")


def dates(t, c):
    with t.claim("the Last-Modified of each write passes If-Unmodified-Since at once"):
        a = c.http("PUT", "/kv/dated", b"first")
        for method, body in (("PUT", b"1"), ("PUT", b"2"), ("GET", None), ("PUT", b"3")):
            a = c.http(method, "/kv/dated", body, {"If-Unmodified-Since": a.headers["Last-Modified"]})
            eq(a.status, 200)


def blanks(t, c):
    with t.claim("trailing blanks are not part of a header's value, with either line end"):
        for blank in ("", " ", "\t", " \t  "):
            for end in ("\r\n", "\n"):
                lines = ["PUT /kv/blank HTTP/1.1", "Host: localhost" + blank, "Empty:" + blank, "Content-Length: 1",
                         "Connection: close", "Content-Type: a/b" + blank, "", "x"]
                eq(raw(c.port(1), end.join(lines).encode())[:12], b"HTTP/1.1 201", repr(blank + end))
                eq(c.http("GET", "/kv/blank").headers["Content-Type"], "a/b")
                c.http("DELETE", "/kv/blank")
    with t.claim("a space in the path gets 400 that names it"):
        a = c.http("PUT", "/kv/a b", b"x")
        eq(a.status, 400)
        assert "space" in a.json()["detail"], a


def readiness(t, c):
    with t.claim("/ready of a node and a gateway follows the quorum, while /health stays 200"):
        with c.gateway() as gateway:
            def await_ready(status):
                for server in (c, gateway):
                    wait_until(lambda: server.http("GET", "/ready").status == status, 30, f"/ready is {status}")
                    eq(server.http("GET", "/health").status, 200)

            gateway.wait_ready()
            await_ready(200)
            c.kill9(3)
            c.sigstop(2)
            await_ready(503)
            assert "node-2, node-3" in c.http("GET", "/ready").json()["detail"]
            c.sigcont(2)
            await_ready(200)


def partial_quorum(t, c):
    with t.claim("/ready is 503 if most nodes are up but some keys have no quorum"):
        eq(c.http("GET", "/ready").status, 200)
        c.kill9(3)
        wait_until(lambda: c.http("GET", "/ready").status == 503, 30, "/ready is 503")


with Claims() as t:
    with Cluster(base_port=BASE, store="memory") as c:
        cursors(t, c)
        browsers(t, c)
        dates(t, c)
        blanks(t, c)
        readiness(t, c)
    with Cluster(base_port=BASE + 4, rf=1, store="memory", config={"query_plus": "space"}) as c:
        plus_as_space(t, c)
        partial_quorum(t, c)
