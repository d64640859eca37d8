"""test_signatures.py - S3 on a secured cluster and its gateway: signatures, scopes and revocation."""
import contextlib
import email.utils
import os
import re
import time

from kvctl import kvctl
from kvtest import Claims, eq
from clusters.s3 import Client, SecuredS3, crc32, fails, texts


def signatures(t, c, s3):
    with t.claim("only the right secret is accepted, and only over TLS"):
        s3.store("team")
        s3.store("team/a b+é", b"secret", {"x-amz-meta-a": "two  spaces"})
        eq(s3.keys("team", prefix="a b+"), ["a b+é"])
        fails(c.s3((s3.access_key, "0" * 40)).get("team"), 403, "SignatureDoesNotMatch")
        fails(c.s3(("KVUNKNOWN", s3.secret)).get("team"), 403, "InvalidAccessKeyId")
        fails(s3.send("GET", "/team"), 403, "AccessDenied")
        fails(s3.send("GET", "/team", None, {"Authorization": "AWS old:signature"}), 400, "InvalidRequest")
        assert "TLS" in fails(Client(s3.port, s3.access_key, s3.secret).get("team"), 400, "InvalidRequest")

    with t.claim("S3 credentials are no bearer tokens, nor the reverse, and no listing shows the secret"):
        for token in s3.access_key, s3.secret:
            eq(c.http("GET", "/kv", token=token).status, 401)
        fails(c.s3((c.admin_token, "")).get("team"), 403, "InvalidAccessKeyId")
        listed = kvctl(c, "token", "list").stdout + kvctl(c, "--json", "token", "list").stdout
        assert b"read-write,s3" in listed and s3.secret.encode() not in listed

    with t.claim("a signature covers the method, path, query, headers and body"):
        target, headers, _ = s3.sign("PUT", "team/x", {"x-amz-meta-a": "1"}, "0" * 64, {})
        for method, path, more in (("DELETE", target, {}), ("PUT", "/team/y", {}), ("PUT", target + "x-id=1", {}),
                                   ("PUT", target, {"x-amz-meta-a": "2"})):
            fails(s3.send(method, path, b"", {**headers, **more}), 403, "SignatureDoesNotMatch")
        fails(s3.send("PUT", target, b"", {**headers, "x-amz-meta-b": "2"}), 403, "AccessDenied")
        fails(s3.send("PUT", target, b"body", headers), 400, "XAmzContentSHA256Mismatch")

    with t.claim("each chunk and the trailer are signed"):
        chunks = [os.urandom(70_000), b"second"]
        trailer = f"x-amz-checksum-crc32:{crc32(b''.join(chunks))}"
        eq([s3.put_chunks("team/chunks", chunks, end).status for end in ("", trailer)], [200, 200])
        for tamper in (lambda body: body.replace(b"second", b"forged"),
                       lambda body: body.replace(trailer.encode(), b"x-amz-checksum-crc32:AAAAAA=="),
                       lambda body: body[:body.index(b"x-amz-trailer-signature")]):
            fails(s3.put_chunks("team/forged", chunks, trailer, tamper), 403, "SignatureDoesNotMatch")
        eq(s3.get("team/chunks").body, b"".join(chunks))
        fails(s3.get("team/forged"), 404, "NoSuchKey")

    with t.claim("a chunk without a signature is refused"):
        refused = s3.put_chunks("team/chunks", [b"new"], tamper=lambda _: b"3\r\nnew\r\n0\r\n\r\n")
        assert "no signature" in fails(refused, 400, "InvalidRequest")
        eq(s3.get("team/chunks").body, b"".join(chunks))

    with t.claim("a signature with a missing or malformed part deletes nothing"):
        s3.store("team/kept", b"kept")
        target, headers, signer = s3.sign("DELETE", "team/kept", {}, "UNSIGNED-PAYLOAD", {})
        for pattern, other, reason in ((r"Signature=\w+", "Signature=", "64 hex digits"),
                                       (r".$", "", "64 hex digits"),
                                       (r"SignedHeaders=\S+", "", "SignedHeaders is missing"),
                                       ("/s3/", "/sts/", "Credential must be"),
                                       (s3.access_key, "K" * 129, "Credential must be"),
                                       (signer.scope[:9], "20200101/", "not that of the request")):
            changed = {**headers, "authorization": re.sub(pattern, other, headers["authorization"])}
            assert reason in fails(s3.send("DELETE", target, None, changed), 400, "AuthorizationHeaderMalformed")
        url, url_v2 = s3.presign("DELETE", "team/kept"), s3.presign_v2("DELETE", "team/kept")
        for path, more, status, code in (
                (target, {**headers, "x-amz-date": "today"}, 403, "AccessDenied"),
                (target, {**headers, "authorization": "Bearer " + s3.secret}, 400, "InvalidRequest"),
                (url, headers, 400, "InvalidArgument"),
                (url.replace("HMAC", "ECDSA"), {}, 400, "InvalidRequest"),
                (url.replace("Date=", "Date=x"), {}, 400, "AuthorizationQueryParametersError"),
                (url.partition("&X-Amz-Signature")[0], {}, 400, "AuthorizationQueryParametersError"),
                (url_v2.partition("&Signature")[0], {}, 403, "SignatureDoesNotMatch"),
                (url_v2.replace("Expires=", "Expires=x"), {}, 403, "AccessDenied")):
            fails(s3.send("DELETE", path, None, more), status, code)
        eq(s3.get("team/kept").body, b"kept")
        eq(s3.send("DELETE", target, None, headers).status, 204)

    with t.claim("a presigned URL allows its one request, until it expires"):
        eq(s3.send("PUT", s3.presign("PUT", "team/shared"), b"hello").status, 200)
        eq(s3.send("GET", s3.presign("GET", "team/shared")).body, b"hello")
        fails(s3.send("DELETE", s3.presign("GET", "team/shared")), 403, "SignatureDoesNotMatch")
        fails(s3.send("PUT", s3.presign("PUT", "team/shared"), b"", {"x-amz-copy-source": "team/chunks"}),
              403, "AccessDenied")
        fails(s3.send("GET", s3.presign("GET", "team/shared", 604801)), 403, "AccessDenied")
        s3.age_s = 3600
        eq(s3.send("GET", s3.presign("GET", "team/shared", 3700)).status, 200)
        fails(s3.send("GET", s3.presign("GET", "team/shared", 3500)), 403, "AccessDenied")

    with t.claim("a presigned upload ignores the checksum of nothing in its query, and verifies any other"):
        s3.age_s = 0

        def upload(checksum, headers=None):
            query = {"x-amz-checksum-crc32": checksum, "x-amz-sdk-checksum-algorithm": "CRC32"}
            return s3.send("PUT", s3.presign("PUT", "team/shared", query=query), b"hello", headers)

        eq([upload(crc32(data)).status for data in (b"", b"hello", b"other")], [200, 200, 400])
        fails(s3.put("team/shared", b"hello", {"x-amz-checksum-crc32": crc32(b"")}), 400, "BadDigest")

    with t.claim("a URL of version 2 allows its one request, until it expires"):
        put = s3.presign_v2("PUT", "team/a%20b", content_type="text/plain", amz=["x-amz-meta-a:1"])
        eq(s3.send("PUT", put, b"1", {"Content-Type": "text/plain", "x-amz-meta-a": "1"}).status, 200)
        put += "&content-type=text%2Fplain&x-amz-meta-a=1"  # as botocore writes it
        eq(s3.send("PUT", put, b"2").status, 200)
        get = s3.presign_v2("GET", "team/a%20b?response-expires=0")
        got = s3.send("GET", get)
        eq((got.body, got.headers["Content-Type"], got.headers["x-amz-meta-a"]), (b"2", "text/plain", "1"))
        for method, url, headers in (("DELETE", get, {}), ("GET", get + "&ACL", {}),
                                     ("GET", get.replace("%20", ""), {}),
                                     ("GET", get.replace("Expires=", "Expires=1"), {}),
                                     ("PUT", put + "&x-amz-copy-source=team/chunks", {}),
                                     ("PUT", put, {"x-amz-copy-source": "team/chunks"}),
                                     ("PUT", put, {"Content-Type": "text/html"})):
            fails(s3.send(method, url, b"", headers), 403, "SignatureDoesNotMatch")
        fails(s3.send("GET", s3.presign_v2("GET", "team/shared", -1)), 403, "AccessDenied")

    with t.claim("kvctl stores credentials from the environment, if they are well-formed and new"):
        def create(name, secret, code):
            env = {**os.environ, "AWS_ACCESS_KEY_ID": "chosen", "AWS_SECRET_ACCESS_KEY": secret}
            return kvctl(c, "token", "create", name, "--s3", "--from-env", env=env, code=code).stderr

        assert b"8 to 128 printable" in create("own", "x" * 7, 2)
        create("own", "a" * 40, 0)
        assert b"another token has this access key" in create("twin", "b" * 40, 1)
        eq(c.s3(("chosen", "a" * 40)).get("team").status, 200)
        kvctl(c, "token", "revoke", "own")

    with t.claim("version 2 also works in a header, for 15 minutes"):
        for age_s, zone, status in (0, "GMT", 200), (0, "UTC", 200), (1000, "GMT", 403):
            date = email.utils.formatdate(time.time() - age_s, usegmt=True).replace("GMT", zone)
            signature = s3.sign_v2("GET", "", "", date, "/team/?location")
            headers = {"Date": date, "Authorization": f"AWS {s3.access_key}:{signature}"}
            eq(s3.send("GET", "/team?location", None, headers).status, status)

    with t.claim("a client's clock may be off by 15 minutes"):
        for s3.age_s in 1000, -1000:
            fails(s3.get("team"), 403, "RequestTimeTooSkewed")
        for s3.age_s in 800, -800, 0:
            eq(s3.get("team").status, 200)


