"""test_objects.py - buckets and objects, beside /kv and a mount of the same keys."""
import hashlib
import os
import re
import socket
import stat
from urllib.parse import unquote_to_bytes

from kvtest import Claims, eq, need_fuse, raw, read_all, soon, together
from clusters.s3 import MIB, OpenS3, b64, crc32, fails, md5_etag, texts

NINE = b"123456789"
CHECKSUMS_OF_NINE = {  # the CRCs are their catalogue's check values
    "crc32": bytes.fromhex("CBF43926"), "crc32c": bytes.fromhex("E3069283"),
    "crc64nvme": bytes.fromhex("AE8B14860A799888"),
    "sha1": hashlib.sha1(NINE).digest(), "sha256": hashlib.sha256(NINE).digest(),
}


def listed_etag(s3, path):
    bucket, key = path.split("/", 1)
    return texts(s3.get(bucket, prefix=key), "Contents/ETag")[0]


def walk(s3, bucket, page, **query):
    """Lists by pages of both versions, which must agree."""
    def pages(position, element, **version):
        names, at = [], ""
        while True:
            answer = s3.get(bucket, max_keys=page, **{position: at}, **version, **query)
            names += sorted(texts(answer, "Contents/Key") + texts(answer, "CommonPrefixes/Prefix"))
            if texts(answer, "IsTruncated") == ["false"]:
                return names
            at, = texts(answer, element)

    names = pages("marker", "NextMarker")
    eq(pages("continuation_token", "NextContinuationToken", list_type=2), names, "version 2")
    return names


def buckets(t, c, s3):
    with t.claim("a bucket is created, found through any node, and deleted once it is empty"):
        s3.store("first")
        s3.store("first")
        eq(c.s3(2).call("HEAD", "first").status, 200)
        eq(texts(s3.get(""), "Buckets/Bucket/Name"), ["first"])
        eq(s3.get("first", location="").status, 200)
        c.s3(2).store("first/a", b"a")
        assert fails(s3.call("DELETE", "first"), 409, "BucketNotEmpty").endswith(" a")
        eq(c.s3(2).call("DELETE", "first/a").status, 204)
        eq(s3.call("DELETE", "first").status, 204)
        for answer in c.s3(2).put("first/a"), s3.get("first/a"), s3.get("first"), s3.call("DELETE", "first"):
            fails(answer, 404, "NoSuchBucket")

    with t.claim("a new bucket needs a valid name that no file has"):
        for name in "ab", "Upper", "a_b", "a..b", "-ab", "10.0.0.1", "a" * 64:
            fails(s3.put(name), 400, "InvalidBucketName")
        c.http("PUT", "/kv/file", b"x")
        fails(s3.put("file"), 409, "BucketAlreadyExists")

    with t.claim("a directory that only has keys is a bucket, whatever its name, and outlasts them"):
        c.http("PUT", "/kv/My%20Files/a", b"x")
        eq(texts(s3.get(""), "Buckets/Bucket/Name"), ["My Files"])
        eq(s3.get("My Files/a").body, b"x")
        eq(s3.call("DELETE", "My Files/a").status, 204)
        eq(c.s3(2).keys("My Files"), [])

    with t.claim("a PUT to an absent bucket is refused before its body"):
        with socket.create_connection(("127.0.0.1", s3.port), timeout=15) as conn:
            conn.sendall(b"PUT /absent/a HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n"
                         b"Content-Length: 9\r\n\r\n")
            assert read_all(conn).startswith(b"HTTP/1.1 404")

    with t.claim("a PUT does not bring back a bucket that is deleted while its body arrives"):
        s3.store("brief")
        with socket.create_connection(("127.0.0.1", s3.port), timeout=15) as conn:
            conn.sendall(b"PUT /brief/a HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n"
                         b"Content-Length: 1\r\n\r\n")
            assert conn.recv(1000).startswith(b"HTTP/1.1 100")
            eq(c.s3(2).call("DELETE", "brief").status, 204)
            conn.sendall(b"a")
            assert conn.recv(1000).startswith(b"HTTP/1.1 404")


