"""s3.py - clusters that serve S3, and a small client that signs whatever a test wants to send."""
import base64
import contextlib
import hashlib
import hmac
import json
import os
import subprocess
import sys
import time
import zlib
from urllib.parse import quote
from xml.etree import ElementTree

from kvctl import run
from kvtest import Claims, Cluster, connect, eq, request, unavailable
from clusters.secured import SecuredCluster

MIB = 1 << 20
EMPTY_SHA256 = hashlib.sha256().hexdigest()


def enter_own_network():
    """Restarts this program with only a loopback interface, so that no client's default reaches another host."""
    if os.environ.get("KVTEST_OWN_NETWORK"):
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        return
    unshare = ["unshare", "--net", *(["--map-root-user", "--mount"] if os.geteuid() != 0 else [])]
    if subprocess.run([*unshare, "true"], capture_output=True, check=False).returncode != 0:
        with Claims():  # reports the skip or failure, and exits
            unavailable("a network namespace")
    os.execvpe("unshare", [*unshare, sys.executable, *sys.argv], {**os.environ, "KVTEST_OWN_NETWORK": "1"})


class ServesS3:
    def s3_port(self, i):
        return self.port(i) + 10

    def command(self, i, extra=()):
        return super().command(i, ["--s3", f"localhost:{self.s3_port(i)}", *extra])


class OpenS3(ServesS3, Cluster):
    def credentials(self, name, *options):
        return name, "any secret"

    def s3(self, node=1):
        return Client(self.s3_port(node), *self.credentials("any"))


class SecuredS3(ServesS3, SecuredCluster):
    def credentials(self, name, *options):
        created = run(self, "token", "create", name, "--s3", *options)
        return created["access_key"], created["secret_key"]

    def s3(self, credentials, node=1):
        return Client(self.s3_port(node), *credentials, self.context)


def b64(data):
    return base64.b64encode(data).decode()


def crc32(data):
    return b64(zlib.crc32(data).to_bytes(4, "big"))


def md5_etag(data):
    return f'"{hashlib.md5(data).hexdigest()}"'


def texts(answer, path):
    """The texts of the elements at a path such as Contents/Key, in a successful response."""
    eq(answer.status, 200, answer.body.decode(errors="replace"))
    found = ElementTree.fromstring(answer.body).findall("/".join("{*}" + name for name in path.split("/")))
    return [element.text or "" for element in found]


def fails(answer, status, code):
    """Returns the message."""
    error = ElementTree.fromstring(answer.body or "<none/>")
    eq((answer.status, error.findtext("Code")), (status, code), error.findtext("Message"))
    return error.findtext("Message")


def list_of_parts(etags):
    """etags: by part number."""
    parts = "".join(f"<Part><PartNumber>{n}</PartNumber><ETag>{etag}</ETag></Part>" for n, etag in etags.items())
    return f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()


def encode_query(query):
    return "&".join(f"{quote(k, safe='')}={quote(str(v), safe='')}" for k, v in sorted(query.items()))


class Signer:
    """The chain of signatures of one request."""

    def __init__(self, secret, age_s):
        self.time = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(time.time() - age_s))
        self.scope = f"{self.time[:8]}/some-region/s3/aws4_request"
        self.key, self.last = f"AWS4{secret}".encode(), ""
        for part in self.scope.split("/"):
            self.key = hmac.digest(self.key, part.encode(), "sha256")

    def sign(self, kind, lines, data):
        text = "\n".join([f"AWS4-HMAC-SHA256{kind}", self.time, self.scope, *lines, hashlib.sha256(data).hexdigest()])
        self.last = hmac.digest(self.key, text.encode(), "sha256").hex()
        return self.last

    def request(self, method, path, query, headers, payload_hash):
        lines = [f"{name}:{' '.join(headers[name].split())}\n" for name in sorted(headers)]
        parts = [method, path, encode_query(query), "".join(lines), ";".join(sorted(headers)), payload_hash]
        return self.sign("", [], "\n".join(parts).encode())

    def chunks(self, chunks, trailer):
        body = b""
        for chunk in [*chunks, b""]:
            signature = self.sign("-PAYLOAD", [self.last, EMPTY_SHA256], chunk)
            body += f"{len(chunk):x};chunk-signature={signature}\r\n".encode() + chunk + b"\r\n"
        if not trailer:
            return body
        signature = self.sign("-TRAILER", [self.last], f"{trailer}\n".encode())
        return body[:-2] + f"{trailer}\r\nx-amz-trailer-signature:{signature}\r\n\r\n".encode()