def scopes(t, c, s3):
    s3.store("other")
    s3.store("other/o", b"other")
    with t.claim("a read-only token reads and lists, and changes nothing"):
        reader = c.s3(c.credentials("reader", "--role", "read-only"), node=2)
        eq((reader.get("other/o").body, reader.keys("other")), (b"other", ["o"]))
        for denied in (reader.put("other/o"), reader.put("new"), reader.call("DELETE", "other/o"),
                       reader.delete_many("other", ["o"]), reader.call("POST", "other/o", uploads=""),
                       reader.copy("other/o", "other/p"), reader.call("DELETE", "other")):
            fails(denied, 403, "AccessDenied")

    with t.claim("a token with a prefix sees its bucket, and reaches only its keys"):
        own = c.s3(c.credentials("own", "--prefix", "team/own/"))
        eq(texts(own.get(""), "Buckets/Bucket/Name"), ["team"])
        own.store("team")
        own.store("team/own/a", b"a")
        eq((own.call("HEAD", "team").status, own.keys("team", prefix="own/")), (200, ["own/a"]))
        upload, foreign = own.begin_upload("team/own/b"), s3.begin_upload("team/b")
        for denied in (own.get("team/shared"), own.put("team/shared"), own.get("team"), own.get("other", location=""),
                       own.get("team", uploads=""), own.get("team/b", uploadId=foreign), own.call("DELETE", "team"),
                       own.put("new"), own.copy("other/o", "team/own/o"),
                       own.copy("other/o", "team/own/b", uploadId=upload, partNumber=1)):
            fails(denied, 403, "AccessDenied")
        fails(own.get("team/own/b", uploadId=foreign), 404, "NoSuchUpload")
        mixed = own.delete_many("team", ["own/a", "shared"])
        eq((texts(mixed, "Deleted/Key"), texts(mixed, "Error/Code")), (["own/a"], ["AccessDenied"]))
        eq(s3.get("team/shared").status, 200)

    with t.claim("revoking a token ends its requests and its presigned URLs"):
        url = reader.presign("GET", "other/o")
        kvctl(c, "token", "revoke", "reader")
        fails(reader.get("other/o"), 403, "InvalidAccessKeyId")
        fails(reader.send("GET", url), 403, "InvalidAccessKeyId")