def objects(t, c, s3):
    s3.store("data")
    with t.claim("objects of all sizes come back whole and in ranges, with their MD5 as the ETag"):
        for size in 0, 5, 70_000, 9 * MIB + 1:
            body = os.urandom(size)
            eq(s3.store("data/o", body).headers["ETag"], md5_etag(body))
            got = c.s3(2).get("data/o")
            eq((got.body, got.headers["ETag"], listed_etag(s3, "data/o")), (body, md5_etag(body), md5_etag(body)))
            eq(c.http("GET", "/kv/data/o").body, body)
        eq(s3.get("data/o", {"Range": f"bytes={MIB - 2}-{MIB + 1}"}).body, body[MIB - 2:MIB + 2])
        head = s3.call("HEAD", "data/o", None, {"Range": "bytes=-3"})
        eq((head.status, head.headers["Content-Length"]), (206, "3"))
        eq(s3.get("data/o", {"Range": "bytes=0-0", "If-Range": '"old"'}).status, 200)
        fails(s3.get("data/o", {"Range": f"bytes={len(body)}-"}), 416, "InvalidRange")

    with t.claim("reads, writes and deletes honour their conditions"):
        fails(s3.put("data/c", b"0", {"If-Match": "*"}), 404, "NoSuchKey")
        racers = together(*(lambda i=i: c.s3(i).put("data/c", b"1", {"If-None-Match": "*"}) for i in c.nodes()))
        eq(sorted(answer.status for answer in racers), [200, 412, 412])
        eq(s3.get("data/c", {"If-None-Match": md5_etag(b"1")}).status, 304)
        s3.store("data/dated", b"1")  # a racer that lost may have stored data/c again, in a later second
        date = s3.get("data/dated").headers["Last-Modified"]
        eq(s3.get("data/dated", {"If-Modified-Since": date}).status, 304)
        eq(s3.get("data/c", {"If-Unmodified-Since": "Sat, 29 Oct 1994 19:43:31 GMT"}).status, 412)
        s3.store("data/c", b"2", {"If-Match": md5_etag(b"1").strip('"')})
        for method in "GET", "PUT", "DELETE":
            fails(s3.call(method, "data/c", b"", {"If-Match": md5_etag(b"1")}), 412, "PreconditionFailed")
        eq(s3.get("data/c").body, b"2")

    with t.claim("each checksum is verified, in a header or a trailer, and is returned on request"):
        for name, digest in CHECKSUMS_OF_NINE.items():
            header = f"x-amz-checksum-{name}"
            s3.store("data/sum", NINE, {header: b64(digest)})
            eq(s3.put_chunks("data/sum", [NINE[:4], NINE[4:]], f"{header}:{b64(digest)}").status, 200)
            fails(s3.put("data/sum", b"other", {header: b64(digest)}), 400, "BadDigest")
            fails(s3.put_chunks("data/sum", [b"other"], f"{header}:{b64(digest)}"), 400, "BadDigest")
            got = s3.get("data/sum", {"x-amz-checksum-mode": "ENABLED"})
            eq((got.body, got.headers[header], got.headers["Content-Encoding"]), (NINE, b64(digest), None))
        unsigned = {"Content-Encoding": "aws-chunked", "x-amz-trailer": header, "_chunked": True}
        pieces = [b"9\r\n12", f"3456789\r\n0\r\n{header}:{b64(digest)}\r\n\r\n".encode()]
        eq(s3.send("PUT", "/data/unsigned", pieces, unsigned).status, 200)
        eq(s3.get("data/unsigned").body, NINE)

    with t.claim("a wrong Content-MD5 or SHA-256, or a cut body, stores nothing"):
        large = os.urandom(5 * MIB)
        fails(s3.put("data/sum", large, {"Content-MD5": b64(bytes(16))}), 400, "BadDigest")
        fails(s3.put("data/sum", b"x", {"Content-MD5": "short"}), 400, "InvalidDigest")
        fails(s3.put("data/sum", b"x", {"x-amz-content-sha256": "0" * 64}), 400, "XAmzContentSHA256Mismatch")
        fails(s3.put_chunks("data/sum", [large], tamper=lambda body: body[:-90]), 400, "IncompleteBody")
        fails(s3.put_chunks("data/sum", [b"x"], tamper=lambda body: b"1\r\ny\r\n" + body), 400, "IncompleteBody")
        eq(s3.get("data/sum").body, NINE)

    with t.claim("an upload that is short, misframed or without a usable checksum leaves the object as it was"):
        whole, checksum = b"3\r\nnew\r\n0\r\n", f"x-amz-checksum-crc32:{crc32(b'new')}\r\n".encode()
        length, trailer = "x-amz-decoded-content-length", {"x-amz-trailer": "x-amz-checksum-crc32"}
        for body, headers, code, reason in (
                (whole, {length: "4"}, "IncompleteBody", "3 of its 4 bytes"),
                (whole, {length: "three"}, "InvalidArgument", "is no number"),
                (b"new\r\n", {length: "3"}, "InvalidRequest", "not a hex number"),
                (b"2\r\nnew\r\n0\r\n", {length: "2"}, "InvalidRequest", "longer than its size"),
                (b"3;" + b"x" * 300 + whole[1:], {length: "3"}, "InvalidRequest", "line is too long"),
                (whole, trailer, "InvalidRequest", "not as x-amz-trailer announced"),
                (whole + checksum * 2, trailer, "InvalidRequest", "only one checksum"),
                (whole + b"x-amz-checksum-crc32:?\r\n", trailer, "BadDigest", "is not valid"),
                (b"new", {"x-amz-checksum-crc32": "?"}, "BadDigest", "is not valid"),
                (b"new", {"x-amz-content-sha256": "0" * 63}, "InvalidArgument", "is not supported")):
            assert reason in fails(s3.send("PUT", "/data/sum", body, headers), 400, code), reason
            eq(s3.get("data/sum").body, NINE, reason)
        eq(s3.send("PUT", "/data/unsigned", whole + checksum, {length: "3", **trailer}).status, 200)
        eq(s3.get("data/unsigned").body, b"new")

    with t.claim("a copy shares the blocks and keeps the ETag; metadata is kept or replaced"):
        s3.store("data/from", large, {"x-amz-meta-a": "1", "Content-Type": "text/plain"})
        c.wait_same(["data/from"], 30, "all replicas have the source")
        before = c.metric(1, "kvnode_block_bytes_stored_total")
        eq(texts(s3.copy("data/from", "data/to"), "ETag"), [md5_etag(large)])
        assert c.metric(1, "kvnode_block_bytes_stored_total") - before < MIB
        got = s3.get("data/to")
        eq((got.body, got.headers["ETag"], got.headers["x-amz-meta-a"]), (large, md5_etag(large), "1"))
        s3.copy("data/to", "data/to", {"x-amz-metadata-directive": "REPLACE", "x-amz-meta-b": ""})
        got = s3.call("HEAD", "data/to").headers
        eq((got["ETag"], got["x-amz-meta-a"], got["x-amz-meta-b"]), (md5_etag(large), None, ""))
        eq(texts(s3.copy("data/from", "data/to", {"x-amz-checksum-algorithm": "CRC32"}), "ChecksumCRC32"),
           [crc32(large)])
        fails(s3.copy("data/from", "data/to", {"x-amz-copy-source-if-match": "x"}), 412, "PreconditionFailed")
        fails(s3.copy("data/none", "data/to"), 404, "NoSuchKey")

    with t.claim("a PUT clears an expiry, and a browser can neither run an object nor write from another origin"):
        c.http("PUT", "/kv/data/ttl?ttl=1000", b"x")
        s3.store("data/ttl", b"<script>", {"Content-Type": "text/html"})
        eq(c.http("GET", "/kv/data/ttl").headers["Kvfs-Expires"], None)
        eq(s3.get("data/ttl").headers["Content-Security-Policy"], "sandbox")
        fails(s3.put("data/ttl", b"", {"Origin": "http://elsewhere"}), 403, "AccessDenied")


