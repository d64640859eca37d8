"""fake_kube.py - a Kubernetes API server on loopback, with the part of the volume controller that binds and releases.

It grants exactly the rights of the manifest's ClusterRole, and has versions, preconditions, finalizers and pages."""
import contextlib
import copy
import http.server
import json
import re
import ssl
import threading
import urllib.parse
import uuid

from kvctl import kvctl
from kvtest import ROOT

CLAIMS, VOLUMES, CLASSES, EVENTS = "persistentvolumeclaims", "persistentvolumes", "storageclasses", "events"
KINDS = {CLAIMS: "PersistentVolumeClaim", VOLUMES: "PersistentVolume", CLASSES: "StorageClass", EVENTS: "Event"}
NAMESPACE = "apps"  # of all claims
RAW = "<raw>"  # responses have FakeKube.raw in place of this string
PAGE = 3  # a server may return fewer objects than the limit
PATH = re.compile(r"/(?:api/v1(?!/storage)|apis/storage\.k8s\.io/v1(?=/storage))(?:/namespaces/([^/]+))?"
                  r"/(\w+)(?:/([^/]+))?(/status)?")
RIGHTS = {(verb, resource)
          for resource, verbs in re.findall(r"resources: \[(.*)]\n +verbs: \[(.*)]",
                                            (ROOT / "packaging/kubernetes/kvfs.yaml").read_text())
          for verb in verbs.split(", ")}


class Refusal(Exception):
    def __init__(self, code, reason, name="", retry_after_s=None):
        super().__init__(reason)
        self.retry_after_s = retry_after_s
        self.status = {"kind": "Status", "code": code, "reason": reason, "message": f"{name} {reason}",
                       "details": {"name": name}}


def merged(old, patch):
    if not isinstance(patch, dict):
        return patch
    old = old if isinstance(old, dict) else {}
    return {**{k: v for k, v in old.items() if k not in patch},
            **{k: merged(old.get(k), v) for k, v in patch.items() if v is not None}}


