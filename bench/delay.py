"""Puts a sandbox's clients in a network namespace of their own, behind a wire with a delay."""
import socket
import statistics
import sys
import time
from pathlib import Path

from sandbox import HOST, Sandbox, run

CLIENT_HOST = "10.99.0.2"
PROBES = 100


def separate_clients(box: Sandbox, wire: Path, delay_ms: float) -> None:
    """Adds delay_ms to the clients' round trips. The servers keep their loopback addresses."""
    box.spawn("wire", wire, max(1, round(delay_ms * 1000 / 2)))
    namespace = Path(f"/proc/{box.daemons['wire'].pid}/ns/net")
    client = ("nsenter", f"--net={namespace}")
    box.wait_for("the clients' namespace", lambda: not namespace.samefile("/proc/self/ns/net"))
    box.wait_for("its end of the wire", lambda: run(*client, "ip", "link", "show", "wire"))
    for side, address, peer in (((), HOST, CLIENT_HOST), (client, CLIENT_HOST, HOST)):
        run(*side, "sysctl", "net.ipv4.conf.wire.route_localnet=1")
        run(*side, "ip", "address", "add", address, "peer", peer, "dev", "wire")
        # Large packets keep the wire's share of the processors small.
        run(*side, "ip", "link", "set", "wire", "up", "mtu", 65535, "txqueuelen", 10_000)
    run(*client, "ip", "link", "set", "lo", "up")
    run(*client, "ip", "address", "flush", "dev", "lo")
    run(*client, "ip", "route", "add", "127.0.0.0/8", "dev", "wire", "src", CLIENT_HOST)
    box.as_client, box.client_host = client, CLIENT_HOST


def round_trip_ms(box: Sandbox) -> float:
    """The median time that a client takes to connect, which is one round trip."""
    with socket.create_server(("127.0.0.1", 0), backlog=PROBES) as server:
        return float(run(*box.as_client, sys.executable, __file__, server.getsockname()[1]))


def connect_ms(port: int) -> float:
    with socket.socket() as connection:
        began = time.perf_counter()
        connection.connect(("127.0.0.1", port))
        return (time.perf_counter() - began) * 1000


if __name__ == "__main__":
    print(statistics.median(connect_ms(int(sys.argv[1])) for _ in range(PROBES)))
