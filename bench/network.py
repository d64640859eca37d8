"""Gives a sandbox's clients and servers machines of their own, on links with a delay or a rate.

A machine is a network namespace. Its link leads to the sandbox's own namespace, which routes between the links."""
import json
import os
import socket
import statistics
import sys
import time
from pathlib import Path

from sandbox import HOST, Machine, Sandbox, run

CLIENT_HOST = "10.99.0.2"
BYTES_PER_MBIT = 125_000
ETHERNET_MTU = 1500
LARGEST_MTU = 65535
QUEUE_MS = 50
PROBES = 100


def start_machine(box: Sandbox, link: str, address: str, *command: object) -> Machine:
    """command: stays running in a new network namespace."""
    os.environ["KVNODE_OPEN"] = "1"  # for the nodes that start later
    box.spawn(link, *command)
    namespace = Path(f"/proc/{box.daemons[link].pid}/ns/net")
    box.wait_for(f"the namespace of {link}", lambda: not namespace.samefile("/proc/self/ns/net"))
    return Machine(address, namespace, link)


def bring_up(machine: Machine, mtu: int) -> None:
    for side, address, peer in (((), HOST, machine.address), (machine.enter, machine.address, HOST)):
        run(*side, "ip", "address", "add", address, "peer", peer, "dev", machine.link)
        run(*side, "ip", "link", "set", machine.link, "up", "mtu", mtu, "txqueuelen", 10_000)
    run(*machine.enter, "ip", "link", "set", "lo", "up")
    run(*machine.enter, "ip", "route", "add", "default", "via", HOST, "src", machine.address)


def add_machine(box: Sandbox, link: str, address: str) -> Machine:
    machine = start_machine(box, link, address, "unshare", "--net", "sleep", "infinity")
    run("ip", "link", "add", link, "type", "veth", "peer", "name", link, "netns", box.daemons[link].pid)
    bring_up(machine, ETHERNET_MTU)
    return machine


def separate_clients(box: Sandbox, wire: Path, delay_ms: float, rate_mbit: int) -> None:
    """Either limit may be 0. The clients still reach the sandbox's loopback addresses, through their link."""
    if delay_ms:
        box.client = start_machine(box, "wire", CLIENT_HOST, wire, max(1, round(delay_ms * 1000 / 2)))
        box.wait_for("its end of the wire", lambda: run(*box.client.enter, "ip", "link", "show", "wire"))
        # Large packets keep the wire's share of the processors small.
        bring_up(box.client, ETHERNET_MTU if rate_mbit else LARGEST_MTU)
    else:
        box.client = add_machine(box, "client", CLIENT_HOST)
    for side in ((), box.client.enter):
        run(*side, "sysctl", f"net.ipv4.conf.{box.client.link}.route_localnet=1")
    run(*box.client.enter, "ip", "address", "flush", "dev", "lo")
    if rate_mbit:
        limit_rate(box.client, rate_mbit)


def separate_servers(box: Sandbox, numbers: tuple[int, ...], rate_mbit: int) -> None:
    run("sysctl", "net.ipv4.ip_forward=1")
    for n in numbers:
        box.servers[n] = add_machine(box, f"server{n}", f"10.99.0.{10 + n}")
        limit_rate(box.servers[n], rate_mbit)


def limit_rate(machine: Machine, mbit: int, *, strict: bool = False) -> None:
    """Limits each direction of its link. The burst lets a late timer catch up.

    strict: keep the burst below a small commit, which would otherwise take no time on the link."""
    burst_kib = max(6, mbit // 32) if strict else 32 + mbit
    for side in ((), machine.enter):
        run(*side, "tc", "qdisc", "replace", "dev", machine.link, "root", "tbf", "rate", f"{mbit}mbit",
            "burst", f"{burst_kib}kb", "latency", f"{QUEUE_MS}ms")


def lift_limit(machine: Machine) -> None:
    for side in ((), machine.enter):
        run(*side, "tc", "qdisc", "delete", "dev", machine.link, "root")


def sent_and_received(machine: Machine) -> tuple[int, int]:
    """The bytes that its limited link has carried, headers included."""
    sent, received = (json.loads(run(*side, "tc", "-json", "-statistics", "qdisc", "show", "dev", machine.link))[0]
                      for side in (machine.enter, ()))
    return sent["bytes"], received["bytes"]


def bytes_carried(machine: Machine) -> int:
    return sum(sent_and_received(machine))


def round_trip_ms(box: Sandbox) -> float:
    """The median time that a client takes to connect, which is one round trip."""
    with socket.create_server(("127.0.0.1", 0), backlog=PROBES) as server:
        return float(run(*box.client.enter, sys.executable, __file__, server.getsockname()[1]))


def connect_ms(port: int) -> float:
    with socket.socket() as connection:
        began = time.perf_counter()
        connection.connect(("127.0.0.1", port))
        return (time.perf_counter() - began) * 1000


if __name__ == "__main__":
    print(statistics.median(connect_ms(int(sys.argv[1])) for _ in range(PROBES)))