class FakeKube:
    """Tests call get, create, patch and delete as a user would. Stored objects are never changed in place."""

    def __init__(self, directory, host="127.0.0.1"):
        kvctl(None, "init", directory, f"api={host}:1")  # only for a CA and a certificate
        self.ca_file, self.token_file = directory / "ca.pem", directory / "kube.token"
        self.token = "ey." + "J" * 1200
        self.token_file.write_text(self.token + "\n")
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(directory / "api.pem", directory / "api.key")
        self.changed = threading.Condition()
        self.objects = {kind: {} for kind in KINDS}
        self.history, self.oldest = [], 0  # the change at index i has the version i + 1
        self.requests = []  # (verb, resource, name)
        self.intercept = lambda *request: None  # may block, raise a Refusal, or return (status, bytes)
        self.is_controlling, self.is_closed = True, False
        self.raw = b"null"
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.socket.listen(64)
        self.server.kube = self
        self.url = f"https://{host}:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()

    def close(self):
        with self.changed:
            self.is_closed = True
            self.changed.notify_all()
        self.server.shutdown()
        self.server.server_close()

    def get(self, kind, name):
        with self.changed:
            return self.objects[kind].get(name)

    def all(self, kind):
        with self.changed:
            return [self.objects[kind][name] for name in sorted(self.objects[kind])]

    def create(self, kind, body):
        with self.changed:
            if self.get(kind, body["metadata"]["name"]):
                raise Refusal(409, "AlreadyExists")
            return self._store(kind, merged({"kind": KINDS[kind], "metadata": {"uid": str(uuid.uuid4())}}, body))

    def patch(self, kind, name, patch):
        with self.changed:
            old = self.require(kind, name, patch.get("metadata"))
            new = merged(old, patch)
            before, after = (set(o["metadata"].get("finalizers", [])) for o in (old, new))
            if "deletionTimestamp" in old["metadata"] and after - before:
                raise Refusal(422, "Invalid", name)
            return self._store(kind, new)

    def delete(self, kind, name, preconditions=None):
        return self.patch(kind, name,
                          {"metadata": {"deletionTimestamp": "2030-01-01T00:00:00Z", **(preconditions or {})}})

    def require(self, kind, name, conditions=None):
        if not (found := self.get(kind, name)):
            raise Refusal(404, "NotFound", name)
        if any(found["metadata"][k] != v for k, v in (conditions or {}).items() if k in ("uid", "resourceVersion")):
            raise Refusal(409, "Conflict", name)
        return found

    def _store(self, kind, new):
        name = new["metadata"]["name"]
        if new == (old := self.get(kind, name)):
            return old
        new = copy.deepcopy(new)
        new["metadata"]["resourceVersion"] = str(len(self.history) + 1)
        self.objects[kind][name], change = new, "MODIFIED" if old else "ADDED"
        if "deletionTimestamp" in new["metadata"] and not new["metadata"].get("finalizers"):
            del self.objects[kind][name]
            change = "DELETED"
        self.history.append((kind, {"type": change, "object": new}))
        self.changed.notify_all()
        if self.is_controlling and kind in (CLAIMS, VOLUMES):
            self.is_controlling = False
            for volume in self.all(VOLUMES):
                self._bind_or_release(volume["metadata"]["name"], volume["spec"])
            self.is_controlling = True
        return new

    def _bind_or_release(self, name, spec):
        claim = self.get(CLAIMS, spec.get("claimRef", {}).get("name"))
        if "claimRef" not in spec:
            phase = "Available"
        elif "uid" not in spec["claimRef"]:  # it is reserved for a claim of that name
            if claim and claim["spec"].get("volumeName") == name:
                spec = self.patch(VOLUMES, name, {"spec": {"claimRef": {"uid": claim["metadata"]["uid"]}}})["spec"]
                self.patch(CLAIMS, claim["metadata"]["name"],
                           {"status": {"phase": "Bound", "capacity": spec["capacity"]}})
            phase = "Bound" if "uid" in spec["claimRef"] else "Available"
        elif (claim and claim["metadata"]["uid"] == spec["claimRef"]["uid"] and
              claim["spec"].get("volumeName", name) == name):
            phase = "Bound"
            if "volumeName" not in claim["spec"]:
                self.patch(CLAIMS, claim["metadata"]["name"],
                           {"spec": {"volumeName": name}, "status": {"phase": phase, "capacity": spec["capacity"]}})
        else:
            phase = "Released"
        self.patch(VOLUMES, name, {"status": {"phase": phase}})

    def page(self, kind, token):
        with self.changed:
            version, after = token.split("+& ") if token else (str(len(self.history)), "")
            rest = [o for o in self.all(kind) if o["metadata"]["name"] > after]
        more = {"continue": f"{version}+& {rest[PAGE - 1]['metadata']['name']}"} if rest[PAGE:] else {}
        return {"metadata": {"resourceVersion": version, **more}, "items": rest[:PAGE]}

    def changes(self, kind, version):
        while not self.is_closed:
            with self.changed:
                while version == len(self.history) and not self.is_closed:
                    self.changed.wait()
                is_expired, news, version = version < self.oldest, self.history[version:], len(self.history)
            if is_expired:
                yield {"type": "ERROR", "object": Refusal(410, "Expired").status}
                return
            yield from (change for of, change in news if of == kind)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def __init__(self, connection, address, server):
        self.kube = server.kube
        with contextlib.suppress(OSError), self.kube.tls.wrap_socket(connection, server_side=True) as secured:
            super().__init__(secured, address, server)

    def log_message(self, *_):
        pass

    def respond(self):
        length = int(self.headers.get("Content-Length", 0))
        if len(body := self.rfile.read(length)) < length:
            raise ConnectionResetError
        try:
            (code, result), retry_after_s = self.route(json.loads(body or "{}")), None
        except Refusal as refusal:
            code, result, retry_after_s = refusal.status["code"], refusal.status, refusal.retry_after_s
        self.send_response(code)
        if retry_after_s:
            self.send_header("Retry-After", retry_after_s)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        for part in [result] if isinstance(result, (dict, bytes)) else result:
            data = part if isinstance(part, bytes) else json.dumps(part).encode() + b"\n"
            data = data.replace(json.dumps(RAW).encode(), self.kube.raw)
            self.wfile.write(b"%x\r\n%s\r\n" % (len(data), data))
        self.wfile.write(b"0\r\n\r\n")

    do_GET = do_POST = do_PATCH = do_DELETE = respond

    def route(self, body):
        url = urllib.parse.urlsplit(self.path)
        query = dict(urllib.parse.parse_qsl(url.query))
        namespace, kind, name, status = PATH.fullmatch(url.path).groups("")
        name = urllib.parse.unquote(name)
        reading = "get" if name else "watch" if "watch" in query else "list"
        verb = {"GET": reading, "POST": "create"}.get(self.command, self.command.lower())
        if self.headers["Authorization"] != f"Bearer {self.kube.token}":
            raise Refusal(401, "Unauthorized")
        if (verb, kind + status) not in RIGHTS:
            raise Refusal(403, "Forbidden")
        if kind == CLAIMS and name and namespace != NAMESPACE:
            raise Refusal(404, "NotFound", name)
        if verb == "patch" and self.headers["Content-Type"] != "application/merge-patch+json":
            raise Refusal(415, "UnsupportedMediaType")
        if not status:
            body.pop("status", None)
        self.kube.requests.append((verb, kind + status, name))
        return self.kube.intercept(verb, kind + status, name) or (200, {
            "get": lambda: self.kube.require(kind, name),
            "list": lambda: self.kube.page(kind, query.get("continue")),
            "watch": lambda: self.kube.changes(kind, int(query["resourceVersion"])),
            "create": lambda: self.kube.create(kind, body),
            "patch": lambda: self.kube.patch(kind, name, body),
            "delete": lambda: self.kube.delete(kind, name, body.get("preconditions")),
        }[verb]())