def listings(t, c, s3):
    s3.store("tree")
    keys = ["a", "a/", "a/b", "a/c-1/x", "a/c-2", "b-1", "b-2", "c/d/e"]
    for key in keys:
        s3.store(f"tree/{key}")
    with t.claim("pages of any size add up to the listing, with any delimiter"):
        for page in 1, 3, 1000:
            eq(walk(s3, "tree", page), keys)
            eq(walk(s3, "tree", page, delimiter="/"), ["a", "a/", "b-1", "b-2", "c/"])
            eq(walk(s3, "tree", page, delimiter="/", prefix="a/"), ["a/", "a/b", "a/c-1/", "a/c-2"])
            eq(walk(s3, "tree", page, delimiter="-"), ["a", "a/", "a/b", "a/c-", "b-", "c/d/e"])
        eq(s3.keys("tree", start_after="b-1"), ["b-2", "c/d/e"])
        eq(s3.keys("tree", prefix="x" * 5000) + s3.keys("tree", start_after="x" * 5000), [])

    with t.claim("keys stay text in XML, and any bytes survive encoding-type=url"):
        odd = ["<a>&amp;]]>", "a b+c%2F", "line\r\nend", "é/../x"]
        for key in [*odd, os.fsdecode(b"\x01\xff")]:
            s3.store(f"tree/odd/{key}")
        eq(s3.keys("tree", prefix="odd/", start_after="odd/ "), [f"odd/{key}" for key in odd])
        eq([unquote_to_bytes(key)[4:] for key in s3.keys("tree", prefix="odd/", encoding_type="url")],
           [b"\x01\xff", *(key.encode() for key in odd)])
        fails(s3.get("tree", **{"<\x01\uffff": ""}), 501, "NotImplemented")  # quotes the name

    with t.claim("up to 1,000 keys are deleted at once, present or not"):
        many = [*keys, *(f"absent-{i}" for i in range(1000 - len(keys)))]
        fails(s3.delete_many("tree", [*many, "one more"]), 400, "MalformedXML")
        eq(len(s3.keys("tree", encoding_type="url")), len(keys) + 5)
        eq(texts(s3.delete_many("tree", many), "Deleted/Key"), many)
        eq(len(s3.keys("tree", encoding_type="url")), 5)


