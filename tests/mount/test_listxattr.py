"""test_listxattr.py - listxattr, which `ls -l` calls for every entry, is answered from the directory listing."""
import os

from clusters.costs import TimelessMount
from kvtest import Claims, Cluster, eq, following, requests_sent, wait_until

LIMIT_S = 30
EACH = 60

with Claims() as t, Cluster(n=1, rf=1, fsync="never") as c:
    writer = c.mount("writer").path
    for i in range(EACH):
        c.http("PUT", f"/kv/value{i}", b"x", {"Content-Type": "text/plain"})
        c.http("PUT", f"/kv/implicit{i}/x", b"x")
        (writer / f"file{i}").write_bytes(b"x")
        (writer / f"dir{i}").mkdir()
    tagged = {name: ["user.tag"] for name in ("value0", "implicit0", "file0", "dir0")}
    for name in tagged:
        os.setxattr(writer / name, "user.tag", b"1")

    with t.claim("a first long listing finds all attributes without a request per entry"):
        counted = TimelessMount(c, "counted").path
        before = requests_sent(counted)
        eq({p.name: names for p in counted.iterdir() if (names := os.listxattr(p))}, tagged)
        requests = requests_sent(counted) - before
        assert requests < EACH, f"{requests} requests"

    with t.claim("a new attribute is listed at once by its own mount, and reaches the others"):
        reader = following(c.mount("reader")).path
        eq({p.name: names for p in reader.iterdir() if (names := os.listxattr(p))}, tagged)
        for kind in ("value", "implicit", "file", "dir"):
            os.setxattr(reader / f"{kind}1", "user.own", b"1")
            eq(os.listxattr(reader / f"{kind}1"), ["user.own"])
            os.setxattr(writer / f"{kind}2", "user.other", b"1")
            wait_until(lambda: os.listxattr(reader / f"{kind}2") == ["user.other"], LIMIT_S, "it is listed")
