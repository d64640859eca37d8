"""What a mount of 0.3.0 or later and a new mount do together while their cluster is upgraded."""
import contextlib
import os

import dataset
import third_dataset
from kvctl import kvctl
from kvtest import eq
from load import roll
from lockers import Lockers
from renames import EXCHANGE, renameat2

LARGE = dataset.pattern(9 * dataset.MIB)


def read_with_links(path):
    with open(path, "rb") as f:
        return f.read(), os.fstat(f.fileno()).st_nlink


def share_names(c, top):
    """Each mount goes on from what the other has done."""
    for i, (one, other) in enumerate((top, top[::-1])):
        one, other = (mount / f"names-{len(c.upgraded)}-{i}" for mount in (one, other))
        (one / "dir").mkdir(parents=True)
        eq(c.http("PUT", f"/kv/{one.name}/dir/a", b"a").status, 201)
        (other / "b").write_bytes(b"b")
        os.link(one / "dir/a", one / "link")
        renameat2(other / "link", other / "b", EXCHANGE)
        os.rename(one / "dir", one / "moved")
        with open(other / "moved/a", "ab") as f:
            f.write(b"+")
        eq([read_with_links(one / name) for name in ("b", "link")], [(b"a+", 2), (b"b", 1)])
        os.unlink(other / "b")
        eq(read_with_links(one / "moved/a"), (b"a+", 1))


def take_snapshots(c, mounts):
    """With each kvctl; both mounts read them."""
    for name, program in ("old", c.old_kvctl()), ("new", contextlib.nullcontext()):
        name += f"-{len(c.upgraded)}"
        with program:
            kvctl(c, "snapshot", "create", name, "--prefix", "data/team/")
        for mount in mounts:
            eq((mount / ".kvfs/snapshots" / name / third_dataset.TEAM_FILE).read_bytes(), b"the team's")


def roll_with_open_files(c, old, new, before_stop):
    """No operation fails during a rolling restart, locks exclude, and open files stay usable."""
    (old.path / "counter").write_text("0")
    (old.path / "deleted").write_bytes(LARGE)
    with open(old.path / "open", "wb", buffering=0) as writer, open(old.path / "deleted", "rb") as reader, \
            contextlib.closing(Lockers([mount.path / "counter" for mount in (old, new)])) as lockers:
        writer.write(LARGE)
        os.unlink(new.path / "deleted")
        roll(c, old, new, before_stop)
        writer.write(b"after")
        assert reader.read() == LARGE
        lockers.stop()
        assert lockers.values() and not lockers.violations()
    assert c.http("GET", "/kv/open").body == LARGE + b"after"
