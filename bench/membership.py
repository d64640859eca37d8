"""Grows a cluster from three nodes to six, and shrinks it to the three new ones, under load."""
import http.client
import itertools
import json
import os
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from threading import Event

from sandbox import Failure, run
from systems import NODES, fetch
from trial import Trial

NEW_NODES = (4, 5, 6)
GATEWAY_PORT = 8080
N_HOT = 100  # keys of each client
PAUSE_S = 0.005
MIB = 1 << 20


@dataclass(frozen=True)
class Client:
    kind: str
    write: Callable[[int, bytes], object]
    read: Callable[[int], bytes]


@dataclass
class Period:
    latencies: dict[str, list[float]] = field(default_factory=dict)  # by kind of call
    failures: list[str] = field(default_factory=list)
    network_bytes: int = 0
    copied_bytes: int = 0
    seconds: float = 0

    def calls(self) -> list[float]:
        return [took for values in self.latencies.values() for took in values]

    def p99(self, kind: str) -> float:
        values = sorted(self.latencies[kind], reverse=True)
        return values[len(values) // 100]


def http_client(name: str) -> Client:
    connection = http.client.HTTPConnection("127.0.0.1", GATEWAY_PORT)

    def call(method: str, key: int, body: bytes | None = None) -> bytes:
        connection.request(method, f"/kv/{key}-{name}", body)
        response = connection.getresponse()
        if response.status >= 300:
            raise Failure(f"{response.status} {response.read()!r}")
        return response.read()

    return Client("HTTP", partial(call, "PUT"), partial(call, "GET"))


def mount_client(mount: Path) -> Client:
    return Client("mount", lambda key, data: (mount / f"{key}-{mount.name}").write_bytes(data),
                  lambda key: (mount / f"{key}-{mount.name}").read_bytes())


def work(client: Client, period: Period, stop: Event) -> None:
    writes, reads = (period.latencies.setdefault(f"{client.kind} {verb}", []) for verb in ("write", "read"))
    for key in itertools.cycle(range(N_HOT)):
        value, began = os.urandom(100), time.perf_counter()
        try:
            client.write(key, value)
            written = time.perf_counter()
            if client.read(key) != value:
                raise Failure("wrong data")
            reads.append(time.perf_counter() - written)
            writes.append(written - began)
        except (OSError, Failure, http.client.HTTPException) as error:
            period.failures.append(f"{client.kind}: {error}")
        if stop.wait(PAUSE_S):
            break


def loopback_bytes() -> int:
    return int(Path("/proc/net/dev").read_text().split("lo:")[1].split()[0])


def copied_bytes() -> int:
    """Only the new nodes gain keys. Those that still wait to join have no counter."""
    return sum(fetch(8080 + n, "/status").get("repair", {}).get("bytes_copied", 0) for n in NEW_NODES)


@contextmanager
def under_load(clients: list[Client]) -> Iterator[Period]:
    period, stop = Period(), Event()
    copied, sent, began = copied_bytes(), loopback_bytes(), time.perf_counter()
    with ThreadPoolExecutor(len(clients)) as pool:
        workers = [pool.submit(work, client, period, stop) for client in clients]
        try:
            yield period
        finally:
            stop.set()
    for worker in workers:
        worker.result()
    period.network_bytes, period.seconds = loopback_bytes() - sent, time.perf_counter() - began
    period.copied_bytes = copied_bytes() - copied


def start_spares(t: Trial) -> None:
    command = t.box.daemons["node-1"].args
    assert isinstance(command, list)
    kvnode = command[0], "--config", t.box.dir / "cluster.json"
    t.box.spawn("gateway", *kvnode, "--gateway", f"127.0.0.1:{GATEWAY_PORT}")
    for n in NEW_NODES:
        t.box.spawn(f"node-{n}", *kvnode, "--id", f"node-{n}", "--data", t.box.dir / f"node-{n}",
                    "--join", f"127.0.0.1:{8080 + n}")
    t.box.wait_for("the gateway", lambda: fetch(GATEWAY_PORT, "/ready"))
    t.box.wait_for("the new nodes", lambda: all(fetch(8080 + n, "/status") for n in NEW_NODES))


def report(t: Trial, row: str, period: Period, normal: Period, required: int) -> None:
    of_load = normal.network_bytes * len(period.calls()) / len(normal.calls())
    t.record(f"{row}: time", "s", period.seconds)
    t.record(f"{row}: failed calls", "calls", len(period.failures))
    for kind in sorted(normal.latencies):
        t.record(f"{row}: {kind}, p99", "x normal", period.p99(kind) / normal.p99(kind))
        t.record(f"{row}: {kind}, p99", "ms", 1000 * period.p99(kind))
    t.record(f"{row}: slowest call", "ms", 1000 * max(period.calls()))
    t.record(f"{row}: bytes moved", "x required", period.copied_bytes / required)
    t.record(f"{row}: loopback traffic", "x required", (period.network_bytes - of_load) / required)
    if period.failures:
        raise Failure(period.failures[0])


def membership(t: Trial) -> None:
    kvctl = partial(run, t.box.dir / "kvctl", "--config", t.box.dir / "cluster.json", "--json")
    kvctl("ring", "set", "hash=fnv1a-mix")
    t.fill(t.sizes.keys[0])
    for n in range(max(t.sizes.large_mib)):
        (t.box.mount / f"large-{n}").write_bytes(os.urandom(MIB))
    start_spares(t)
    clients = [*map(http_client, "ab"), *map(mount_client, (t.box.mount, t.box.add_mount("other")))]
    run("sync", "--file-system", t.box.dir)
    with under_load(clients) as normal:
        time.sleep(10 * t.sizes.seconds)
    for kind in sorted(normal.latencies):
        t.record(f"normal: {kind}, p99", "ms", 1000 * normal.p99(kind))
    with under_load(clients) as growing:
        result = kvctl("node", "add", *(f"node-{n}=127.0.0.1:{8080 + n}" for n in NEW_NODES))
    report(t, "3 to 6 nodes", growing, normal, json.loads(result)["plan"]["bytes"])
    with under_load(clients) as shrinking:
        result = kvctl("node", "remove", *(f"node-{n}" for n in NODES))
        for n in NODES:
            t.box.daemons.pop(f"node-{n}").kill()
        time.sleep(t.sizes.seconds / 2)
    report(t, "6 to 3 other nodes", shrinking, normal, json.loads(result)["plan"]["bytes"])
