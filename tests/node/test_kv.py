"""test_kv.py - the HTTP interface of /kv: values, conditions, ranges, appends, listings and errors."""
import time

from kvtest import Claims, Cluster, Threads, connect, eq, raw, request

REPORT_WAIT_S = 0.1  # how long a PUT waits for the replicas beyond its quorum


def problem(answer, status):
    eq(answer.status, status, "status")
    eq(answer.headers["Content-Type"], "application/problem+json")
    body = answer.json()
    eq(body["status"], status)
    assert body["type"] == "about:blank" and body["title"] and body["detail"], body
    return body


def values(t, c):
    with t.claim("a PUT of a new key returns 201 with its version, its primary and a row for each other replica"):
        begun = time.monotonic()  # any speed: a slow PUT only allows a second result
        a = c.http("PUT", "/kv/new", b"one")
        waited = time.monotonic() - begun >= REPORT_WAIT_S  # any speed: likewise
        eq(a.status, 201)
        eq(a.headers["Content-Type"], "application/json")
        body = a.json()
        eq(sorted(body), ["key", "primary_node", "replications", "version"])
        eq(body["key"], "new")
        eq(a.headers["ETag"], f'"{body["version"]}"')
        eq(sorted([body["primary_node"]] + [r["node"] for r in body["replications"]]), ["node-1", "node-2", "node-3"])
        states = sorted(r["status"] for r in body["replications"])
        assert states == ["ok", "ok"] or (waited and states == ["ok", "pending"]), body
        eq(c.wait_same(["new"], 30, "all replicas have it")["new"][2], b"one")

    with t.claim("a PUT of an existing key returns 200 with a higher version"):
        b = c.http("PUT", "/kv/new", b"two", node=2)
        eq(b.status, 200)
        assert b.json()["version"] > body["version"], "versions grow"

    with t.claim("a GET from any node returns the value with its length, type, version and date"):
        for node in c.nodes():
            a = c.http("GET", "/kv/new", node=node)
            eq((a.status, a.body), (200, b"two"))
            eq(a.headers["Content-Type"], "application/octet-stream")
            eq(a.headers["Content-Length"], "3")
            eq(a.headers["ETag"], b.headers["ETag"])
            eq(a.headers["Accept-Ranges"], "bytes")
            assert a.headers["Last-Modified"].endswith(" GMT"), a.headers["Last-Modified"]

    with t.claim("HEAD returns the same headers as GET, and no value"):
        h, g = c.http("HEAD", "/kv/new"), c.http("GET", "/kv/new")
        eq((h.status, h.body), (200, b""))
        for name in ("Content-Length", "ETag", "Last-Modified", "Content-Type", "Accept-Ranges"):
            eq(h.headers[name], g.headers[name], name)

    with t.claim("a DELETE returns 204, a second one 404, and the key is gone on every node"):
        eq(c.http("DELETE", "/kv/new", node=3).status, 204)
        problem(c.http("DELETE", "/kv/new", node=1), 404)
        for node in c.nodes():
            problem(c.http("GET", "/kv/new", node=node), 404)
            eq(c.http("HEAD", "/kv/new", node=node).status, 404)

    with t.claim("a DELETE may have a chunked body if it is empty or short; a long one is refused with 413"):
        for body, status in (([], 204), ([b"why"], 204), ([b"x" * 50000] * 4, 413)):
            c.http("PUT", "/kv/chunked-delete", b"x")
            eq(c.http("DELETE", "/kv/chunked-delete", body, {"_chunked": True}).status, status)

    with t.claim("a PUT after a DELETE returns 201, as for a new key"):
        eq(c.http("PUT", "/kv/new", b"three").status, 201)

    with t.claim("a Content-Type is stored with the value, except the one for forms, which curl adds by itself"):
        c.http("PUT", "/kv/typed", b"{}", {"Content-Type": "application/json; charset=utf-8"})
        eq(c.http("GET", "/kv/typed").headers["Content-Type"], "application/json; charset=utf-8")
        c.http("POST", "/kv/typed?append", b" ", {"Content-Type": "text/html"})
        eq(c.http("GET", "/kv/typed").headers["Content-Type"], "application/json; charset=utf-8")
        c.http("PUT", "/kv/typed", b"{}", {"Content-Type": "application/x-www-form-urlencoded"})
        eq(c.http("GET", "/kv/typed").headers["Content-Type"], "application/octet-stream")

    with t.claim("a Content-Type with a control character is refused with 400"):
        problem(c.http("PUT", "/kv/typed", b"x", {"Content-Type": "text/plain\x01"}), 400)
        eq(c.http("GET", "/kv/typed").body, b"{}")

    with t.claim("several requests can share a connection, even if some of them fail"):
        conn = connect(c.port(1))
        for i in range(5):
            eq(c.http("PUT", f"/kv/keep{i}", b"v" * i, conn=conn).status, 201)
            eq(c.http("GET", f"/kv/keep{i}", conn=conn).body, b"v" * i)
            eq(c.http("GET", "/kv/none", conn=conn).status, 404)
            eq(c.http("PUT", "/kv/keep%", b"body", conn=conn).status, 400)
        conn.close()

    with t.claim("a chunked body is stored whole"):
        eq(c.http("PUT", "/kv/chunked", [b"abc", b"d" * 100000, b"e"], {"_chunked": True}).status, 201)
        eq(c.http("GET", "/kv/chunked").body, b"abc" + b"d" * 100000 + b"e")


