"""kubelet.py - a worker for the tests of the node plugin: it runs the plugin, and plays the kubelet and its runtime."""
import contextlib
import functools
import json
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile
import types

import grpc
import pytest
from google.protobuf import descriptor_pb2, message_factory

from features.writebehind import hold
from kvctl import kvctl
from kvtest import KVFS, ROOT, wait_until

PLUGIN = pathlib.Path(KVFS).parents[1] / "csi/kvfs-csi-plugin"
LIMIT_S = 90
SHORT_LEASE = "lock_lease=3"
# CSI's numbers, so that a mistake in messages.proto shows.
READ_ONLY_MANY, MANY, ONCE_POD, ONCE = 3, 5, 6, 7


@functools.cache
def messages():
    with tempfile.NamedTemporaryFile() as out:
        subprocess.run(["protoc", "-o", out.name, "csi/plugin/messages.proto"], cwd=ROOT, check=True)
        return message_factory.GetMessages(descriptor_pb2.FileDescriptorSet.FromString(out.read()).file)


class Refused(Exception):
    """Its text is "STATUS: message"."""


def eventually(call, transient=("UNAVAILABLE", "ABORTED")):
    """Repeats a call that has timed out, as the kubelet does."""
    def succeeds():
        try:
            return [call()]
        except Refused as error:
            if not str(error).startswith(transient):
                raise
            return None

    return wait_until(succeeds, LIMIT_S, "the call succeeds")[0]


def processes_with(*words):
    """The pids of the processes whose command line contains all these words."""
    found = []
    for path in pathlib.Path("/proc").iterdir():
        with contextlib.suppress(OSError, ValueError):
            command = (path / "cmdline").read_bytes()
            if all(os.fsencode(word) in command for word in words):
                found.append(int(path.name))
    return found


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


def family_of(volume):
    """The pids of the mount's worker, its supervisor and its keeper."""
    pid = server_pid(volume)
    return [pid, parent_of(pid), parent_of(parent_of(pid))]


def kill_in(family, generation):
    os.kill(family[generation], signal.SIGKILL)
    wait_until(lambda: family[2] not in processes_with("--keep="), LIMIT_S, "the keeper ends")


def crash(volume, generations=0):
    """Kills the mount's worker, or its supervisor (1) or its keeper (2), and waits for the keeper's end."""
    kill_in(family_of(volume), generations)


def held_trees(cluster):
    return [tree["prefix"] for tree in json.loads(kvctl(cluster, "--json", "tree", "list").stdout)["trees"]]


