"""test_failed_writes.py - no read shows the bytes of a write that has failed, although the kernel's page has them."""
import errno
import os

from host.files import fails
from kvtest import Claims, Cluster, eq

LIMIT = 1000


with Claims() as t, Cluster(n=1, rf=1, fsync="never", config={"max_value_size": LIMIT}) as c:
    top = c.mount().path

    with t.claim("a later open reads what is stored"):
        c.http("PUT", "/kv/file", b"99")
        with open(top / "file", "r+b", buffering=0) as f:
            eq(f.read(), b"99")
            fails(errno.EFBIG, os.pwrite, f.fileno(), b"1" * (LIMIT + 1), 0)
        eq((top / "file").read_bytes(), b"99")

    with t.claim("so does the descriptor that has failed"):
        c.http("PUT", "/kv/other", b"99")
        with open(top / "other", "r+b", buffering=0) as f:
            eq(f.read(), b"99")
            fails(errno.EFBIG, os.pwrite, f.fileno(), b"1" * (LIMIT + 1), 0)
            eq(os.pread(f.fileno(), 100, 0), b"99")