def conditions(t, c):
    with t.claim("If-None-Match: * creates a key once; a second try gets 412 with the ETag and changes nothing"):
        eq(c.http("PUT", "/kv/once", b"a", {"If-None-Match": "*"}).status, 201)
        a = c.http("PUT", "/kv/once", b"b", {"If-None-Match": "*"}, node=2)
        problem(a, 412)
        now = c.http("GET", "/kv/once")
        eq(now.body, b"a")
        eq(a.headers["ETag"], now.headers["ETag"])

    with t.claim("If-Match replaces only the versions that it lists; a weak tag never matches"):
        c.wait_same(["once"], 30, "no replica is behind, so a refused write keeps the ETag")
        tag = c.http("GET", "/kv/once").headers["ETag"]
        problem(c.http("PUT", "/kv/once", b"x", {"If-Match": f"W/{tag}"}), 412)
        problem(c.http("PUT", "/kv/once", b"x", {"If-Match": '"else"'}), 412)
        eq(c.http("PUT", "/kv/once", b"b", {"If-Match": f'"else", {tag}'}).status, 200)
        problem(c.http("PUT", "/kv/once", b"c", {"If-Match": tag}, node=3), 412)
        eq(c.http("GET", "/kv/once").body, b"b")

    with t.claim("If-Match and If-None-Match may be spread over several lines; dates so spread are ignored"):
        tag = c.http("GET", "/kv/once").headers["ETag"].encode()
        get = b"GET /kv/once HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n"
        for lines, status in (
            (b'If-Match: "else"\r\nif-match: ' + tag, b"200"),
            (b'If-Match: "else"\r\nIf-Match: "other"', b"412"),
            (b'If-None-Match: "else"\r\nIf-None-Match: "a", ' + tag, b"304"),
            (b"If-Match: *\r\nIf-Match: " + tag, b"400"),
            (b"If-Modified-Since: x\r\nIf-Modified-Since: x", b"200"),
        ):
            eq(raw(c.port(1), get + lines + b"\r\n\r\n")[9:12], status, str(lines))

    with t.claim("a PUT with If-Match: * succeeds only if the key exists"):
        eq(c.http("PUT", "/kv/once", b"b2", {"If-Match": "*"}).status, 200)
        problem(c.http("PUT", "/kv/absent", b"b2", {"If-Match": "*"}), 412)
        problem(c.http("GET", "/kv/absent"), 404)

    with t.claim("a DELETE with If-Match deletes only that version"):
        c.wait_same(["once"], 30, "no replica is behind, so a refused write keeps the ETag")
        tag = c.http("GET", "/kv/once").headers["ETag"]
        problem(c.http("DELETE", "/kv/once", headers={"If-Match": '"else"'}), 412)
        eq(c.http("DELETE", "/kv/once", headers={"If-Match": tag}).status, 204)
        problem(c.http("DELETE", "/kv/once", headers={"If-Match": tag}), 412)

    with t.claim("a condition that is not a list of ETags is refused with 400, not ignored"):
        problem(c.http("PUT", "/kv/once", b"z", {"If-Match": "unquoted"}), 400)
        problem(c.http("GET", "/kv/once"), 404)

    with t.claim("of 8 clients that create the same key at once, exactly one succeeds"):
        for i in range(5):
            def put(n, i=i):
                return c.http("PUT", f"/kv/race{i}", b"%d" % n, {"If-None-Match": "*"}, node=n % 3 + 1).status

            eq(sorted(Threads(8, put).join()), [201] + [412] * 7)

    with t.claim("GET returns 304 for the present version, 200 for another; a date counts only without an ETag"):
        c.http("PUT", "/kv/cached", b"data")
        g = c.http("GET", "/kv/cached")
        tag, date = g.headers["ETag"], g.headers["Last-Modified"]
        for value in (tag, f'"x", {tag}', f"W/{tag}", "*"):
            a = c.http("GET", "/kv/cached", headers={"If-None-Match": value})
            eq((a.status, a.body, a.headers["ETag"]), (304, b"", tag), value)
            eq(a.headers["Content-Length"], "4", "the length of the value")
        eq(c.http("GET", "/kv/cached", headers={"If-None-Match": '"x"', "If-Modified-Since": date}).status, 200)
        eq(c.http("GET", "/kv/cached", headers={"If-Modified-Since": date}).status, 304)
        eq(c.http("GET", "/kv/cached", headers={"If-Modified-Since": "Sun, 06 Nov 1994 08:49:37 GMT"}).status, 200)
        eq(c.http("GET", "/kv/cached", headers={"If-Modified-Since": "yesterday"}).status, 200)
        problem(c.http("GET", "/kv/cached", headers={"If-Match": '"x"'}), 412)
        conn = connect(c.port(1))
        for i in range(2):  # a body after the 304 would break the second request
            eq(c.http("GET", "/kv/cached", headers={"If-None-Match": tag}, conn=conn).status, 304)
        conn.close()


