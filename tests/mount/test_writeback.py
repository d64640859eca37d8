"""test_writeback.py - data is stored while its file stays open, and after a close that failed."""
import contextlib
import errno
import os
import subprocess

from failures.outages import error_of
from kvtest import Claims, Cluster, eq, soon, wait_until
from faultrun.large_files import version_bytes

LIMIT_S = 60
MIB = 1 << 20


def stored(key):
    """Returns the value, or the status if there is none."""
    response = c.http("GET", f"/kv/{key}")
    return response.body if response.status == 200 else response.status


def unstored(mount):
    return {entry["key"] for entry in mount.status()["files"]["dirty"]}


@contextlib.contextmanager
def tail(path):
    """Runs tail -f, and yields a function that returns its output so far."""
    output = c.dir / "tail.out"
    with open(output, "wb") as out:
        process = subprocess.Popen(["tail", "-f", "-s0.05", "-c+1", path], stdout=out, stderr=subprocess.DEVNULL)
    try:
        yield output.read_bytes
    finally:
        process.kill()
        process.wait()


# A child process closes its copies of open files, which stores them: none is started while a file has unstored data.
with Claims() as t, Cluster() as c:
    mount = c.mount("m")
    m, n = mount.path, c.mount("n").path

    with t.claim("a log that stays open appears on another mount, and survives kill -9 of its own"):
        log = open(m / "service.log", "wb", buffering=0)
        log.write(b"one\n")
        soon(lambda: stored("service.log"), b"one\n")
        log.write(b"two\n")
        soon((n / "service.log").read_bytes, b"one\ntwo\n")
        mount.kill9()
        error_of(log.close)
        mount.start()
        eq((m / "service.log").read_bytes(), b"one\ntwo\n")

    for size in 100, 200_000:
        with t.claim(f"tail -f on another mount follows appends to an open log of {size} bytes, and a copytruncate"):
            name, want = f"tailed-{size}", b"x" * size
            (m / name).write_bytes(want)
            with tail(n / name) as output, open(m / name, "ab", buffering=0) as log:
                soon(output, want)
                log.write(b"appended\n")
                soon(output, want := want + b"appended\n")
                os.truncate(m / name, 0)  # as logrotate does
                log.write(b"after truncate\n")
                soon(output, want := want + b"after truncate\n")
                (m / name).write_bytes(b"")  # as `: > log` does
                log.write(b"again\n")
                soon(output, want + b"again\n")
            eq(stored(name), b"again\n")

    with t.claim("a writer goes on in a log that another mount has truncated"):
        with open(m / "rotated", "ab", buffering=0) as log:
            log.write(b"before\n")
            os.fsync(log.fileno())
            (n / "rotated").write_bytes(b"")
            eq(stored("rotated"), b"")
            log.write(b"after\n")
        eq(stored("rotated"), b"after\n")

    with t.claim("a reader that has followed an append goes on in an overwrite"):
        (m / "grown").write_bytes(b"AAAA")
        with open(n / "grown", "rb", buffering=0) as reader:
            eq(reader.read(100), b"AAAA")
            with open(m / "grown", "ab") as f:
                f.write(b"aaaa")
            soon(lambda: reader.read(1), b"a")
            eq(reader.read(100), b"aaa")
            (m / "grown").write_bytes(b"B" * 20)
            eq((n / "grown").read_bytes(), b"B" * 20)
            eq(reader.read(100), b"B" * 12)

    with t.claim("O_SYNC and O_DSYNC writes are stored when they return"):
        for flag in os.O_SYNC, os.O_DSYNC:
            for append in 0, os.O_APPEND:
                name = f"sync-{flag | append}"
                with open(os.open(m / name, os.O_CREAT | os.O_WRONLY | flag | append), "wb", buffering=0) as f:
                    f.write(b"durable")
                    eq(stored(name), b"durable")

    with t.claim("write-back does not publish a truncating overwrite, even one that is staged; fsync does"):
        data = version_bytes("new", 24 * MIB)
        (m / "saved").write_bytes(b"old")
        with open(m / "saved", "wb", buffering=0) as f, open(m / "later", "wb", buffering=0) as later:
            f.write(data)
            later.write(b"x")
            soon(lambda: stored("later"), b"x")
            eq(stored("saved"), b"old")
            os.fsync(f.fileno())
            eq(stored("saved"), data)

    with t.claim("with overwrite=inplace, write-back publishes a truncating overwrite"):
        (m / "server.log").write_bytes(b"the last run\n")
        with open(c.mount("inplace", ["overwrite=inplace"]).path / "server.log", "wb", buffering=0) as f:
            f.write(b"started\n")
            soon(lambda: stored("server.log"), b"started\n")

    old = version_bytes("old", 200_000)
    modes = {"created": "wb", "appended": "ab", "patched": "r+b", "overwritten": "wb", "replaced": "r+b",
             "deleted": "ab", "created-twice": "wb", "overwritten-twice": "wb"}
    for name in modes.keys() - {"created", "created-twice"}:
        (m / name).write_bytes(old)
    files = {name: open(m / name, mode, buffering=0) for name, mode in modes.items()}
    c.kill9(2, 3)

    with t.claim("without a quorum close fails, and .kvfs/status shows the queue"):
        for f in files.values():
            f.write(b"new")
        eq({name: error_of(f.close) for name, f in files.items()}, dict.fromkeys(files, errno.EHOSTDOWN))
        soon(lambda: unstored(mount), set(files))
        soon(lambda: mount.status()["files"]["n_queued"], len(files))

    mount.sigstop()
    c.start(2, 3)
    for name in "replaced", "created-twice", "overwritten-twice":
        c.http("PUT", f"/kv/{name}", b"by another")
    c.http("DELETE", "/kv/deleted")
    mount.sigcont()

    with t.claim("queued data is stored when the quorum returns"):
        wait_until(lambda: not unstored(mount), LIMIT_S, "the queue is empty")
        for name, want in {"created": b"new", "appended": old + b"new", "patched": b"new" + old[3:]}.items():
            eq(stored(name), want, name)

    with t.claim("queued data does not touch a file that was replaced or deleted since"):
        eq([stored(name) for name in ("replaced", "created-twice", "deleted")], [b"by another", b"by another", 404])
        eq((m / "replaced").read_bytes(), b"by another")
        eq(stored("overwritten-twice"), b"by another")

    with t.claim("a truncating overwrite whose close failed is stored whole"):
        eq(stored("overwritten"), b"new")
        eq((m / "overwritten").read_bytes(), b"new")

    with t.claim("the queue keeps all that writes have accepted"):
        data = version_bytes("bounded", 3 * MIB)
        files = {f"bounded{i}": open(m / f"bounded{i}", "wb", buffering=0) for i in range(23)}
        for f in files.values():
            os.fsync(f.fileno())
        c.kill9(2, 3)
        for f in files.values():
            f.write(data)
            eq(error_of(f.close), errno.EHOSTDOWN)
        wait_until(lambda: (s := mount.status()["files"])["n_dirty"] == s["n_queued"], LIMIT_S, "all are released")
        eq(len(unstored(mount)), len(files))
        c.start(2)
        wait_until(lambda: not unstored(mount), LIMIT_S, "the queue is empty")
        for name in files:
            eq(stored(name), data, name)