class Worker:
    def __init__(self, cluster, name, *arguments):
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix="csi")).resolve()  # short enough for sockets
        self.root, self.run_dir = self.dir / "kubelet", self.dir / "run"
        self.socket = self.root / "plugins/kvfs/csi.sock"
        self.registration = self.root / "plugins_registry/kvfs-reg.sock"
        self.log_path = cluster.dir / f"{name}.log"
        token = ["--token-file", cluster.file("csi")] if hasattr(cluster, "file") else []
        self.command = [PLUGIN, "--config", cluster.config_path, *token, "--kvfs", KVFS,
                        "--kubelet-dir", self.root, "--run-dir", self.run_dir, "--node-name", name,
                        "--launcher", "process", "--timeout", "60", *arguments]
        self.proc, self.containers = None, []
        subprocess.run(["mount", "-t", "tmpfs", "--make-shared", "worker", self.dir], check=True)

    def log(self):
        return self.log_path.read_text(errors="replace")

    def start(self, *arguments, **environment):
        with open(self.log_path, "a") as log:
            before = self.log().count(" listening ")
            self.proc = subprocess.Popen([*self.command, *arguments], stdout=log, stderr=log,
                                         env={**os.environ, **environment})
        wait_until(lambda: self.log().count(" listening ") > before or self.proc.poll(), LIMIT_S, "the plugin listens")
        assert self.proc.poll() is None

    def stop(self, how=signal.SIGTERM):
        self.proc.send_signal(how)
        assert self.proc.wait(LIMIT_S) == (0 if how == signal.SIGTERM else -how)

    def restart(self, *arguments, **environment):
        self.stop()
        self.start(*arguments, **environment)

    def close(self):
        def all_ended():
            own = processes_with(f"{self.dir}/")
            for pid in own:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not own

        try:
            if self.proc and self.proc.returncode is None:
                self.stop()
        finally:
            for container in self.containers:
                container.kill()
            wait_until(all_ended, LIMIT_S, "the worker's processes end")
            for container in self.containers:
                container.communicate()
            subprocess.run(["umount", "-lc", self.dir], check=True)
            shutil.rmtree(self.dir)

    def send(self, method, request, socket=None):
        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
        with grpc.insecure_channel(f"unix:{socket or self.socket}", options) as channel:
            try:
                return channel.unary_unary(method)(request, timeout=LIMIT_S)
            except grpc.RpcError as error:
                raise Refused(f"{error.code().name}: {error.details()}") from None

    def call(self, method, request="Empty", response="Empty", socket=None, **fields):
        encoded = messages()[f"pb.{request}"](**fields).SerializeToString()
        path = method if "/" in method else f"/csi.v1.Node/Node{method}"
        received = eventually(lambda: self.send(path, encoded, socket), "ABORTED")  # the recovery had the volume
        return messages()[f"pb.{response}"].FromString(received)

    def pod_dir(self, pod):
        """A pod's UID must be unique on the machine, or the plugins of other tests would kill its containers."""
        return self.root / f"pods/{pod}-{self.dir.name}"

    def mounts(self):
        paths = (line.split()[4] for line in pathlib.Path("/proc/self/mountinfo").read_text().splitlines())
        return [path for path in paths if path.startswith(f"{self.root}/")]

    def leftovers(self):
        return [*self.mounts(), *self.run_dir.glob("[!.]*"), *processes_with(f"--run-dir={self.run_dir}")]

    def container(self, pod, source):
        """A process with `source` bound to its directory `data`. pod: None for a service of the host."""
        inside = pathlib.Path(tempfile.mkdtemp(dir=self.dir))
        hosts = self.pod_dir(pod) / "etc-hosts" if pod else inside / "hosts"
        hosts.parent.mkdir(parents=True, exist_ok=True)
        hosts.touch()
        # Like a real container, it keeps no copies of the other mounts, which may be those of other tests.
        script = """touch hosts; mkdir data; mount -c --bind "$1" hosts; mount -c --bind "$2" data
                    findmnt -rnt fuse.kvfs -o TARGET | grep -v "^$PWD/" | xargs -r umount -ilcq || true
                    echo ready; exec cat"""
        made = subprocess.Popen(["unshare", "-m", "--propagation", "slave", "sh", "-ec", script, "-", hosts, source],
                                cwd=inside, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.containers.append(made)
        assert made.stdout.readline() == b"ready\n"
        made.data = pathlib.Path(f"/proc/{made.pid}/cwd/data")
        return made


class Volume:
    """One volume on one worker. Keyword arguments of the calls replace fields of the request."""

    def __init__(self, worker, mode, *options, handle="a", **attributes):
        self.worker, self.handle, self.mode, self.options = worker, handle, mode, options
        self.attributes = [{"name": name.encode(), "value": value.encode()} for name, value in attributes.items()]
        self.staging = worker.root / f"plugins/kubernetes.io/csi/kvfs/{handle}/globalmount"
        self.staging.parent.mkdir(parents=True, exist_ok=True)

    def target(self, pod="p"):
        return self.worker.pod_dir(pod) / f"volumes/kubernetes.io~csi/{self.handle}/mount"

    def hold(self):
        """Returns the target, once a close there no longer waits for the cluster."""
        return hold(types.SimpleNamespace(path=self.target(), options=[f"subdir=volumes/{self.handle}"],
                                          status=lambda: json.loads((self.target() / ".kvfs/status").read_text())))

    def _fields(self, group="", **fields):
        mount = {"options": [option.encode() for option in self.options], "group": str(group).encode()}
        return {"handle": self.handle.encode(), "staging": bytes(self.staging), "attributes": self.attributes,
                "capability": {"mount": mount, "access": {"mode": self.mode}}, **fields}

    def _at(self, method, path, response="Empty"):
        return self.worker.call(method, "Place", response, handle=self.handle.encode(), path=os.fsencode(path))

    def stage(self, **fields):
        self.worker.call("StageVolume", "Stage", **self._fields(**fields))

    def publish(self, pod="p", **fields):
        self.target(pod).parent.mkdir(parents=True, exist_ok=True)
        self.worker.call("PublishVolume", "Publish", **self._fields(**{"target": bytes(self.target(pod)), **fields}))
        return self.target(pod)

    def unpublish(self, pod="p", path=None):
        self._at("UnpublishVolume", path or self.target(pod))

    def unstage(self, path=None):
        self._at("UnstageVolume", path or self.staging)

    def stats(self, pod="p"):
        return self._at("GetVolumeStats", self.target(pod), "Stats")

    def up(self, pod="p", **fields):
        eventually(self.stage)
        return eventually(lambda: self.publish(pod, **fields))

    def down(self, pod="p"):
        eventually(lambda: self.unpublish(pod))
        eventually(self.unstage)

    def wait_normal(self, pod="p"):
        wait_until(lambda: not self.stats(pod).condition.abnormal, LIMIT_S, "the volume is normal", 0.1)
