"""test_slow_links.py - transfers succeed on links that the kernel limits, and leave room for other calls.

Speeds are left to `bench/run.sh --rate`, and the whole matrix of cases to the simulation."""
import contextlib
import dataclasses
import errno
import fcntl
import filecmp
import itertools
import os
import subprocess
import time

import pytest

import kvtest
from clusters import elastic, s3
from clusters.elastic import replicated
from clusters.keys import put
from features.writebehind import workplace
from kvctl import KVCTL, kvctl
from kvtest import KVNODE, Threads, meanwhile, wait_until
from clusters.machines import Wire, enter_net
from clusters.networked import CLIENT, NODES, NetworkedCluster
from failures.outages import error_of, outage
from features.quotas import set_quota
from clusters.secured import SecuredCluster

pytestmark = pytest.mark.root
soak = pytest.mark.soak

MIB = 1 << 20
TIMEOUT_S = 5  # the mount's default
SLACK_S = 3  # for a busy machine; less than a second timeout
LIMIT_S = 90  # for a transfer whose bytes need about 10 s
LEASE = "lock_lease=5"  # shorter than a transfer, so that the lock must be renewed during it
N_DIRECTORIES = 20
GATEWAY_PORT, S3_PORT = 8080, 9000  # on the client's machine
FAR = Wire(delay_s=0.015)
LOSSY = Wire(loss=0.01)


class SecuredNetworkedCluster(NetworkedCluster, SecuredCluster):
    pass


@dataclasses.dataclass(frozen=True)
class Case:
    mbit: int  # of every link
    n_files: int
    mib: int  # of each file
    options: tuple = ()
    wire: Wire = None  # of the client
    kind: type = NetworkedCluster
    later_mbit: int = None  # of the client's link, from the middle of each transfer on


CASES = {
    "5mbit": Case(5, 1, 6),
    "5mbit-8-hard": Case(5, 8, 1, ("hard",)),
    "5mbit-behind-far-lossy": Case(5, 1, 5, ("writebehind",), Wire(FAR.delay_s, LOSSY.loss)),
    "5mbit-8-exclusive": Case(5, 8, 1, ("hard", "exclusive")),
    "20mbit-8": Case(20, 8, 2),
    "20mbit-hard-lossy": Case(20, 1, 20, ("hard",), LOSSY),
    "20mbit-8-behind-tls": Case(20, 8, 3, ("writebehind",), kind=SecuredNetworkedCluster),
    "100mbit-8-far": Case(100, 8, 12, wire=FAR),
    "100mbit-tls-drop": Case(100, 1, 16, kind=SecuredNetworkedCluster, later_mbit=10),
    "5mbit-exclusive-behind": Case(5, 8, 1, ("exclusive", "writebehind")),
    "100mbit-8-behind-drop": Case(100, 8, 3, ("writebehind",), later_mbit=10),
    "1000mbit-behind": Case(1000, 1, 256, ("writebehind",)),
    "1000mbit-8-hard-drop": Case(1000, 8, 24, ("hard",), later_mbit=100),
}
IN_CI = "20mbit-8", "100mbit-tls-drop"


@pytest.fixture
def cluster(make_cluster):
    """Only the client's link is limited."""
    made = make_cluster(NetworkedCluster)
    made.machines.limit(CLIENT, 20)
    return made


def random_files(directory, n, mib):
    directory.mkdir()
    for i in range(n):
        (directory / str(i)).write_bytes(os.urandom(mib * MIB))
    return directory


def copy_files(source, target):
    """Copies and syncs all files of a directory at the same time, to a new directory."""
    def copy(i):
        subprocess.run(["cp", source / names[i], target], check=True, timeout=LIMIT_S)
        subprocess.run(["sync", "-d", target / names[i]], check=True, timeout=LIMIT_S)

    names = os.listdir(source)
    target.mkdir(exist_ok=True)
    Threads(len(names), copy).join(2 * LIMIT_S)


def assert_same_files(expected, found):
    names = sorted(os.listdir(expected))
    assert filecmp.cmpfiles(expected, found, names, shallow=False) == (names, [], [])


def holds(cluster, key, data):
    """It returns a boolean, since pytest would take minutes to explain a difference."""
    return cluster.http("GET", f"/kv/{key}", timeout=LIMIT_S).body == data


