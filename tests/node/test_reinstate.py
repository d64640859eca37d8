"""test_reinstate.py - the way back after nodes were started on empty directories by mistake."""
from kvtest import Claims, Cluster, eq


def unmount(c, i):
    c.data_dir(i).rename(c.dir / f"volume-{i}")


def remount(c, i):
    c.stop(i)
    c.wipe(i)
    (c.dir / f"volume-{i}").rename(c.data_dir(i))
    c.start(i, wait=False)
    c.wait_logged(i, "--reinstate")


with Claims() as t:
    with Cluster(3) as c:
        with t.claim("--reinstate on a directory that is out of date loses no acknowledged write"):
            eq(c.http("PUT", "/kv/k", b"old").status, 201)
            c.wait_repaired(["k"])
            c.stop(1)
            unmount(c, 1)
            c.start(1)
            c.stop(3)
            eq(c.http("PUT", "/kv/k", b"new").status, 200)
            remount(c, 1)
            c.stop()
            c.start(3)
            c.start(1, wait=False, extra=["--reinstate"])
            c.wait_logged(1, "recovery-waits")
            eq(c.http("GET", "/health").status, 503)
            c.start(2)
            eq(c.replica(1, "k")[2], b"new")
        with t.claim("--reinstate refuses an empty directory"):
            c.replace_disk(1, wait=False, extra=["--reinstate"])
            eq(c.wait_exit(1), 1)
            assert "holds no keys" in c.log(1), c.log(1)