def ranges(t, c):
    value = bytes(range(256)) * 12000  # 3,072,000 bytes: several chunks
    c.http("PUT", "/kv/long", value)
    size = len(value)
    with t.claim("a single range returns 206 with exactly those bytes"):
        for text, first, end in [
            ("0-0", 0, 1),
            ("5-9", 5, 10),
            ("1048570-1048580", 1048570, 1048581),
            ("1-2500000", 1, 2500001),
            ("0-", 0, size),
            (f"{size - 1}-", size - 1, size),
            ("100-99999999999999999999", 100, size),
            ("-3", size - 3, size),
            (f"-{size + 5}", 0, size),
        ]:
            a = c.http("GET", "/kv/long", headers={"Range": f"bytes={text}"}, node=2)
            eq(a.status, 206, text)
            eq(a.headers["Content-Range"], f"bytes {first}-{end - 1}/{size}")
            assert a.body == value[first:end], text

    with t.claim("a range beyond the end is refused with 416 and the size of the value"):
        for text in (f"{size}-", f"{size + 10}-{size + 20}", "-0"):
            a = c.http("GET", "/kv/long", headers={"Range": f"bytes={text}"})
            problem(a, 416)
            eq(a.headers["Content-Range"], f"bytes */{size}")

    with t.claim("a Range that is not a single valid byte range is ignored: 200 with the whole value"):
        for text in ("bytes=0-1,3-4", "bytes=5-4", "bytes=x-", "lines=1-2", "bytes=-", "bytes=1-2 junk"):
            a = c.http("GET", "/kv/long", headers={"Range": text})
            eq((a.status, len(a.body)), (200, size), text)

    with t.claim("If-Range with the present ETag returns the range; with anything else, the whole value"):
        now = c.http("HEAD", "/kv/long").headers
        tag = now["ETag"]
        eq(c.http("GET", "/kv/long", headers={"Range": "bytes=0-3", "If-Range": tag}).status, 206)
        for other in ('"x"', f"W/{tag}", now["Last-Modified"]):
            a = c.http("GET", "/kv/long", headers={"Range": "bytes=0-3", "If-Range": other})
            eq((a.status, len(a.body)), (200, size), other)

    with t.claim("every node returns the whole of a long value"):
        for node in c.nodes():
            assert c.http("GET", "/kv/long", node=node).body == value, f"node-{node}"

    with t.claim("a range of an empty value is refused with 416, except a suffix, which is all of it"):
        c.http("PUT", "/kv/empty", b"")
        eq(c.http("GET", "/kv/empty", headers={"Range": "bytes=0-0"}).status, 416)
        a = c.http("GET", "/kv/empty", headers={"Range": "bytes=-5"})
        eq((a.status, a.headers["Content-Range"], a.body), (200, None, b""))

    with t.claim("a condition with two dates is ignored, and an absolute target may have either scheme"):
        start = b"GET %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n"
        for name, year in (b"If-Unmodified-Since", 1994), (b"If-Modified-Since", 2094), (b"If-Range", 1994):
            line = b"%s: Sun, 06 Nov %d 08:49:37 GMT\r\n" % (name, year)
            eq(raw(c.port(1), start % b"/kv/empty" + 2 * line + b"\r\n")[:12], b"HTTP/1.1 200", name)
        for target in (b"http://localhost/kv/empty", b"https://localhost:1/kv/empty", b"HTTPS://localhost/kv/empty",
                       b"https://localhost"):
            eq(raw(c.port(1), start % target + b"\r\n")[:12], b"HTTP/1.1 200", target)

    with t.claim("a response that the server writes by hand has a Date, and no body for HEAD"):
        for method in b"GET", b"HEAD":
            sent = method + b" /kv/empty HTTP/1.1\r\nHost: localhost\r\nA: " + b"a" * 30700 + b"\r\n\r\n"
            head, body = raw(c.port(1), sent).split(b"\r\n\r\n")
            eq((head[:12], head.count(b"\r\nDate: "), b"too long" in body), (b"HTTP/1.1 431", 1, method == b"GET"))