def questions(t, c, s3):
    with t.claim("a bucket answers as a private one without versions"):
        s3.store("plain")
        for key in "a", "b/c", "d":
            s3.store(f"plain/{key}", key.encode())
        eq(texts(s3.get("plain", versioning=""), "Status"), [])
        for path in "plain", "plain/a":
            eq(texts(s3.get(path, acl=""), "AccessControlList/Grant/Permission"), ["FULL_CONTROL"])
            s3.store(path, b"", {"x-amz-acl": "private"}, acl="")
        fails(s3.get("plain/none", acl=""), 404, "NoSuchKey")
        fails(s3.get("absent", versioning=""), 404, "NoSuchBucket")
        eq(s3.get("plain", {"x-amz-optional-object-attributes": "RestoreStatus"}, list_type=2).status, 200)

    with t.claim("each object is its version null, which is listed, read, copied and deleted"):
        page = s3.get("plain", versions="", delimiter="/", max_keys=2)
        eq([texts(page, path) for path in ("Version/Key", "Version/VersionId", "Version/IsLatest", "Version/ETag",
                                           "CommonPrefixes/Prefix", "NextKeyMarker", "NextVersionIdMarker")],
           [["a"], ["null"], ["true"], [md5_etag(b"a")], ["b/"], ["b/"], ["null"]])
        eq(texts(s3.get("plain", versions="", delimiter="/", key_marker="b/", version_id_marker="null"), "Version/Key"),
           ["d"])
        s3.store("plain/d", b"", {"x-amz-copy-source": "plain/a?versionId=null"})
        eq((s3.get("plain/d", versionId="null").body, s3.call("DELETE", "plain/d", versionId="null").status),
           (b"a", 204))
        listed = b"<Delete><Object><Key>a</Key><VersionId>null</VersionId></Object></Delete>"
        eq((texts(s3.call("POST", "plain", listed, delete=""), "Deleted/Key"), s3.keys("plain")), (["a"], ["b/c"]))

    with t.claim("an object that was not uploaded in parts is its own part 1, even if it is empty"):
        s3.store("plain/empty")
        refused = s3.get("plain/empty", {"Range": "bytes=0-99"})
        assert refused.status == 416 and b"<ActualObjectSize>0</ActualObjectSize>" in refused.body, refused
        eq([(got.status, got.body) for got in (s3.get("plain/empty", partNumber=1), s3.get("plain/b/c", partNumber=1))],
           [(200, b""), (206, b"b/c")])
        fails(s3.get("plain/b/c", partNumber=2), 400, "InvalidPart")
        fails(s3.get("plain/b/c", partNumber=0), 400, "InvalidArgument")
        fails(s3.get("plain/b/c", {"Range": "bytes=0-0"}, partNumber=1), 400, "InvalidRequest")
        got = s3.get("plain/b/c", {"x-amz-object-attributes": "ETag, ObjectSize,ObjectParts"}, attributes="")
        eq([texts(got, name) for name in ("ETag", "ObjectSize", "ObjectParts", "StorageClass")],
           [[md5_etag(b"b/c").strip('"')], ["3"], [], []])
        fails(s3.get("plain/b/c", {"x-amz-object-attributes": "Colour"}, attributes=""), 400, "InvalidArgument")

    with t.claim("Prefix is encoded on request, and a copy's source is decoded as at Amazon"):
        for version in {}, {"list_type": 2}, {"versions": ""}:
            eq(texts(s3.get("plain", prefix="c++/", encoding_type="url", **version), "Prefix"), ["c%2B%2B/"])
        for key in "a b", "a+b", "only+plus":
            s3.store(f"plain/{key}", key.encode())
        for source, key in (("plain/a+b", "a b"), ("%2Fplain%2Fa%20b", "a b"), ("/plain/a%2Bb", "a+b"),
                            ("plain/only+plus", "only+plus")):
            s3.store("plain/copy", b"", {"x-amz-copy-source": source})
            eq(s3.get("plain/copy").body, key.encode(), source)


