"""test_browsers.py - CORS rules and POST forms, by hand and from a page of another origin in Chromium."""
import contextlib
import json
import os

from clusters.stand_ins import BlankPage, serving
from host.browser import chromium
from kvctl import kvctl
from kvtest import Claims, eq, soon
from ports import free_ports
from clusters.s3 import MIB, OpenS3, SecuredS3, b64, crc32, fails, md5_etag, texts

BASE = free_ports()
PAGE_PORT, DRIVER_PORT = BASE + 18, BASE + 19
PAGE = f"http://localhost:{PAGE_PORT}"
APP = {"Origin": "https://app.example.org"}
RULES = ({"ID": "app", "AllowedOrigin": "https://*.example.org", "AllowedMethod": "GET PUT POST",
          "AllowedHeader": "content-type x-amz-*", "ExposeHeader": "ETag", "MaxAgeSeconds": "600"},
         {"AllowedOrigin": "*", "AllowedMethod": "GET"})
UPLOADS = [{"bucket": "web"}, ["starts-with", "$key", "up/"]]


def granted(answer):
    return {name[15:]: value for name, value in answer.headers.items() if name.startswith("Access-Control-")}


def preflight(s3, path, origin, method, headers=""):
    return s3.send("OPTIONS", f"/{path}", None, {"Origin": origin, "Access-Control-Request-Method": method,
                                                 "Access-Control-Request-Headers": headers})


def rules(t, c, s3):
    with t.claim("without rules, another origin can neither write nor read a response"):
        fails(s3.get("web", cors=""), 404, "NoSuchCORSConfiguration")
        for path in "web/a", "absent/a", "":
            fails(preflight(s3, path, APP["Origin"], "GET"), 403, "AccessForbidden")
        fails(s3.put("web/a", b"", APP), 403, "AccessDenied")
        fails(s3.post("web", {"key": "up/a", **s3.signed_form(UPLOADS)}, headers=APP), 403, "AccessDenied")
        eq((granted(s3.get("web", APP)), s3.keys("web")), ({}, []))

    with t.claim("rules come back through any node, and the first that fits answers a preflight"):
        eq(s3.allow_origins("web", *RULES).status, 200)
        other = c.s3((s3.access_key, s3.secret), node=2)
        got = other.get("web", cors="")
        eq((texts(got, "CORSRule/ID"), texts(got, "CORSRule/AllowedMethod")), (["app"], ["GET", "PUT", "POST", "GET"]))
        eq(granted(preflight(other, "web/a", APP["Origin"], "PUT", "Content-Type, x-amz-meta-a")),
           {"Allow-Origin": APP["Origin"], "Allow-Credentials": "true", "Allow-Methods": "GET, PUT, POST",
            "Allow-Headers": "Content-Type, x-amz-meta-a", "Expose-Headers": "ETag", "Max-Age": "600"})
        eq(granted(preflight(other, "web", "null", "GET")), {"Allow-Origin": "*", "Allow-Methods": "GET"})
        for asked in (("https://app.example.org.evil", "PUT"), ("https://example.org", "PUT"),
                      (APP["Origin"], "DELETE"), (APP["Origin"], "PUT", "range"), ("x" * 256, "GET")):
            fails(preflight(other, "web/a", *asked), 403, "AccessForbidden")
        fails(s3.send("OPTIONS", "/web/a", None, APP), 400, "InvalidRequest")

    with t.claim("a rule admits its origin's writes, grants no rights, and lets the page read errors"):
        for answer, status in (s3.put("web/a", b"a", APP), 200), (s3.send("PUT", "/web/a", b"", APP), 403), \
                              (s3.get("web/a", APP), 200), (s3.get("web/none", APP), 404):
            eq((answer.status, granted(answer)["Allow-Origin"]), (status, APP["Origin"]))
        fails(s3.call("DELETE", "web/a", None, APP), 403, "AccessDenied")
        fails(s3.put("web/a", b"", {"Origin": "https://evil.example"}), 403, "AccessDenied")
        eq((s3.get("web/a").body, s3.get("web/a").headers["Vary"]), (b"a", "Origin"))

    with t.claim("bad rules, or a token for a part of the bucket, change nothing"):
        good = RULES[1]
        for bad, code in (([], "MalformedXML"), ([{"AllowedOrigin": "*"}], "MalformedXML"),
                          ([{**good, "Colour": "red"}], "MalformedXML"), ([good] * 101, "InvalidRequest"),
                          ([{**good, "AllowedMethod": "PATCH"}], "InvalidRequest"),
                          ([{**good, "AllowedOrigin": "*.*"}], "InvalidRequest"),
                          ([{**good, "ExposeHeader": "a&#13;&#10;Set-Cookie:b"}], "InvalidRequest"),
                          ([{**good, "AllowedOrigin": "origin " * 2000}], "MaxMessageLengthExceeded")):
            fails(s3.allow_origins("web", *bad), 400, code)
        part = c.s3(c.credentials("part", "--prefix", "web/part/"))
        for refused in part.allow_origins("web", good), part.call("DELETE", "web", cors=""):
            fails(refused, 403, "AccessDenied")
        eq(texts(s3.get("web", cors=""), "CORSRule/ID"), ["app"])

    with t.claim("a backup keeps the rules, and they end with DeleteBucketCors or with the bucket"):
        backup = c.dir / "web.tar"
        kvctl(c, "backup", "--prefix", "web/", backup)
        eq((s3.call("DELETE", "web", cors="").status, preflight(s3, "web", "null", "GET").status), (204, 403))
        eq([s3.call("DELETE", path).status for path in ("web/a", "web")], [204, 204])
        kvctl(c, "restore", backup)
        eq(preflight(s3, "web", "null", "GET").status, 200)
        eq([s3.call("DELETE", path).status for path in ("web/a", "web")], [204, 204])
        s3.store("web")
        eq(preflight(s3, "web", "null", "GET").status, 403)


