"""kvctl says which zones can be lost."""
import re

import pytest

from kvctl import kvctl, run
from kvtest import soon


def said(done):
    """Returns the zones that the text names: those that can be lost, and those that cannot."""
    text = done.stdout.decode()
    return tuple("".join(re.findall(rf"^Zones that {verb} be lost.*: (.*)\.$", text, re.M)).replace(", ", "")
                 for verb in ("can", "cannot"))


def losable(document):
    return "".join(zone["name"] for zone in document["zones"] if zone["can_be_lost"])


@pytest.mark.parametrize("zones, copies, can, cannot", [
    ("ababab", 3, "", "ab"),
    ("aabbcc", 3, "abc", ""),
    ("aaab", 3, "b", "a"),
    ("aa--", 3, "a", ""),
    ("abc", 2, "", "abc"),
    ("aabbc", 5, "abc", ""),
    ("aaabbb", 5, "", "ab"),
    ("---", 3, "", ""),
])
def test_init(tmp_path, zones, copies, can, cannot):
    nodes = [f"n{i}=host{i}:1" + (f",zone={zone}" if zone != "-" else "") for i, zone in enumerate(zones)]
    options = ["--replication-factor", str(copies), *nodes]
    assert said(kvctl(None, "init", tmp_path / "text", *options)) == (can, cannot)
    document = run(None, "init", tmp_path / "json", *options)
    assert losable(document) == can if can + cannot else "zones" not in document


def test_ring_commands_and_status(make_cluster):
    cluster = make_cluster(n=4, config={"hash": "fnv1a-mix"})

    def zones(names):
        return [f"node-{i},zone={zone}" for i, zone in enumerate(names, 1)]

    assert said(kvctl(cluster, "node", "set", *zones("aabb"), "--yes")) == ("", "ab")
    assert said(kvctl(cluster, "status")) == said(kvctl(cluster, "ring", "status")) == ("", "ab")
    assert losable(run(cluster, "node", "set", *zones("aabc"), "--dry-run")) == "abc"
    run(cluster, "node", "set", *zones("aabc"))
    soon(lambda: losable(run(cluster, "status")), "abc")

    cluster.stop(1)
    soon(lambda: said(kvctl(cluster, "status", code=5)), ("a", "bc"))
    assert losable(run(cluster, "ring", "status")) == "abc"
    cluster.stop(2)
    for i in range(20):
        assert cluster.http("PUT", f"/kv/key{i}", b"x", node=3).status == 201
