"""What changes of a tree leave behind: tombstones that name their author, the deletion log, and an unfinished copy."""
import contextlib
import os
import subprocess

import archive
from dataset import single_node
from failures.tripwire import Tripwire
from host.users import acting_as
from kvctl import kvctl, run
from kvtest import eq, soon

STORE, PORT, UID = "tree-changes", 32700, 1234
FILES = {name: name.encode() for name in ("first", "sub/stopped-here")}


def deletions(c):
    events = run(c, "deletions", "--list", "--since=36500d")["events"]
    return {event["key"]: [event["kind"], event["uid"], event["pid"]] for event in events}


def interrupt_copy(c, build):
    with contextlib.closing(Tripwire(c)) as wire, wire.holding(b"copy/sub/stopped-here") as held, \
            subprocess.Popen([build / "ctl/kvctl", "--config", wire.config_path, "copy", "source", "copy"]) as copy:
        is_held = held.wait(60)
        wire.tripped.set()
        copy.kill()
    assert is_held


def write(release):
    with single_node(PORT, release.build()) as c, c.old_kvctl():
        c.start()
        c.dir.chmod(0o755)
        with c.old_mount(options=["allow_other"]) as mount:
            (mount.path / "source/sub").mkdir(parents=True)
            for name, data in FILES.items():
                (mount.path / "source" / name).write_bytes(data)
            mount.path.chmod(0o777)
            (mount.path / "deleted").touch()
            with acting_as(UID):
                (mount.path / "deleted").unlink()
            eq(mount.stop(), 0)
        logged = {"deleted": ["mount", UID, os.getpid()]}
        soon(lambda: deletions(c), logged)
        interrupt_copy(c, release.build())
        eq(c.stop(), [0])
        archive.save(c, release.commit, STORE)
        archive.describe(release.commit, STORE, {"deletions": logged})


def check(release):
    with single_node(PORT) as c:
        archive.restore(c, release.commit, STORE)
        c.start()
        c.check_stores_kept()
        assert b"kvctl trash keep" in kvctl(c, "deletions", code=1).stderr
        assert b"deleted" in (c.data_dir(1) / "deletions.log").read_bytes()  # left as it was
        kvctl(c, "trash", "keep", "1d")
        top = c.mount().path
        eq(sorted(os.listdir(top)), ["copy", "source"])
        eq(c.http("PUT", "/kv/deleted", b"again").status, 201)
        eq(((top / "deleted").read_bytes(), (top / "deleted").stat().st_uid), (b"again", 0))

        eq(((top / "copy").stat().st_mode & 0o777, os.listxattr(top / "copy")), (0, []))
        assert b"unfinished copy" in kvctl(c, "copy", "source/sub", "copy", code=1).stderr
        kvctl(c, "copy", "source", "copy")
        top = c.mount("later").path
        eq({name: (top / "copy" / name).read_bytes() for name in FILES}, FILES)
        eq((top / "copy").stat().st_mode, (top / "source").stat().st_mode)