class Client:
    """Paths are "bucket/key", unescaped. Keyword arguments are the query, with _ for -."""

    def __init__(self, port, access_key, secret, tls=None, host="127.0.0.1", timeout_s=60):
        self.host, self.timeout_s = host, timeout_s
        self.port, self.access_key, self.secret, self.tls = port, access_key, secret, tls
        self.authority = f"{host}:{port}"  # its Host header
        self.age_s = 0  # by which its clock is behind

    def send(self, method, target, body=None, headers=None):
        with contextlib.closing(connect(self.port, self.timeout_s, self.host)) as conn:
            if self.tls:
                conn.sock = self.tls.wrap_socket(conn.sock, server_hostname="localhost")
            conn.host = self.authority.split(":")[0]
            return request(None, method, target, body, headers, conn=conn)

    def sign(self, method, path, headers, payload_hash, query):
        """Returns the target, the headers and the Signer."""
        signer, path = Signer(self.secret, self.age_s), quote(os.fsencode("/" + path))
        query = {name.replace("_", "-"): value for name, value in query.items()}
        headers = {"x-amz-date": signer.time, "x-amz-content-sha256": payload_hash,
                   **{name.lower(): value for name, value in (headers or {}).items()}}
        signed = {**headers, "host": self.authority}
        signature = signer.request(method, path, query, signed, headers["x-amz-content-sha256"])
        headers["authorization"] = (f"AWS4-HMAC-SHA256 Credential={self.access_key}/{signer.scope}, "
                                    f"SignedHeaders={';'.join(sorted(signed))}, Signature={signature}")
        return f"{path}?{encode_query(query)}", headers, signer

    def call(self, method, path, body=None, headers=None, **query):
        target, headers, _ = self.sign(method, path, headers, hashlib.sha256(body or b"").hexdigest(), query)
        return self.send(method, target, body, headers)

    def get(self, path, headers=None, **query):
        return self.call("GET", path, None, headers, **query)

    def put(self, path, body=b"", headers=None, **query):
        return self.call("PUT", path, body, headers, **query)

    def store(self, path, body=b"", headers=None, **query):
        answer = self.put(path, body, headers, **query)
        eq(answer.status, 200, answer.body.decode())
        return answer

    def copy(self, source, path, headers=None, **query):
        return self.put(path, b"", {"x-amz-copy-source": quote(source), **(headers or {})}, **query)

    def put_chunks(self, path, chunks, trailer="", tamper=lambda body: body):
        headers = {"content-encoding": "aws-chunked", "x-amz-decoded-content-length": str(sum(map(len, chunks)))}
        if trailer:
            headers["x-amz-trailer"] = trailer.split(":")[0]
        kind = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" + "-TRAILER" * bool(trailer)
        target, headers, signer = self.sign("PUT", path, headers, kind, {})
        return self.send("PUT", target, tamper(signer.chunks(chunks, trailer)), headers)

    def presign(self, method, path, expires_s=60, query=None):
        signer, path = Signer(self.secret, self.age_s), quote("/" + path)
        query = {"X-Amz-Algorithm": "AWS4-HMAC-SHA256", "X-Amz-Credential": f"{self.access_key}/{signer.scope}",
                 "X-Amz-Date": signer.time, "X-Amz-Expires": expires_s,
                 "X-Amz-SignedHeaders": "host", **(query or {})}
        signature = signer.request(method, path, query, {"host": self.authority}, "UNSIGNED-PAYLOAD")
        return f"{path}?{encode_query(query)}&X-Amz-Signature={signature}"

    def sign_v2(self, *lines):
        return b64(hmac.digest(self.secret.encode(), "\n".join(lines).encode(), "sha1"))

    def presign_v2(self, method, path, expires_s=60, content_type="", amz=()):
        """path: escaped, with its signed parameters. amz: the lines of its x-amz-* headers."""
        until = str(int(time.time()) + expires_s)
        signature = self.sign_v2(method, "", content_type, until, *amz, "/" + path)
        query = encode_query({"AWSAccessKeyId": self.access_key, "Expires": until, "Signature": signature})
        return f"/{path}{'&' if '?' in path else '?'}{query}"

    def signed_form(self, conditions, expires_s=60, version=4):
        """Returns the fields that carry a policy and its signature."""
        signer = Signer(self.secret, 0)
        fields = {"x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-credential": f"{self.access_key}/{signer.scope}",
                  "x-amz-date": signer.time} if version == 4 else {}
        until = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(time.time() + expires_s))
        policy = b64(json.dumps({"expiration": until,
                                 "conditions": [*conditions, *({k: v} for k, v in fields.items())]}).encode())
        if version == 2:
            return {"AWSAccessKeyId": self.access_key, "policy": policy, "signature": self.sign_v2(policy)}
        return {**fields, "policy": policy, "x-amz-signature": hmac.digest(signer.key, policy.encode(), "sha256").hex()}

    def post(self, bucket, fields, data=b"data", headers=None, tamper=lambda body: body):
        parts = [(f'name="{name}"', value.encode()) for name, value in fields.items()]
        parts += [('name="file"; filename="C:\\photos\\a b.jpg"', data), ('name="submit"', b"Send")]
        body = b"".join(f"--cut\r\nContent-Disposition: form-data; {names}\r\n\r\n".encode() + value + b"\r\n"
                        for names, value in parts) + b"--cut--\r\n"
        return self.send("POST", f"/{bucket}", tamper(body),
                         {"Content-Type": "multipart/form-data; boundary=cut", **(headers or {})})

    def allow_origins(self, bucket, *rules):
        """Each rule is {element: "words"}."""
        xml = "".join("<CORSRule>" + "".join(f"<{name}>{word}</{name}>" for name, words in rule.items()
                                             for word in words.split()) + "</CORSRule>" for rule in rules)
        return self.put(bucket, f"<CORSConfiguration>{xml}</CORSConfiguration>".encode(), cors="")

    def keys(self, bucket, **query):
        return texts(self.get(bucket, list_type=2, **query), "Contents/Key")

    def delete_many(self, bucket, keys):
        body = "".join(f"<Object><Key>{key}</Key></Object>" for key in keys)
        return self.call("POST", bucket, f"<Delete>{body}</Delete>".encode(), delete="")

    def begin_upload(self, path, headers=None):
        return texts(self.call("POST", path, None, headers, uploads=""), "UploadId")[0]

    def complete(self, path, upload, etags, headers=None):
        return self.call("POST", path, list_of_parts(etags), headers, uploadId=upload)
