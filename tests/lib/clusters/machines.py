"""machines.py - machines for a test: network namespaces, joined by veth pairs to a bridge in one more namespace.

The namespaces have no names: they live as long as this process holds their descriptors or one of its children runs in
them. What is mounted is seen only by this process and its children, too. So nothing is left over, however the test
ends. Without root or ip(8), Machines() raises NoMachines. Loopback() then stands for machines that share everything
and cannot be cut off.
"""
import ctypes
import dataclasses
import fcntl
import os
import pathlib
import shutil
import struct
import subprocess
import sys
import threading

CLONE_NEWNS, CLONE_NEWNET = 0x00020000, 0x40000000
MS_REC, MS_PRIVATE = 0x4000, 1 << 18
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
TAP_FLAGS = 0x0002 | 0x1000 | 0x4000  # IFF_TAP, IFF_NO_PI, IFF_VNET_HDR
TAP_OFFLOADS = 0x01 | 0x02  # TUN_F_CSUM, TUN_F_TSO4: large frames keep the wire cheap
TAP_QUEUE_FRAMES = 20000  # holds a burst of 50 mounts, so that a wire loses only what its `loss` says
NET = "10.77.0."
HUB_ADDRESS = NET + "1"
QUEUE_MS = 50  # of a limited link
BURST_KIB = 72  # at least. tbf stalls for good if a lower rate makes its burst smaller than a queued frame
NOBODY = "02:00:00:00:00:01"  # a hardware address that no machine has

_libc = ctypes.CDLL(None, use_errno=True)


@dataclasses.dataclass(frozen=True)
class Wire:
    """What a machine's link does to packets, in each direction."""
    delay_s: float = 0
    loss: float = 0  # the share that it drops


class NoMachines(Exception):
    pass


def _check(result, what):
    if result != 0:
        err = ctypes.get_errno()
        raise OSError(err, f"{what}: {os.strerror(err)}")


def _new_namespace():
    """Returns a descriptor of a new network namespace. A thread of its own makes it, so that the caller stays put."""
    made = []

    def make():
        try:
            _check(_libc.unshare(CLONE_NEWNET), "unshare")
            made.append(os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC))
        except OSError as e:
            made.append(e)

    thread = threading.Thread(target=make)
    thread.start()
    thread.join()
    if isinstance(made[0], OSError):
        raise NoMachines(f"no network namespaces: {made[0]}")
    return made[0]


def _own_mounts():
    """What is mounted from now on disappears with this process. Call it while there is only one thread."""
    try:
        _check(_libc.unshare(CLONE_NEWNS), "unshare")
        _check(_libc.mount(b"none", b"/", None, MS_REC | MS_PRIVATE, None), "mount --make-rprivate /")
    except OSError as e:
        raise NoMachines(f"no mount namespace: {e}") from e


def enter_net(path):
    """Moves the calling thread to the network of a machine: it applies to new sockets. None: does nothing."""
    if path is None:
        return
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        _check(_libc.setns(fd, CLONE_NEWNET), "setns")
    finally:
        os.close(fd)


class Machine:
    """net: the path of its network namespace."""

    def __init__(self, name, address, fd):
        self.name, self.address, self.fd = name, address, fd
        self.net = f"/proc/{os.getpid()}/fd/{fd}"

    def prefix(self):
        """Words to put before a command so that it runs on this machine, and is killed when this program ends.

        A kvnode there serves the other machines, even without tokens."""
        return ["nsenter", f"--net={self.net}", "env", "KVNODE_OPEN=1", "setpriv", "--pdeathsig", "KILL"]

    def open_tap(self, name, offloads):
        """Returns the descriptor of a new TAP device of this machine."""
        with open("/proc/thread-self/ns/net", "rb") as home:
            enter_net(self.net)
            try:
                fd = os.open("/dev/net/tun", os.O_RDWR)
            finally:
                enter_net(f"/proc/self/fd/{home.fileno()}")
        fcntl.ioctl(fd, TUNSETIFF, struct.pack("16sH22x", name.encode(), TAP_FLAGS))
        fcntl.ioctl(fd, TUNSETOFFLOAD, offloads)
        return fd

    def ip(self, *lines):
        """Runs commands of ip(8), all in one batch."""
        r = subprocess.run(["nsenter", f"--net={self.net}", "ip", "-batch", "-"], input="\n".join(lines) + "\n",
                           capture_output=True, text=True, check=False, timeout=20)
        if r.returncode != 0:
            raise OSError(f"ip: {r.stderr.strip()}: {lines}")


