"""test_multipart.py - multipart uploads on a ring with more nodes than replicas; S3 in the older formats."""
import hashlib
import os
import socket
import zlib

from clusters.keys import list_keys
from kvctl import kvctl
from kvtest import Claims, eq, soon, together
from clusters.s3 import MIB, OpenS3, b64, crc32, fails, md5_etag, texts

PARTS = {1: os.urandom(5 * MIB), 7: os.urandom(5 * MIB), 10000: b"the end"}
WHOLE = b"".join(PARTS.values())


def multipart_etag(parts):
    return md5_etag(b"".join(hashlib.md5(part).digest() for part in parts))[:-1] + f'-{len(parts)}"'


def send_parts(c, path, upload, parts):
    """Each through another node."""
    return {n: c.s3(node).store(path, part, uploadId=upload, partNumber=n).headers["ETag"]
            for node, (n, part) in enumerate(parts.items(), 1)}


def stored_bytes(c):
    return sum(c.metric(i, "kvnode_block_bytes_stored_total") for i in c.procs)


def live_keys(c):
    c.wait("repaired")
    return sum(c.status(i)["live_keys"] for i in c.procs)


def used_bytes(c):
    """Unlike live_keys(), this counts parts."""
    c.wait("repaired")
    return c.http("GET", "/usage").json()["bytes"]


