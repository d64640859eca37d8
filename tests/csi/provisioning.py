"""provisioning.py - runs provisioners between a fake Kubernetes and a real cluster, and acts as their user."""
import contextlib
import itertools
import json
import pathlib
import subprocess
import threading

from fake_kube import CLAIMS, CLASSES, EVENTS, NAMESPACE, VOLUMES, FakeKube, merged
from kvctl import kvctl
from kvtest import KVFS, unavailable, wait_until

BUILD = pathlib.Path(KVFS).parents[1]
PROVISIONER = BUILD / "csi/kvfs-csi-provisioner"
VOLUMES_COMMAND = BUILD / "csi/kvfs-csi-volumes"
LIMIT_S = 60
MIB = 1 << 20
RETAIN = {"spec": {"persistentVolumeReclaimPolicy": "Retain"}}
AS_OF_0_6_0 = {"metadata": {"annotations": {"kvfs/owner-uid": None, "kvfs/recorded": None}}}


def until(condition, what):
    return wait_until(condition, LIMIT_S, what, 0.005)


class Site:
    """A context manager. Each provisioner that still runs at its end must stop cleanly."""

    def __init__(self, cluster, **kube):
        if not PROVISIONER.exists():
            unavailable("a build with -Dcsi=enabled")
        self.cluster, self.kube = cluster, FakeKube(cluster.dir / "kube", **kube)
        self.log_path = cluster.dir / "provisioner.log"
        self.running, self.numbers = [], itertools.count()
        self.add_class("kvfs")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with contextlib.closing(self.kube):
            self.stop()

    def command(self, *more):
        return [PROVISIONER, "--config", self.cluster.config_path, "--server", self.kube.url,
                "--kube-ca-file", self.kube.ca_file, "--kube-token-file", self.kube.token_file,
                "--kvfs", KVFS, *more]

    def log(self):
        return self.log_path.read_text(errors="replace")

    def start(self, *more):
        with open(self.log_path, "ab") as log:
            before = self.log().count(" started ")
            self.running.append(subprocess.Popen(self.command(*more), stdin=subprocess.DEVNULL, stdout=log, stderr=log))
        until(lambda: self.log().count(" started ") > before, "the provisioner starts")

    def kill(self):
        while self.running:
            process = self.running.pop()
            process.kill()
            process.wait()

    def stop(self):
        try:
            for process in self.running:
                process.terminate()
                assert process.wait(LIMIT_S) == 0, self.log()[-3000:]
        finally:
            self.kill()

    def add_class(self, name, **fields):
        self.kube.create(CLASSES, {"metadata": {"name": name}, "provisioner": "kvfs", "reclaimPolicy": "Delete",
                                   **fields})
        return name

    def claim(self, size="1Mi", of="kvfs", metadata=None, **spec):
        return Claim(self, self.kube.create(CLAIMS, {
            "metadata": merged({"name": f"data-{next(self.numbers)}", "namespace": NAMESPACE,
                                "annotations": {"volume.kubernetes.io/storage-provisioner": "kvfs"}}, metadata or {}),
            "spec": {"storageClassName": of, "accessModes": ["ReadWriteOnce"],
                     "resources": {"requests": {"storage": size}}, **spec}}))

    def add_volume(self, name, handle, **spec):
        return self.kube.create(VOLUMES, {"metadata": {"name": name}, "spec": {
            "csi": {"driver": "kvfs", "volumeHandle": handle}, "capacity": {"storage": "1Mi"},
            "persistentVolumeReclaimPolicy": "Delete", **spec}})

    def catch_up(self):
        """Both queues start work in order, so after the life of one more claim, all earlier changes have had a pass."""
        self.claim().bound().delete().gone()

    def volumes(self, *arguments, code=0):
        """Runs kvfs-csi-volumes."""
        done = subprocess.run([VOLUMES_COMMAND, "--config", self.cluster.config_path, *arguments], capture_output=True,
                              text=True, timeout=LIMIT_S, check=False)
        assert done.returncode == code, done
        return done

    def records(self):
        listed = self.cluster.http("GET", "/kv?prefix=volumes/.csi/").json()
        return [entry["key"].removeprefix("volumes/.csi/") for entry in listed["keys"]]

    def quotas(self):
        listed = json.loads(kvctl(self.cluster, "--json", "quota", "list").stdout)
        return {quota["prefix"]: quota["max_bytes"] for quota in listed["quotas"]}

    @contextlib.contextmanager
    def holding(self, *request):
        """Holds back the first request with this verb and resource until the block ends. Yields a wait for it."""
        held, released = threading.Lock(), threading.Event()

        def intercept(verb, resource, _name):
            if (verb, resource) == request and held.acquire(blocking=False):
                released.wait()

        self.kube.intercept = intercept
        try:
            yield lambda: until(held.locked, f"the request {request}")
        finally:
            released.set()


