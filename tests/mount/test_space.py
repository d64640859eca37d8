"""test_space.py - a mount refuses the call that does not fit, and stores all that it has accepted."""
import concurrent.futures
import contextlib
import errno
import fcntl
import itertools
import mmap
import os
import subprocess

import pytest

from clusters.disks import SmallDiskCluster
from failures.outages import outage
from kvtest import soon, wait_until
from features.quotas import set_quota, use
from host.users import failure
from features.writebehind import barrier, workplace

MIB = 1 << 20
PIECE = os.urandom(MIB)
default_mode_only = pytest.mark.parametrize("root", ["rw"], indirect=True)


@pytest.fixture(params=["rw", "writebehind", "exclusive,writebehind"])
def root(request, make_mount):
    return make_mount(request.param).path


@pytest.fixture
def team(cluster, root):
    return workplace(cluster.mounts[0], "team")


@contextlib.contextmanager
def refused(code=errno.EDQUOT):
    with pytest.raises(OSError) as raised:
        yield
    assert raised.value.errno == code


def limit(cluster, team, *limits):
    barrier(team)
    set_quota(cluster, "team/", *limits)
    os.statvfs(team)  # a write-behind mount would otherwise hear of it from its next probe


def stored(cluster, team, name):
    barrier(team)
    return cluster.http("GET", f"/kv/team/{name}").body


def available(path):
    st = os.statvfs(path)
    return st.f_bavail * st.f_frsize


def fill(directory, piece, code):
    """Writes files until a call other than close is refused. Returns how many are complete."""
    for n in itertools.count():
        assert n * len(piece) < 300 * MIB
        with contextlib.ExitStack() as closing:
            try:
                f = closing.enter_context(open(directory / str(n), "wb", buffering=0))
                f.write(piece[f.write(piece):])
            except OSError as e:
                assert e.errno == code
                return n


def test_each_call_that_needs_room_fails_itself(cluster, root, team):
    (root / "tree").mkdir()
    (root / "outside").write_bytes(PIECE)
    (team / "log").write_bytes(b"old")
    limit(cluster, team, "--bytes=3", "--keys=2")
    new = team / "new"
    with open(team / "log", "r+b") as log, open(team / "log", "ab") as tail, open(root / "outside", "rb") as source:
        for call in (lambda: os.pwrite(log.fileno(), b"x", 3), lambda: os.write(tail.fileno(), b"x"),
                     lambda: os.posix_fallocate(log.fileno(), 0, 4),
                     lambda: os.copy_file_range(source.fileno(), log.fileno(), MIB),
                     lambda: os.open(new, os.O_CREAT | os.O_WRONLY), new.mkdir, lambda: new.symlink_to("log"),
                     lambda: os.link(team / "log", new), lambda: os.rename(root / "outside", team / "log"),
                     lambda: os.rename(root / "tree", new)):
            with refused():
                call()
    assert (os.listdir(team), stored(cluster, team, "log")) == (["log"], b"old")


def test_what_adds_nothing_passes_over_the_limit(cluster, team):
    for name in "dense", "sparse", "replaced":
        (team / name).write_bytes(PIECE)
    os.truncate(team / "sparse", 100 * MIB)
    limit(cluster, team, "--bytes=1", "--keys=1")
    for name in "dense", "sparse":
        with open(team / name, "r+b", buffering=0) as f:
            f.write(b"one")
            f.write(b"two")
            with refused():
                os.pwrite(f.fileno(), b"x", 50 * MIB)
    (team / "replaced").write_bytes(PIECE[::-1])
    (team / "replaced").rename(team / "renamed")
    assert stored(cluster, team, "dense") == b"onetwo" + PIECE[6:]
    assert stored(cluster, team, "renamed") == PIECE[::-1]


@default_mode_only
def test_a_failed_atomic_overwrite_leaves_the_old_value(cluster, team):
    (team / "config").write_bytes(b"precious")
    limit(cluster, team, "--bytes=8")
    subprocess.run(["bash", "-c", "{ echo a; echo much too long; echo b; } >config"], cwd=team)
    soon((team / "config").read_bytes, b"precious")
    assert stored(cluster, team, "config") == b"precious"


def test_accepted_data_is_stored_although_the_quota_has_filled(cluster, team):
    with open(team / "mapped", "w+b") as mapped, open(team / "log", "wb", buffering=0) as log:
        mapped.truncate(6 * MIB)
        log.write(PIECE)
        set_quota(cluster, "team/", "--bytes=0", "--keys=0")
        assert available(team) == 0
        with mmap.mmap(mapped.fileno(), 0) as pages:
            pages[:] = PIECE * 6
            pages.flush()
    assert stored(cluster, team, "log") == PIECE
    assert stored(cluster, team, "mapped") == PIECE * 6


def test_dirty_files_share_the_room_until_they_are_deleted(cluster, team):
    limit(cluster, team, "--bytes=1M")
    with open(team / "a", "wb", buffering=0) as a, open(team / "b", "wb", buffering=0) as b:
        a.write(PIECE)
        assert available(team) == 0
        with refused():
            b.write(b"x")
        (team / "a").unlink()
        assert b.write(PIECE) == MIB


