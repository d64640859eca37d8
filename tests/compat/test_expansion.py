"""test_expansion.py - in format 1 a coordinator expands uploads and patches to whole values, in temporary files."""
import os
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from kvtest import Claims, Cluster, eq

MIB = 1 << 20


def written_by(name):
    """Bytes of write() calls, which a node does not use for sockets, for each of its threads with that name."""
    return [int(re.search(r"wchar: (\d+)", (task / "io").read_text())[1])
            for task in pathlib.Path(f"/proc/{c.pid(1)}/task").iterdir() if name in (task / "comm").read_text()]


def store(method, target, body):
    response = c.http(method, target, body=body, node=1)
    assert response.status < 300, response


with Claims() as t, Cluster(1, rf=1, store="memory", args=["--format", "1"], start=False) as c:
    value, spool = os.urandom(12 * MIB), c.dir / "spool"
    spool.mkdir()
    os.environ["TMPDIR"] = str(spool)
    c.start()

    with t.claim("workers write the temporary files, not the I/O threads"):
        store("PUT", "/kv/large", value)
        store("POST", "/kv/large?append", b"end")
        assert max(written_by("-io-")) < MIB, written_by("-io-")
        assert sum(written_by("kv-disk")) >= 2 * len(value), written_by("kv-disk")
        eq(c.http("GET", "/kv/large", node=1).body, value + b"end")

    with t.claim("without temporary files an upload goes through memory"):
        spool.rmdir()
        store("PUT", "/kv/other", value)
        eq(c.http("GET", "/kv/other", node=1).body, value)