def hosts(t, c, s3):
    def at(host, node=1):
        client = c.s3(node)
        client.authority = f"{host}:{client.port}"
        return client

    c.restart(1, extra=["--open"])  # or it would refuse other names than its own
    for bucket in "box", "logs", "spare":
        s3.store(bucket)
    s3.store("logs/today", b"precious")
    with t.claim("without --s3-domain, a request with a bucket in its host name is refused, and changes nothing"):
        for host in "box.localhost", "BOX.localhost.", f"box.{socket.gethostname()}", "box.s3.example.org":
            box = at(host)
            for refused in (box.put("logs/today", b"for box"), box.put("done.flag"), box.call("DELETE", "spare"),
                            box.get(""), box.put(""), box.delete_many("logs", ["today"])):
                assert "--s3-domain" in fails(refused, 400, "InvalidRequest")
        for host in "box.files.example.org", "box.gateway":
            box = at(host)
            for refused in (box.put("logs/today", b"for box"), box.put("done.flag"), box.call("DELETE", "spare"),
                            box.delete_many("logs", ["today"])):
                assert "--s3-domain" in fails(refused, 400, "InvalidRequest")
        fails(at("new.localhost").put(""), 400, "InvalidRequest")
        eq((s3.get("logs/today").body, s3.get("done.flag").status, s3.get("spare").status), (b"precious", 404, 200))

    with t.claim("other names of the server go on working with the bucket in the path"):
        s3.store("192")
        for host in ("s3.example.org", "box.example.org", "s3.localhost", "kvfs.localhost", "eu.s3.example.org",
                     "files.corp.example.org", "logs.corp.example.org", "192.0.2.1"):
            at(host).store("logs/today", b"precious")
            eq(at(host).get("logs/today").body, b"precious", host)

    with t.claim("with --s3-domain, both styles reach the same objects"):
        c.stop(3)
        for bad in "store.example:80", ".store.example", "a b":
            assert "must be a host name" in c.refused_start(3, "--s3-domain", bad, code=2)
        c.start(3, extra=["--s3-domain", "store.example"])
        dotted = at("My.Box.store.example", 3)
        dotted.store("")
        dotted.store("logs/today", b"mine")
        eq(texts(dotted.copy("my.box/logs/today", "again"), "ETag"), [md5_etag(b"mine")])
        eq((dotted.keys(""), at("store.example", 3).keys("my.box")), (["again", "logs/today"],) * 2)
        eq(at("store.example", 3).get("logs/today").body, b"precious")
        eq(dotted.send("GET", "https://logs.store.example/today").body, b"precious")
        fails(at("absent.store.example", 3).put("logs/today"), 404, "NoSuchBucket")
        fails(at("logs%2Fx.store.example", 3).get("y"), 400, "InvalidBucketName")