def test_the_estimate_outlasts_an_outage(cluster, team):
    limit(cluster, team, "--bytes=4K")
    with open(team / "log", "ab", buffering=0) as log:
        log.write(b"x")
        with outage(cluster, cluster.nodes()):
            with refused():
                log.write(PIECE)
            log.write(b"y")
    assert stored(cluster, team, "log") == b"xy"


class TestLaggingReports:
    """With more nodes than replicas, each node hears of some changes late."""

    @pytest.fixture
    def cluster(self, make_cluster):
        return make_cluster(n=5)

    def test_a_single_writer_gets_exactly_its_quota(self, cluster, team):
        limit(cluster, team, "--bytes=1000K")
        for _ in range(3):
            for path in team.iterdir():
                path.unlink()
            assert fill(team, PIECE[:50 << 10], errno.EDQUOT) == 20
        soon(lambda: use(cluster)["team/"][0], 1000 << 10)
        cluster.http("DELETE", "/kv/team/0")
        soon(lambda: available(team), 48 << 10)

    def test_concurrent_writers_that_fit_together_are_not_refused(self, cluster, team):
        def write(name):
            with open(team / name, "ab", buffering=0) as f:
                for _ in range(16):
                    f.write(PIECE[:64 << 10])
                    os.fsync(f.fileno())
                    os.statvfs(team)  # fetches a report while the others commit

        limit(cluster, team, "--bytes=4M", "--keys=5")
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(write, "abcd"))
        soon(lambda: use(cluster)["team/"], (4 * MIB, 5))


class UnequalDisks(SmallDiskCluster):
    def command(self, i, extra=()):
        self.size = 4000 if i == 3 else 128
        return super().command(i, extra)


@pytest.mark.root
class TestFullDisks:
    @pytest.fixture
    def cluster(self, make_cluster):
        return make_cluster(UnequalDisks, size=None)

    def test_df_predicts_enospc_and_deleting_makes_room(self, cluster, team):
        promised = available(team)
        n = fill(team, PIECE, errno.ENOSPC)
        assert 0.7 * promised < n * MIB < 1.1 * promised
        assert stored(cluster, team, n - 1) == PIECE
        for i in range(20):
            (team / str(i)).unlink()
        barrier(team)
        for _ in range(12):  # more than fits, unless the nodes collect the replaced values in time
            (team / "again").write_bytes(os.urandom(4 * MIB))
            barrier(team)


@pytest.mark.root
@pytest.mark.parametrize("root", [f"lock_lease=4,{mode}" for mode in ("rw", "writebehind", "hard", "exclusive")],
                         indirect=True)
class TestNoSpaceForLeases:
    """Another program takes most of the nodes' reserve of 32 MiB, whose last 512 KiB are only for deletions."""

    @pytest.fixture
    def cluster(self, make_cluster):
        return make_cluster(SmallDiskCluster, size=256)

    def test_the_holder_gets_enospc_and_continues_later(self, cluster, team, request):
        def fill_disks():
            """It is repeated, because each node gives up its reserve file."""
            for i in cluster.nodes():
                cluster.fill(i, leaving=480 << 10)

        def change_mode():
            """It needs no space, so only an overdue lease can fail it."""
            return failure(os.chmod, team / "other", next(modes))

        fillers = [cluster.inside(i, "filler") for i in cluster.nodes()]
        modes = itertools.cycle([0o600, 0o644])
        (team / "other").touch()
        with open(team / "data", "wb", buffering=0) as data:
            if "exclusive" not in request.node.callspec.params["root"]:
                fcntl.flock(data, fcntl.LOCK_EX)
            data.write(b"stored")
            os.fsync(data)
            assert wait_until(lambda: fill_disks() or change_mode(), 60, "the lease is overdue") == "ENOSPC"
            with refused(errno.ENOSPC):
                (team / "other").write_bytes(b"refused")
            assert (team / "data").read_bytes() == b"stored"

            for filler in fillers:
                filler.unlink()
            wait_until(lambda: change_mode() is None and available(team), 60, "the lease is renewed")
            data.write(b", and more")
        assert stored(cluster, team, "data") == b"stored, and more"


@pytest.mark.parametrize("root", ["writeback=600", "writebehind,writeback=600"], indirect=True)
def test_rewriting_a_sparse_file_leaves_room_for_others(cluster, team):
    (team / "image").write_bytes(4 * PIECE)
    os.truncate(team / "image", 100 * MIB)
    limit(cluster, team, f"--bytes={6 * MIB}")
    with open(team / "image", "r+b", 0) as image, open(team / "log", "ab", 0) as log:
        for i in range(12):
            os.pwrite(image.fileno(), PIECE, i % 4 * MIB)
            log.write(b"line\n")
        with refused():
            for i in range(4):
                os.pwrite(image.fileno(), PIECE, (10 + i) * MIB)