def start_transfer(cluster, transfer, n_bytes):
    """Returns the thread of transfer(), once the client's link has carried n_bytes more."""
    goal = cluster.machines.bytes_carried(CLIENT) + n_bytes
    thread = Threads(1, lambda _: transfer())
    wait_until(lambda: not thread.running() or cluster.machines.bytes_carried(CLIENT) >= goal, LIMIT_S,
               "the transfer is under way")
    assert thread.running(), f"the transfer ended early, with {thread.join()}"
    return thread


@contextlib.contextmanager
def staying_responsive(mount, other):
    """Meanwhile the mount answers listings that it has not cached, and keeps a lock that the other mount wants."""
    def probe(_, k):
        began = time.monotonic()
        assert os.listdir(mount.path / f"listed-{k % N_DIRECTORIES}") == ["entry"]
        assert time.monotonic() - began < TIMEOUT_S
        assert error_of(fcntl.flock, contender, fcntl.LOCK_EX | fcntl.LOCK_NB) == errno.EAGAIN, "the lock is lost"
        time.sleep(0.5)

    with open(mount.path / "lock", "r+b", buffering=0) as holder, open(other.path / "lock", "rb") as contender:
        fcntl.flock(holder, fcntl.LOCK_EX)
        with meanwhile(1, probe):
            yield
        holder.write(b"still held")
        os.fsync(holder)