def uploads(t, c, s3):
    s3.store("big")
    with t.claim("parts arrive through any node, are listed in pages, and are invisible"):
        upload = s3.begin_upload("big/o", {"x-amz-meta-a": "1", "Content-Type": "text/plain"})
        s3.store("big/o", b"replaced", uploadId=upload, partNumber=7)
        etags = send_parts(c, "big/o", upload, PARTS)
        eq(texts(s3.get("big/o", uploadId=upload), "Part/ETag"), [md5_etag(part) for part in PARTS.values()])
        page = s3.get("big/o", uploadId=upload, max_parts=1, part_number_marker=1)
        eq([texts(page, name) for name in ("Part/PartNumber", "Part/Size", "IsTruncated", "NextPartNumberMarker")],
           [["7"], [str(5 * MIB)], ["true"], ["7"]])
        eq((s3.keys("big"), list_keys(c)), ([], ["big/"]))
        assert len(kvctl(c, "backup", "-").stdout) < MIB

    with t.claim("a wrong list of parts is refused, and leaves the upload as it is"):
        fails(s3.complete("big/o", upload, {**etags, 7: etags[1]}), 400, "InvalidPart")
        fails(s3.complete("big/o", upload, {2: etags[1]}), 400, "InvalidPart")
        fails(s3.complete("big/o", upload, {7: etags[7], 1: etags[1]}), 400, "InvalidPartOrder")
        fails(s3.complete("big/o", upload, {}), 400, "MalformedXML")
        fails(s3.complete("big/o", upload, etags, {"If-Match": "*"}), 404, "NoSuchKey")
        fails(s3.complete("big/other", upload, etags), 404, "NoSuchUpload")

    with t.claim("completing shares the blocks, gives S3's ETag, removes the parts, and can be repeated"):
        soon(lambda: stored_bytes(c) >= 3 * 10 * MIB, True)
        before = stored_bytes(c)
        for node in 4, 5:
            done = c.s3(node).complete("big/o", upload, etags, {"If-None-Match": "*"})
            eq(texts(done, "ETag"), [multipart_etag(PARTS.values())])
        assert stored_bytes(c) - before < MIB
        got = s3.get("big/o")
        eq((got.body, got.headers["ETag"], got.headers["x-amz-meta-a"], got.headers["Content-Type"]),
           (WHOLE, multipart_etag(PARTS.values()), "1", "text/plain"))
        eq(live_keys(c), 3 * 2)

    with t.claim("the parts of an object, or of its copy, can be read and listed by their position"):
        s3.copy("big/o", "big/copy")
        for key in "big/o", "big/copy":
            for number, part in enumerate(PARTS.values(), 1):
                got = s3.get(key, partNumber=number)
                eq((got.status, got.body, got.headers["x-amz-mp-parts-count"]), (206, part, "3"))
            eq(s3.call("HEAD", key, partNumber=3).headers["Content-Range"],
               f"bytes {10 * MIB}-{len(WHOLE) - 1}/{len(WHOLE)}")
            fails(s3.get(key, partNumber=4), 400, "InvalidPart")
        asked = {"x-amz-object-attributes": "ObjectParts", "x-amz-part-number-marker": "1", "x-amz-max-parts": "1"}
        page = s3.get("big/o", asked, attributes="")
        eq([texts(page, f"ObjectParts/{name}")
            for name in ("PartsCount", "Part/PartNumber", "Part/Size", "IsTruncated")],
           [["3"], ["2"], [str(5 * MIB)], ["true"]])
        c.http("POST", "/kv/big/copy?append", b"!")
        eq(s3.get("big/copy", partNumber=1).body, WHOLE + b"!")

    with t.claim("parts are copied from ranges of an object, aligned or not"):
        upload = s3.begin_upload("big/copy")
        ranges = {1: (3, 5 * MIB + 10), 2: (5 * MIB, len(WHOLE) - 1)}
        parts = [WHOLE[first:last + 1] for first, last in ranges.values()]
        etags = {n: texts(s3.copy("big/o", "big/copy", {"x-amz-copy-source-range": f"bytes={first}-{last}"},
                                  uploadId=upload, partNumber=n), "ETag")[0] for n, (first, last) in ranges.items()}
        fails(s3.copy("big/o", "big/copy", {"x-amz-copy-source-range": f"bytes=0-{len(WHOLE)}"},
                      uploadId=upload, partNumber=3), 416, "InvalidRange")
        eq(texts(s3.complete("big/copy", upload, etags), "ETag"), [multipart_etag(parts)])
        eq(s3.get("big/copy").body, b"".join(parts))

    with t.claim("the parts' checksums make the object's, whole or composite"):
        parts = {1: PARTS[1], 2: b"tail"}
        composite = crc32(b"".join(zlib.crc32(part).to_bytes(4, "big") for part in parts.values())) + "-2"
        for kind, want in ("FULL_OBJECT", crc32(b"".join(parts.values()))), ("COMPOSITE", composite):
            upload = s3.begin_upload("big/sum", {"x-amz-checksum-algorithm": "CRC32", "x-amz-checksum-type": kind})
            etags = send_parts(c, "big/sum", upload, parts)
            fails(s3.complete("big/sum", upload, etags, {"x-amz-checksum-crc32": b64(bytes(4))}), 400, "BadDigest")
            eq(texts(s3.complete("big/sum", upload, etags, {"x-amz-checksum-crc32": want}), "ChecksumType"), [kind])
            got = s3.call("HEAD", "big/sum", None, {"x-amz-checksum-mode": "ENABLED"})
            eq(got.headers["x-amz-checksum-crc32"], want)
            got = s3.get("big/sum", {"x-amz-checksum-mode": "ENABLED"}, partNumber=2)
            eq(got.headers["x-amz-checksum-crc32"], crc32(b"tail"))
            got = s3.get("big/sum", {"x-amz-object-attributes": "Checksum,ObjectParts"}, attributes="")
            eq(texts(got, "Checksum/ChecksumCRC32") + texts(got, "ObjectParts/Part/ChecksumCRC32"),
               [want.removesuffix("-2"), *map(crc32, parts.values())])

    with t.claim("uploads are listed by key and age, and an abort removes one with its parts"):
        begun = [(key, s3.begin_upload(f"big/{key}")) for key in ("a", "a", "a b", "d/e")]
        found, at = [], ("", "")
        for _ in begun:
            page = s3.get("big", uploads="", max_uploads=1, key_marker=at[0], upload_id_marker=at[1])
            found.append(at := (texts(page, "Upload/Key")[0], texts(page, "Upload/UploadId")[0]))
        eq((found, texts(page, "IsTruncated")), (begun, ["false"]))
        page = s3.get("big", uploads="", delimiter="/", key_marker="a")
        eq((texts(page, "Upload/Key"), texts(page, "CommonPrefixes/Prefix")), (["a b"], ["d/"]))
        etags = send_parts(c, "big/a", begun[0][1], {1: b"small", 2: b"last"})
        fails(s3.complete("big/a", begun[0][1], etags), 400, "EntityTooSmall")
        for key, upload in begun:
            eq(s3.call("DELETE", f"big/{key}", uploadId=upload).status, 204)
            fails(s3.put(f"big/{key}", b"late", uploadId=upload, partNumber=1), 404, "NoSuchUpload")
        eq(live_keys(c), 3 * 4)

    with t.claim("DeleteBucket aborts the bucket's uploads, and no others"):
        before, uploads = used_bytes(c), {}
        for bucket in "doomed", "doomed-not":
            c.s3().store(bucket)
        for path in "doomed/a", "doomed/dir/b", "doomed-not/a":
            uploads[path] = c.s3().begin_upload(path)
            send_parts(c, path, uploads[path], {1: b"one", 2: b"two"})
        eq(c.s3().call("DELETE", "doomed").status, 204)
        eq(used_bytes(c), before + 6)
        c.s3().store("doomed")
        eq([texts(c.s3().get(bucket, uploads=""), "Upload/Key") for bucket in ("doomed", "doomed-not")], [[], ["a"]])
        fails(c.s3().put("doomed/a", b"late", uploadId=uploads["doomed/a"], partNumber=3), 404, "NoSuchUpload")
        eq([c.s3().call("DELETE", bucket).status for bucket in ("doomed", "doomed-not")], [204, 204])
        eq(used_bytes(c), before)

    with t.claim("a repeated abort removes the parts that have outlived their upload"):
        before, upload = used_bytes(c), s3.begin_upload("big/late")
        with socket.create_connection(("127.0.0.1", c.s3_port(1))) as sender, sender.makefile("rb") as answer:
            sender.sendall(f"PUT /big/late?partNumber=1&uploadId={upload} HTTP/1.1\r\nHost: 127.0.0.1\r\n"
                           "Content-Length: 4\r\nExpect: 100-continue\r\n\r\n".encode())
            eq((answer.readline().split()[1], answer.readline()), (b"100", b"\r\n"))
            eq(s3.call("DELETE", "big/late", uploadId=upload).status, 204)
            sender.sendall(b"late")
            eq(answer.readline().split()[1], b"200")
        eq(used_bytes(c), before + len(b"late"))
        fails(s3.call("DELETE", "big/late", uploadId=upload), 404, "NoSuchUpload")
        eq(used_bytes(c), before)

    with t.claim("an abandoned upload expires with its parts"):
        c.restart(5, extra=["--s3-upload-ttl", "3"])  # any speed: an upload that expires too soon is repeated
        soon(lambda: s3.put("big/left", b"part", uploadId=c.s3(5).begin_upload("big/left"), partNumber=1).status, 200)
        soon(lambda: texts(s3.get("big", uploads=""), "Upload/Key"), [])
        soon(lambda: live_keys(c), 3 * 4)


