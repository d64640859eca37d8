"""test_plugin.py - the node plugin, over its sockets and with real mounts, but without Kubernetes or systemd."""
import contextlib
import json
import os
import pathlib
import signal
import socket
import stat
import subprocess
import threading

import pytest

from kubelet import LIMIT_S, MANY, ONCE, ONCE_POD, READ_ONLY_MANY, Refused, Volume, Worker, eventually, processes_with
from kvctl import kvctl
from kvtest import KVFS, Threads, need_fuse, soon, wait_until
from clusters.tokens import TokenCluster

pytestmark = pytest.mark.root
SHORT_LEASE = "lock_lease=3"


@pytest.fixture
def cluster(make_cluster):
    need_fuse()
    made = make_cluster(TokenCluster, n=1, rf=1)
    made.start()
    made.create("csi", "--prefix", "volumes/")
    with made.mount() as mount:
        for handle in "ab":
            (mount.path / "volumes" / handle).mkdir(parents=True)
    return made


@pytest.fixture
def make_worker(cluster):
    with contextlib.ExitStack() as cleanup:
        def make(name):
            made = cleanup.enter_context(contextlib.closing(Worker(cluster, name)))
            made.start()
            return made

        yield make


@pytest.fixture
def worker(make_worker):
    return make_worker("w1")


def refused(pattern):
    return pytest.raises(Refused, match=pattern)


def stored(cluster, name):
    return cluster.call("admin", "GET", f"/kv/volumes/a/{name}").body


def write_durably(path, text):
    with open(path, "w") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())


def server_pid(volume):
    return json.loads((volume.staging / ".kvfs/status").read_text())["pid"]


def parent_of(pid):
    return int(pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])


def crash(volume, generations=0):
    """Kills the mount's worker, or its supervisor (1) or its keeper (2), and waits for the keeper's end."""
    family = [server_pid(volume)]
    family += [parent_of(family[0]), parent_of(parent_of(family[0]))]
    os.kill(family[generations], signal.SIGKILL)
    wait_until(lambda: family[2] not in processes_with("--keep="), LIMIT_S, "the keeper ends")


# --- sockets and input ---

def test_it_registers_and_describes_itself(worker):
    service = "/pluginregistration.Registration/"
    info = worker.call(service + "GetInfo", response="Registration", socket=worker.registration)
    assert (info.type, info.name, info.endpoint, info.versions) == ("CSIPlugin", "kvfs", str(worker.socket), ["1.0.0"])
    worker.call(service + "NotifyRegistrationStatus", "RegistrationStatus", socket=worker.registration, error="no room")
    assert 'not-registered reason="no room"' in worker.log()
    assert worker.call("/csi.v1.Identity/GetPluginInfo", response="PluginInfo").name == "kvfs"
    assert worker.call("GetInfo", response="NodeInfo").node_id == "w1"
    capabilities = worker.call("GetCapabilities", response="NodeCapabilities").capabilities
    assert [c.rpc.feature for c in capabilities] == [1, 2, 4, 5, 6]
    assert stat.S_IMODE(worker.socket.stat().st_mode) == 0o600

    second = subprocess.run(worker.command, capture_output=True, text=True, timeout=LIMIT_S, check=False)
    assert second.returncode == 1 and "another plugin is running" in second.stderr
    worker.socket.unlink()
    assert eventually(lambda: worker.send("/csi.v1.Identity/Probe", b"")) == b""
    worker.stop()
    assert not worker.registration.exists()


def test_malformed_calls_are_refused(worker):
    with socket.socket(socket.AF_UNIX) as idle, socket.socket(socket.AF_UNIX) as wrong:
        idle.connect(str(worker.socket))
        wrong.connect(str(worker.socket))
        wrong.settimeout(LIMIT_S)
        wrong.sendall(b"GET / HTTP/1.1\r\nHost: plugin\r\n\r\n")
        while wrong.recv(4096):
            pass
        with refused("UNIMPLEMENTED: .*CreateVolume"):
            worker.call("/csi.v1.Controller/CreateVolume")
        with refused("INVALID_ARGUMENT: .*protobuf"):
            worker.send("/csi.v1.Node/NodeStageVolume", b"\x0a\x7f")
        with refused("RESOURCE_EXHAUSTED: .*65536"):
            worker.send("/csi.v1.Node/NodeStageVolume", bytes(1 << 20))
        worker.stop()


