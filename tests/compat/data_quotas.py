"""What 0.4 can store beyond data_links.py: quotas, CORS rules and a write-behind journal."""
import functools
import os

import dataset
from clusters.keys import list_keys
from data_links import Links
from kvctl import kvctl, run
from kvtest import Threads, eq, soon, wait_until
from host.users import failure
from features.writebehind import barrier, peek

QUOTA = "limited/"
ORIGIN = "https://app.example.org"
CORS_RULE = {"AllowedOrigin": ORIGIN, "AllowedMethod": "PUT"}
# A tree before and after one batch. It has many files, so that a kill can interrupt it, but 256 would end the batch.
BEFORE_BATCH = {"appended": b"before;", "patched": dataset.pattern(200_000), "old-name": b"renamed", "deleted": b"gone"}
CREATED = {"large": dataset.pattern(300_000), **{f"many/{i}": b"%d" % i for i in range(200)}}
AFTER_BATCH = {**CREATED, "appended": b"before;after", "patched": b"patch" + BEFORE_BATCH["patched"][5:],
               "new-name": b"renamed"}


class Quotas(Links):
    port = 32300

    def fill(self, c):
        expected = super().fill(c)
        s3 = c.s3(expected["credentials"])
        s3.store("web")
        eq(s3.allow_origins("web", CORS_RULE).status, 200)
        eq(c.http("PUT", f"/kv/{QUOTA}used", bytes(900)).status, 201)
        with c.old_kvctl():
            kvctl(c, "quota", "set", QUOTA, "--bytes=1000", "--keys=10")
            soon(lambda: describe_quotas(c)[QUOTA]["bytes"], 900)
            return {**expected, "quotas": describe_quotas(c)}

    def deferring_mount(self, c, name, options):
        return c.old_mount(name, options)

    def interrupt(self, c, expected):
        is_unfinished = abandon_batch(c, functools.partial(self.deferring_mount, c), "behind")
        assert is_unfinished, "the mount finished its batch; try again"

    def start_fixture(self, c):
        c.start(1)  # alone, it cannot replay anything
        assert c.replica(1, "behind/deleted")[0] == 200, "the fixture's batch is applied already; write it again"
        c.start(2, 3)

    def resume(self, c, mount, expected):
        check_batch(c, "behind")
        c.mount("heir", ["writebehind", "subdir=behind"]).stop()  # frees the dead mount's tree for the restore
        check_cors(c.s3(expected["credentials"]))
        check_quotas(c, expected)
        eq(c.http("PUT", f"/kv/{QUOTA}more", bytes(200)).status, 507)
        eq(failure((mount.path / QUOTA / "more").write_bytes, bytes(200)), "EDQUOT")
        (mount.path / QUOTA / "more").write_bytes(bytes(50))

    def check_backup(self, c, mount, expected):
        super().check_backup(c, mount, expected)
        check_cors(c.s3())

    def work_together(self, c, old, new, expected):
        super().work_together(c, old, new, expected)
        check_quotas(c, expected)
        for i in c.nodes():
            check_cors(c.s3(expected["credentials"], i))
            wait_until(lambda: b"kvfs_quota_limit_bytes{" in c.http("GET", "/metrics", node=i).body, 30,
                       f"node-{i} has loaded the quota")
        for mount in old, new:
            eq(failure((mount.path / QUOTA / "used").write_bytes, bytes(2000)), "EDQUOT")


class KilledNodes(Quotas):
    """Two nodes do not stop cleanly. In 0.4.0 their logs end in preallocated zeros."""

    def interrupt(self, c, expected):
        super().interrupt(c, expected)
        c.kill9(1, 2)


def describe_quotas(c):
    return {row["prefix"]: row for row in run(c, "quota", "list")["quotas"]}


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
    wait_until(lambda: peek(c, f"{tree}/last/") is not None, 60, "the batch is committed", interval_s=0)
    mount.kill9()
    flushing.join()
    return peek(c, f"{tree}/deleted") is not None


def check_batch(c, tree):
    def names():
        keys = list_keys(c, f"prefix={tree}/")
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
