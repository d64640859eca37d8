"""kube_machines.py - boots a real Kubernetes: the control plane on kv1, and the workers w1 and w2.

The machines have no route out, and change no setting of the host's kernel."""
import contextlib
import functools
import json
import os
import pathlib
import secrets
import shutil

import pod_image
from containers import IMAGES, Container, run
from deployment import ADDRESSES as NODES, deployment, in_parallel

WORKERS = {"w1": "10.0.0.11", "w2": "10.0.0.12"}
ADDRESSES = NODES | WORKERS
API = NODES["kv1"]
VERSION = "1.34"
RUNTIME = "containerd", "containernetworking-plugins"
KUBECONFIG = "/root/.kube/config"
# A kubelet would set these for the whole kernel, so it is shown files that have the values already.
SYSCTLS = {"vm/overcommit_memory": 1, "vm/panic_on_oom": 0, "kernel/panic": 10, "kernel/panic_on_oops": 1,
           "kernel/keys/root_maxkeys": 1000000, "kernel/keys/root_maxbytes": 25000000}
CONTROL_PLANE = {
    "etcd": "--data-dir /var/lib/etcd --unsafe-no-fsync",
    "kube-apiserver": f"""--etcd-servers http://127.0.0.1:2379 --bind-address {API} --advertise-address {API}
        --service-cluster-ip-range 10.78.0.0/24 --tls-cert-file api.pem --tls-private-key-file api.key
        --token-auth-file tokens --authorization-mode RBAC --kubelet-preferred-address-types InternalIP
        --service-account-issuer api --service-account-key-file api.key --service-account-signing-key-file api.key""",
    "kube-controller-manager": f"""--kubeconfig {KUBECONFIG} --leader-elect=false --secure-port 0
        --service-account-private-key-file api.key --root-ca-file api.pem
        --node-monitor-period 2s --node-monitor-grace-period 16s""",
    "kube-scheduler": f"--kubeconfig {KUBECONFIG} --leader-elect=false --secure-port 0",
}
# The machines may lack cgroup controllers and CAP_SYS_RESOURCE, so pods get no limits.
CONTAINERD = f"""version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{pod_image.TOOLS_IMAGE}"
restrict_oom_score_adj = true
disable_cgroup = true
disable_apparmor = true
cni = {{bin_dir = "/usr/lib/cni", conf_dir = "/etc/cni/net.d"}}
"""
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"}, "protectKernelDefaults": True, "cgroupsPerQOS": False,
    "enforceNodeAllocatable": [], "oomScoreAdj": 0, "failSwapOn": False, "makeIPTablesUtilChains": False,
    "resolvConf": "", "evictionHard": {"nodefs.available": "0%"}, "imageGCHighThresholdPercent": 100,
    "volumeStatsAggPeriod": "5s", "nodeLeaseDurationSeconds": 12,
}


def find_programs():
    """Returns the directory of the Kubernetes programs and etcd, or None."""
    if "KVTEST_KUBERNETES" in os.environ:
        return pathlib.Path(os.environ["KVTEST_KUBERNETES"]).resolve()
    if not shutil.which("micromamba"):
        return None
    prefix = IMAGES / f"kubernetes-{VERSION}"
    if not (prefix / "bin/kubelet").exists():
        prefix.parent.mkdir(mode=0o700, exist_ok=True)
        run("micromamba", "create", "-y", "-p", prefix, "--override-channels", "-c", "conda-forge", "etcd",
            *(f"kubernetes-{part}={VERSION}" for part in ("server", "node", "client")))
    return prefix / "bin"


