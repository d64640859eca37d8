"""The `traffic` group: bytes and messages of work that is rarely timed, each as a ratio to a baseline."""
import itertools
import os
import re
import urllib.request
from collections.abc import Callable
from functools import partial
from pathlib import Path

from sandbox import expect, run
from systems import S3_PORT
from trial import Trial

KIB = 1024
SMALL, LARGE = 60 * KIB, 100 * KIB  # stored whole, and in blocks
N_FILES, N_APPENDS, N_OBJECTS = 40, 10, 300
TRIES = 3
LINE = b"x" * 80
NUMBERS = itertools.count()

Counter = Callable[[], float]


def request(port: int, path: str, method: str = "GET", body: bytes | None = None) -> bytes:
    with urllib.request.urlopen(urllib.request.Request(f"http://127.0.0.1:{port}{path}", body, method=method),
                                timeout=20) as response:
        return bytes(response.read())


def loopback_kib() -> float:
    return int(re.findall(r"lo: *(\d+)", Path("/proc/self/net/dev").read_text())[0]) / KIB


def messages_in(metrics: str) -> float:
    return sum(map(float, re.findall(r"^kvfs_peer_requests_total\S* (\S+)", metrics, re.MULTILINE)))


def cost(counter: Counter, work: Callable[[int], object]) -> float:
    """The lowest of work(0), work(1) ...: a background task or a hedged request only adds to a count."""
    def once(i: int) -> float:
        before = counter()
        work(i)
        return counter() - before

    return min(map(once, range(TRIES)))


def compare(t: Trial, row: str, unit: str, figure: float, baseline: str, base: float) -> None:
    t.record(row, unit, figure)
    t.record(f"{row}: ratio", f"x {baseline}", figure / base)


def cost_of_file(t: Trial, counter: Counter, size: int, command: str, before: str = "true") -> float:
    """Runs shell commands on a new directory $0, and returns the cost of the second for each of its files."""
    directories = [t.box.mkdir(f"mnt/d{next(NUMBERS)}") for _ in range(TRIES)]
    for directory in directories:
        for i in range(N_FILES):
            (directory / str(i)).write_bytes(os.urandom(size))
        run("sh", "-ec", before, directory)
    t.barrier()
    return cost(counter, lambda i: (run("sh", "-ec", command, directories[i]), t.barrier())) / N_FILES


def moves_and_links(t: Trial) -> None:
    for row, command, before in (("mv of a directory", "mv $0 $0.new; ls $0.new", "true"),
                                 ("cp -al, first link", "cp -al $0 $0.new", "true"),
                                 ("cp -al, further link", "cp -al $0 $0.new", "cp -al $0 $0.first")):
        small, large = (cost_of_file(t, loopback_kib, size, command, before) for size in (SMALL, LARGE))
        compare(t, f"{row}, a file of 60 KiB", "KiB", small, "100 KiB", large)


def appends(t: Trial) -> None:
    def by_mount(path: Path) -> None:
        with open(path, "ab") as file:
            file.write(LINE)
        t.barrier()

    def by_http(path: Path) -> None:
        request(t.box.ports[0], f"/kv/{path.name}?append", "POST", LINE)

    def cost_of_append(append: Callable[[Path], None], size: int) -> float:
        path, data = t.box.mount / f"log{next(NUMBERS)}", os.urandom(size)
        path.write_bytes(data)
        t.barrier()
        kib = cost(loopback_kib, lambda _: list(map(append, [path] * N_APPENDS)))
        expect(request(t.box.ports[0], f"/kv/{path.name}") == data + LINE * N_APPENDS * TRIES, "the log")
        return kib / N_APPENDS

    for row, append in (">>", by_mount), ("HTTP append", by_http):
        small, large = (cost_of_append(append, size) for size in (SMALL, LARGE))
        compare(t, f"{row} of 80 bytes to 60 KiB", "KiB", small, "100 KiB", large)


def hard_links(t: Trial) -> None:
    of_file = partial(cost_of_file, t, lambda: messages_in((t.box.mount / ".kvfs/metrics").read_text()), 100)
    for row, command, baseline, base_command in (("ls -l", "ls -l $0.new", "cat", "cat $0.new/*"),
                                                 ("rm -r", "rm -r $0.new", "rm -r", "rm -r $0.new")):
        compare(t, f"{row}, a hard link", "messages", of_file(command, "cp -al $0 $0.first; cp -al $0 $0.new"),
                f"{baseline} of a plain file", of_file(base_command, "cp -r $0 $0.new"))


def s3_listing(t: Trial) -> None:
    def cost_of_listing(port: int, path: str) -> float:
        return cost(lambda: messages_in(request(t.box.ports[0], "/metrics").decode()),
                    lambda _: expect(request(port, path).count(b"list/object") == N_OBJECTS, "the listing"))

    assert t.box.start_s3
    t.box.start_s3()
    t.barrier()
    for i in range(N_OBJECTS):
        request(S3_PORT, f"/bench/list/object{i}", "PUT", b"x")
    compare(t, f"S3 listing of {N_OBJECTS} objects", "messages", cost_of_listing(S3_PORT, "/bench?list-type=2"),
            "GET /kv", cost_of_listing(t.box.ports[0], "/kv?prefix=bench/list/"))


def traffic(t: Trial) -> None:
    moves_and_links(t)
    appends(t)
    hard_links(t)
    s3_listing(t)
