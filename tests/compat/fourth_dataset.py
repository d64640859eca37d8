"""What the fourth release can store beyond third_dataset.py: quotas, CORS rules and a write-behind journal."""
import json
import lzma
import os

import dataset
import third_dataset
from kvctl import kvctl
from kvtest import Threads, eq, soon, wait_until
from users import failure
from writebehind import barrier

PORT = 32300  # the stored layout has the nodes' addresses
QUOTA = "limited/"
ORIGIN = "https://app.example.org"
CORS_RULE = {"AllowedOrigin": ORIGIN, "AllowedMethod": "PUT"}
# A tree before and after one batch. It has many files, so that a kill can interrupt it, but 256 would end the batch.
BEFORE_BATCH = {"appended": b"before;", "patched": dataset.pattern(200_000), "old-name": b"renamed", "deleted": b"gone"}
CREATED = {"large": dataset.pattern(300_000), **{f"many/{i}": b"%d" % i for i in range(200)}}
AFTER_BATCH = {**CREATED, "appended": b"before;after", "patched": b"patch" + BEFORE_BATCH["patched"][5:],
               "new-name": b"renamed"}


def open_cluster(store, old_build=None, base_port=PORT):
    return third_dataset.open_cluster(store, old_build, base_port)


def describe_quotas(c):
    return {row["prefix"]: row for row in json.loads(kvctl(c, "--json", "quota", "list").stdout)["quotas"]}


def fill(c):
    """Starts the cluster, and fills it with the release's programs. Returns a description."""
    expected = third_dataset.fill(c)
    s3 = c.s3(expected["credentials"])
    s3.store("web")
    eq(s3.allow_origins("web", CORS_RULE).status, 200)
    eq(c.http("PUT", f"/kv/{QUOTA}used", bytes(900)).status, 201)
    with c.old_kvctl():
        kvctl(c, "quota", "set", QUOTA, "--bytes=1000", "--keys=10")
        soon(lambda: describe_quotas(c)[QUOTA]["bytes"], 900)
        return {**expected, "quotas": describe_quotas(c)}


def change_tree(c, mount_with, tree):
    """Returns a write-behind mount that has taken the tree from BEFORE_BATCH to AFTER_BATCH, and then made `last`.

    It may have stored the first changes: it defers none until its change feed is live."""
    for name, data in BEFORE_BATCH.items():
        eq(c.http("PUT", f"/kv/{tree}/{name}", data).status, 201)
    mount = mount_with(tree, ["writebehind", f"subdir={tree}", "writeback=600", "timeout=60", "lock_lease=3"])
    (mount.path / "many").mkdir()
    for name, data in CREATED.items():
        (mount.path / name).write_bytes(data)
    with open(mount.path / "appended", "ab") as appended, open(mount.path / "patched", "r+b") as patched:
        appended.write(b"after")
        patched.write(b"patch")
    os.rename(mount.path / "old-name", mount.path / "new-name")
    os.unlink(mount.path / "deleted")
    (mount.path / "last").mkdir()
    return mount


def abandon_batch(c, mount_with, tree):
    """Kills the mount as soon as it begins to apply its batch. The nodes replay that two seconds later.

    A batch's directories are applied first, so `last` shows that all changes are committed.
    Returns False if the kill came too late."""
    mount = change_tree(c, mount_with, tree)
    flushing = Threads(1, lambda _: failure(barrier, mount.path))
    wait_until(lambda: c.http("HEAD", f"/kv/{tree}/last/").status == 200, 60, "the batch is committed", interval_s=0)
    mount.kill9()
    flushing.join()
    return c.http("HEAD", f"/kv/{tree}/deleted").status == 200


def populate(c, killed=()):
    """Returns a description, and an archive of `kvctl backup`. The nodes have stopped then.

    killed: those that do not stop cleanly. From the fifth release on, their logs end in preallocated zeros."""
    expected = fill(c)
    with c.old_kvctl():
        backup = lzma.compress(kvctl(c, "backup", "-").stdout)
    assert abandon_batch(c, c.old_mount, "behind"), "the mount finished its batch; try again"
    for i in killed:
        c.kill9(i)
    eq(set(c.stop()), {0})
    return expected, backup


def check_batch(c, tree):
    def names():
        keys = [entry["key"] for entry in c.http("GET", f"/kv?prefix={tree}/").json()["keys"]]
        return {key.removeprefix(f"{tree}/") for key in keys if not key.endswith("/")}

    soon(lambda: names() ^ AFTER_BATCH.keys(), set())
    for name, data in AFTER_BATCH.items():
        eq(c.http("GET", f"/kv/{tree}/{name}").body, data, name)


def check_quotas(c, expected):
    soon(lambda: describe_quotas(c)[QUOTA]["bytes"], 900)
    dataset.compare(describe_quotas(c), expected["quotas"])


def check_cors(s3):
    for origin, allowed in (ORIGIN, ORIGIN), ("https://other.example.org", None):
        answer = s3.send("OPTIONS", "/web/a", None, {"Origin": origin, "Access-Control-Request-Method": "PUT"})
        eq(answer.headers["Access-Control-Allow-Origin"], allowed)
