"""test_waiting.py - what a client sees while it waits: 100 Continue, and the blanks of a slow operation."""
import contextlib
import os
import socket
from urllib.parse import quote

from clusters.disks import ShimCluster
from kvtest import Answer, Claims, connect, eq, read_all
from clusters.s3 import MIB, OpenS3, crc32, fails, list_of_parts, texts

DECLARATION = b'<?xml version="1.0" encoding="UTF-8"?>'
PART = os.urandom(5 * MIB + 1)  # so the next part is copied, not shared
HOLD = -1


class SlowS3(OpenS3, ShimCluster):
    @contextlib.contextmanager
    def stalled(self, call):
        self.fault(1, f"{call} values/ {HOLD}\n")
        try:
            yield
        finally:
            self.no_fault(1)


class Pending:
    """A request whose response has begun with 200 and a blank."""

    def __init__(self, s3, method, target, body=b"", headers=None):
        self.conn = connect(s3.port)
        self.conn.request(method, target, body, headers or {})
        self.response = self.conn.getresponse()
        eq((self.response.status, self.response.read(len(DECLARATION) + 1)), (200, DECLARATION + b" "))

    def finish(self):
        with contextlib.closing(self.conn):
            return Answer(200, self.response.headers, DECLARATION + self.response.read())


def upload_parts(s3, key):
    """Returns the id, the parts' ETags, and the arguments that complete the upload."""
    upload = s3.begin_upload(key)
    etags = {n: texts(s3.copy("box/part", key, uploadId=upload, partNumber=n), "ETag")[0] for n in (1, 2)}
    return upload, etags, ("POST", f"/{quote(key)}?uploadId={upload}", list_of_parts(etags))


def continues(t, s3):
    with t.claim("an empty PUT that expects 100 Continue gets exactly one, whatever follows"):
        for path, status in ("box/empty", b"200"), ("absent/empty", b"404"), ("box/empty?policy", b"501"):
            with socket.create_connection(("127.0.0.1", s3.port), timeout=15) as conn:
                conn.sendall(f"PUT /{path} HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n"
                             "Content-Length: 0\r\n\r\n"
                             "HEAD /box HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".encode())
                eq([line[:3] for line in read_all(conn).split(b"HTTP/1.1 ")[1:]], [b"100", status, b"200"], path)


def blanks(t, c, s3):
    s3.store("box/part", PART)
    with t.claim("a slow completion sends blanks until its result, but a failed condition is still 412"):
        upload, etags, completion = upload_parts(s3, "box/part")
        with c.stalled("write"):
            fails(s3.complete("box/part", upload, etags, {"If-None-Match": "*"}), 412, "PreconditionFailed")
            pending = Pending(s3, *upload_parts(s3, "box/slow")[2])
            eq(pending.response.read(1), b" ")
        assert texts(pending.finish(), "ETag")[0].endswith('-2"')
        eq(s3.get("box/slow").body, 2 * PART)

    with t.claim("an upload that is aborted during its completion never appears, whether its client waits or not"):
        upload, _, completion = upload_parts(s3, "box/aborted")
        with c.stalled("write"):
            Pending(s3, *completion).conn.close()
            pending = Pending(s3, *completion)
            eq(s3.call("DELETE", "box/aborted", uploadId=upload).status, 204)
            s3.store("box/aborted", b"newer")
        fails(pending.finish(), 200, "NoSuchUpload")
        c.wait_metric(1, 'kvfs_http_in_flight{route="s3"}', 0, 30)
        eq(s3.get("box/aborted").body, b"newer")

    with t.claim("a slow copy does the same, and an error after the blanks is the body"):
        copy = {"x-amz-copy-source": "box/part", "x-amz-checksum-algorithm": "CRC32"}
        with c.stalled("read"):
            for condition in "If-None-Match", "x-amz-copy-source-if-none-match":
                fails(s3.put("box/slow", b"", {**copy, condition: "*"}), 412, "PreconditionFailed")
            whole, raced = Pending(s3, "PUT", "/box/a", b"", copy), Pending(s3, "PUT", "/box/b", b"", {
                **copy, "If-None-Match": "*"})
            s3.store("box/b")
        eq(texts(whole.finish(), "ChecksumCRC32"), [crc32(PART)])
        fails(raced.finish(), 200, "PreconditionFailed")


with Claims() as claims, SlowS3(n=1, rf=1, fsync="never") as cluster:
    cluster.start(1)
    cluster.s3().store("box")
    continues(claims, cluster.s3())
    blanks(claims, cluster, cluster.s3())
    with claims.claim("the node stops cleanly"):
        eq(cluster.stop(), [0])