class Claim:
    def __init__(self, site, created):
        self.site, self.kube = site, site.kube
        self.name, self.uid = created["metadata"]["name"], created["metadata"]["uid"]
        self.reference = {"namespace": NAMESPACE, "name": self.name, "uid": self.uid}
        self.handle = f"pvc-{self.uid}"
        self.directory = f"volumes/{self.handle}/"

    def object(self):
        return self.kube.get(CLAIMS, self.name)

    def volume(self):
        return self.kube.get(VOLUMES, self.handle)

    def capacity(self):
        return self.object().get("status", {}).get("capacity", {}).get("storage")

    def keys(self):
        listed = self.site.cluster.http("GET", f"/kv?prefix={self.directory}").json()
        return [entry["key"].removeprefix(self.directory) for entry in listed["keys"]]

    def quota(self):
        return self.site.quotas().get(self.directory)

    def put(self, name="file"):
        assert self.site.cluster.http("PUT", f"/kv/{self.directory}{name}", b"data").status in (200, 201)
        return self

    def resize(self, size):
        self.kube.patch(CLAIMS, self.name, {"spec": {"resources": {"requests": {"storage": size}}}})
        return self

    def delete(self):
        self.kube.delete(CLAIMS, self.name)
        return self

    def export(self, patch=None):
        """Drops the volume and the claim, as a lost Kubernetes does. Returns them as `kubectl apply` sends them."""
        with self.kube.changed:
            saved = self.kube.objects[VOLUMES].pop(self.handle), self.kube.objects[CLAIMS].pop(self.name)
        volume, claim = (merged(o, {"status": None, "metadata": {"uid": None, "resourceVersion": None}}) for o in saved)
        return merged(volume, patch or {}), claim

    def recorded(self):
        until(lambda: "kvfs/recorded" in self.bound().volume()["metadata"]["annotations"], f"{self.name} is recorded")
        return self

    def is_bound(self):
        return self.capacity() and "kvfs/provisioning" not in self.object()["metadata"].get("finalizers", [])

    def is_gone(self):
        return not self.object() and not self.volume()

    def bound(self):
        until(self.is_bound, f"{self.name} is bound")
        return self

    def gone(self):
        until(self.is_gone, f"{self.name} and its volume are gone")
        assert self.keys() == []
        assert not [record for record in self.site.records() if self.handle in record]
        until(lambda: self.quota() is None, "the quota is gone")

    def kept(self):
        self.site.catch_up()
        assert "file" in self.keys()

    def events(self, reason, words):
        """Waits for such events: of the volume if they are about deletion, and else of the claim."""
        about = self.handle if reason in ("VolumeFailedDelete", "VolumeRetained") else self.name
        return until(lambda: [e for e in self.kube.all(EVENTS) if words in e["message"] and
                              (e["involvedObject"]["name"], e["reason"]) == (about, reason)], f"{reason}: {words}")