def appends(t, c):
    with t.claim("POST ?append creates a key or adds to its end; PUT ?append and a POST without it are refused"):
        eq(c.http("POST", "/kv/log?append", b"a\n").status, 201)
        eq(c.http("POST", "/kv/log?append", b"b\n", node=2).status, 200)
        eq(c.http("GET", "/kv/log").body, b"a\nb\n")
        problem(c.http("POST", "/kv/log", b"c\n"), 400)
        problem(c.http("PUT", "/kv/log?append", b"c\n"), 400)
        eq(c.http("GET", "/kv/log").body, b"a\nb\n")

    with t.claim("concurrent appends of 6 clients through 3 nodes all arrive, once and whole"):
        def add(n):
            conn = connect(c.port(n % 3 + 1))
            for i in range(10):
                a = request(c.port(1), "POST", "/kv/shared?append", b"%d-%d\n" % (n, i), conn=conn)
                assert a.status in (200, 201), a
            conn.close()

        Threads(6, add).join()
        lines = c.http("GET", "/kv/shared").body.split()
        eq(sorted(lines), sorted(b"%d-%d" % (n, i) for n in range(6) for i in range(10)))

    with t.claim("50 concurrent writes to one key through 3 nodes all succeed, and only one of them creates it"):
        for i in range(3):
            def put(n, i=i):
                return c.http("PUT", f"/kv/hot{i}", b"%d" % n, node=n % 3 + 1).status

            statuses = Threads(50, put).join()
            eq({status: statuses.count(status) for status in statuses}, {200: 49, 201: 1})

    with t.claim("of 1000 concurrent appends through 3 nodes, acknowledged ones are there, and none is there twice"):
        done, unknown = [], []

        def append(n):
            conn = connect(c.port(n % 3 + 1))
            for i in range(125):
                line = b"%d-%d" % (n, i)
                a = request(0, "POST", "/kv/lines?append", line + b"\n", conn=conn)
                if a.status in (200, 201):
                    done.append(line)
                else:
                    unknown.append((line, a.body))
            conn.close()

        Threads(8, append).join()
        lines = c.http("GET", "/kv/lines").body.split()
        eq(len(lines), len(set(lines)))
        eq(set(done) - set(lines), set())
        assert len(unknown) < 5, unknown  # a client that is held up during 32 other writes cannot know

    with t.claim("an append that would exceed max_value_size is refused with 413 and changes nothing"):
        most = c.config["max_value_size"]
        c.http("PUT", "/kv/full", b"f" * most)
        problem(c.http("POST", "/kv/full?append", b"x"), 413)
        eq(len(c.http("GET", "/kv/full").body), most)