def races(t, c, s3):
    with t.claim("of a completion and an abort at once, exactly one succeeds"):
        for i in range(40):
            key = f"big/race-{i % 20}"
            before = s3.get(key).headers["ETag"]
            upload = s3.begin_upload(key)
            etags = send_parts(c, key, upload, {1: b"%d" % i})

            def abort():
                for _ in range(i % 5):  # arrives at different steps of the completion
                    s3.get(key, uploadId=upload)
                return c.s3(2).call("DELETE", key, uploadId=upload)

            done, aborted = together(lambda: s3.complete(key, upload, etags), abort)
            assert (done.status, aborted.status) in ((200, 404), (404, 204), (400, 204)), (done, aborted)
            eq(s3.get(key).headers["ETag"], multipart_etag([b"%d" % i]) if done.status == 200 else before)

    with t.claim("uploads that complete one key at once all succeed"):
        begun = [s3.begin_upload("big/hot") for _ in range(8)]
        etags = [send_parts(c, "big/hot", upload, {1: upload.encode()}) for upload in begun]
        for done in together(*(lambda i=i: c.s3(i % 5 + 1).complete("big/hot", begun[i], etags[i]) for i in range(8))):
            eq(done.status, 200)
        assert s3.get("big/hot").body.decode() in begun


with Claims() as claims:
    with OpenS3(5, fsync="never", config={"hash": "fnv1a-mix"}) as cluster:
        uploads(claims, cluster, cluster.s3())
        races(claims, cluster, cluster.s3())
        with claims.claim("the nodes stop cleanly"):
            eq(cluster.stop(), [0] * 5)
