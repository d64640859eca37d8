"""checks.py - the invariants: what the cluster must show after every step, and what a mount must come to show."""
import dataclasses
import errno
import hashlib
import os
import re
import socket
import time

import tree
from findings import Finding, Invariant, require
from kvtest import wait_until
from oracle import EXPIRES, s3_etag_of
from rig import TEAM
from clusters.s3 import md5_etag

LAG_LIMIT_S = 10  # the manual promises one
ETAG = re.compile(r'"[^-"]+(-\d{1,5})?"')  # clients take what follows a dash for the number of parts


@dataclasses.dataclass
class Seen:
    """What earlier checks found in the cluster."""
    listing: dict = dataclasses.field(default_factory=dict)
    entries: dict = dataclasses.field(default_factory=dict)  # by key: the oracle's, when it was last compared
    numbers: dict = dataclasses.field(default_factory=dict)  # by the oracle's inode number: the cluster's
    etags: dict = dataclasses.field(default_factory=dict)  # by the oracle's inode number and mtime: that of S3


def upload_headers(data):
    """Headers that describe exactly these bytes, so that a check can tell when they have outlived them."""
    md5 = hashlib.md5(data).hexdigest()
    return {"Content-Encoding": f"x-{md5}", "x-amz-meta-mtime": str(int(md5[:7], 16))}


def listed(x):
    return {key: entry for key, entry in x.rig.listing().items() if key.partition("/")[2].startswith(f"{x.name}/")}


def blame(x, key, field):
    if x.before.get(key) == x.oracle.entries.get(key) and key not in x.keys:
        return Invariant.REACH
    return Invariant.ACCESS if field == "rights" else Invariant.DATA


def cluster_matches(x):
    """Only keys that have changed on either side are read again, with the directories above them."""
    want, seen, listing = x.oracle.entries, x.seen, listed(x)
    x.oracle.markers = {key[:-1] for key in listing if key.endswith("/")}
    for key in listing:
        kind = x.oracle.kind(key.removesuffix("/"))
        require(blame(x, key, "kind"), "presence", key, True, kind is not None and key.endswith("/") == (kind == "dir"))
    for key in want:
        require(blame(x, key, "kind"), "presence", key, key in listing or want[key].kind == "dir", True)
    changed = {key.removesuffix("/") for old, new in ((seen.listing, listing), (seen.entries, want))
               for key in old.keys() | new.keys() if old.get(key) != new.get(key)}
    for key in sorted(changed | {name for key in changed for name in tree.parents(key)[:-1]}):
        if key not in want or want[key].number not in x.unstored:
            key_matches(x, key, listing.get(key))
    seen.listing = listing
    seen.entries = {key: entry for key, entry in want.items() if entry.number not in x.unstored}


def key_matches(x, key, listed_entry):
    want, got = x.oracle.entries.get(key), tree.describe(x.rig.observer / key)
    for field, value, wanted in tree.differences(got, want):
        raise Finding(blame(x, key, field), field, (key,), value, wanted)
    if want is None or want.kind == "dir":
        return
    with x.judging(harmless=True):
        number_stays(x, key, got, want)
    expires = listed_entry.get("expires", "").encode()
    require(blame(x, key, "expiry"), "expiry", key, expires, want.xattrs.get(EXPIRES, b""))
    if want.kind == "file":
        headers = interfaces_agree(x, key, got, listed_entry)
        for check in metadata_describes_bytes, upload_keeps_metadata, etag_has_form, etag_follows_bytes:
            with x.judging(harmless=True):
                check(x, key, want, headers)
        with x.judging(harmless=True):
            token_has_its_access(x, key, want)


def number_stays(x, key, got, want):
    before, x.seen.numbers[want.number] = x.seen.numbers.get(want.number, got.number), got.number
    require(Invariant.IDENTITY, "inode number", key, got.number, before)
    same = [name for name, entry in x.oracle.entries.items() if x.seen.numbers.get(entry.number) == got.number]
    require(Invariant.IDENTITY, "names of one number", key, same, x.oracle.names(want.number))