def forms(t, c, s3):
    def post(fields, *conditions, client=s3, **more):
        return client.post("web", {**fields, **client.signed_form([*UPLOADS, *conditions])}, **more)

    with t.claim("a signed form stores its file, with its metadata, under the key that it names"):
        for version, data in (4, b""), (2, b"\r\n--cu"), (4, os.urandom(5 * MIB)):
            signed = s3.signed_form([*UPLOADS, ["starts-with", "$Content-Type", "image/"], {"x-amz-meta-by": "ann"},
                                     ["content-length-range", 0, 5 * MIB]], version=version)
            fields = {"key": "up/${filename}", "content-type": "image/jpeg", "x-amz-meta-by": "ann", **signed,
                      "x-amz-checksum-crc32": crc32(data), "x-ignore-this": "1"}
            done = s3.post("web", fields, data)
            eq((done.status, done.headers["ETag"], done.headers["Location"]),
               (204, md5_etag(data), f"https://{s3.authority}/web/up/a%20b.jpg"))
            got = s3.get("web/up/a b.jpg")
            eq((got.body, got.headers["Content-Type"], got.headers["x-amz-meta-by"]), (data, "image/jpeg", "ann"))

    with t.claim("the form chooses the status, or a page to go on to"):
        done = post({"key": "up/<b>", "success_action_status": "201"}, {"success_action_status": "201"})
        assert done.status == 201 and b"<Key>up/&lt;b&gt;</Key>" in done.body, done
        done = post({"key": "up/&", "success_action_redirect": "https://a.example/?x=1#top"},
                    ["starts-with", "$success_action_redirect", "https://a.example/"])
        eq((done.status, done.headers["Location"]),
           (303, f"https://a.example/?x=1&bucket=web&key=up%2F%26&etag=%22{md5_etag(b'data')[1:-1]}%22#top"))

    with t.claim("a form is refused unless its policy and its signer's token allow all of it"):
        key, signed, before = {"key": "up/no"}, s3.signed_form(UPLOADS), s3.keys("web")
        scoped = c.s3(c.credentials("scoped", "--prefix", "web/up/own/"), node=2)
        for refused in (post({"key": "elsewhere"}), post({**key, "x-amz-meta-extra": "1"}), post(key, client=scoped),
                        post({**key, "Content-Type": "image/a,text/html"}, ["starts-with", "$Content-Type", "image/"]),
                        s3.post("other", {**key, "bucket": "web", **signed}), s3.post("web", key),
                        s3.post("web", {**key, **s3.signed_form(UPLOADS[1:])}),
                        s3.post("web", {**key, **s3.signed_form(UPLOADS, -1)})):
            fails(refused, 403, "AccessDenied")
        fails(s3.post("web", {**key, **signed, "policy": s3.signed_form([])["policy"]}), 403, "SignatureDoesNotMatch")
        fails(post(key, client=c.s3(("KVUNKNOWN", "secret"))), 403, "InvalidAccessKeyId")
        fails(post(key, ["content-length-range", 0, 3 * MIB], data=bytes(3 * MIB + 1)), 400, "EntityTooLarge")
        fails(post(key, ["content-length-range", 5, 9]), 400, "EntityTooSmall")
        fails(post({**key, "acl": "public-read"}, {"acl": "public-read"}), 501, "NotImplemented")
        fails(post({**key, "x-amz-checksum-crc32": crc32(b"other")}), 400, "BadDigest")
        eq((s3.keys("web"), post({"key": "up/own/a"}, client=scoped).status), (before, 204))

    with t.claim("a condition with eq allows only its value, and sizes may be strings"):
        exact = ["eq", "$key", "up/exact"], ["content-length-range", "1", "4"]
        for name in "up/exact2", "up/exac", "up/Exact":
            fails(post({"key": name}, *exact), 403, "AccessDenied")
        fails(post({"key": "up/exact"}, *exact, data=b"large"), 400, "EntityTooLarge")
        eq(post({"key": "up/exact"}, *exact).status, 204)

    with t.claim("a policy that is unsigned, unreadable or without an expiration allows nothing"):
        def post_policy(text):
            policy = b64(text.encode())
            return s3.post("web", {**key, "AWSAccessKeyId": s3.access_key, "policy": policy,
                                   "signature": s3.sign_v2(policy)})

        valid = {"expiration": "2999-01-01T00:00:00Z", "conditions": UPLOADS}
        for text in (json.dumps(valid)[:-1], json.dumps({"conditions": UPLOADS}),
                     json.dumps({**valid, "expiration": "2999-01-01"}), json.dumps({**valid, "conditions": {}}),
                     *(json.dumps({**valid, "conditions": [*UPLOADS, condition]})
                       for condition in ({"key": 1}, ["eq", "$key"], {"key": "up/a", "acl": "private"}))):
            fails(post_policy(text), 400, "InvalidPolicyDocument")
        fails(s3.post("web", {**key, **signed, "x-amz-signature": ""}), 400, "InvalidArgument")
        fails(s3.get("web/up/no"), 404, "NoSuchKey")
        eq([post_policy(json.dumps(valid)).status, s3.call("DELETE", "web/up/no").status], [204, 204])

    with t.claim("a malformed form, or one past a limit, is refused and stores nothing"):
        for refused, code in ((post({}), "InvalidArgument"), (post({**key, "KEY": "b"}), "InvalidArgument"),
                              (post(key, ["ends-with", "$key", ""]), "InvalidPolicyDocument"),
                              (post(key, tamper=lambda body: body[:body.rindex(b"data\r\n") + 2]),
                               "MalformedPOSTRequest"),
                              (post(key, headers={"Content-Type": "text/plain"}), "MalformedPOSTRequest"),
                              (post({**key, "x-ignore-a": "a" * 20480}), "MaxPostPreDataLengthExceededError"),
                              (post({f"x-ignore-{i}": "" for i in range(65)}), "MaxPostPreDataLengthExceededError"),
                              (post({"key": "up/" + "k" * 4090}), "KeyTooLongError")):
            fails(refused, 400, code)
        fails(s3.post("absent", {**key, **s3.signed_form([{"bucket": "absent"}, key])}), 404, "NoSuchBucket")
        fails(s3.get("web/up/no"), 404, "NoSuchKey")


