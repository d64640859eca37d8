"""A rolling restart from the third release under load, while its mount shares files, links and locks with a new one."""
import errno
import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import release
import third_dataset
from kvctl import kvctl
from kvtest import Claims, eq, need_root, soon, together
from mixing import LARGE, roll_with_open_files, share_names, take_snapshots
from quotas import set_quota
from third_dataset import PARTS, UPLOAD

PORT = 32240


def meet_quota(c, top):
    eq(c.http("PUT", "/kv/limited/implied/large", LARGE).status, 201)
    set_quota(c, "limited", "--bytes=1", "--keys=1")
    for call in (top / "new").mkdir, lambda: (top / "implied/large").write_bytes(LARGE + b"+"):
        eq([e.errno for e in together(call)], [errno.ENOSPC])
    os.rename(top / "implied/large", top / "implied/renamed")
    os.rename(top / "implied", top / "moved")
    assert (top / "moved/renamed").read_bytes() == LARGE
    os.unlink(top / "moved/renamed")


with Claims() as t:
    need_root()
    with third_dataset.open_cluster("rocksdb", release.build(release.THIRD), PORT) as c:
        expected = third_dataset.fill(c)
        old, new = c.old_mount(options=["timeout=60"]), c.mount("new", ["timeout=60"])
        mounts = old.path, new.path

        def mix(c, _=None):
            share_names(c, mounts)
            take_snapshots(c, mounts)

        with t.claim("a new mount works with old nodes"):
            third_dataset.check_all(c, new, expected)
        with t.claim("quota set names the nodes that know no quotas"):
            assert b"node-1, node-2, node-3" in kvctl(c, "quota", "set", "/", "--keys=1", code=1).stderr
        with t.claim("no operation fails during a rolling restart, locks exclude, and open files stay usable"):
            roll_with_open_files(c, old, new, mix)
        with t.claim("the data is unchanged in both mounts"):
            eq(c.upgraded, set(c.nodes()))
            c.check_stores_kept()
            for mount in old, new:
                third_dataset.check_all(c, mount, expected)
        with t.claim("the old mount and kvctl work with new nodes"):
            mix(c)
        with t.claim("a quota stops the old mount, which can still rename and delete"):
            meet_quota(c, old.path / "limited")
        with t.claim("an upload that an old node began is completed by a new one"):
            third_dataset.complete(c.s3(expected["credentials"], 3), UPLOAD, expected["upload"])
            soon(lambda: (old.path / UPLOAD).read_bytes() == b"".join(PARTS), True)
        with t.claim("mounts and nodes exit with 0"):
            eq([old.stop(), new.stop(), *c.stop()], [0] * 5)