class Host(Container):
    """A machine that can run containers of its own."""

    before_boot = "[ -e /sys/fs/cgroup/cgroup.procs ] || mount -t cgroup2 none /sys/fs/cgroup"

    def __init__(self, programs, *args):
        super().__init__(*args)
        self.nspawn_options = [f"--bind-ro={programs}:/opt/kubernetes", "--system-call-filter=@keyring bpf"]
        for name in "containerd", "kubelet":  # neither works on an overlay
            (self.dir / name).mkdir()
            self.nspawn_options.append(f"--bind={self.dir / name}:/var/lib/{name}")
        (self.root / "usr/bin/kubectl").symlink_to("/opt/kubernetes/kubectl")

    def write(self, path, content):
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(content if isinstance(content, str) else json.dumps(content))

    def start_service(self, program, arguments, settings=""):
        self.write(f"/etc/systemd/system/{program}.service", f"""[Unit]
            After=network.target containerd.service
            [Service]
            WorkingDirectory=/etc/kubernetes
            ExecStart=/opt/kubernetes/{program} {" ".join(arguments.split())}
            Restart=always
            RestartSec=2
            TimeoutStopSec=5
            {settings}
            [Install]
            WantedBy=multi-user.target\n""")
        self.sh(f"systemctl enable --now {program}")


def start_control_plane(machines):
    server, token = machines["kv1"], secrets.token_hex(16)
    server.write("/etc/kubernetes/tokens", f"{token},admin,admin,system:masters\n")
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=api", "-addext",
        f"subjectAltName=IP:{API}", "-keyout", "api.key", "-out", "api.pem", cwd=server.root / "etc/kubernetes")
    for machine in machines.values():
        machine.write("/etc/kubernetes/ca.pem", (server.root / "etc/kubernetes/api.pem").read_text())
        machine.write(KUBECONFIG, {
            "apiVersion": "v1", "kind": "Config", "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}],
            "users": [{"name": "c", "user": {"token": token}}],
            "clusters": [{"name": "c", "cluster": {"server": f"https://{API}:6443",
                                                   "certificate-authority": "/etc/kubernetes/ca.pem"}}]})
    for program, arguments in CONTROL_PLANE.items():
        server.start_service(program, arguments)


def start_worker(images, worker):
    address = WORKERS[worker.machine.name]
    worker.sh(f"apt-get install -y --no-install-recommends {' '.join(RUNTIME)}")
    worker.write("/etc/containerd/config.toml", CONTAINERD)
    worker.write("/etc/cni/net.d/pods.conflist", {"cniVersion": "0.4.0", "name": "pods", "plugins": [
        {"type": "bridge", "ipam": {"type": "host-local", "subnet": f"10.79.{address.split('.')[-1]}.0/24"}}]})
    worker.write("/etc/kubernetes/kubelet.json", KUBELET)
    shutil.copy(images, worker.root / "root")
    worker.sh(f"systemctl restart containerd; ctr -n k8s.io images import {images.name}")
    prepare = ["ln -sf null /dev/kmsg"]
    for name, value in SYSCTLS.items():
        worker.write(f"/etc/kubernetes/{name}", f"{value}\n")
        prepare.append(f"-mount --bind {name} /proc/sys/{name}")
    worker.start_service("kubelet", f"--config kubelet.json --kubeconfig {KUBECONFIG} --node-ip {address}",
                         "\n".join(f"ExecStartPre={command}" for command in prepare))


def await_workers(machines):
    machines["kv1"].sh(f"""until kubectl wait --for condition=Ready node {' '.join(WORKERS)} &&
                                 kubectl get serviceaccount default; do sleep 1; done""")


def rebuild(machines):
    """Kubernetes loses all its objects, and its workers lose their power and their pods."""
    for name in WORKERS:
        machines[name].cut_power()
        for pod in (machines[name].dir / "kubelet/pods").iterdir():
            shutil.rmtree(pod)
    machines["kv1"].sh(f"""systemctl stop {' '.join(CONTROL_PLANE)}; rm -r /var/lib/etcd
                           systemctl start {' '.join(CONTROL_PLANE)}""")
    in_parallel(Host.boot, [machines[name] for name in WORKERS])
    await_workers(machines)


@contextlib.contextmanager
def kubernetes(network, image, package, programs, work):
    """Yields the machines by name. kvfs runs on kv1 to kv3, and the workers have only its package.

    The image's apt cache must have RUNTIME."""
    images = pod_image.build(work / "images")
    with deployment(network, image, package, work, addresses=ADDRESSES,
                    kind=functools.partial(Host, programs)) as machines:
        start_control_plane(machines)
        in_parallel(functools.partial(start_worker, images), [machines[name] for name in WORKERS])
        await_workers(machines)
        yield machines
