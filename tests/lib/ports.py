"""ports.py - free TCP ports, so that tests run beside each other and beside the machine's own services."""
import contextlib
import random
import socket

BLOCK_SIZE = 100
# Below the kernel's ephemeral range, so that no outgoing connection takes the port of a stopped node, and below the
# fixed ports of the compatibility fixtures.
FIRST_PORT, LAST_PORT = 10000, 26999

_held_until_exit = []


class PortBlock:
    """Reserves the ports base .. base + BLOCK_SIZE - 1 against other tests, until release() or the process's end.

    The reservation is an abstract socket: like a port, it belongs to the network namespace and leaves no file."""

    def __init__(self):
        bases = range(FIRST_PORT, LAST_PORT, BLOCK_SIZE)
        for self.base in random.SystemRandom().sample(bases, len(bases)):
            self.reservation = socket.socket(socket.AF_UNIX)
            with contextlib.suppress(OSError):
                self.reservation.bind(f"\0kvtest-ports-{self.base}")
                for port in range(self.base, self.base + BLOCK_SIZE):
                    with socket.socket() as probe:
                        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                        probe.bind(("", port))
                return
            self.release()
        raise OSError(f"no {BLOCK_SIZE} consecutive ports are free between {FIRST_PORT} and {LAST_PORT}")

    def release(self):
        self.reservation.close()


def free_ports():
    """Returns the first of BLOCK_SIZE free ports, which stay reserved until this process ends."""
    _held_until_exit.append(PortBlock())
    return _held_until_exit[-1].base