def test_hostile_volumes_are_refused(worker):
    for handle in b"", b"..", b"../b", b"a/b", b"/a", b"a,suid", b"a\0b", b"-a", b"$a", b"a\n", b"\xff", b"a" * 129:
        with refused("INVALID_ARGUMENT: .*volume handle"):
            Volume(worker, MANY).stage(handle=handle)
    for option in "token_file=x", "subdir=volumes/b", "suid", "dev", "ro,suid", "uid=0,suid", "exclusive", "uid", "":
        with refused("INVALID_ARGUMENT: .*mount option"):
            Volume(worker, MANY, option).stage()
    for volume, fields, cause in [(Volume(worker, MANY, *["ro"] * 33), {}, "more than 32"),
                                  (Volume(worker, ONCE, writeBehind="maybe"), {}, "writeBehind: maybe"),
                                  (Volume(worker, ONCE, subdir="b"), {}, "unknown parameter subdir"),
                                  (Volume(worker, 4), {}, "access mode 4"),
                                  (Volume(worker, ONCE), {"capability": {"block": {}}}, "Block"),
                                  (Volume(worker, ONCE), {"capability": None}, "capability"),
                                  (Volume(worker, ONCE), {"group": -1}, "fsGroup")]:
        with refused(f"INVALID_ARGUMENT: .*{cause}"):
            volume.stage(**fields)
    assert worker.leftovers() == []


def test_only_the_volumes_own_paths_are_touched(worker):
    volume, outside = Volume(worker, MANY), worker.dir / "outside"
    target = volume.up()
    (outside / "mount").mkdir(parents=True)
    for link in volume.target("leaf"), volume.target("parent").parent:
        link.parent.mkdir(parents=True)
        link.symlink_to(outside)
    before = worker.mounts()
    for path in outside, volume.target(".."), target / "below", volume.target("leaf"), volume.target("parent"):
        for call, fields in [(volume.stage, {"staging": bytes(path)}), (volume.publish, {"target": bytes(path)}),
                             (volume.unpublish, {"path": path}), (volume.unstage, {"path": path})]:
            with refused("INVALID_ARGUMENT: .*path"):
                call(**fields)
    with refused("FAILED_PRECONDITION: .*something else is mounted"):
        Volume(worker, MANY, handle="b").unpublish(path=target)
    assert worker.mounts() == before and (outside / "mount").is_dir()


def test_a_failed_mount_names_its_cause_and_leaves_nothing(worker):
    for volume, cause in [(Volume(worker, MANY, handle="absent"), "no such directory: volumes/absent"),
                          (Volume(worker, MANY, "timeout=9999"), "timeout")]:
        with refused(f"FAILED_PRECONDITION: .*{cause}"):
            volume.stage()
        with refused("FAILED_PRECONDITION: .*not staged"):
            volume.publish()
        assert worker.leftovers() == [] and not volume.target().exists()


# --- access ---

def test_workers_share_a_volume(worker, make_worker):
    volume = Volume(worker, MANY, "noexec", **{"csi.storage.k8s.io/pod.name": "web"})
    (volume.up() / "f").write_text("shared")
    flags = os.ST_NOEXEC | os.ST_NOSUID | os.ST_NODEV
    assert os.statvfs(volume.target()).f_flag & flags == flags
    assert (Volume(make_worker("w2"), MANY).up() / "f").read_text() == "shared"
    for path in volume.up("reader", read_only=True), Volume(make_worker("w3"), READ_ONLY_MANY).up():
        assert (path / "f").read_text() == "shared"
        with pytest.raises(OSError, match="Read-only"):
            (path / "g").touch()
    with refused("ALREADY_EXISTS: .*readOnly"):
        volume.publish("reader")
    with refused("ALREADY_EXISTS: .*access mode"):
        Volume(worker, ONCE).stage()
    with refused("FAILED_PRECONDITION: .*access mode"):
        Volume(worker, ONCE).publish("fenced")
    with refused("FAILED_PRECONDITION: .*still published"):
        volume.unstage()


def test_one_worker_at_a_time_has_a_read_write_once_volume(cluster, worker, make_worker):
    def holder():
        return kvctl(cluster, "tree", "list").stdout.decode().split()

    first, second = Volume(worker, ONCE), Volume(make_worker("w2"), ONCE_POD, writeBehind="false")
    path = first.up()
    assert holder()[-1] == "yes"
    with refused(f"FAILED_PRECONDITION: .*exclusive.*{server_pid(first)}"):
        second.stage()
    (path / "f").write_text("unflushed")
    first.down()
    assert stored(cluster, "f") == b"unflushed" and "volumes/a/" not in holder()
    assert (second.up() / "f").read_text() == "unflushed"
    assert holder()[-1] == "no"
    with refused("FAILED_PRECONDITION: .*ReadWriteOncePod"):
        second.publish("another")