def crowds(t, c):
    with t.claim("32 clients write and read through 3 nodes at once, and all requests succeed"):

        def client(i):
            conn = connect(c.port(i % 3 + 1), timeout=30)
            for k in range(10):
                value = b"%d" % i * (1 + k * 1000)
                a = request(0, "PUT", f"/kv/crowd{i}", value, conn=conn)
                assert a.status == (201 if k == 0 else 200), a
                eq(request(0, "GET", f"/kv/crowd{i}", conn=conn).body, value)
            conn.close()

        Threads(32, client).join()

    with t.claim("a long value that is replaced while it is read is returned whole, from a single version"):
        size = 3 << 20
        c.http("PUT", "/kv/moving", bytes([0]) * size)

        def client2(i):
            for k in range(8):
                if i == 0:
                    eq(c.http("PUT", "/kv/moving", bytes([k]) * size, node=k % 3 + 1).status, 200)
                else:
                    a = c.http("GET", "/kv/moving", node=(i + k) % 3 + 1)
                    eq((a.status, len(a.body), a.body.count(a.body[0])), (200, size, size))

        Threads(4, client2).join()


def errors(t, c):
    with t.claim("a method that a path does not support is refused with 405 and an Allow header"):
        for path, allow in [
            ("/kv/x", "GET, HEAD, PUT, DELETE, POST"),
            ("/kv", "GET, HEAD, DELETE"),
            ("/health", "GET, HEAD"),
            ("/replicas/x", "GET, HEAD"),
            ("/replica", "POST"),
            ("/status", "GET, HEAD"),
        ]:
            a = c.http("PATCH", path, b"")
            problem(a, 405)
            eq(a.headers["Allow"], allow, path)

    with t.claim("an unknown path returns 404, an unknown query parameter 400 with its name"):
        problem(c.http("GET", "/nothing/here"), 404)
        problem(c.http("GET", "/index.html"), 404)
        assert "colour" in problem(c.http("GET", "/kv?colour=red"), 400)["detail"]
        problem(c.http("GET", "/kv/x?y=1"), 400)

    with t.claim("a PUT without a length is refused with 411"):
        conn = connect(c.port(1))
        conn.putrequest("PUT", "/kv/nolength", skip_accept_encoding=True)
        conn.endheaders()
        eq(conn.getresponse().status, 411)
        conn.close()

    with t.claim("a PUT with Content-Encoding or Content-Range is refused, since its body is not the plain value"):
        problem(c.http("PUT", "/kv/enc", b"x", {"Content-Encoding": "gzip"}), 415)
        problem(c.http("PUT", "/kv/enc", b"x", {"Content-Range": "bytes 0-0/5"}), 400)
        problem(c.http("GET", "/kv/enc"), 404)


