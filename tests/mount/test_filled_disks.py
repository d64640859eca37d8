"""test_filled_disks.py - stored data stays within reach while another program fills the disks one after another."""
import fcntl
import io
import os
import tarfile

import pytest

from clusters.disks import SmallDiskCluster
from clusters.elastic import replicated
from host.users import failure
from kvctl import kvctl
from kvtest import soon, wait_until

pytestmark = pytest.mark.root

KIB, MIB = 1 << 10, 1 << 20
RESERVE = 12 * MIB
LOG = "logs/log"


@pytest.fixture
def cluster(make_cluster, request):
    n_copies = getattr(request, "param", 3)
    made = make_cluster(SmallDiskCluster, size=8 * RESERVE // MIB, n=n_copies, rf=n_copies)
    wait_until(lambda: all(made.inside(i, "reserve").stat().st_size == RESERVE for i in made.nodes()), 30,
               "the nodes have their reserves")
    return made


def fill(cluster, *nodes, leaving=RESERVE * 3 // 4):
    """With under half of the reserve left, a node releases its reserve file, and has room again."""
    for i in nodes:
        cluster.fill(i, leaving)


def append(cluster, data):
    return cluster.http("POST", f"/kv/{LOG}?append", data)


def append_on_node_1_alone(cluster, writer, data):
    """Node 2 fills after the mount has accepted the data. Then the mount dies, and node 1 fills too."""
    before = cluster.replica(1, LOG)[2]
    fd = os.open(writer.path / LOG, os.O_WRONLY | os.O_APPEND)
    os.write(fd, data)
    fill(cluster, 2)
    assert failure(os.fsync, fd) == "ENOSPC"
    soon(lambda: cluster.replica(1, LOG)[2], before + data)
    writer.kill9()
    failure(os.close, fd)
    fill(cluster, 1)


def in_backup(cluster):
    with tarfile.open(fileobj=io.BytesIO(kvctl(cluster, "backup", "-").stdout)) as archive:
        return archive.extractfile(LOG).read()


@pytest.mark.parametrize("size", [KIB, 200 * KIB])
def test_a_log_whose_replicas_all_differ_can_be_read(cluster, make_mount, size):
    first, second, third = os.urandom(size), b"stored\n", b"refused\n"
    assert append(cluster, first).status == 201
    assert replicated(cluster, LOG) == [first]
    fill(cluster, 3)
    assert append(cluster, second).status == 200
    append_on_node_1_alone(cluster, make_mount("writeback=600"), third)
    assert in_backup(cluster) == first + second
    log = make_mount().path / LOG
    found = log.read_bytes()
    assert found in (first + second, first + second + third)  # the outcome of that write is unknown
    assert found == cluster.http("GET", f"/kv/{LOG}").body == in_backup(cluster)


@pytest.mark.parametrize("cluster", [2], indirect=True)
@pytest.mark.parametrize("mode", ["rw", "nocto"])
def test_a_file_that_cannot_be_settled_fails_only_its_own_read(cluster, make_mount, mode):
    assert cluster.http("PUT", "/kv/logs/other", b"idle").status == 201
    assert append(cluster, b"first\n").status == 201
    append_on_node_1_alone(cluster, make_mount("writeback=600"), os.urandom(100 * KIB))
    log = make_mount(mode).path / LOG
    assert failure(log.read_bytes) == "ENOSPC"
    assert sorted(os.listdir(log.parent)) == ["log", "other"]
    assert log.with_name("other").read_bytes() == b"idle"
    assert log.is_file() and in_backup(cluster).startswith(b"first\n")
    log.unlink()
    assert os.listdir(log.parent) == ["other"]


@pytest.mark.parametrize("cluster", [2], indirect=True)
def test_a_listing_invents_no_attributes_for_a_file_that_cannot_be_settled(cluster, make_mount):
    first, second = b"first\n", os.urandom(100 * KIB)
    assert append(cluster, first).status == 201
    append_on_node_1_alone(cluster, make_mount("writeback=600"), second)
    log = make_mount("attr_timeout=0").path / LOG  # the change feed would often discard what was listed
    assert os.listdir(log.parent) == ["log"]
    assert log.stat().st_size == len(first + second)  # a lookup takes the highest record
    log.unlink()


@pytest.mark.parametrize("size", [KIB, 5 * MIB])
def test_a_refused_append_reaches_no_replica(cluster, size):
    assert append(cluster, b"first\n").status == 201
    assert replicated(cluster, LOG) == [b"first\n"]
    fill(cluster, 2, 3)
    wait_until(lambda: b"nothing was stored" in cluster.http("PUT", "/kv/probe", b"x").body, 30, "the node knows")
    response = append(cluster, bytes(size))
    assert response.status == 507 and b"nothing was stored: no space left" in response.body
    assert cluster.replica(1, LOG)[2] == b"first\n"
    assert cluster.http("POST", f"/kv/copy?copy_from={LOG}").status == 507
    assert cluster.replica(1, "copy")[0] == 404
    assert cluster.http("DELETE", f"/kv/{LOG}").status == 204


def test_locks_and_tenancies_work_with_a_quarter_of_the_reserve(cluster, mount, make_mount):
    (mount.path / "service").mkdir()
    for name in "db", "spare", "service/old":
        (mount.path / name).write_text("data")
    fill(cluster, 1, 2, 3, leaving=RESERVE // 4)
    (mount.path / "spare").unlink()
    wait_until(lambda: all(cluster.inside(i, "reserve").stat().st_size < KIB for i in cluster.nodes()), 30,
               "the nodes release their reserves")
    fill(cluster, 1, 2, 3, leaving=RESERVE // 4)
    with open(mount.path / "db") as db:
        fcntl.lockf(db, fcntl.LOCK_SH)
        assert db.read() == "data"
    (make_mount("exclusive,subdir=service").path / "old").unlink()
    assert cluster.http("GET", "/kv/service/old").status == 404


def test_kept_data_blocks_no_lock_of_another_file(cluster, make_mount):
    root = make_mount("writeback=600").path
    for name in "log", "lock":
        (root / name).write_bytes(b"old ")
    with open(root / "lock", "rb") as lock, open(root / "log", "rb") as reader:
        fd = os.open(root / "log", os.O_WRONLY | os.O_APPEND)
        os.write(fd, b"kept")
        fill(cluster, 1, 2, 3)
        assert failure(os.close, fd) == "ENOSPC"
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert reader.read() == b"old kept"


def test_each_name_of_a_linked_file_can_be_removed(cluster, mount):
    names = [mount.path / name for name in "abc"]
    names[0].write_bytes(bytes(KIB))
    for name in names[1:]:
        os.link(names[0], name)
    fill(cluster, 1, 2, 3)
    for name in names[1], names[0], names[2]:
        assert name.read_bytes() == bytes(KIB)
        name.unlink()
    assert not any(name.exists() for name in names)
