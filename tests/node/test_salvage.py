"""test_salvage.py - kvctl backup --without-quorum, and what status says when most machines are gone."""
import json
import random
import tarfile

from clusters.elastic import fill, owners
from clusters.keys import put_all
from kvctl import kvctl, run
from kvtest import Claims, Cluster, eq, together
from ports import free_ports

BASE = free_ports()


def salvage(c, code=0):
    """Returns the archive's files by name, and the warnings."""
    path = c.dir / "salvage.tar"
    done = kvctl(c, "--json", "backup", "--without-quorum", path, code=code)
    eq(json.loads(done.stdout)["may_be_stale"], True)
    kvctl(None, "verify", path, code=code)
    with tarfile.open(path) as tar:
        files = {member.name: tar.extractfile(member).read() for member in tar if not member.isdir()}
    return files, done.stderr.decode()


def live(values):
    return {key: value for key, value in values.items() if value is not None}


with Claims() as t:
    with t.claim("the last node of three gives up every key"), Cluster(3, BASE) as c:
        values = fill(c) | put_all(c, {"large": random.Random(2).randbytes(5 << 20), "a": b"1", "a.txt": b"2",
                                   "a/b": b"3"})
        c.wait_repaired(values)
        c.kill9(2, 3)
        problem, *_ = run(c, "status", code=3)["problems"]
        assert all(word in problem["next_step"] for word in ("--without-quorum", "--accept-data-loss")), problem
        files, warnings = salvage(c)
        values["a/%00key"] = values.pop("a")
        eq(files, live(values))
        assert "may be stale" in warnings and "without node-2" in warnings, warnings
        c.kill9(1)
        kvctl(c, "backup", "--without-quorum", c.dir / "none.tar", code=3)

    with t.claim("of two remaining nodes the newer version wins, also a deletion, across pages"), \
            Cluster(5, BASE, rf=5, fsync="never") as c:
        values = {f"k{i:04}": b"old" for i in range(1100)}
        together(*(lambda n=n: put_all(c, dict(list(values.items())[n::4])) for n in range(4)))
        c.wait_repaired(["k0000", "k0500", "k1099"])
        c.kill9(1)
        values |= put_all(c, {"k0500": b"new", "k0999a": b"added"}, node=2)
        for key in "k0000", "k1099":
            eq(c.http("DELETE", f"/kv/{key}", node=2).status, 204)
            del values[key]
        c.kill9(3, 4, 5)
        c.start(1)
        eq(salvage(c)[0], values)

    with t.claim("if some keys have no replica left, it saves the others and says so"), \
            Cluster(4, BASE, rf=2, config={"hash": "fnv1a-mix"}) as c:
        values = {key: value for key, value in live(fill(c)).items() if 1 in owners(c, key)}
        c.kill9(2, 3, 4)
        files, warnings = salvage(c, code=5)
        eq(files, values)
        assert "are missing" in warnings, warnings
