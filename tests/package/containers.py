"""containers.py - fresh Debian machines that boot systemd, on a network that reaches only each other."""
import contextlib
import hashlib
import os
import pathlib
import platform
import shlex
import shutil
import signal
import subprocess

from kvtest import ROOT, wait_until

IMAGES = pathlib.Path(os.environ.get("KVTEST_IMAGES", ROOT / "build-images"))
LIMIT_S = 600
ENV = {"PATH": "/usr/sbin:/usr/bin", "HOME": "/root", "LANG": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive"}
SETUP = """
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/root/.ssh/known_hosts
cd /lib/systemd/system; systemctl mask *.timer console-getty.service  # the timers of kvfs must start at boot
"""
PACKAGES = "systemd-sysv,dbus,openssh-server,curl,e2fsprogs,ifupdown,plocate"


def run(*command, timeout=LIMIT_S, **how):
    """Returns the output of a command that must succeed."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout, **how)
    if done.returncode != 0:
        print("#", *(done.stdout[-4000:] + done.stderr[-4000:]).splitlines(), sep="\n# ", flush=True)
        raise AssertionError(f"{command[0]} exited with {done.returncode}")
    return done.stdout


def base_image():
    """Returns a minimal system of this Debian release, made from apt's sources once and then cached."""
    release = platform.freedesktop_os_release()["VERSION_CODENAME"]
    image = IMAGES / f"{release}-{hashlib.sha256((PACKAGES + SETUP).encode()).hexdigest()[:8]}"
    if not image.exists():
        image.parent.mkdir(mode=0o700, exist_ok=True)
        partial = image.with_suffix(f".{os.getpid()}")
        sources = run("apt-get", "indextargets", "--format", "deb $(REPO_URI) $(RELEASE) main", "Origin: Debian")
        run("unshare", "--mount", "mmdebstrap", "--variant=apt", f"--include={PACKAGES}", "--dpkgopt=force-unsafe-io",
            release, partial, *sorted(set(sources.splitlines())), timeout=3600)
        run("chroot", partial, "sh", "-ec", SETUP, env=ENV)
        partial.rename(image)
    return image


def download(image, dependencies):
    """Fills the image's apt cache, so that machines can install these without a network."""
    run("chroot", image, "apt-get", "update", env=ENV)
    run("chroot", image, "apt-get", "satisfy", "-y", "--download-only", *dependencies, env=ENV)


class Container(contextlib.ExitStack):
    """Runs in the network of a machines.Machine, on an overlay of the image that is deleted at the end."""

    before_boot = ":"  # a command for the mount namespace in which systemd-nspawn runs
    nspawn_options = ()

    def __init__(self, machine, image, directory):
        super().__init__()
        self.machine, self.dir, self.root = machine, directory, directory / "root"
        self.process = self.init = None
        for name in ("root", "upper", "work"):
            (directory / name).mkdir(parents=True)
        self.callback(shutil.rmtree, directory)
        run("mount", "-t", "overlay", "-o", f"lowerdir={image},upperdir={directory}/upper,workdir={directory}/work",
            "overlay", self.root)
        self.callback(run, "umount", self.root)
        (self.root / "etc/hostname").write_text(machine.name + "\n")
        (self.root / "etc/resolv.conf").write_text("")
        (self.root / "etc/tmpfiles.d/fuse.conf").write_text("c /dev/fuse 0666 - - - 10:229\n")
        self.callback(self.power_off)

    def cgroups(self):
        """Each systemd needs a subtree of its own; these are below the test's."""
        for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines():
            _, controller, path = line.split(":", 2)
            for hierarchy in {"": ["", "unified"], "name=systemd": ["systemd"]}.get(controller, []):
                parent = pathlib.Path(f"/sys/fs/cgroup/{hierarchy}{path}")
                if (parent / "cgroup.procs").exists():
                    yield parent / f"kvfs-test-{os.getpid()}-{self.machine.name}"

    def boot(self):
        cgroups = list(self.cgroups())
        for cgroup in cgroups:
            cgroup.mkdir()
        enter = "".join(f"echo $$ >{shlex.quote(str(cgroup))}/cgroup.procs; " for cgroup in cgroups)
        self.machine.ip("addr flush dev eth0", "link set eth0 down")  # ifupdown brings it up, and down at shutdown
        with open(self.dir / "console", "w") as console:
            self.process = subprocess.Popen(
                ["unshare", "--mount", "sh", "-ec",
                 f'{enter}{self.before_boot}; mount -t tmpfs tmpfs /run; exec "$@"', "-",
                 "setpriv", "--pdeathsig", "TERM", "systemd-nspawn", "--boot", "--register=no", "--keep-unit",
                 "--link-journal=no", "--resolv-conf=off", "--timezone=off", *self.nspawn_options,
                 f"--directory={self.root}", f"--machine={self.machine.name}",
                 f"--network-namespace-path={self.machine.net}", "--capability=CAP_NET_ADMIN"],
                stdin=subprocess.DEVNULL, stdout=console, stderr=console)
        self.init = wait_until(self._find_init, LIMIT_S, "systemd starts")
        self.sh("until [[ $(systemctl is-system-running --wait) =~ running|degraded ]]; do sleep 0.2; done")

    def _find_init(self):
        assert self.process.poll() is None, (self.dir / "console").read_text()
        return subprocess.run(["pgrep", "-xP", str(self.process.pid), "systemd"], capture_output=True,
                              text=True).stdout.strip()

    def power_off(self):
        if self.process:
            self.process.terminate()
            self.process.wait(LIMIT_S)
            self.process = None
        for cgroup in self.cgroups():
            for path, _, _ in os.walk(cgroup, topdown=False):
                os.rmdir(path)

    def cut_power(self):
        """Kills every process at once. Unplug the machine first, or its peers see the connections close."""
        os.kill(int(self.init), signal.SIGKILL)
        self.power_off()

    def sh(self, script):
        """Runs a script as root, in /root, and returns its output."""
        return run("nsenter", "--all", "--target", self.init, "env", "-C", "/root", "bash", "-exo", "pipefail", "-c",
                   script, env=ENV)
