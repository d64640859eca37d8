"""A mount that is suspended for longer than a block lease keeps what only it refers to, until it unmounts."""
import os

from kvtest import Claims, Cluster, eq, soon, wait_until
from faultrun.large_files import version_bytes
from ports import free_ports

PORT = free_ports()
LIMIT_S = 60
MIB = 1 << 20
STAGED = version_bytes("staged", 24 * MIB)  # a mount stages all but the last few MiB
OLD = version_bytes("old", 6 * MIB)


def metrics(c, name):
    return [c.metric(i, name) for i in c.nodes()]


def read_uncached(f):
    os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return os.pread(f.fileno(), len(STAGED), 0)


with Claims() as t, Cluster(base_port=PORT, fsync="never", args=["--block-lease", "8"], trash=False) as c:
    for key in ("bystander", "read", "overwritten"):
        eq(c.http("PUT", f"/kv/{key}", OLD).status, 201)
    m = c.mount("m", ["timeout=30"])
    with open(m.path / "overwritten", "wb", buffering=0) as overwritten, \
            open(m.path / "unlinked", "w+b", buffering=0) as unlinked, \
            open(m.path / "written", "w+b", buffering=0) as written:
        os.unlink(m.path / "unlinked")
        written.write(OLD)
        os.fsync(written)
        for f in (overwritten, unlinked):
            f.write(STAGED)
        with open(m.path / "read", "rb", buffering=0) as reader:
            with t.claim("while a mount sleeps, a value that was deleted without its having used it is collected"):
                with m.frozen():
                    for key in ("read", "written", "bystander"):  # so the last lease to end is the bystander's
                        eq(c.http("DELETE", f"/kv/{key}").status, 204)
                    wait_until(lambda: all(metrics(c, "kvnode_blocks_collected_total")), LIMIT_S, "blocks are freed")
                    eq(metrics(c, "kvnode_sleeping_mounts"), [1] * 3)
            with t.claim("a version that it had just opened or written is still readable"):
                assert read_uncached(reader) == read_uncached(written) == OLD
        with t.claim("its unlinked file is still readable, and its overwrite is stored"):
            assert read_uncached(unlinked) == STAGED
            overwritten.close()
            assert c.http("GET", "/kv/overwritten").body == STAGED
    with t.claim("once it is unmounted, no lease remains"):
        eq(m.stop(), 0)
        soon(lambda: metrics(c, "kvnode_leases"), [0] * 3)