class Machines:
    """One machine for each name. The calling thread moves to the hub, which reaches all of them.

    wires: by name, the Wire of each machine whose link delays or loses packets."""

    apart = True

    def __init__(self, names, wires):
        self.wires, self.carriers = wires, []
        missing = [tool for tool in ("ip", "nsenter", "setpriv") if shutil.which(tool) is None]
        if missing:
            raise NoMachines(f"not installed: {', '.join(missing)}")
        _own_mounts()
        self.hub = Machine("hub", HUB_ADDRESS, _new_namespace())
        self.all = {name: Machine(name, f"{NET}{10 + i}", _new_namespace()) for i, name in enumerate(names)}
        try:
            self._join()
        except (OSError, subprocess.SubprocessError) as e:
            raise NoMachines(str(e)) from e
        enter_net(self.hub.net)

    def __getitem__(self, name):
        return self.all[name]

    def _join(self):
        self.hub.ip("link add br0 type bridge", f"addr add {HUB_ADDRESS}/24 dev br0", "link set br0 up",
                    "link set lo up")
        for i, m in enumerate(self.all.values()):
            m.port = f"p{i}"
            if m.name in self.wires:
                self._lay_wire(m)
            else:
                self.hub.ip(f"link add {m.port} type veth peer name eth0 netns {m.net}")
            self.hub.ip(f"link set {m.port} master br0 up")
            m.ip("link set lo up", f"addr add {m.address}/24 dev eth0", "link set eth0 up")

    def _lay_wire(self, m):
        wire = self.wires[m.name]
        offloads = 0 if wire.loss else TAP_OFFLOADS  # a large frame stands for many packets
        ends = [self.hub.open_tap(m.port, offloads), m.open_tap("eth0", offloads)]
        self.hub.ip(f"link set {m.port} txqueuelen {TAP_QUEUE_FRAMES}")
        m.ip(f"link set eth0 txqueuelen {TAP_QUEUE_FRAMES}")
        program = pathlib.Path(__file__).with_name("long_wire.py")
        self.carriers.append(subprocess.Popen(
            [*self.hub.prefix(), sys.executable, program, *map(str, [wire.delay_s, wire.loss, *ends])], pass_fds=ends))
        for fd in ends:
            os.close(fd)

    def close(self):
        for carrier in self.carriers:
            carrier.kill()
            carrier.wait()
        for machine in self.hub, *self.all.values():
            os.close(machine.fd)

    def _qdisc(self, name, verb, *settings):
        for machine, device in (self.hub, self.all[name].port), (self.all[name], "eth0"):
            subprocess.run([*machine.prefix(), "tc", "qdisc", verb, "dev", device, "root", *settings], check=True)

    def limit(self, name, mbit, queue_ms=QUEUE_MS, burst_kib=None):
        """Sets the rate of a machine's link, in each direction."""
        self._qdisc(name, "replace", "tbf", "rate", f"{mbit}mbit", "burst", f"{burst_kib or BURST_KIB + mbit}kb",
                    "latency", f"{queue_ms}ms")

    def unlimit(self, name):
        self._qdisc(name, "delete")

    def drop_large_packets(self, name):
        """Silently drops what is sent to a machine in packets of over 1,000 bytes, as a path with a smaller MTU does."""
        subprocess.run([*self.hub.prefix(), "tc", "qdisc", "replace", "dev", self.all[name].port, "root", "tbf",
                        "rate", "10gbit", "burst", "1000", "limit", "1mb"], check=True)

    def bytes_carried(self, name):
        """Returns the bytes that a machine has sent and received. The calling thread must be on the hub."""
        rows = map(str.split, pathlib.Path("/proc/thread-self/net/dev").read_text().splitlines())
        return next(int(row[1]) + int(row[9]) for row in rows if row[0] == f"{self.all[name].port}:")

    def unplug(self, name):
        self.hub.ip(f"link set {self.all[name].port} down")

    def plug(self, name):
        self.hub.ip(f"link set {self.all[name].port} up")

    def lose(self, pairs):
        """Silently drops what the first machine of each pair sends to the second."""
        for a in {a for a, _ in pairs}:
            self.all[a].ip(*(f"neigh replace {self.all[b].address} lladdr {NOBODY} nud permanent dev eth0"
                             for x, b in pairs if x == a))

    def restore(self, pairs):
        for a in {a for a, _ in pairs}:
            self.all[a].ip(*(f"neigh del {self.all[b].address} dev eth0" for x, b in pairs if x == a))


class Loopback:
    """Every name stands for this machine."""

    apart = False

    class Here:
        address, net = "127.0.0.1", None

        @staticmethod
        def prefix():
            return ["setpriv", "--pdeathsig", "KILL"] if shutil.which("setpriv") else []

    def __getitem__(self, name):
        return self.Here()


def machines(names, wires=None):
    """Returns (Machines, None), or (Loopback, why there are no machines)."""
    try:
        return Machines(names, wires or {}), None
    except NoMachines as e:
        return Loopback(), str(e)


