"""standby.py - exclusive mounts that wait for their tree."""
from kvtest import Mount, is_mounted, wait_until

LIMIT_S = 60


def stand_by(cluster, name, options, prefix=()):
    """Returns a mount that has found the holder, and waits. The cluster closes it."""
    mount = Mount(cluster.config_path, cluster.dir / name, [*options, "exclusive=wait"], start=False, prefix=prefix)
    cluster.mounts.append(mount)
    mount.spawn()
    wait_until(lambda: "waiting-for-tree" in mount.log(), LIMIT_S, f"{name} stands by")
    assert not is_mounted(mount.path)
    return mount
