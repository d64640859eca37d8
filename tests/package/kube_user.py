"""kube_user.py - what a user does on the machines of kube_machines.py: kubectl, and the commands of kubernetes.md."""
import json
import re
import shlex

from deployment import in_parallel
from kvtest import wait_until
from host.manual import shell_blocks
from pod_image import TOOLS_IMAGE

LIMIT_S = 240


def expect(condition, what):
    return wait_until(condition, LIMIT_S, what, interval_s=0.5)


class User:
    """Its objects have the label `scratch`, and those of the guide do not."""

    def __init__(self, network, machines):
        self.network, self.machines = network, machines

    def sh(self, script):
        return self.machines["kv1"].sh(f"cd cluster\n{script}").strip()

    def expect(self, script):
        expect(lambda: self.sh(f"if {{ {script}; }} >&2; then echo yes; fi"), script)

    def follow(self, heading, block=0, worker="w1"):
        """Runs one block of the guide, with `worker` in place of w1."""
        where, script = shell_blocks("operations/kubernetes.md", heading)[block].split("\n", 1)
        in_parallel(lambda name: self.machines[name].sh("[ ! -d cluster ] || cd cluster\n" +
                                                        script.replace("w1", worker)), re.findall(r"\w+\d", where))

    def get(self, name, field):
        return self.sh(f"kubectl get {name} --ignore-not-found -o 'jsonpath={{{field}}}'")

    def create(self, kind, name, version="v1", **fields):
        document = {"apiVersion": version, "kind": kind, "metadata": {"name": name, "labels": {"scratch": ""}}}
        self.sh(f"kubectl create --validate=false -f - <<<{shlex.quote(json.dumps(document | fields))}")

    def storage_class(self, name, **fields):
        self.create("StorageClass", name, "storage.k8s.io/v1", provisioner="kvfs", **fields)

    def claim(self, name, mode="ReadWriteOnce", size="16Mi", **spec):
        self.create("PersistentVolumeClaim", name, spec={
            "storageClassName": "kvfs", "accessModes": [mode], "resources": {"requests": {"storage": size}}, **spec})

    def claim_existing(self, name, handle, mode="ReadWriteMany", **spec):
        self.create("PersistentVolume", name, spec={
            "csi": {"driver": "kvfs", "volumeHandle": handle}, "accessModes": [mode],
            "capacity": {"storage": "16Mi"}, "claimRef": {"namespace": "default", "name": name}, **spec})
        self.claim(name, mode, storageClassName="")

    def volume_of(self, claim):
        return expect(lambda: self.get(f"pvc/{claim}", ".spec.volumeName"), f"{claim} is bound")

    def pod(self, name, worker, *claims, mount=None, **spec):
        """Each claim appears as /CLAIM."""
        self.create("Pod", name, spec={
            "nodeSelector": {"kubernetes.io/hostname": worker}, "terminationGracePeriodSeconds": 2,
            "volumes": [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in claims],
            "containers": [{"name": "app", "image": TOOLS_IMAGE, "volumeMounts": [
                {"name": claim, "mountPath": f"/{claim}", **(mount or {})} for claim in claims]}], **spec})

    def expect_ready(self, pods):
        self.sh(f"kubectl wait --for condition=Ready --timeout {LIMIT_S}s pod {pods}")

    def start(self, name, *args, **spec):
        self.pod(name, *args, **spec)
        self.expect_ready(name)

    def inside(self, pod, script):
        return self.sh(f"timeout {LIMIT_S} kubectl exec {pod} -- sh -ec {shlex.quote(script)}")

    def delete(self, objects):
        self.sh(f"kubectl delete --timeout {LIMIT_S}s {objects}")

    def expect_event(self, name, pattern):
        warnings = f"events --field-selector type=Warning,involvedObject.uid={self.get(name, '.metadata.uid')}"
        print(expect(lambda: re.search(f".*{pattern}.*", self.get(warnings, ".items[*].message")),
                     f"{name} has an event with '{pattern}'")[0])
