"""A rolling upgrade from the release under load, with a mount of the release attached throughout."""
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import dataset
import release
from kvtest import Claims, eq, need_fuse
from load import Load, file_client, key_client


def roll(c, old, new):
    """Upgrades the nodes in turn. While node 2 is down, every quorum has one node of each version."""
    serving = [2, 3]
    with Load({
        "http-a": key_client(c, "http-a", lambda: serving[0]),
        "http-b": key_client(c, "http-b", lambda: serving[1]),
        "old-mount": file_client("old-mount", old, new),
        "new-mount": file_client("new-mount", new, old),
    }) as load:
        for i in c.nodes():
            serving[:] = [k for k in c.nodes() if k != i]
            load.advance()
            eq(c.stop(i), [0])
            load.advance()
            c.start_upgraded(i)
        load.advance()
    load.check_logs(c)


def upgrade(t, c, store):
    dataset.populate(c)
    dataset.delete_keys(c)
    expected = dataset.describe(c)
    old, new = c.old_mount(options=["timeout=60"]), c.mount("new", ["timeout=60"])
    with t.claim(f"{store}: a new mount reads everything from old nodes"):
        dataset.check_files(new, expected)
    with t.claim(f"{store}: no operation fails during a rolling upgrade, and an open file stays usable"):
        with open(old.path / "open", "wb", buffering=0) as f:
            f.write(b"before ")
            roll(c, old, new)
            f.write(b"after")
        eq(c.http("GET", "/kv/open").body, b"before after")
    with t.claim(f"{store}: the data is unchanged on every node and in both mounts"):
        eq(c.upgraded, set(c.nodes()))
        c.check_stores_kept()
        for i in c.nodes():
            dataset.check_replica(c, i, expected)
        dataset.check_keys(c, expected)
        for mount in (old, new):
            dataset.check_files(mount, expected)
    with t.claim(f"{store}: mounts and nodes exit with 0"):
        eq([old.stop(), new.stop(), *c.stop()], [0] * 5)


with Claims() as t:
    need_fuse()
    for store, cluster in release.CLUSTERS.items():
        with cluster(release.build(), base_port=27140) as c:
            upgrade(t, c, store)
