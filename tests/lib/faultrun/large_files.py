"""large_files.py - self-describing file contents, and the fault run's workloads on large files.

A workload's step(rng) makes one operation through a mount. It raises OSError if the mount fails it, and AssertionError
if the result is wrong.
"""
import contextlib
import errno
import http.client
import os
import struct
import time

from kvtest import request
from faultrun.linear import Op

PAGE = 4096
LABEL = struct.Struct("<24sII")  # version, size of the file, offset of the page
SIZES = (3000, 70_000, 70_000, 900_000, 2_200_000, 13_000_000)  # inline; one and two index levels; staged
RENAMED, OVERWRITTEN, SHARED = "large-renamed", "large-overwritten", "large-shared"
FIRST_VERSION = "first"
SLOT_WIDTHS = (1, 100, 4096, 5000, 40_000) * 4
SLOT_GAP = 150_001
WITHHELD_S = 9.5  # an overwrite that takes longer is published unfinished

closed_at = {}  # by the token of a version


def version_bytes(version, size):
    """Returns contents in which every page names its version, the file's size and its own offset."""
    labels = (LABEL.pack(version.encode(), size, offset) for offset in range(0, size, PAGE))
    return b"".join(label * (PAGE // LABEL.size) for label in labels)[:size]


def version_of(data):
    """Returns the version that data is, after checking that it is all of it and nothing else."""
    assert len(data) >= LABEL.size, f"only {len(data)} bytes"
    name, size, _ = LABEL.unpack_from(data)
    version = name.rstrip(b"\0").decode()
    assert len(data) == size, f"version {version!r}: {len(data)} bytes instead of {size}"
    want = version_bytes(version, size)
    if data != want:
        at = next(at for at in range(0, size, PAGE) if data[at:at + PAGE] != want[at:at + PAGE])
        raise AssertionError(f"version {version!r}: wrong page at {at} of {size}: {data[at:at + LABEL.size]}")
    return version


def read_all(f, size):
    """A read that fails halfway is short, and only the next one reports the error."""
    data = b""
    while len(data) < size and (part := f.read(size - len(data))):
        data += part
    return data


def write_all(f, data):
    """Outlasts the loss of a quorum, since closing the file early would publish a part of data."""
    rest = memoryview(data)
    while rest:
        try:
            rest = rest[f.write(rest):]
        except OSError as e:
            if e.errno != errno.EHOSTDOWN:
                raise
            time.sleep(0.05)


def may_be_unfinished(history, data, since):
    """True if data is the start of a long overwrite, and no complete version was stored after that before `since`."""
    now = time.monotonic()
    for op in reversed([op for op in history if op.kind == "put"]):
        if op.out == "ok" and op.end < since:
            return False
        if closed_at.get(op.token, now) - op.start >= WITHHELD_S and any(
                size > len(data) and version_bytes(op.token, size).startswith(data) for size in SIZES):
            return True
    return False


class Replacer:
    """Publishes new versions: of RENAMED by write and rename, of OVERWRITTEN by a truncating overwrite."""

    pause_s = 1

    def __init__(self, name, path, history):
        self.name, self.path, self.history = name, path, history
        self.serial = 0

    def step(self, rng):
        self.serial += 1
        op = Op("put", f"{self.name}.{self.serial}", start=time.monotonic(), who=self.name)
        self.history.append(op)
        written = self.path if self.path.name == OVERWRITTEN else self.path.with_name(f"beside-{op.token}")
        try:
            with open(written, "wb", buffering=0) as f:
                write_all(f, version_bytes(op.token, rng.choice(SIZES)))
            if written != self.path:
                written.rename(self.path)
            op.out, op.end = "ok", time.monotonic()
        finally:
            closed_at[op.token] = time.monotonic()
            if op.out != "ok" and written != self.path:
                with contextlib.suppress(OSError):
                    written.unlink()


class Reader:
    """Reads whole versions, often with a pause in which the file is replaced and opened by others."""

    pause_s = 0.3

    def __init__(self, name, path, history):
        self.name, self.path, self.history = name, path, history

    def step(self, rng):
        op = Op("get", start=time.monotonic(), who=self.name)
        with open(self.path, "rb", buffering=0) as f:
            mtime_ns = os.fstat(f.fileno()).st_mtime_ns
            head = f.read(1000)
            time.sleep(rng.choice((0, 0, 0.1, 1)))
            data = head + f.readall()
            if self.path.name == OVERWRITTEN and os.fstat(f.fileno()).st_mtime_ns != mtime_ns:
                return  # it may be a mix, as on a local disk
            if self.path.name == OVERWRITTEN and may_be_unfinished(self.history, data, op.start):
                return
            op.value = (version_of(data),)
        op.out, op.end = "ok", time.monotonic()
        self.history.append(op)


class Slot:
    """A byte range of SHARED with a single writer, which fills it with one byte value at a time."""

    def __init__(self, offset, width):
        self.offset, self.width = offset, width
        self.value = 0
        self.allowed = {0}  # the last acknowledged value, and those of failed writes since

    def check(self, data):
        assert len(data) == self.width and set(data) <= self.allowed, (
            f"{SHARED} at {self.offset}: {len(data)} bytes of {set(data)}, want {self.width} of {self.allowed}")


def shared_size(n_writers):
    return sum(SLOT_GAP + n_writers * width for width in SLOT_WIDTHS)


class Patcher:
    """Writer `index` of SHARED. Its slots share pages and blocks with those of the other writers."""

    pause_s = 0.05

    def __init__(self, name, path, index, n_writers, servers):
        self.name, self.path, self.servers = name, path, servers
        self.slots, offset = [], 0
        for width in SLOT_WIDTHS:
            self.slots.append(Slot(offset + index * width, width))
            offset += SLOT_GAP + n_writers * width

    def check_stored(self, slot, host, port):
        """Reads over HTTP, since the mount's cache could hide a lost write."""
        headers = {"Range": f"bytes={slot.offset}-{slot.offset + slot.width - 1}"}
        with contextlib.suppress(OSError, http.client.HTTPException):
            response = request(port, "GET", f"/kv/{SHARED}", headers=headers, timeout=1, host=host)
            assert response.status in (206, 503), response
            if response.status == 206:
                slot.check(response.body)

    def step(self, rng):
        slots = rng.sample(self.slots, rng.randint(1, 3))
        self.check_stored(slots[0], *rng.choice(self.servers.copy()))
        with open(self.path, "r+b", buffering=0) as f:
            for slot in slots:
                f.seek(slot.offset)
                slot.check(read_all(f, slot.width))
                slot.value = slot.value % 255 + 1
                slot.allowed.add(slot.value)
                f.seek(slot.offset)
                write_all(f, bytes([slot.value]) * slot.width)
                if rng.random() < 0.03:
                    time.sleep(rng.uniform(0.8, 1.2))  # what follows races with write-back
            if rng.random() < 0.5:
                os.fsync(f.fileno())
        for slot in slots:
            slot.allowed = {slot.value}


def workloads(mounts, index, histories, servers):
    """Returns the workloads of mounts[index]. They record in histories[RENAMED] and histories[OVERWRITTEN]."""
    path, k = mounts[index], index + 1
    renamed, overwritten = ((path / key, histories[key]) for key in (RENAMED, OVERWRITTEN))
    found = [Patcher(f"p{k}", path / SHARED, index, len(mounts), servers), Replacer(f"w{k}", *renamed)]
    found += [Reader(f"r{k}{j}", *renamed) for j in "abc"]
    if index == 0:  # readers on the same mount would see the truncation, as POSIX says
        return [*found, Replacer(f"o{k}", *overwritten)]
    return found + [Reader(f"r{k}{j}", *overwritten) for j in "de"]
