"""test_read_one.py - mounts with read=one: reads cost less, may be outdated, and work without a quorum. No update is lost."""
import os
import subprocess

from clusters.elastic import replicated, throttled
from host.files import append
from host.users import failure
from kvtest import KVFS, Claims, Cluster, cost, eq, wait_feed, wait_until
from ports import free_ports

BASE = free_ports()


def first_of(c, key):
    return int(c.http("GET", f"/replicas/{key}").json()["replicas"][0]["id"].split("-")[1])


def in_place(path, at, data):
    fd = os.open(path, os.O_RDWR)
    os.pwrite(fd, data, at)
    os.close(fd)


def refused_options(t, c):
    with t.claim("any value of read= but quorum and one is refused, with a message that names it"):
        for value in ("two", "", "ONE"):
            r = subprocess.run([KVFS, c.config_path, c.dir, "-o", f"read={value}"], capture_output=True, text=True, check=False)
            message = f"'{value}' is neither quorum nor one" if value else "option read needs a value: quorum|one"
            eq((r.returncode, message in r.stderr), (1, True), r.stderr)


def cheaper(t, c, plain, one):
    (plain.path / "small").write_bytes(b"x" * 1000)
    for m in (plain, one):
        wait_until((m.path / "small").exists, 30, "it is there")
        wait_feed(m.path, c.n)
        os.stat(m.path / "small")
    with t.claim("reading a known file costs fewer requests with read=one than without"):
        cats = [cost(m.path, (m.path / "small").read_bytes, 200) for m in (plain, one)]
        print(f"# requests of a cat: {cats[0]:.1f}, with read=one {cats[1]:.1f}", flush=True)
        assert cats[1] < cats[0] - 0.5, cats
    with t.claim("a mount with read=one reads its own writes at once, and soon what others have closed"):
        for i in range(30):
            (one.path / "mine").write_bytes(b"%d" % i)
            eq((one.path / "mine").read_bytes(), b"%d" % i)
        (plain.path / "theirs").write_bytes(b"1")
        wait_until((one.path / "theirs").exists, 30, "it is there")
        (plain.path / "theirs").write_bytes(b"22")
        wait_until(lambda: (one.path / "theirs").read_bytes() == b"22", 30, "the new bytes")


def leave_behind(c, keys):
    """Stops the keys' first replica while they become "new", and restarts it with another key to fetch first. Returns it."""
    gone = first_of(c, keys[0])
    for k in keys:
        c.http("PUT", f"/kv/{k}", b"old-" + k.encode())
    others = [i for i in c.nodes() if i != gone]
    c.wait_same(keys, 30, "all have the old values")
    c.kill9(gone)
    eq(c.http("PUT", "/kv/a-first", b"x" * 1000, node=others[0]).status, 201)
    for k in keys:
        eq(c.http("PUT", f"/kv/{k}", b"new-" + k.encode(), node=others[0]).status, 200)
    c.start(gone)
    return gone


def all_outdated(c, node, keys):
    """Otherwise there is nothing to test. The copy rate keeps the node from catching up."""
    eq([k for k in keys if not c.replica(node, k)[2].startswith(b"old")], [], "copies that are up to date")


def nothing_is_lost(t, c, one):
    keys, i = [], 0
    while len(keys) < 12:  # all with the same first replica
        if first_of(c, f"zz{i}") == first_of(c, "zz0"):
            keys.append(f"zz{i}")
        i += 1
    with t.claim("over HTTP, a request that names a version gets no older one, even if the first replica is behind"):
        stale = leave_behind(c, keys)
        all_outdated(c, stale, keys[8:])
        for k in keys[8:]:
            etag = c.http("HEAD", f"/kv/{k}", node=stale % c.n + 1).headers["ETag"]
            for node in c.nodes():
                for named in ({"If-None-Match": etag}, {"If-Match": f'"x", {etag}'}, {"If-Range": etag, "Range": "bytes=0-2"}):
                    a = c.http("GET", f"/kv/{k}?read=one", headers=named, node=node)
                    # Repair may have given the same value a newer version.
                    eq((a.status in (200, 206, 304, 412), a.body[:3] in (b"new", b"") or a.status == 412), (True, True), f"{named} {a}")
                    assert a.headers["ETag"] >= etag, (etag, a.headers["ETag"])
    with t.claim("changes that depend on the present contents are right even if the first replica is behind"):
        p = [one.path / k for k in keys[:8]]
        all_outdated(c, stale, keys[:8])
        for path in p[:2]:  # the mount may go on using what it has read
            path.read_bytes()
        append(p[0], b"+")
        in_place(p[1], 0, b"N")
        append(p[2], b"+")
        in_place(p[3], 1, b"E")
        os.truncate(p[4], 6)
        with open(p[5], "rb") as f:  # read first, and then cut by path while it is open
            f.read(1)
            os.truncate(p[5], 5)
        os.rename(p[6], one.path / "moved")
        eq(failure(lambda: os.close(os.open(p[7], os.O_CREAT | os.O_EXCL | os.O_WRONLY))), "EEXIST")
        want = [b"new-%s+" % keys[0].encode(), b"New-" + keys[1].encode(), b"new-%s+" % keys[2].encode(), b"nEw-" + keys[3].encode(),
                b"new-%s" % keys[4][:2].encode(), b"new-z", None, b"new-" + keys[7].encode()]
        for k, w in zip(keys[:8], want):
            a = c.http("GET", f"/kv/{k}")
            eq((a.status, a.body) if w else a.status, (200, w) if w else 404, k)
        eq(c.http("GET", "/kv/moved").body, b"new-" + keys[6].encode())


