"""minimal.py - Debian systems that have only apt, as chroots in the test's own mount namespace and network."""
import contextlib
import functools
import os
import pathlib
import shutil
import signal
import stat
import subprocess

from containers import ENV, IMAGES, LIMIT_S, run
from kvtest import FUSE_DEVICE

SUITES = {"12": "bookworm", "13": "trixie", "unstable": "unstable"}
APT_OPTIONS = ('Acquire::Retries "5"', 'Acquire::Languages "none"', 'APT::Install-Recommends "false"',
               'APT::AutoRemove::RecommendsImportant "false"', 'APT::AutoRemove::SuggestsImportant "false"',
               'APT::Get::Assume-Yes "true"', 'APT::Sandbox::User "root"', 'Dpkg::Use-Pty "false"')
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@functools.cache
def image_of(system):
    """Made from apt's sources once, and then cached. Only its lists of packages are kept current."""
    image = IMAGES / f"minimal-{system}"
    if not image.exists():
        IMAGES.mkdir(mode=0o700, exist_ok=True)
        partial = image.with_suffix(f".{os.getpid()}")
        mirrors = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", "Label: Debian").split()
        # That mirror may be a snapshot, so the image judges its age as this system's apt does.
        inherited = run("apt-config", "dump", '--format=%f "%v"%n', "Acquire::Check-Valid-Until").splitlines()
        run("unshare", "--mount", "mmdebstrap", "--variant=apt", "--dpkgopt=force-unsafe-io",
            "--skip=cleanup/apt/lists", *(f"--aptopt={option}" for option in (*APT_OPTIONS, *inherited)),
            SUITES[system], partial, *sorted(mirrors)[:1], timeout=3600)
        partial.rename(image)
    run("chroot", image, "apt-get", "update", "--error-on=any", env=ENV)
    return image


class System(contextlib.ExitStack):
    """An overlay of the image, in memory. Only the packages that apt downloads outlast it."""

    def __init__(self, system, directory):
        super().__init__()
        self.system, self.dir, self.root = system, directory, directory / "root"
        self.prefix = ["chroot", str(self.root), "env", f"PATH={PATH}"]

    def __enter__(self):
        image, downloads = image_of(self.system), IMAGES / f"minimal-{self.system}-downloads"
        run("mount", "-t", "tmpfs", "tmpfs", self.dir)
        self.callback(run, "umount", "--lazy", self.dir)
        self.callback(self.kill_processes)
        for path in self.root, self.dir / "upper", self.dir / "work", downloads:
            path.mkdir(exist_ok=True)
        run("mount", "-t", "overlay", "-o", f"lowerdir={image},upperdir={self.dir}/upper,workdir={self.dir}/work",
            "overlay", self.root)
        run("mount", "-t", "proc", "proc", self.root / "proc")
        run("mount", "--bind", downloads, self.root / "var/cache/apt/archives")
        shutil.copy("/etc/hosts", self.root / "etc/hosts")
        (self.root / "etc/mtab").unlink(missing_ok=True)
        (self.root / "etc/mtab").symlink_to("/proc/self/mounts")  # as at boot
        os.mknod(self.root / "dev/fuse", stat.S_IFCHR, FUSE_DEVICE)
        for path, mode in (self.root, 0o755), (self.root / "dev/fuse", 0o666):
            path.chmod(mode)
        return self

    def kill_processes(self):
        """A failed test may leave a mount's daemon."""
        for process in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (process / "root").readlink() == self.root:
                    os.kill(int(process.name), signal.SIGKILL)

    def attempt(self, script):
        return subprocess.run([*self.prefix, "sh", "-ec", script], env=ENV, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=LIMIT_S, check=False)

    def sh(self, script):
        """Runs a script that must succeed, as root, and returns its output."""
        done = self.attempt(script)
        assert done.returncode == 0, f"{script}\nprinted:\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
        return done.stdout.strip()

    def receive(self, directory, files):
        (self.root / directory).mkdir(parents=True, exist_ok=True)
        for file in files:
            shutil.copy(file, self.root / directory)