def test_fs_group_is_applied_once(worker):
    def access(path):
        return path.lstat().st_gid, stat.S_IMODE(path.lstat().st_mode)

    volume, outside = Volume(worker, ONCE), worker.dir / "outside"
    path = volume.up()
    outside.touch(0o600)
    (path / "link").symlink_to(outside)
    (path / "d").mkdir(0o700)
    files = [path / f"d/{i}" for i in range(150)]
    for file in files:
        file.touch(0o400)
    volume.up("reader", group=77, read_only=True)
    assert access(path / "d") == (0, 0o700)
    volume.up("writer", group=77)
    assert access(path / "d") == (77, 0o2770) and set(map(access, files)) == {(77, 0o660)}
    assert access(outside) == (0, 0o600)

    (path / "private").touch(0o600)
    volume.up("next", group=77)
    assert access(path / "private") == (77, 0o600)
    volume.up("other", group=78)
    assert access(path / "private") == (78, 0o660)


def test_usage_follows_the_quota(cluster, worker):
    def usage():
        return [(u.total >> 20, u.used >> 20) for u in volume.stats().usage if u.unit == 1]

    kvctl(cluster, "quota", "set", "volumes/a/", "--bytes", "64M")
    volume = Volume(worker, ONCE)
    write_durably(volume.up() / "f", "x" * (2 << 20))
    soon(usage, [(64, 2)], LIMIT_S)
    kvctl(cluster, "quota", "set", "volumes/a/", "--bytes", "128M")
    soon(usage, [(128, 2)], LIMIT_S)
    with refused("NOT_FOUND"):
        volume.stats("unknown")


def test_the_kubelets_directory_may_be_a_symlink(worker):
    real, worker.root = worker.root, worker.dir / "link"
    worker.root.symlink_to(real)
    worker.restart("--kubelet-dir", worker.root)
    volume = Volume(worker, MANY)
    assert (volume.up() / ".kvfs/status").exists()
    volume.wait_normal()
    volume.down()
    worker.root = real
    assert worker.leftovers() == []


# --- restarts ---

def test_restarts_disturb_no_pod(cluster, worker):
    volume = Volume(worker, ONCE)
    container = worker.container("p", volume.up())
    before = worker.mounts()
    with open(container.data / "f", "ab", buffering=0) as file:
        for how in signal.SIGTERM, signal.SIGKILL:
            worker.stop(how)
            file.write(b"x")
            worker.start()
            volume.up()
        wait_until(lambda: subprocess.call([KVFS, "--reload", volume.staging]) == 0, LIMIT_S, "kvfs is reloaded")
        file.write(b"y")
        os.fsync(file.fileno())
    assert stored(cluster, "f") == b"xxy" and container.poll() is None and worker.mounts() == before


def test_each_call_can_be_repeated_after_a_kill(cluster, worker):
    def interrupt(call, delay_s):
        killer = threading.Timer(delay_s, worker.proc.kill)
        killer.start()
        with contextlib.suppress(Refused):
            call()
        killer.join()
        worker.stop(signal.SIGKILL)
        worker.start()
        Threads(2, lambda _: eventually(call)).join()

    volume = Volume(worker, ONCE)
    for delay_s in 0.001, 0.002, 0.004, 0.015:
        interrupt(volume.stage, delay_s)
        interrupt(volume.publish, delay_s)
        assert len(worker.mounts()) == 3
        (volume.target() / "f").write_text(str(delay_s))
        interrupt(volume.unpublish, delay_s)
        interrupt(volume.unstage, delay_s)
        assert stored(cluster, "f") == str(delay_s).encode()
        soon(worker.leftovers, [])


def test_with_systemd_each_mount_is_a_unit(worker):
    fake = worker.dir / "systemd-run"
    fake.write_text("#!/bin/sh\necho 'Failed to connect to bus' >&2; exit 1\n")
    fake.chmod(0o755)
    worker.restart("--launcher", "systemd", PATH=f"{worker.dir}:{os.environ['PATH']}")
    volume = Volume(worker, MANY)
    with refused("INTERNAL: .*systemd-run: Failed to connect to bus"):
        volume.stage()
    assert worker.leftovers() == []
    fake.write_text('#!/bin/sh\nuntil [ "$1" = -- ]; do echo "$1"; shift; done >"$0.options"\nsetsid -f "$@"\n')
    assert (volume.up() / ".kvfs/status").exists()
    options = set(fake.with_suffix(".options").read_text().splitlines())
    assert {"--unit=kvfs-volume-a.service", f"--property=ExecReload={KVFS} --reload {volume.staging}"} <= options


# --- failures ---

