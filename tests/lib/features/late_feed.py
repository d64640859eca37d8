"""late_feed.py - mounts that hear late of what others have changed."""
import rig
from clusters.keys import get
from kvtest import Mount, following, soon
from ports import free_ports


def late_mount(cluster, stack, *options):
    """Returns a mount whose change feed is live, and rig.FEED_DELAY_S late."""
    proxy = stack.enter_context(rig.Proxy(cluster, free_ports()))
    return following(stack.enter_context(Mount(proxy.config_path, cluster.dir / "late", options)))


def await_reports(cluster, mountpoint, key="sentinel"):
    """Waits until the mount has heard of all earlier changes. Only the feed changes a cached size, and in order."""
    def grow():
        assert cluster.http("POST", f"/kv/{key}?append", b"x").status < 300

    grow()
    (mountpoint / key).stat()
    grow()
    soon(lambda: (mountpoint / key).stat().st_size, len(get(cluster, key)))