@contextlib.contextmanager
def gateway(c):
    with c.gateway("--s3", f"localhost:{c.s3_port(9)}", "--s3-domain", "localhost",
                   "--tls-cert", c.dir / "node-1.pem", "--tls-key", c.dir / "node-1.key") as started:
        started.wait_logged(" listening ")
        yield
        eq(started.stop(), 0, started.log_path.read_text())


with Claims() as claims, SecuredS3(fsync="never") as cluster:
    keys = cluster.credentials("all")
    signatures(claims, cluster, cluster.s3(keys))
    scopes(claims, cluster, cluster.s3(keys))
    with claims.claim("a gateway serves S3 by the same tokens, also with buckets in host names"), gateway(cluster):
        cluster.s3(keys, node=9).store("team/via", b"gateway")
        eq(cluster.s3(keys).get("team/via").body, b"gateway")
        fails(cluster.s3((keys[0], "wrong"), node=9).get("team/via"), 403, "SignatureDoesNotMatch")
        hosted = cluster.s3(keys, node=9)
        hosted.authority = f"team.localhost:{hosted.port}"
        for url in hosted.presign("GET", "via"), hosted.presign_v2("GET", "team/via").removeprefix("/team"):
            eq((hosted.send("GET", url).body, hosted.get("via").body), (b"gateway",) * 2)
            fails(cluster.s3(keys, node=9).send("GET", url), 403, "SignatureDoesNotMatch")
    with claims.claim("the nodes stop cleanly"):
        eq(cluster.stop(), [0, 0, 0])
