"""standby.py - exclusive mounts that wait for their tree, lose it, or are refused."""
import subprocess

from kvtest import KVFS, Mount, is_mounted

LIMIT_S = 60


def stand_by(cluster, name, options, prefix=()):
    """Returns a mount that has found the holder, and waits. The cluster closes it."""
    mount = Mount(cluster.config_path, cluster.dir / name, [*options, "exclusive=wait"], start=False, prefix=prefix)
    cluster.mounts.append(mount)
    mount.spawn()
    mount.wait_logged("waiting-for-tree")
    assert not is_mounted(mount.path)
    return mount


def refusal(cluster, options, program=KVFS):
    (cluster.dir / "refused").mkdir(exist_ok=True)
    done = subprocess.run([program, cluster.config_path, cluster.dir / "refused", "-f", "-o", options],
                          capture_output=True, text=True, timeout=LIMIT_S, check=False)
    return done.returncode, done.stderr
