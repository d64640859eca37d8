"""What 0.5 can store beyond data_quotas.py: the tenancy and the file locks of an exclusive mount that died."""
import fcntl
import json
import os

from data_quotas import KilledNodes
from host.users import failure
from kvtest import eq

TREE = "held"
TRY_LOCK = fcntl.LOCK_EX | fcntl.LOCK_NB


class Tenancies(KilledNodes):
    def interrupt(self, c, expected):
        eq(c.http("PUT", f"/kv/{TREE}/locked", b"").status, 201)
        holder = c.old_mount("holder", ["exclusive", f"subdir={TREE}", "lock_lease=3"])
        fd = os.open(holder.path / "locked", os.O_WRONLY)
        fcntl.flock(fd, fcntl.LOCK_EX)
        os.write(fd, b"the holder's")
        os.fsync(fd)
        with c.old_mount("bystander") as bystander, open(bystander.path / TREE / "locked") as f:
            eq(failure(fcntl.flock, f, TRY_LOCK), "EAGAIN")  # now the lock is published
            expected["trees"] = describe_trees(bystander)
        holder.kill9()
        os.closerange(fd, fd + 1)  # ignores the error of the dead mount
        super().interrupt(c, expected)

    def resume(self, c, mount, expected):
        super().resume(c, mount, expected)
        eq(describe_trees(mount), expected["trees"])
        dead, = expected["trees"]
        with c.mount("successor", ["exclusive", f"subdir={TREE}"]) as successor:
            assert f"process {dead['pid']} on {dead['host']}" in successor.log(), "it did not wait for the holder"
            eq([(tree["subdir"], tree["pid"]) for tree in describe_trees(mount)],
               [(f"/{TREE}/", successor.status()["pid"])])
            with open(successor.path / "locked", "a+b") as f:
                fcntl.flock(f, TRY_LOCK)
                f.write(b", and the successor's")
        eq(c.http("GET", f"/kv/{TREE}/locked").body, b"the holder's, and the successor's")


def describe_trees(mount):
    return json.loads((mount.path / ".kvfs/locks").read_text())["trees"]