@pytest.mark.parametrize("mode, generations", [(ONCE, 0), (ONCE, 2), (MANY, 1)])
def test_the_pods_of_an_ended_mount_get_a_new_one(worker, mode, generations):
    volume, other = Volume(worker, mode, SHORT_LEASE), Volume(worker, MANY, handle="b")
    path, read_only = volume.up(), volume.up("reader", read_only=True)
    (path / "sub").mkdir()
    write_durably(path / "f", "committed")
    subpaths = worker.root / "pods/p/volume-subpaths/a/app"
    (subpaths / "sub").mkdir(parents=True)
    (subpaths / "f").touch()
    for name in "sub", "f":
        subprocess.run(["mount", "--bind", path / name, subpaths / name], check=True)
    users = [worker.container("p", path), worker.container("p", subpaths / "sub"),
             worker.container("reader", read_only)]
    sidecar = worker.container("p", other.up())
    stranger, service = worker.container("q", path), worker.container(None, path)

    crash(volume, generations)
    assert [user.wait(LIMIT_S) for user in users] == [-signal.SIGKILL] * 3
    volume.wait_normal()
    volume.wait_normal("reader")
    successor = worker.container("p", path)
    assert (successor.data / "f").read_text() == (read_only / "f").read_text() == "committed"
    write_durably(successor.data / "g", "again")
    for protected in read_only / "f", subpaths / "sub/f", subpaths / "f":
        with pytest.raises(OSError, match="Read-only"):
            protected.write_text("lost")
    assert os.stat(path).st_dev not in devices_seen_at_data(stranger) | devices_seen_at_data(service)
    assert [spared.poll() for spared in (sidecar, stranger, service, successor)] == [None] * 4


def devices_seen_at_data(container):
    lines = map(str.split, pathlib.Path(f"/proc/{container.pid}/mountinfo").read_text().splitlines())
    return {os.makedev(*map(int, fields[2].split(":"))) for fields in lines if fields[4].endswith("/data")}


def test_a_worker_that_lost_its_tree_waits_for_the_new_holder(cluster, worker, make_worker):
    old, new = Volume(worker, ONCE, SHORT_LEASE), Volume(make_worker("w2"), ONCE)
    container = worker.container("p", old.up())
    worker.stop()
    kvctl(cluster, "tree", "revoke", "volumes/a/")
    write_durably(new.up() / "f", "moved")
    worker.start()
    assert container.wait(LIMIT_S) == -signal.SIGKILL
    wait_until(lambda: str(server_pid(new)) in old.stats().condition.text, LIMIT_S, "the holder is named", 0.1)
    assert old.stats().condition.abnormal
    with pytest.raises(OSError, match="not connected"):
        (old.target() / "f").write_text("stale")
    new.down()
    old.wait_normal()
    assert (old.target() / "f").read_text() == "moved"


def test_a_dead_mount_can_be_removed(worker):
    volume = Volume(worker, ONCE, SHORT_LEASE)
    volume.up()
    crash(volume)
    volume.down()
    assert worker.leftovers() == [] and not volume.target().exists()


def test_a_target_without_its_mount_takes_no_data(worker):
    volume = Volume(worker, MANY)
    path = volume.up()
    worker.stop()
    subprocess.run(["umount", "-il", path], check=True)  # as after a kill in the middle of a recovery
    container = worker.container("p", path)
    with pytest.raises(OSError, match="Read-only"):
        (container.data / "f").touch()
    worker.start()
    assert container.wait(LIMIT_S) == -signal.SIGKILL
    assert (path / ".kvfs/status").exists()


def test_no_call_waits_for_an_outage(cluster, worker):
    volume, late = Volume(worker, ONCE), Volume(worker, ONCE, handle="b")
    with open(volume.up() / "f", "wb", buffering=0) as file:
        worker.restart("--timeout", "2")
        file.write(b"before ")
        os.fsync(file.fileno())
        cluster.sigstop(1)
        file.write(b"during")
    with refused("UNAVAILABLE: volume b"):
        late.stage()
    wait_until(lambda: "0 of 1 nodes" in volume.stats().condition.text, LIMIT_S, "the outage is reported", 0.1)
    with refused("UNAVAILABLE: .*unreachable"):
        volume.publish("new")
    eventually(volume.unpublish)
    with refused("UNAVAILABLE"):
        volume.unstage()
    cluster.sigcont(1)
    eventually(volume.unstage)
    eventually(late.unstage)
    assert stored(cluster, "f") == b"before during"
    soon(worker.leftovers, [])


def test_no_call_waits_for_a_frozen_mount(worker):
    volume = Volume(worker, ONCE)
    volume.up()
    worker.restart("--timeout", "1")
    pid = server_pid(volume)
    os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: "does not respond" in volume.stats().condition.text, LIMIT_S, "the mount is reported")
    eventually(volume.unpublish)
    with refused("UNAVAILABLE"):
        volume.unstage()
    os.kill(pid, signal.SIGCONT)
    eventually(volume.unstage)
    assert worker.leftovers() == []
