"""steps_http.py - what clients of HTTP and S3 do."""
import contextlib
import dataclasses
import hashlib
import os
import stat
import time
from urllib.parse import quote

import checks
from findings import Finding, Invariant, StepOver, require
from kvtest import wait_until
from oracle import EXPIRES, s3_etag_of
from rig import TEAM
from clusters.s3 import md5_etag
from steps import DATA, DIR, FILE, OBJECT, Choice, Key, Pick, step
from tree import NOTE, parents, peek
from features.watching import LIMIT_S, Watch

TOKEN = Choice("admin", "admin", "team")
TTL = Choice(None, None, None, 3600)
SPECIAL = Key("symlink", "socket")
VALUES = {"target": b"elsewhere", "text": b"text\n", "empty": b"", "long": b"x" * 4096}
UPLOADS_MAX = 2


def request(x, token, method, key, query="", body=None, want="ok"):
    """Returns the response to a request with this result, unless the token lacks one of the step's keys."""
    answer = x.rig.http(method, key, query, body, token)
    x.by_token = token == "team"
    allowed = token == "admin" or all(name.startswith(TEAM) for name in x.keys)
    finding = Finding(Invariant.RESULT if allowed else Invariant.ACCESS, "result", tuple(x.keys),
                      "ok" if answer.status < 300 else answer.status, want if allowed else 403)
    if finding.got != "ok":
        x.forgive_refusal(finding)
    if finding.got != finding.want:
        raise finding
    if not allowed:
        raise StepOver
    return answer


def with_ttl(ttl, *query):
    return "&".join([*query, *([f"ttl={ttl}"] if ttl else [])])


def set_expiry(x, key, answer):
    x.oracle.set_xattr(key, EXPIRES, answer.json().get("expires", "").encode() or None)


@step(3, token=TOKEN, key=OBJECT, data=DATA, ttl=TTL)
def http_put(x, token, key, data, ttl):
    x.will_upload(key)
    answer = request(x, token, "PUT", key, with_ttl(ttl), data)
    require(Invariant.RESULT, "an expiry", key, "expires" in answer.json(), bool(ttl))
    x.oracle.write(key, data)
    set_expiry(x, key, answer)


@step(key=OBJECT, data=DATA, option=Choice("--initial-gap", "--scan", "--paths", "--settle=1"))
def watched_put(x, key, data, option):
    with contextlib.closing(Watch(x.rig.cluster, option)) as watch:
        http_put(x, "admin", key, data, None)
        wait_until(lambda: f"put {key}" in watch.lines(), LIMIT_S, f"kvctl watch reports {key}")


@step(token=TOKEN, key=OBJECT, data=DATA)
def http_append(x, token, key, data):
    x.will_access(key)
    request(x, token, "POST", key, "append", data)
    x.oracle.write(key, data, "ab")


def will_copy(x, source, key):
    if not x.oracle.foresees_copy(source, key):
        raise StepOver
    x.will_access(source)
    x.will_upload(key)


@step(token=TOKEN, source=FILE, key=OBJECT, ttl=TTL)
def http_copy(x, token, source, key, ttl):
    will_copy(x, source, key)
    answer = request(x, token, "POST", key, with_ttl(ttl, f"copy_from={quote(source)}"), b"")
    if source != key:
        x.oracle.create_copy(source, key)
        x.oracle.write(key, x.oracle.entries[source].data)
    set_expiry(x, key, answer)


@step(token=TOKEN, source=FILE, key=OBJECT)
def http_move(x, token, source, key):
    if x.number_at(source) == x.number_at(key) or not x.oracle.foresees_parents(source, key):
        raise StepOver
    request(x, token, "POST", key, f"move_from={quote(source)}", b"")
    x.oracle.move(source, key)


@step(token=TOKEN, key=SPECIAL, value=Choice("target", *VALUES), query=Choice("", "", "append"))
def http_write_special(x, token, key, value, query):
    request(x, token, "POST" if query else "PUT", key, query, VALUES[value], 409)


@step(token=TOKEN, source=FILE, key=SPECIAL)
def http_copy_to_special(x, token, source, key):
    x.will_access(source)
    request(x, token, "POST", key, f"copy_from={quote(source)}", b"", 409)


@step(0.25, token=TOKEN, link=Key("symlink"), below=Choice("a", "d/a", ""))
def put_below_symlink(x, token, link, below):
    time.sleep(1)  # for as long, a node may miss a new link
    require(Invariant.RESULT, "S3's status", link, x.rig.s3.put(f"{link}/{below}").status, 409)
    request(x, token, "PUT", f"{link}/{below}", "", b"", 409)


def marker_or_key(x, key):
    if x.oracle.kind(key) != "dir":
        return key
    if key not in x.oracle.markers:
        raise StepOver
    return f"{key}/"


@step(2, token=TOKEN, key=Key("file", "dir", "symlink"))
def http_delete(x, token, key):
    request(x, token, "DELETE", key := marker_or_key(x, key))
    x.oracle.delete(key)


@step(token=TOKEN, directory=DIR, limit=Choice(1000, 1, 2))
def delete_prefix(x, token, directory, limit):
    """One page. Which keys that has is the node's choice, but it deletes as many as it says."""
    before = [key for key in x.seen.listing if key.startswith(f"{directory}/")]
    page = request(x, token, "DELETE", "", f"prefix={quote(directory)}/&limit={limit}").json()
    after = checks.listed(x)
    gone = [key for key in before if page["cursor"] is None or key not in after]
    require(Invariant.REACH, "the count of deleted keys", directory, page["deleted"], len(gone))
    for key in reversed(gone):
        x.oracle.delete(key)