def refusals(t, c, s3):
    with t.claim("what is not implemented says so, and changes nothing"):
        s3.store("data/kept", b"kept")
        for feature in "acl", "versioning", "policy", "encryption", "website", "object-lock", "tagging":
            fails(s3.put("data", b"", **{feature: ""}), 501, "NotImplemented")
            fails(s3.call("DELETE", "data/kept", **{feature: ""}), 501, "NotImplemented")
        for refused in (s3.get("data/kept", versionId="1"), s3.call("DELETE", "data/kept", versionId="1"),
                        s3.put("data/kept", b"", {"x-amz-copy-source": "data/o?versionId=1"}),
                        s3.put("data/kept", b"", {"x-amz-acl": "public-read"}, acl=""),
                        s3.put("data/kept", b"<AccessControlPolicy/>", {"x-amz-acl": "private"}, acl="")):
            fails(refused, 501, "NotImplemented")
        for header in ({"x-amz-acl": "public-read"}, {"x-amz-server-side-encryption": "AES256"},
                       {"x-amz-tagging": "a=b"}, {"x-amz-storage-class": "GLACIER"}, {"x-amz-write-offset-bytes": "4"}):
            fails(s3.put("data/kept", b"new", header), 501, "NotImplemented")
        eq(s3.get("data/kept").body, b"kept")

    with t.claim("input past a limit is refused with S3's code"):
        fails(s3.put("data/" + "k" * 4092), 400, "KeyTooLongError")
        fails(s3.put("data/m", b"", {"x-amz-meta-a": "x" * 2048}), 400, "MetadataTooLarge")
        fails(s3.call("POST", "data", b" " * (5 * MIB + 1), delete=""), 400, "MaxMessageLengthExceeded")
        fails(s3.call("POST", "data", b'<!DOCTYPE a [<!ENTITY b "c">]><Delete/>', delete=""), 400, "MalformedXML")
        fails(s3.send("PUT", "/data/huge", None, {"Content-Length": str(1 << 41)}), 400, "EntityTooLarge")
        fails(s3.send("GET", "/data/%00"), 400, "InvalidURI")
        fails(s3.send("GET", "/", None, {"A": "a" * 30700}), 400, "RequestHeaderSectionTooLarge")
        assert b"<Code>InvalidRequest</Code>" in raw(s3.port, b"GET /a\x7f HTTP/1.1\r\nHost: localhost\r\n\r\n")

    with t.claim("requests are counted under the route s3"):
        assert c.metric(1, 'kvfs_http_requests_total{route="s3",method="PUT",status="501"}') >= 12