def listings(t, c):
    names = ["ls/a", "ls/b/1", "ls/b/2", "ls/c", "ls/d/e/f"]
    for n in names:
        c.http("PUT", f"/kv/{n}", n.encode())
    with t.claim("every node lists keys in byte order, with size, version and mtime"):
        for node in c.nodes():
            page = c.http("GET", "/kv?prefix=ls/", node=node).json()
            eq([k["key"] for k in page["keys"]], names)
            eq((page["prefixes"], page["next"]), ([], None))
        first = page["keys"][0]
        eq(first["size"], 4)
        eq(f'"{first["version"]}"', c.http("HEAD", "/kv/ls/a").headers["ETag"])
        eq((first["mtime"][4], first["mtime"][-1]), ("-", "Z"))

    with t.claim("a delimiter groups keys by prefix, and pages have no gaps or repetitions between them"):
        eq(c.http("GET", "/kv?prefix=ls/&delimiter=/").json()["prefixes"], ["ls/b/", "ls/d/"])
        keys, prefixes, after = [], [], ""
        for _ in range(10):
            page = c.http("GET", f"/kv?prefix=ls/&delimiter=/&limit=1&start_after={after}").json()
            keys += [k["key"] for k in page["keys"]]
            prefixes += page["prefixes"]
            if page["next"] is None:
                break
            after = page["next"]
        eq((keys, prefixes), (["ls/a", "ls/c"], ["ls/b/", "ls/d/"]))

    with t.claim("deleted keys are not listed, nor is a prefix with only deleted keys"):
        c.http("DELETE", "/kv/ls/d/e/f")
        eq(c.http("GET", "/kv?prefix=ls/&delimiter=/", node=2).json()["prefixes"], ["ls/b/"])

    with t.claim("a page of long keys ends before its limit, and the next one continues from there"):
        names = [f"long/{i:04d}".ljust(4096, "k") for i in range(1100)]

        def put_some(n):
            conn = connect(c.port(n % 3 + 1))
            for name in names[n::6]:
                eq(c.http("PUT", f"/kv/{name}", b"", conn=conn).status, 201)
            conn.close()

        Threads(6, put_some).join()
        first = c.http("GET", "/kv?prefix=long/&limit=2000").json()
        assert 0 < len(first["keys"]) < 1100 and first["next"] == first["keys"][-1]["key"], first["next"]
        rest = c.http("GET", f"/kv?prefix=long/&limit=2000&start_after={first['next']}").json()
        eq([k["key"] for k in first["keys"] + rest["keys"]], names)
        eq(rest["next"], None)

    with t.claim("a limit outside 1..10000, another delimiter, or an invalid or repeated prefix is refused with 400"):
        for q in (
            "limit=0", "limit=10001", "limit=x", "limit=", "delimiter=x",
            "prefix_base64=*", "prefix=a&prefix=b", "prefix=%zz",
        ):
            problem(c.http("GET", f"/kv?{q}"), 400)


def main():
    with Claims() as t, Cluster(config={"max_value_size": 4 << 20}) as c:
        values(t, c)
        conditions(t, c)
        ranges(t, c)
        appends(t, c)
        crowds(t, c)
        errors(t, c)
        listings(t, c)
        with t.claim("/status describes every node and the ring, and /metrics is Prometheus text"):
            s = c.status()
            eq([(n["id"], n["alive"]) for n in s["nodes"]], [(f"node-{i}", True) for i in (1, 2, 3)])
            eq((s["ring"]["total_vnodes"], s["ring"]["hash"], s["ring"]["replication_factor"]), (300, "fnv1a", 3))
            m = c.http("GET", "/metrics")
            assert m.headers["Content-Type"].startswith("text/plain; version=0.0.4"), m.headers["Content-Type"]
            assert b'kvfs_http_requests_total{route="kv",method="PUT",status="201"}' in m.body
        with t.claim("every node exits with 0 on SIGTERM"):
            eq(c.stop(), [0, 0, 0])


main()
