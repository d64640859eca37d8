"""test_plugin.py - the node plugin, over its sockets and with real mounts, but without Kubernetes or systemd."""
import contextlib
import json
import os
import signal
import socket
import stat
import subprocess
import threading

import pytest

from kubelet import (LIMIT_S, MANY, ONCE, ONCE_POD, READ_ONLY_MANY, Refused, Volume, eventually, held_trees, refused,
                     server_pid, stored, write_durably)
from kvctl import kvctl
from kvtest import KVFS, Threads, soon, wait_until

pytestmark = pytest.mark.root


@pytest.fixture
def cluster(cluster_with_volumes):
    return cluster_with_volumes


# --- sockets and input ---

def test_it_registers_and_describes_itself(worker):
    service = "/pluginregistration.Registration/"
    info = worker.call(service + "GetInfo", response="Registration", socket=worker.registration)
    assert (info.type, info.name, info.endpoint, info.versions) == ("CSIPlugin", "kvfs", str(worker.socket), ["1.0.0"])
    worker.call(service + "NotifyRegistrationStatus", "RegistrationStatus", socket=worker.registration, error="no room")
    assert 'not-registered reason="no room"' in worker.log()
    wait_until(lambda: f"socket-restored path={worker.registration}" in worker.log(), LIMIT_S, "it offers itself again")
    assert worker.call(service + "GetInfo", response="Registration", socket=worker.registration).name == "kvfs"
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
    for option in ("token_file=x", "subdir=volumes/b", "allow_suid", "allow_dev", "ro,suid", "uid=0,suid",
                   "exclusive", "uid", "", "memory=1G,suid", "uid=1G"):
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
    for path in (outside, worker.root / "pods/../volumes/kubernetes.io~csi/a/mount",
                 target / "below", volume.target("leaf"), volume.target("parent")):
        for call, fields in [(volume.stage, {"staging": bytes(path)}), (volume.publish, {"target": bytes(path)}),
                             (volume.unpublish, {"path": path}), (volume.unstage, {"path": path})]:
            with refused("INVALID_ARGUMENT: .*path"):
                call(**fields)
    with refused("FAILED_PRECONDITION: .*something else is mounted"):
        Volume(worker, MANY, handle="b").unpublish(path=target)
    assert worker.mounts() == before and (outside / "mount").is_dir()


def test_the_cluster_decides_whether_a_volume_is_missing(cluster, make_worker):
    worker = make_worker("w1", "--kvfs", "/bin/false")  # it fails without a message
    assert cluster.call("csi", "PUT", "/kv/volumes/implicit/f", b"x").status == 201
    for handle, status in ("imp", "NOT_FOUND"), ("a", "FAILED_PRECONDITION"), ("implicit", "FAILED_PRECONDITION"):
        with refused(f"{status}: .*exited with status 1"):
            Volume(worker, MANY, handle=handle).stage()


def test_a_failed_mount_names_its_cause_and_leaves_nothing(worker):
    for volume, cause in [(Volume(worker, MANY, handle="absent"), "NOT_FOUND: .*no such directory: volumes/absent"),
                          (Volume(worker, ONCE, handle="absent"), "NOT_FOUND: .*no such directory: volumes/absent"),
                          (Volume(worker, MANY, "timeout=9999"), "FAILED_PRECONDITION: .*timeout")]:
        with refused(cause):
            volume.stage()
        with refused("FAILED_PRECONDITION: .*not staged"):
            volume.publish()
        with refused("FAILED_PRECONDITION: .*staging path is missing"):
            volume.publish(staging=b"")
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


def test_workers_share_a_volume_with_write_behind(worker, make_worker):
    first, second = (Volume(w, MANY, "writebehind").up() for w in (worker, make_worker("w2")))
    for i in range(20):
        (first / str(i)).write_text("closed")
    assert [path.read_text() for path in second.iterdir()] == ["closed"] * 20
    assert json.loads((first / ".kvfs/status").read_text())["write_behind"] is not None
    assert (Volume(make_worker("w3"), MANY, "writebehind", "ro").up() / "0").read_text() == "closed"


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
    path.chmod(0o2700)
    volume.up("after-chmod", group=78)
    assert access(path) == (78, 0o2770)


def test_fs_group_skips_what_it_cannot_change(cluster, worker):
    for key in "x" * 300, "slashes//b", "twin", "twin/b", "z":
        assert cluster.call("admin", "PUT", f"/kv/volumes/a/{key}", b"data").status < 300
    path = Volume(worker, MANY).up(group=77)
    assert path.stat().st_gid == (path / "z").stat().st_gid == 77
    assert "fs-group-skipped" in worker.log()


def test_root_in_a_container_can_copy_the_attributes_that_it_sees(worker):
    path = Volume(worker, ONCE).up()
    os.setxattr(path, "trusted.kvfs.volume", b"a")
    subprocess.run(["setpriv", "--bounding-set=-sys_admin", "cp", "-a", "--preserve=xattr", path, worker.dir / "copy"],
                   check=True)
    assert os.listxattr(path) == ["trusted.kvfs.volume"]


@pytest.mark.parametrize("mode", [MANY, ONCE])
@pytest.mark.parametrize("first", ["reader", "writer"])
def test_a_reader_and_a_writer_of_one_directory_share_a_worker(cluster, make_worker, first, mode):
    worker = make_worker("w1", "--idle-timeout", "1")
    volumes = {"reader": Volume(worker, READ_ONLY_MANY), "writer": Volume(worker, mode)}
    volumes[first].up(first)
    reader, writer = (eventually(lambda: volume.publish(pod)) for pod, volume in volumes.items())
    write_durably(writer / "f", "shared")
    soon(lambda: os.listdir(reader), ["f"])
    with pytest.raises(OSError, match="Read-only"):
        (reader / "g").touch()
    for pod, volume in volumes.items():
        volume.wait_normal(pod)
    assert held_trees(cluster) == (["volumes/a/"] if mode == ONCE else [])
    volumes["writer"].unpublish("writer")
    soon(lambda: held_trees(cluster), [], LIMIT_S)
    assert (reader / "f").read_text() == "shared"
    volumes["reader"].down("reader")
    soon(worker.leftovers, [])
    assert os.listdir(volumes[first].staging.parent) == []


@pytest.mark.parametrize("has_pod", [True, False])
def test_a_volume_is_held_only_for_a_pod(cluster, make_worker, has_pod):
    old, new = (Volume(make_worker(name, "--idle-timeout", "1"), ONCE) for name in ("w1", "w2"))
    bystander = Volume(old.worker, ONCE, handle="b")
    container = old.worker.container("q", bystander.up("q"))
    eventually(old.stage)
    if has_pod:
        (eventually(old.publish) / "f").write_text("unflushed")
        old.unpublish()
    soon(lambda: held_trees(cluster), ["volumes/b/"], LIMIT_S)
    assert os.listdir(new.up()) == (["f"] if has_pod else [])
    write_durably(new.target() / "g", "moved")
    new.down()
    assert (eventually(lambda: old.publish("next")) / "g").read_text() == "moved"  # the kubelet does not stage twice
    old.down("next")
    assert container.poll() is None and "released volume=b" not in old.worker.log()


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
    with refused("NOT_FOUND"):
        worker.call("GetVolumeStats", "Place", handle=b"a", path=b"some/path")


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