def cut_by_path(t, c, plain, other):
    with t.claim("truncate by path cuts the present version, even while an older one is open on the same mount"):
        (plain.path / "cut").write_bytes(b"one-one")
        wait_until((other.path / "cut").exists, 30, "it is there")
        with open(plain.path / "cut", "rb") as f:
            eq(f.read(3), b"one")
            (other.path / "cut").write_bytes(b"two-two")
            os.truncate(plain.path / "cut", 5)
        eq(c.http("GET", "/kv/cut").body, b"two-t")


def without_quorum(t, c, plain, one):
    survivor = first_of(c, "kept/file")
    (plain.path / "kept").mkdir()
    (plain.path / "kept/file").write_bytes(b"kept" * 1000)
    (plain.path / "kept/large").write_bytes(os.urandom(3 << 20))
    os.symlink("file", plain.path / "kept/link")
    large = (plain.path / "kept/large").read_bytes()
    wait_until((one.path / "kept/link").exists, 30, "it is there")
    replicated(c, "kept/file", "kept/large", "kept/link")
    c.kill9(*[i for i in c.nodes() if i != survivor])
    with t.claim("without a quorum, a mount with read=one still reads what the last node has, and other mounts fail"):
        eq((one.path / "kept/file").read_bytes(), b"kept" * 1000)
        eq((one.path / "kept/large").read_bytes() == large, True)
        eq(os.readlink(one.path / "kept/link"), "file")
        eq(os.stat(one.path / "kept/file").st_size, 4000)
        eq(failure((plain.path / "kept/file").read_bytes), "EHOSTDOWN")
    with t.claim("without a quorum, a mount with read=one cannot list, change anything, or tell that a file is absent"):
        p = one.path
        for call in (lambda: os.stat(p / "kept/none"), lambda: os.listdir(p / "kept"), lambda: (p / "kept/file").write_bytes(b"lost"),
                     lambda: append(p / "kept/file", b"lost"), lambda: os.mkdir(p / "new"), lambda: os.unlink(p / "kept/file"),
                     lambda: os.rename(p / "kept/file", p / "kept/moved"), lambda: in_place(p / "kept/file", 0, b"lost")):
            eq(failure(call), "EHOSTDOWN")
    with t.claim("without a quorum, an HTTP GET with ?read=one returns what the last node has, but never 404"):
        a = c.http("GET", "/kv/kept/file?read=one", node=survivor)
        eq((a.status, a.body), (200, b"kept" * 1000))
        eq(c.http("HEAD", "/kv/kept/file?read=one", node=survivor).status, 200)
        eq(c.http("GET", "/kv/kept/file?read=one", headers={"Range": "bytes=1-3"}, node=survivor).body, b"ept")
        eq((a := c.http("GET", "/kv/kept/large?read=one", node=survivor).body) == large, True, len(a))
        eq(c.http("GET", "/kv/kept/none?read=one", node=survivor).status, 503)
        eq(c.http("GET", "/kv/kept/file?read=quorum", node=survivor).status, 503)
        eq(c.http("GET", "/kv/kept/file?read=two", node=survivor).status, 400)
        eq(c.http("GET", "/kv/kept/file?ready=one", node=survivor).status, 400)
    with t.claim("when the other nodes return, nothing has changed, and everything works again"):
        c.start(*[i for i in c.nodes() if i not in c.procs])
        eq(c.http("GET", "/kv/kept/file").body, b"kept" * 1000)
        one.wait_alive(*c.nodes())
        wait_until(lambda: sorted(os.listdir(one.path / "kept")) == ["file", "large", "link"], 30, "the listing")
        append(one.path / "kept/file", b"!")
        eq(c.http("GET", "/kv/kept/file").body, b"kept" * 1000 + b"!")


with Claims() as t, Cluster(base_port=BASE, fsync="never") as c:
    refused_options(t, c)
    plain = c.mount("plain")
    one = c.mount("one", ["read=one"])
    cheaper(t, c, plain, one)
    cut_by_path(t, c, plain, one)
    with throttled(c):
        nothing_is_lost(t, c, one)
    without_quorum(t, c, plain, one)