@contextlib.contextmanager
def page_of_another_origin():
    with serving(PAGE_PORT, BlankPage), chromium(DRIVER_PORT) as page:
        page.open(PAGE)
        yield page


FETCH = """fetch(arguments[0], arguments[1]).then(async r => [r.status, r.headers.get("ETag"), await r.text()],
                                                  () => "blocked")"""
SUBMIT = """(() => {
    const form = Object.assign(document.createElement("form"),
                               {method: "post", action: arguments[0], enctype: "multipart/form-data"});
    const add = properties => form.appendChild(Object.assign(document.createElement("input"), properties));
    const chosen = new DataTransfer();
    Object.entries(arguments[1]).forEach(([name, value]) => add({type: "hidden", name, value}));
    chosen.items.add(new File(["é".repeat(100000)], "née 1.txt"));
    add({type: "file", name: "file"}).files = chosen.files;
    document.body.append(form);
    return arguments[2] ? form.submit() : fetch(form.action, {method: "POST", body: new FormData(form)})
                                              .then(r => r.status, () => "blocked");
})()"""


def in_chromium(t, s3):
    site = f"https://{s3.authority}"
    put = site + s3.presign("PUT", "web/note"), {"method": "PUT", "body": "hello", "headers": {"Content-Type": "a/b"}}
    form = {"key": "up/${filename}", "success_action_redirect": f"{PAGE}/done"}
    with t.claim("in Chromium a page uploads and downloads by presigned URL and by form, once a rule allows it"), \
            page_of_another_origin() as page:
        s3.store("web/old", b"old")
        fetched = {"key": "up/fetched", **s3.signed_form(UPLOADS)}
        eq([page.eval(FETCH, *put), page.eval(FETCH, site + s3.presign("GET", "web/old"), {}),
            page.eval(SUBMIT, f"{site}/web", fetched, False)], ["blocked"] * 3)
        eq([s3.get(f"web/{key}").status for key in ("note", "up/fetched")], [404, 404])

        s3.allow_origins("web", {**RULES[0], "AllowedOrigin": PAGE})
        eq(page.eval(FETCH, *put), [200, md5_etag(b"hello"), ""])
        for url in s3.presign("GET", "web/note"), s3.presign_v2("GET", "web/note"):
            eq(page.eval(FETCH, site + url, {}), [200, md5_etag(b"hello"), "hello"])
        eq(page.eval(FETCH, site + s3.presign("DELETE", "web/note"), {"method": "DELETE"}), "blocked")
        eq(page.eval(SUBMIT, f"{site}/web", fetched, False), 204)
        signed = s3.signed_form([*UPLOADS, {"success_action_redirect": f"{PAGE}/done"}])
        page.eval(SUBMIT, f"{site}/web", {**form, **signed}, True)
        soon(lambda: page.eval("new URLSearchParams(location.search).get('key')"), "up/née 1.txt")
        for key in "up/fetched", "up/née 1.txt":
            eq(page.eval(FETCH, site + s3.presign("GET", f"web/{key}"), {})[2], "é" * 100000)


def without_tokens(t):
    with t.claim("without tokens a form needs no policy, and a rule opens only its own bucket to a page"), \
            OpenS3(1, base_port=BASE + 20, rf=1, fsync="never") as c:
        s3 = c.s3()
        for path in "web", "web/a", "private", "private/secret":
            s3.store(path)
        s3.allow_origins("web", RULES[0])
        eq([s3.post("web", {"key": "b"}, headers=APP).status, s3.copy("web/a", "web/c", APP).status], [204, 200])
        for refused in (s3.copy("private/secret", "web/d", APP), s3.post("private", {"key": "b"}, headers=APP),
                        s3.post("web", {"key": "b", **s3.signed_form(UPLOADS)})):
            fails(refused, 403, "AccessDenied")


with Claims() as claims:
    with SecuredS3(base_port=BASE, fsync="never") as cluster:
        admin = cluster.s3(cluster.credentials("all"))
        admin.store("web")
        admin.store("other")
        rules(claims, cluster, admin)
        forms(claims, cluster, admin)
        in_chromium(claims, admin)
        with claims.claim("the nodes stop cleanly"):
            eq(cluster.stop(), [0, 0, 0])
    without_tokens(claims)
