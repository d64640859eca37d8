"""platforms.py - how kvfs runs under test, as KVTEST_PLATFORM names it. tests/platform/ has other systems and kernels.

host         as the user who runs the tests
container    in a pid namespace of its own, where every caller arrives as pid 0
user         as an ordinary user, through fusermount3; it may not inspect its callers
six-nodes    on six nodes with three replicas, wherever a test does not choose the number
writebehind  with that option on a test's first two mounts, unless it names them; the nodes keep no quiet time"""
import concurrent.futures
import ctypes
import os
import pathlib
import re
import stat
import subprocess
import sys
import tempfile

NAMES = "host", "container", "user", "six-nodes", "writebehind"
NAME = os.environ.get("KVTEST_PLATFORM", "host")
if NAME not in NAMES:
    sys.exit(f"KVTEST_PLATFORM: {NAME!r} is not one of {', '.join(NAMES)}")
N_NODES = 6 if NAME == "six-nodes" else 3
BLIND = NEEDS_ROOT = NAME in ("container", "user")  # kvfs cannot inspect its callers
KERNEL = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))
KERNEL_PRUNES = KERNEL >= (6, 18)  # so a mount can evict names
MOUNT_USER = 65534  # nobody: fusermount3 needs an account
CLONE_NEWNS, CLONE_NEWPID = 0x20000, 0x20000000
libc = ctypes.CDLL(None, use_errno=True)


def pid_for_kvfs(pid):
    """Returns a caller's pid as kvfs sees it."""
    return 0 if NAME == "container" else pid


def pid_of_kvfs(mount):
    """Returns the pid that kvfs reports as its own."""
    return 1 if NAME == "container" else mount.proc.pid


def unshare(flags):
    if libc.unshare(flags) != 0:
        raise OSError(ctypes.get_errno(), "unshare")


def prepare():
    """Call it before the first thread starts. Gives this program a mount namespace, if it may have one.

    Otherwise a namespace that another test makes would copy our mounts, and keep kvfs running after its umount."""
    try:
        unshare(CLONE_NEWNS)
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    except (OSError, subprocess.CalledProcessError):
        if NAME == "user":
            raise
    if NAME == "user":
        open_fuse_to_users()
        os.environ["KVNODE_OPEN"] = "1"  # the nodes are root's
    if NAME == "writebehind":
        os.environ["KVFS_NO_QUIET_TIME"] = "1"


def open_fuse_to_users():
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(["mount", "-t", "tmpfs", "kvtest", directory], check=True)
        device, config = pathlib.Path(directory, "fuse"), pathlib.Path(directory, "fuse.conf")
        os.mknod(device, stat.S_IFCHR, os.stat("/dev/fuse").st_rdev)
        device.chmod(0o666)
        config.write_text("user_allow_other\n")
        for source, target in (device, "/dev/fuse"), (config, "/etc/fuse.conf"):
            subprocess.run(["mount", "--bind", source, target], check=True)
        subprocess.run(["umount", directory], check=True)


def start_in_pid_namespace(args, **how):
    """unshare() affects only the children of its thread. So kvfs is our own child, and takes signals as on the host."""
    def start():
        unshare(CLONE_NEWPID)
        return subprocess.Popen(args, **how)

    with concurrent.futures.ThreadPoolExecutor(1) as thread:
        return thread.submit(start).result()


def start_as_user(args, config_path, mountpoint, **how):
    """The tests still call as root, and find what a mount of root would show."""
    config_dir = pathlib.Path(config_path).parent
    for directory in config_dir, mountpoint.parent:
        directory.chmod(0o755)
    for path in mountpoint, *config_dir.glob("*.token"):
        os.chown(path, MOUNT_USER, MOUNT_USER)
    options = ",".join(args[args.index("-o") + 1:]) if "-o" in args else ""
    defaults = ["-o", "uid=0,gid=0" + ("" if "allow_" in options else ",allow_root")]
    with open(args[0], "rb") as program:
        # The user may not reach the checkout. A test's own copy runs by its path, where a reload looks for the next.
        path = args[0] if pathlib.Path(args[0]).parent == config_dir else f"/proc/self/fd/{program.fileno()}"
        return subprocess.Popen([args[0], *defaults, *args[1:]], executable=path,
                                pass_fds=[program.fileno()], user=MOUNT_USER, group=MOUNT_USER, extra_groups=[],
                                **{**how, "env": {**os.environ, "TMPDIR": "/tmp"}})


def start_mount(args, config_path, mountpoint, **how):
    """Returns the Popen of kvfs, which args runs in the foreground."""
    if NAME == "container":
        return start_in_pid_namespace(args, **how)
    if NAME == "user" and args[0].endswith("kvfs"):  # not if the test starts it in a way of its own
        return start_as_user(args, config_path, mountpoint, **how)
    if NAME == "writebehind" and mountpoint.name in ("mnt", "mnt2"):
        args = [*args, "-o", "writebehind"]
    return subprocess.Popen(args, **how)
