"""test_failing_disks.py - write errors on the disks of all replicas are an outage, in which a mount keeps its data."""
import errno

from clusters.disks import ShimCluster
from failures.outages import error_of
from kvtest import Claims, eq, soon

NODES = 1, 2, 3


with Claims() as t, ShimCluster(n=len(NODES)) as c:
    c.start()
    top = c.mount(options=["timeout=2"]).path

    with t.claim("files that are closed while all disks fail are stored once the nodes have restarted"):
        contents = {"small": b"s" * 100, "large": b"l" * 300_000}
        files = {name: open(top / name, "wb", buffering=0) for name in contents}
        for node in NODES:
            c.fault(node, f"sync .log {errno.EIO}\n")
        for name, f in files.items():
            f.write(contents[name])
        errors = [error_of(f.close) for f in files.values()]
        c.kill9()
        for node in NODES:
            c.no_fault(node)
        c.start()
        for name, data in contents.items():
            soon(lambda name=name: c.http("GET", f"/kv/{name}").body, data)
        eq(errors, [errno.EHOSTDOWN] * len(files))