@pytest.mark.parametrize("name", [pytest.param(name, marks=() if name in IN_CI else soak) for name in CASES])
def test_copies_succeed_in_both_directions(make_cluster, name):
    def copy_through_new_mount(source, target):
        cluster.machines.limit(CLIENT, case.mbit)
        mount = cluster.mount_on_client([LEASE, *case.options])
        kvtest.wait_feed(mount.path, len(NODES))
        if mount.path in target.parents:
            workplace(mount, target.name)
        with staying_responsive(mount, other):
            copying = start_transfer(cluster, lambda: copy_files(source, target), case.n_files * case.mib * MIB // 2)
            if case.later_mbit:
                cluster.machines.limit(CLIENT, case.later_mbit)
            copying.join(LIMIT_S)
        assert mount.stop(LIMIT_S) == 0

    case = CASES[name]
    cluster = make_cluster(case.kind, wires=case.wire and {CLIENT: case.wire})
    for key in "lock", *(f"listed-{i}/entry" for i in range(N_DIRECTORIES)):
        put(cluster, key, b"")
    other = cluster.mount("other")
    for node in NODES:
        cluster.machines.limit(node, case.mbit)
    original = random_files(cluster.dir / "original", case.n_files, case.mib)
    copy_through_new_mount(original, cluster.dir / "mnt/files")
    copy_through_new_mount(cluster.dir / "mnt/files", cluster.dir / "returned")
    assert_same_files(original, cluster.dir / "returned")


@pytest.mark.parametrize("direction, fault", [
    ("write", "sigstop"),
    *(pytest.param(*case, marks=soak) for case in [("write", "kill9"), ("read", "sigstop"), ("read", "kill9")])])
def test_an_outage_fails_a_transfer_within_the_timeout(cluster, stack, direction, fault):
    def write():
        os.write(fd, data)
        os.fsync(fd)

    def read():
        while os.read(fd, MIB):
            pass

    data = os.urandom(32 * MIB)
    put(cluster, "read", data)
    fd = os.open(cluster.mount_on_client().path / direction, os.O_RDWR | os.O_CREAT)
    stack.callback(error_of, os.close, fd)
    stack.callback(cluster.mounts[0].kill9)  # or it would try to flush
    transfer = start_transfer(cluster, lambda: error_of(write if direction == "write" else read), 4 * MIB)
    for node in (1, 2) if direction == "write" else (1, 2, 3):  # one replica can serve a file that is open
        getattr(cluster, fault)(node)
    assert transfer.join(TIMEOUT_S + SLACK_S) == [errno.EHOSTDOWN]


def test_a_lock_waits_for_the_slow_flush_that_an_outage_has_put_off(cluster):
    data = os.urandom(3 * MIB)
    put(cluster, "locked", b"")
    mount = cluster.mount_on_client(["timeout=2", "writeback=60", "lock_lease=60"])
    cluster.machines.limit(CLIENT, 3)
    with open(mount.path / "locked", "r+b", 0) as first, open(mount.path / "locked", "r+b", 0) as second:
        fcntl.lockf(first, fcntl.LOCK_EX)
        with outage(cluster, cluster.nodes()):
            first.write(data)
            assert error_of(first.close) == errno.EHOSTDOWN
            assert error_of(fcntl.lockf, second, fcntl.LOCK_EX) == errno.EHOSTDOWN
        resumed = cluster.machines.bytes_carried(CLIENT) + MIB // 2
        wait_until(lambda: cluster.machines.bytes_carried(CLIENT) >= resumed, LIMIT_S, "the flush is under way")
        fcntl.lockf(second, fcntl.LOCK_EX)
        assert holds(cluster, "locked", data)


@pytest.mark.parametrize("mbit, queue_ms", [(20, 500), pytest.param(5, 2000, marks=soak)])
def test_files_that_open_fetches_cross_the_link_once(cluster, mbit, queue_ms):
    values = [os.urandom(MIB) for _ in range(8)]
    for i, data in enumerate(values):
        put(cluster, str(i), data)
    mount = cluster.mount_on_client()
    kvtest.wait_feed(mount.path, len(NODES))
    cluster.machines.limit(CLIENT, mbit, queue_ms)
    before = cluster.machines.bytes_carried(CLIENT)
    readers = Threads(len(values), lambda i: (mount.path / str(i)).read_bytes() == values[i])
    assert readers.join(LIMIT_S) == [True] * len(values)
    assert cluster.machines.bytes_carried(CLIENT) - before < 1.25 * len(values) * MIB


def test_values_come_from_the_near_replicas(make_cluster):
    def is_far_first(key):
        return cluster.http("GET", f"/replicas/{key}").json()["replicas"][0]["id"] == "node-3"

    cluster = make_cluster(NetworkedCluster, wires={"node-3": FAR})
    mount = cluster.mount_on_client()
    data = os.urandom(60_000)
    keys = list(itertools.islice(filter(is_far_first, (f"{i}-file" for i in itertools.count())), 30))
    for key in keys:
        put(cluster, key, data)
    replicated(cluster, *keys)
    before = cluster.machines.bytes_carried("node-3")
    for key in keys:
        kvtest.eq((mount.path / key).read_bytes(), data)
    assert cluster.machines.bytes_carried("node-3") - before < len(keys) * len(data) / 3


@pytest.mark.parametrize("disk", ["kept", pytest.param("wiped", marks=soak)])
def test_a_node_behind_a_slow_link_catches_up(cluster, disk):
    values = {f"file-{i}": os.urandom(4 * MIB) for i in range(8)}
    cluster.stop(3)
    if disk == "wiped":
        cluster.wipe(3)
    for key, data in values.items():
        put(cluster, key, data)
    cluster.machines.limit("node-3", 20)
    before = cluster.machines.bytes_carried("node-3")
    cluster.start(3, wait=False)
    cluster.wait("repaired", limit_s=LIMIT_S)
    assert cluster.machines.bytes_carried("node-3") - before < 2 * sum(map(len, values.values()))
    cluster.machines.unlimit("node-3")
    assert [key for key, data in values.items() if cluster.replica(3, key)[2] != data] == []


@soak
@pytest.mark.parametrize("interface", ["http", "s3"])
def test_a_gateway_works_behind_a_slow_link(cluster, stack, interface):
    def http(method, path, body=None):
        return kvtest.request(GATEWAY_PORT, method, path, body, timeout=LIMIT_S)

    def call(method, key, body=None):
        if interface == "s3":
            return s3.Client(S3_PORT, "any", "any", timeout_s=LIMIT_S).call(method, key, body)
        return http(method, f"/kv/{key}", body)

    written, existing = os.urandom(20 * MIB), os.urandom(20 * MIB)
    put(cluster, "bucket/existing", existing)
    gateway = stack.enter_context(subprocess.Popen(
        [*cluster.machines[CLIENT].prefix(), KVNODE, "--config", cluster.config_path,
         "--gateway", f"127.0.0.1:{GATEWAY_PORT}", "--s3", f"127.0.0.1:{S3_PORT}"]))
    stack.callback(gateway.kill)
    enter_net(cluster.machines[CLIENT].net)
    wait_until(lambda: error_of(http, "GET", "/ready") == 0 and http("GET", "/ready").status == 200, LIMIT_S,
               "the gateway is ready")
    assert call("PUT", "bucket/written", written).status in (200, 201, 204)
    kvtest.eq(call("GET", "bucket/existing").body, existing)
    enter_net(cluster.machines.hub.net)
    assert holds(cluster, "bucket/written", written)


@soak
def test_backup_and_restore_work_behind_a_slow_link(cluster):
    def run_on_client(command):
        subprocess.run([*cluster.machines[CLIENT].prefix(), KVCTL, "--config", cluster.config_path, command,
                        cluster.dir / "backup.tar"], check=True, timeout=LIMIT_S)

    values = {"large": os.urandom(16 * MIB), **{f"small-{i}": os.urandom(MIB // 8) for i in range(48)}}
    for key, data in values.items():
        put(cluster, key, data)
    run_on_client("backup")
    for key in values:
        assert cluster.http("DELETE", f"/kv/{key}").status in (200, 204)
    run_on_client("restore")
    assert [key for key, data in values.items() if not holds(cluster, key, data)] == []


def test_a_long_append_and_another_writer_take_turns(cluster):
    def add_line():
        assert cluster.http("POST", "/kv/log?append", b"\n", timeout=LIMIT_S).status == 200
        lines.append(b"\n")
        return not writer.running()

    def append_all(_):
        with open(mount.path / "log", "ab", buffering=0) as log:
            log.writelines(records)

    # Random bytes, since text would be compressed, and cross the link at once.
    records, lines = [os.urandom(150_001).replace(b"\n", b" ") for _ in range(36)], []
    put(cluster, "log", b"")
    cluster.machines.limit(CLIENT, 10)
    mount = cluster.mount_on_client()
    writer = Threads(1, append_all)
    wait_until(add_line, LIMIT_S, "the append ends", interval_s=0.2)
    writer.join()
    segments = cluster.http("GET", "/kv/log").body.split(b"\n")
    assert len(segments) == len(lines) + 1
    kvtest.eq(b"".join(segments), b"".join(records))
    assert {len(segment) % len(records[0]) for segment in segments} == {0}, "a call was cut"
    assert sum(map(bool, segments)) > 2, "the other writer had to wait for the whole append"


@soak
def test_a_write_needs_no_connection_between_nodes(cluster):
    cluster.stop(3)  # so the quorum needs both of the others
    cluster.machines.lose([("node-1", "node-2"), ("node-2", "node-1")])
    original = random_files(cluster.dir / "original", 1, 12)
    copy_files(original, cluster.mount_on_client().path / "files")
    for node in 1, 2:
        kvtest.eq(cluster.replica(node, "files/0")[2], (original / "0").read_bytes())


def test_a_rename_brings_each_new_replica_one_copy_before_the_record(make_cluster):
    """A record that only the common replica has would make readers copy the same blocks again."""
    nodes = [f"node-{i}" for i in range(1, 6)]
    cluster = make_cluster(NetworkedCluster, nodes=nodes)
    top, data = cluster.mount_on_client().path, os.urandom(12 * MIB)

    def replicas(key):
        return {f"node-{i}" for i in elastic.owners(cluster, key)}

    target = next(name for name in map("{}.data".format, range(1000)) if len(replicas(name) - replicas("part")) == 2)
    (top / "part").write_bytes(data)
    for node in nodes:
        cluster.machines.limit(node, 40)
    with meanwhile(1, lambda *_: (cluster.http("HEAD", f"/kv/{target}"), time.sleep(0.1))):
        os.rename(top / "part", top / target)
    for node in replicas(target) - replicas("part"):
        assert cluster.machines.bytes_carried(node) < 1.5 * len(data)
    assert holds(cluster, target, data)


@soak
def test_a_prefix_token_does_not_upload_to_each_replica(make_cluster):
    cluster = make_cluster(SecuredNetworkedCluster)
    put(cluster, "team/first", b"")
    token = cluster.dir / "team.token"
    token.write_bytes(kvctl(cluster, "token", "create", "team", "--prefix", "team/").stdout)
    cluster.machines.limit(CLIENT, 20)
    original = random_files(cluster.dir / "original", 1, 24)
    copy_files(original, cluster.mount_on_client([f"token_file={token}", "subdir=team"]).path / "files")
    assert cluster.machines.bytes_carried(CLIENT) < 1.5 * 24 * MIB
    assert holds(cluster, "team/files/0", (original / "0").read_bytes())


@soak
def test_a_full_quota_is_reported_as_such(cluster):
    def write(name):
        with open(mount.path / "team" / name, "wb") as file:
            file.write(data)
            file.flush()
            os.fsync(file)

    data = os.urandom(16 * MIB)
    put(cluster, "team/first", b"")
    set_quota(cluster, "team/", "--bytes=8M")
    mount = cluster.mount_on_client()
    assert error_of(write, "refused") == errno.EDQUOT
    set_quota(cluster, "team/", "--bytes=1G")
    wait_until(lambda: os.statvfs(mount.path / "team").f_bavail * os.statvfs(mount.path).f_frsize > 64 * MIB, LIMIT_S,
               "the mount sees the new quota")
    write("accepted")
    assert holds(cluster, "team/accepted", data)
