"""Runs a system's daemons in network, mount and PID namespaces of their own.

They reach no network, their ports collide with nothing, and when the first process ends the
kernel removes all the others and their mounts.
"""
import ctypes
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

UNSHARE = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
if os.geteuid() != 0:
    UNSHARE.append("--map-root-user")

# A second address of the loopback interface: MooseFS refuses a master in 127.0.0.0/8.
HOST = "10.99.0.1"
MOUNT_CACHE = "cache"  # the directory for mounts that cache on disk
START_TIMEOUT_S = 45
DISK_BYTES = 16 << 30  # of a simulated disk, whose image is sparse
CLONE_NEWNET = 0x40000000

MountCommand = Callable[[Path], Sequence[object]]  # mounts at that path, and stays in the foreground


class Failure(Exception):
    """A command failed, or a system returned wrong data."""


def expect(correct: bool, what: str) -> None:
    if not correct:
        raise Failure(f"wrong data in {what}")


def run(*command: object, cwd: Path | None = None) -> str:
    """Returns a command's output, or raises Failure with the end of its messages."""
    done = subprocess.run([str(word) for word in command], cwd=cwd, stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, errors="replace")
    if done.returncode != 0:
        raise Failure(f"{Path(str(command[0])).name} exited with {done.returncode}: "
                      f"{(done.stderr or done.stdout).strip()[-300:]}")
    return done.stdout


def stop(unshare: subprocess.Popen[bytes]) -> None:
    """Kills a sandbox from outside, and returns once all its processes are gone."""
    if unshare.poll() is None:
        with suppress(Failure, ProcessLookupError):  # it may be ending by itself
            os.kill(int(run("ps", "-o", "pid=", "--ppid", unshare.pid)), signal.SIGKILL)
        unshare.wait()


@dataclass(frozen=True)
class Machine:
    """Where a client or a server runs; see network.py."""
    address: str
    namespace: Path | None = None  # of its network; None: that of the sandbox
    link: str = "lo"  # the name of the device at either end

    @property
    def enter(self) -> tuple[str, ...]:
        """Runs a command on it."""
        return ("nsenter", f"--net={self.namespace}") if self.namespace else ()

    def join(self) -> None:
        """Moves the calling process to it."""
        if self.namespace:
            with open(self.namespace) as file:
                if ctypes.CDLL(None).setns(file.fileno(), CLONE_NEWNET) != 0:
                    raise Failure(f"cannot enter {self.namespace}")


class Sandbox:
    """The inside of the namespaces. Daemons keep their data and logs in the working directory."""

    def __init__(self) -> None:
        if os.getpid() != 1:
            raise Failure("not in a sandbox; use bench/run.sh")
        self.dir = Path.cwd()
        self.mount = self.mkdir("mnt")
        self.daemons: dict[str, subprocess.Popen[bytes]] = {}
        self.endpoint: tuple[str, int] | None = None  # kvbench's protocol and port
        self.ports: list[int] = []  # of all servers that speak that protocol
        self.mount_command: MountCommand | None = None
        self.start_s3: Callable[[], None] | None = None  # serves the bucket "bench"
        self.client = Machine(HOST)
        self.servers: dict[int, Machine] = {}
        self.spindle: Path | None = None  # the program that simulates the replicas' disks, if any
        self.disks: dict[Path, subprocess.Popen[bytes]] = {}  # their mount points and processes
        self.writes_behind = False  # whether the mount's changes are stored only by a barrier
        run("ip", "link", "set", "lo", "up")
        run("ip", "address", "add", f"{HOST}/32", "dev", "lo")

    def server(self, n: int, shared_address: str = "127.0.0.1") -> Machine:
        """The machine of replica n. Unless it has its own, that is the sandbox, at shared_address."""
        return self.servers.get(n, Machine(shared_address))

    def mkdir(self, name: str) -> Path:
        (self.dir / name).mkdir(parents=True, exist_ok=True)
        return self.dir / name

    def data_dir(self, name: str) -> Path:
        """The directory for one replica's data. With self.spindle, it is a simulated disk of its own."""
        path = self.mkdir(name)
        if self.spindle and path not in self.disks:
            image, slowed = self.write(f"{name}.image"), self.write(f"{name}.slowed")
            os.truncate(image, DISK_BYTES)
            run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=1", image)
            self.spawn(f"spindle-{name}", self.spindle, image, slowed)
            self.wait_for("the disk", lambda: slowed.stat().st_size)
            run("mount", "--no-mtab", "-o", "loop", slowed, path)  # the device is freed with the sandbox
            run("losetup", "--direct-io=on", run("findmnt", "-no", "SOURCE", path).strip())
            self.disks[path] = self.daemons[f"spindle-{name}"]
        return path

    def slow_disks(self, slow: bool) -> None:
        """Switches the simulated disks between a spinning disk's speed and that of their images."""
        for path, spindle in self.disks.items():
            if slow:
                run("sync", "--file-system", path)
            spindle.send_signal(signal.SIGUSR1 if slow else signal.SIGUSR2)

    def write(self, name: str, *lines: str) -> Path:
        (self.dir / name).write_text("".join(f"{line}\n" for line in lines))
        return self.dir / name

    def make_private(self, *directories: str) -> None:
        """Covers directories of the host that a daemon insists on writing to."""
        for directory in directories:
            run("mount", "--no-mtab", "--bind", self.mkdir(f"private{directory}"), directory)

    def spawn(self, name: str, *command: object) -> None:
        with open(self.dir / f"{name}.log", "wb") as log:
            self.daemons[name] = subprocess.Popen(
                [str(word) for word in command], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def start_mount(self, command: MountCommand) -> None:
        """Mounts the system at self.mount. Further mounts use the same command."""
        self.mount_command = command
        self.spawn("mount", *self.client.enter, *command(self.mount))
        self.wait_for("the mount", self.mount.is_mount)

    def spawn_mount(self, name: str, *options: str) -> Path:
        """Starts a further mount, without waiting for it. Its daemon and its directory have that name."""
        assert self.mount_command
        path = self.mkdir(name)
        self.spawn(name, *self.client.enter, *self.mount_command(path), *options)
        return path

    def add_mount(self, name: str, *options: str) -> Path:
        path = self.spawn_mount(name, *options)
        self.wait_for(name, path.is_mount)
        return path

    def remount(self) -> None:
        """Replaces the mount with one that has cached nothing."""
        daemon = self.daemons.pop("mount")
        assert self.mount_command
        run("umount", self.mount)
        daemon.kill()
        daemon.wait()
        shutil.rmtree(self.mkdir(MOUNT_CACHE))
        self.start_mount(self.mount_command)

    def wait_for(self, what: str, ready: Callable[[], object],
                 limit_s: float = START_TIMEOUT_S) -> None:
        """Polls until ready() is true without raising. Fails at once if a daemon exits."""
        deadline, reason = time.monotonic() + limit_s, ""
        while time.monotonic() < deadline:
            for name, daemon in self.daemons.items():
                if daemon.poll() is not None:
                    log = (self.dir / f"{name}.log").read_text(errors="replace")
                    raise Failure(f"{name} exited: {log[-300:]}")
            try:
                if ready():
                    return
            except (OSError, Failure) as error:
                reason = f": {error}"
            time.sleep(0.1)
        raise Failure(f"timed out waiting for {what}{reason}")

    def wait_for_port(self, port: int, machine: Machine = Machine(HOST)) -> None:
        self.wait_for(f"port {port}", lambda: run(*machine.enter, "ss", "-Hltn", f"sport = {port}"))
