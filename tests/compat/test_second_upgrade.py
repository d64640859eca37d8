"""A rolling upgrade from the second release under load, while its mount shares files and locks with a new one."""
import contextlib
import fcntl
import json
import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import dataset
import elastic
import release
from backups import check_without_cuts
from kvctl import kvctl
from kvtest import Claims, Threads, eq, need_fuse, soon
from load import roll
from lockers import Lockers

PORT = 27200
REFUSAL = "the cluster is in format 3: update this program"
LARGE = dataset.pattern(9 * dataset.MIB)


def locks_of(mount):
    return json.loads((mount.path / ".kvfs/locks").read_text())["locks"]


def share_crowded_lock(old, new):
    (new.path / "crowd").touch()
    with contextlib.ExitStack() as stack:
        rival = stack.enter_context(open(old.path / "crowd", "rb"))
        with contextlib.ExitStack() as readers:
            for _ in range(600):
                fcntl.flock(readers.enter_context(open(new.path / "crowd", "rb")), fcntl.LOCK_SH)
            eq([dataset.error_of(fcntl.flock, rival, how | fcntl.LOCK_NB) for how in (fcntl.LOCK_SH, fcntl.LOCK_EX)],
               [None, "EAGAIN"])
        fcntl.flock(rival, fcntl.LOCK_EX)


def wait_in_a_chain(c, old, new):
    """The new mount's lease gets wait chains, and the old mount must not take that for a lease that has run out."""
    def lease_sizes():
        return {key["size"] for key in c.http("GET", "/kv?prefix_base64=AGxlYXNl").json()["keys"]}

    def waiter(mount, name):
        program = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'a'), fcntl.LOCK_EX)"
        process = stack.enter_context(subprocess.Popen([sys.executable, "-c", program, mount.path / name]))
        stack.callback(process.kill)
        return process

    with contextlib.ExitStack() as stack:
        other = stack.enter_context(c.mount("other"))
        first, held, wanted = (stack.enter_context(open(path, "ab"))
                               for path in (old.path / "a", new.path / "b", new.path / "a"))
        fcntl.lockf(first, fcntl.LOCK_EX)
        fcntl.lockf(held, fcntl.LOCK_EX)
        waiting = Threads(1, lambda _: fcntl.lockf(wanted, fcntl.LOCK_EX))
        soon(lambda: [x["path"] for x in locks_of(old) if x["state"] == "waiting"], ["a"])
        behind = [waiter(other, "b"), waiter(old, "b")]
        soon(lambda: max(lease_sizes()) > 4, True)
        eq(dataset.error_of(fcntl.lockf, stack.enter_context(open(old.path / "b", "ab")),
                            fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN")
        first.close()
        waiting.join()
        held.close()
        eq([process.wait(60) for process in behind], [0, 0])


def upgrade(t, c):
    dataset.populate(c)
    dataset.delete_keys(c)
    expected = dataset.describe(c)
    old, new = c.old_mount(options=["timeout=60"]), c.mount("new", ["timeout=60"])
    with t.claim("a new mount and a new kvctl work with old nodes"):
        dataset.check_files(new, expected)
        eq(elastic.run(c, "ring", "status")["phase"], "stable")
    with t.claim("a backup of old nodes follows renamed files"):
        check_without_cuts(c, old, has_forwards=True)
    with t.claim("an old mount respects 600 shared locks of a new one"):
        share_crowded_lock(old, new)
    with t.claim("old and new mounts wait for each other's locks"):
        wait_in_a_chain(c, old, new)
    with t.claim("no operation fails during a rolling upgrade, locks exclude, and open files stay usable"):
        (old.path / "counter").write_text("0")
        (old.path / "deleted").write_bytes(LARGE)
        with open(old.path / "open", "wb", buffering=0) as writer, open(old.path / "deleted", "rb") as reader, \
                contextlib.closing(Lockers([mount.path / "counter" for mount in (old, new)])) as lockers:
            writer.write(LARGE)
            os.unlink(new.path / "deleted")
            roll(c, old, new)
            writer.write(b"after")
            assert reader.read() == LARGE
            lockers.stop()
            assert lockers.values() and not lockers.violations()
        assert c.http("GET", "/kv/open").body == LARGE + b"after"
    with t.claim("the data is unchanged on every node and in both mounts"):
        eq(c.upgraded, set(c.nodes()))
        c.check_stores_kept()
        for i in c.nodes():
            dataset.check_replica(c, i, expected)
        for mount in (old, new):
            dataset.check_files(mount, expected)
    with t.claim("an old kvctl and an old gateway work with new nodes"), c.old_kvctl(), c.old_gateway() as gateway:
        eq(elastic.run(c, "ring", "status")["phase"], "stable")
        eq(gateway.wait_ready().http("POST", "/kv/open?append", b"+").status, 200)
    with t.claim("the upgrade is refused by name while an old node runs"):
        for i in (1, 2):
            c.stop(i)
            c.upgraded.remove(i)
            c.start(i)
            done = kvctl(c, "upgrade", code=1, text=True)
            assert f"node-{i}" in done.stderr and "not upgraded" in done.stderr, done
            refusal = release.upgrade(c, node=3)
            assert refusal.status == 409 and f"node-{i} runs version 0.2.0".encode() in refusal.body, refusal
            c.stop(i)
            c.start_upgraded(i)
        eq(release.formats(c), [2, 2, 2])
    with t.claim("format 3: old gateways and mounts fail, and say why"), c.old_gateway() as gateway:
        gateway.wait_ready()
        kvctl(c, "upgrade")
        eq(release.formats(c), [3, 3, 3])
        answer = gateway.http("PUT", "/kv/open", b"lost")
        assert answer.status == 503 and REFUSAL.encode() in answer.body, answer
        soon(lambda: REFUSAL in old.log(), True)
        eq((new.path / "open").read_bytes(), LARGE + b"after+")
    with t.claim("format 3: the release refuses the store, also after more blocks"):
        (new.path / "blocks").write_bytes(LARGE)
        c.stop(1)
        c.upgraded.remove(1)
        done = subprocess.run(c.command(1), capture_output=True, text=True, timeout=30, check=False)
        assert done.returncode == 1 and "written by a newer kvnode" in done.stderr, done.stderr
        c.start_upgraded(1)
        c.check_stores_kept()
    with t.claim("mounts and nodes exit with 0"):
        eq([old.stop(), new.stop(), *c.stop()], [0] * 5)


def mixed_change(t, c):
    with t.claim("old and new nodes of a large ring list keys and change it together"):
        c.upgraded = {1, 3, 4, 7, 8}
        c.start()
        release.wait_format(c, 2)
        values = elastic.fill(c, node=2)
        elastic.run(c, "node", "add", *elastic.join(c, 8, 9))
        elastic.check_placement(c, values)


with Claims() as t:
    need_fuse()
    with release.Mixed(release.build(release.SECOND), base_port=PORT) as c:
        upgrade(t, c)
    with release.Mixed(release.build(release.SECOND), n=7, base_port=PORT, store="memory", start=False) as c:
        mixed_change(t, c)
