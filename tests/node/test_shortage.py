"""test_shortage.py - a store works again by itself after a passing shortage, or the loss of values/."""
import errno
import shutil
import socket
import subprocess
import time

from clusters.disks import ShimCluster
from kvtest import Claims, Cluster, Threads, eq, unavailable
from ports import free_ports

BASE = free_ports()
LARGE = b"v" * 300_000
SUSPENDED = ["unshare", "--time", "--boottime", "1000000"]  # clocks as after a long suspend


def shortage(port, call, code):
    with ShimCluster(n=1, rf=1, base_port=port) as c:
        c.start()
        value, n = b"v" * 65_000, 1
        eq(c.http("PUT", "/kv/k0", value).status, 201)
        c.fault(1, f"{call} db/ {code}\n{call} probe {code}\n")
        while c.http("PUT", f"/kv/k{n}", value).status == 201:
            n += 1
            assert n < 2000, "the fault has no effect"
        c.wait_health(1, 503, limit_s=90)
        c.no_fault(1)
        c.wait_health(1, 200, limit_s=90)
        eq(c.http("PUT", "/kv/after", value).status, 201)
        for i in range(n):
            eq(c.http("GET", f"/kv/k{i}").body, value)


def removed(port, name):
    with Cluster(2, port, rf=2) as c:
        eq(c.http("PUT", "/kv/before", LARGE).status, 201)
        shutil.rmtree(c.data_dir(1) / name)
        c.wait_health(1, 503, limit_s=90)
        c.wait("started")
        eq(c.http("PUT", "/kv/after", LARGE).status, 201)
        eq(c.http("GET", "/kv/before").body, LARGE)
        c.wait_same(["before"], 60, "node-1 has the value again")


def reload_time(port):
    if subprocess.run([*SUSPENDED, "true"], stderr=subprocess.DEVNULL).returncode != 0:
        unavailable("a time namespace")
    with Cluster(1, port, rf=1, start=False) as c, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(c.dir / "notify"))
        manager.settimeout(90)
        command = [*SUSPENDED, "env", f"NOTIFY_SOCKET={c.dir}/notify", *c.command(1)]
        c.command = lambda *_: command
        c.start()
        before = time.monotonic()
        shutil.rmtree(c.data_dir(1) / "values")
        while b"RELOADING=1" not in (message := manager.recv(200)):
            pass
        assert before <= int(message.split(b"MONOTONIC_USEC=")[1]) / 1e6 <= time.monotonic(), message


CASES = [
    ("writes resume after EDQUOT in a write", lambda port: shortage(port, "write", errno.EDQUOT)),
    ("writes resume after EDQUOT in a sync", lambda port: shortage(port, "sync", errno.EDQUOT)),
    ("writes resume after EMFILE", lambda port: shortage(port, "create", errno.EMFILE)),
    ("without values/ a node is unhealthy, and repairs itself", lambda port: removed(port, "values")),
    ("without a part of values/ it does the same", lambda port: removed(port, "values/7f")),
    ("a restart tells systemd the time by CLOCK_MONOTONIC", reload_time),
]

with Claims() as t:
    runs = Threads(len(CASES), lambda i: CASES[i][1](BASE + 2 * i))  # each mostly waits for the store's probes
    for (sentence, _), run in zip(CASES, runs.calls):
        with t.claim(sentence):
            run.result()