@step(0.25, key=FILE)
def expire(x, key):
    x.will_upload(key)
    request(x, "admin", "PUT", key, "ttl=1", b"")
    names = x.oracle.names(x.number_at(key))
    checks.eventually(x, lambda: require(Invariant.DATA, "what stays", names, checks.listed(x).keys() & names, set()))
    for name in names:
        x.oracle.delete(name)


def outcome(answer):
    return answer.body if answer.status == 200 else answer.status


@step(key=Key("file", "symlink", None))
def public_read(x, key):
    """Anyone gets what the token for the public prefix gets, if the oracle's modes allow that to others."""
    x.will_access(key)
    want = outcome(x.rig.http("GET", key, token="team"))
    entry, *directories = (peek(x.oracle.place(path)) for path in (key, *parents(key)))
    if key.startswith(TEAM) and any(d and d.kind == "dir" and not d.mode & stat.S_IXOTH for d in directories):
        want = 403
    elif entry and entry.kind != "dir" and want != 403:
        want = 404 if entry.kind != "file" else want if entry.mode & stat.S_IROTH else 403
    require(Invariant.ACCESS, "unsigned GET over S3", key, outcome(x.rig.s3.send("GET", f"/{quote(key)}")), want)
    require(Invariant.ACCESS, "GET without a token", key, outcome(x.rig.http("GET", key, token="nobody")),
            want if key.startswith(TEAM) else 401)


@step(token=TOKEN, key=Key("file", None), query=Pick(lambda x: ["", *(f"snapshot={s.name}" for s in x.snapshots)]))
def download_by_ticket(x, token, key, query):
    """A ticket gets what its token gets, once."""
    x.will_access(key)
    answer = x.rig.cluster.call(token, "POST", f"/tickets?key={quote(key)}&{query}".rstrip("&"))
    if answer.status == 200:
        path = f"/download/{answer.json()['ticket']}"
        answer = x.rig.cluster.http("GET", path)
        require(Invariant.ACCESS, "status of a used ticket", key, x.rig.cluster.http("GET", path).status, 404)
    require(Invariant.AGREE, "GET by ticket", key, outcome(answer), outcome(x.rig.http("GET", key, query, token=token)))


# --- S3 ---


def succeed(x, answer):
    failed = answer.status >= 300 or b"<Error>" in answer.body
    require(Invariant.RESULT, "S3's response", x.keys, answer if failed else "ok", "ok")
    return answer


def store_object(x, key, data, etag, note=None):
    x.oracle.write(key, data)
    x.oracle.set_xattr(key, NOTE, note)
    x.oracle.set_xattr(key, EXPIRES, None)
    if etag:
        x.oracle.set_s3_etag(key, etag)


@step(3, key=OBJECT, data=DATA)
def s3_put(x, key, data):
    x.will_upload(key)
    succeed(x, x.rig.s3.put(key, data, checks.upload_headers(data)))
    store_object(x, key, data, md5_etag(data))


@step(key=SPECIAL, data=DATA)
def s3_put_on_special(x, key, data):
    if x.oracle.entries[key].links > 1:
        raise StepOver  # no local file can change its type
    succeed(x, x.rig.s3.put(key, data, checks.upload_headers(data)))
    os.unlink(x.oracle.place(key))
    store_object(x, key, data, md5_etag(data))


@step(source=FILE, key=OBJECT)
def s3_copy(x, source, key):
    will_copy(x, source, key)
    succeed(x, x.rig.s3.copy(source, key))
    x.oracle.create_copy(source, key)
    entry = x.oracle.entries[source]
    store_object(x, key, entry.data, s3_etag_of(entry), entry.xattrs.get(NOTE))


@step(2, key=Key("file", "dir"))
def s3_delete(x, key):
    succeed(x, x.rig.s3.call("DELETE", key := marker_or_key(x, key)))
    x.oracle.delete(key)


@dataclasses.dataclass
class Upload:
    key: str
    data: bytes = dataclasses.field(repr=False)
    id: str = dataclasses.field(repr=False)


@step(key=OBJECT, data=DATA)
def begin_upload(x, key, data):
    if len(x.uploads) >= UPLOADS_MAX:
        raise StepOver
    x.uploads.append(upload := Upload(key, data, x.rig.s3.begin_upload(key, checks.upload_headers(data))))
    succeed(x, x.rig.s3.put(key, data, partNumber=1, uploadId=upload.id))


@step(2, upload=Pick(lambda x: x.uploads), how=Choice("complete", "complete", "abort"))
def end_upload(x, upload, how):
    key = upload.key
    if x.oracle.kind(key) not in ("file", None) or {*map(x.oracle.kind, parents(key))} - {"dir", None}:
        raise StepOver  # a key beside keys below it, which no local disk can have
    x.keys.append(key)
    x.uploads.remove(upload)
    if how == "abort":
        succeed(x, x.rig.s3.call("DELETE", key, uploadId=upload.id))
        return
    x.will_upload(key)
    succeed(x, x.rig.s3.complete(key, upload.id, {1: md5_etag(upload.data)}))
    store_object(x, key, upload.data, f'"{hashlib.md5(hashlib.md5(upload.data).digest()).hexdigest()}-1"')


@step(0)
def plant_objects(x):
    """Every sequence begins with a file from each interface."""
    team, pub = x.tops
    http_put(x, "admin", f"{team}/b", x.new_tag().ljust(8, b"."), None)
    s3_put(x, f"{pub}/a", x.new_tag().ljust(8, b"."))