def interfaces_agree(x, key, file, listed_entry):
    """Returns the headers of S3."""
    answer = x.rig.http("GET", key)
    require(Invariant.AGREE, "GET", key, (answer.status, answer.body), (200, file.data))
    require(Invariant.AGREE, "Kvfs-Links", key, int(answer.headers.get("Kvfs-Links", 1)), file.links)
    require(Invariant.AGREE, "listed size", key, listed_entry["size"], file.size)
    answer = x.rig.s3.get(key)
    require(Invariant.AGREE, "GetObject", key, (answer.status, answer.body), (200, file.data))
    return answer.headers


def metadata_describes_bytes(x, key, want, headers):
    for name, value in upload_headers(want.data).items():
        require(Invariant.AGREE, name, key, headers.get(name, value), value)
    if "-" not in headers["ETag"]:
        require(Invariant.AGREE, "MD5", key, headers["ETag"], md5_etag(want.data))


def upload_keeps_metadata(x, key, want, headers):
    if etag := s3_etag_of(want):
        uploaded = {"ETag": etag, **upload_headers(want.data)}
        require(Invariant.DATA, "metadata of an upload", key, {name: headers[name] for name in uploaded}, uploaded)


def etag_has_form(x, key, want, headers):
    require(Invariant.AGREE, "form of the ETag", key, bool(ETAG.fullmatch(headers["ETag"])), True)


def etag_follows_bytes(x, key, want, headers):
    etag, version = headers["ETag"], (want.number, want.mtime_ns, want.data)
    require(Invariant.AGREE, "ETag of the same bytes", key, etag, x.seen.etags.setdefault(version, etag))
    others = {data for (_, _, data), other in x.seen.etags.items() if other == etag}
    require(Invariant.AGREE, "bytes with one ETag", key, others, {want.data})


def token_has_its_access(x, key, want):
    answer = x.rig.http("GET", key, token="team")
    require(Invariant.ACCESS, "status for the token", key, answer.status, 200 if key.startswith(TEAM) else 403)
    if answer.status == 200:
        require(Invariant.AGREE, "GET by the token", key, answer.body, want.data)


# --- mounts ---


def eventually(x, check):
    """Repeats a check that only reads, until it raises no Finding."""
    findings = []

    def holds():
        try:
            check()
        except Finding as finding:
            findings.append(finding)
            return time.monotonic() > end
        findings.clear()
        return True

    end = time.monotonic() + x.lag_limit_s
    wait_until(holds, 10 * LAG_LIMIT_S, "a check returns")
    if findings:
        raise findings[-1]


def reading(what, keys, function, *args):
    try:
        return function(*args)
    except OSError as e:
        raise Finding(Invariant.LAG, what, tuple(keys), errno.errorcode[e.errno], "ok") from None


def shows(place, want, keys, look=tree.describe, invariant=Invariant.LAG):
    """The keys, and all below them, are the entries in `want`."""
    got = reading("a walk", keys, tree.walk, place, keys, look)
    for key in sorted(got.keys() | {key for key in want if not set(keys).isdisjoint(tree.parents(key))}):
        for field, *values in tree.differences(got.get(key), want.get(key), ["data"] if look is tree.peek else []):
            raise Finding(invariant, field, (key,), *values)


def connect(path):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as client:
        client.connect(path)


def handle_follows(x, handle):
    keys = [key for key in x.oracle.names(handle.number) if handle.mount != "T" or key.startswith(TEAM)]
    if handle.kind == "socket":
        for key in keys:
            reading("connect", [key], connect, x.rig.place(handle.mount, key))
    elif keys and handle.readable and not handle.replaced:
        data = reading("read of a descriptor", keys, tree.read_all, handle.fd)
        require(Invariant.LAG, "data of a descriptor", keys, data, tree.read_all(handle.twin))


def mount_catches_up(x, mount):
    """Descriptors come first, since a stat of their files would refresh them."""
    for handle in x.handles:
        if handle.mount == mount and not handle.revoked:
            eventually(x, lambda: handle_follows(x, handle))
    keys = [key for key in dict.fromkeys([*x.tops, *x.old[mount]]) if mount != "T" or key.startswith(TEAM)]
    eventually(x, lambda: shows(lambda key: x.rig.place(mount, key), x.oracle.entries, keys, tree.peek))
    x.old[mount].clear()


def place_in(root):
    return lambda key: os.path.join(root, key)