def beside_a_mount(t, c, s3):
    need_fuse()
    mnt = c.mount().path
    with t.claim("mkdir makes a bucket and its folders, and a key that ends in / a directory"):
        (mnt / "made/empty").mkdir(parents=True)
        s3.store("made/folder/")
        eq(s3.keys("made"), ["empty/", "folder/"])
        soon((mnt / "made/folder").is_dir, True)

    with t.claim("after any other write the ETag changes, is no MD5, and stale hashes are withheld"):
        path = mnt / "made/f"

        def patch_and_restore_mtime():
            before = path.stat()
            with open(path, "r+b") as f:
                f.write(b"patched")
            os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))

        for body in b"small value", os.urandom(200_000):
            for write in (lambda: c.http("PUT", "/kv/made/f", body), lambda: c.http("POST", "/kv/made/f?append", b"+"),
                          lambda: path.write_bytes(b"new"), patch_and_restore_mtime):
                s3.store("made/f", body, {"x-amz-meta-md5chksum": "old", "x-amz-meta-note": "kept"})
                eq(path.read_bytes(), body)
                write()
                got = s3.call("HEAD", "made/f", None, {"x-amz-checksum-mode": "ENABLED"}).headers
                assert re.fullmatch(r'"[0-9a-f]{32}-1"', got["ETag"]), got["ETag"]
                eq((listed_etag(s3, "made/f"), got["x-amz-meta-md5chksum"], got["x-amz-meta-note"]),
                   (got["ETag"], None, "kept"))
                s3.store("made/f", b"", {"If-Match": got["ETag"]})

    with t.claim("chmod, a rename and a hard link keep the MD5, and a PUT keeps the mode and the other name"):
        s3.store("made/g", body)
        os.chmod(mnt / "made/g", 0o640)
        os.rename(mnt / "made/g", mnt / "made/h")
        os.link(mnt / "made/h", mnt / "made/i")
        eq([listed_etag(s3, f"made/{name}") for name in "hi"], [md5_etag(body)] * 2)
        s3.store("made/h", b"both")
        eq((s3.get("made/i").headers["ETag"], (mnt / "made/i").read_bytes()), (md5_etag(b"both"), b"both"))
        eq(stat.S_IMODE((mnt / "made/i").stat().st_mode), 0o640)

    with t.claim("x-amz-meta-* are the file's extended attributes"):
        s3.store("made/x", b"", {"X-Amz-Meta-Color": "red", "Cache-Control": "max-age=5"})
        eq({name: os.getxattr(mnt / "made/x", name) for name in os.listxattr(mnt / "made/x")},
           {"user.color": b"red", "user.Cache-Control": b"max-age=5"})
        os.setxattr(mnt / "made/x", "user.shape", b"round")
        os.setxattr(mnt / "made/x", "user.binary", b"a\r\nSet-Cookie: b")
        got = s3.get("made/x").headers
        eq([got[name] for name in ("x-amz-meta-shape", "x-amz-missing-meta", "Set-Cookie", "Cache-Control")],
           ["round", "1", None, "max-age=5"])

    with t.claim("a symlink reads as its target's name, and a PUT makes it a regular file"):
        os.symlink("x", mnt / "made/link")
        eq(s3.get("made/link").body, b"x")
        s3.store("made/link", b"data")
        soon((mnt / "made/link").is_symlink, False)
        eq((mnt / "made/link").read_bytes(), b"data")


with Claims() as claims, OpenS3(fsync="never") as cluster:
    for group in buckets, objects, listings, questions, hosts, refusals, beside_a_mount:
        group(claims, cluster, cluster.s3())
    with claims.claim("without a quorum S3 gets 503, never 'not found'; the node then stops cleanly"):
        eq(cluster.stop(2, 3), [0, 0])
        client = cluster.s3()
        for failed in together(lambda: client.get("data/kept"), lambda: client.put("data/new"),
                               lambda: client.get("data"), lambda: client.get("")):
            fails(failed, 503, "ServiceUnavailable")
        eq(cluster.stop(1), [0])
