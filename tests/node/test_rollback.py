"""test_rollback.py - a store that holds less than it acknowledged never votes."""
import os
import shutil
import struct
import tempfile

from clusters.keys import create_all
from kvtest import Claims, Cluster, eq, wait_until
from ports import free_ports

BASE = free_ports()
BLOCK = 32768  # of a RocksDB log or MANIFEST


def last_records(data):
    """The offsets of the records in the last block."""
    at, found = (len(data) - 1) // BLOCK * BLOCK, []
    while 0 <= at <= len(data) - 7:
        found.append(at)
        at += 7 + struct.unpack_from("<H", data, at + 4)[0]
    return found


def flip(data, at):
    return data[:at] + bytes([data[at] ^ 0x40]) + data[at + 1:]


def damages(path):
    """Yields the name of each kind of damage, and what it leaves of the file."""
    data = path.read_bytes()
    yield "deleted", None
    if not data:
        return
    used = data.rstrip(b"\0") if path.suffix == ".log" else data  # zeros follow the last record
    half = len(used) // 2
    yield "emptied", b""
    yield "halved", data[:half]
    yield "zeroed from the middle", data[:half].ljust(len(data), b"\0")
    yield "flipped", flip(data, half)
    if path.suffix == ".log" or path.name.startswith("MANIFEST"):
        for at in last_records(used)[-2 if path.suffix == ".log" else -8:]:
            yield f"cut at {at}", data[:at]
            yield f"zeroed from {at}", data[:at].ljust(len(data), b"\0")
            yield f"length flipped at {at}", flip(data, at + 5)


def sweep(c, values, pattern):
    """Damages each file in each way. The only node must refuse to start, fail a read, or be right."""
    (c.data_dir(1) / "reserve").write_bytes(b"")
    good = c.data_dir(1).rename(c.dir / "good")
    files = sorted(p for p in good.rglob("*") if p.is_file())
    wrong, n_refused = [], 0
    for path in (p for p in files if p.match(pattern)):
        for name, left in damages(path):
            shutil.rmtree(c.data_dir(1) / "db", ignore_errors=True)
            for source in files:
                target = c.data_dir(1) / source.relative_to(good)
                target.parent.mkdir(parents=True, exist_ok=True)
                target.unlink(missing_ok=True)
                if source != path:
                    shutil.copy(source, target)
                elif left is not None:
                    target.write_bytes(left)
            c.start(wait=False)
            wait_until(lambda: c.procs[1].poll() is not None or c.health(1).status, 60, "it starts or exits")
            if c.procs[1].poll() is not None:
                eq(c.procs.pop(1).returncode, 1, f"{path.name} {name}: {c.log(1)[-250:]}")
                n_refused += 1
                continue
            answers = {key: c.http("GET", f"/kv/{key}") for key in values}
            if any(a.status < 500 and a.body != values[key] for key, a in answers.items()):
                wrong.append(f"{path.name} {name}")
            c.kill9()
    eq(wrong, [])
    assert n_refused > 0
    c.wipe(1)
    good.rename(c.data_dir(1))
    c.start()
    for key, value in values.items():
        eq(c.http("GET", f"/kv/{key}").body, value, "without damage")


def every_file(t):
    with t.claim("no damage to any one file makes a key absent or wrong"), Cluster(1, BASE, rf=1) as c:
        values = create_all(c, {"table": b"1", "large": b"2" * 300_000, "inline-blocks": b"4" * 100_000})
        c.restart()
        values |= create_all(c, {f"log{i}": b"3" for i in range(3)})
        c.kill9()
        sweep(c, values, "*")


def older_log(t):
    with t.claim("no damage to a log before the newest makes a key absent"), Cluster(1, BASE, rf=1) as c:
        values = {}
        while len(logs := sorted(c.data_dir(1).glob("db/*.log"))) < 3:
            values |= create_all(c, {f"k{len(values)}": b"v" * 30_000})
        values |= create_all(c, {"last": b"v"})
        c.kill9()
        sweep(c, values, logs[1].name)


def minority(t, fsync):
    with t.claim(f"--fsync {fsync}: a node whose log is gone recovers before it votes"), \
            Cluster(3, BASE, fsync=fsync) as c:
        c.stop(1, 3)
        c.start(1)  # its incarnation is in a table now
        values = create_all(c, {f"k{i}": b"v" for i in range(20)})
        c.kill9()
        for log in c.data_dir(1).glob("db/*.log"):
            log.unlink()
        c.start(1, 3, wait=False)
        c.wait("started", nodes=[3])
        eq(wait_until(lambda: c.health(1).status, 60, "node-1 answers"), 503)
        eq(c.http("PUT", "/kv/k0", b"other", {"If-None-Match": "*"}).status, 503)
        c.start(2)
        for key, value in values.items():
            eq(c.replica(1, key)[2], value)


if os.access("/dev/shm", os.W_OK) and shutil.disk_usage("/dev/shm").free > 1 << 30:
    tempfile.tempdir = "/dev/shm"  # the sweeps start a node many times, and need no real syncs

with Claims() as t:
    every_file(t)
    older_log(t)
    for mode in ("always", "everysec", "never"):
        minority(t, mode)
