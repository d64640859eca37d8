"""container_host.py - a private Podman that answers to `docker`, on a network that reaches only its containers."""
import contextlib
import os
import platform
import shutil
import subprocess

from kvtest import ROOT, wait_until

IMAGES = ROOT / "build-images"
BASE = "localhost/debian"
COMPOSE = os.environ.get("KVTEST_COMPOSE", "docker-compose")
FILES = {
    "containers.conf": """[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver = "k8s-file"
[network]
network_backend = "netavark"
network_config_dir = "{dir}/networks"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
pull_policy = "never"
lock_type = "file"
tmp_dir = "{dir}/libpod"
static_dir = "{dir}/state"
volume_path = "{dir}/volumes"
""",
    "storage.conf": """[storage]
driver = "overlay"
graphroot = "{images}/containers"
runroot = "{dir}/run"
""",
    "docker": """#!/bin/bash
case $1 in
compose) exec docker-compose "${{@:2}}" ;;
build) exec podman build --format docker --pull-never --network host --build-arg BASE={base} "${{@:2}}" ;;
*) exec podman "$@" ;;
esac
""",
}
# Without systemd's timers, Podman runs no health check by itself.
HEALTH_CHECKS = "while sleep 2; do podman ps -q | xargs -rn1 podman healthcheck run; done >/dev/null 2>&1"
BOOT = """ip link set lo up
mount -t tmpfs none /run
mount -t tmpfs --make-shared none /srv
exec podman system service --time 0 $DOCKER_HOST"""


class ContainerHost(contextlib.ExitStack):
    """Images and their layers are cached in build-images/. Everything else ends with the `with` block."""

    def __init__(self, directory):
        super().__init__()
        self.dir, self.clone, self.enter = directory, directory / "kvfs", ["unshare", "--mount"]
        self.env = {"PATH": f"{directory}:/usr/sbin:/usr/bin", "HOME": directory, "LANG": "C.UTF-8",
                    "CONTAINERS_CONF": directory / "containers.conf", "COMPOSE_HTTP_TIMEOUT": "300",
                    "CONTAINERS_STORAGE_CONF": directory / "storage.conf", "DOCKER_HOST": f"unix://{directory}/socket",
                    "AWS_EC2_METADATA_DISABLED": "true", "DISABLE_HC_SYSTEMD": "true", "OTEL_SDK_DISABLED": "true"}
        for name, text in FILES.items():
            (directory / name).write_text(text.format(dir=directory, images=IMAGES, base=BASE))
        (directory / "docker").chmod(0o755)
        (directory / "aws").symlink_to(shutil.which("aws"))  # deps.sh accepts one that is not Debian's
        (directory / "docker-compose").symlink_to(os.path.abspath(shutil.which(COMPOSE)))
        subprocess.run(["git", "clone", "--quiet", ROOT, self.clone], check=True)

    def sh(self, script, timeout=300):
        """Runs a script in the clone, and returns its output."""
        done = subprocess.run([*self.enter, "timeout", str(timeout), "bash", "-ec", f"cd {self.clone}\n{script}"],
                              env=self.env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=False)
        assert done.returncode == 0, f"{script}\nprinted:\n{done.stdout[-3000:]}"
        return done.stdout.strip()

    def import_base(self):
        release = platform.freedesktop_os_release()["VERSION_CODENAME"]
        self.sh(f"""podman image exists {BASE} && exit
                    apt-get indextargets --format 'deb $(REPO_URI) $(RELEASE) main' 'Origin: Debian' | sort -u |
                        mmdebstrap --variant=apt --dpkgopt=force-unsafe-io {release} ../base.tar -
                    podman import ../base.tar {BASE}
                    rm ../base.tar""", timeout=1800)

    def spawn(self, *command):
        proc = subprocess.Popen(command, env=self.env, stdin=subprocess.DEVNULL, start_new_session=True)
        self.callback(proc.wait)
        self.callback(os.killpg, proc.pid, 9)
        return proc

    def isolate(self):
        """Starts the engine. From now on, scripts run in its network and mount namespaces."""
        engine = self.spawn("unshare", "--net", "--mount", "bash", "-ec", BOOT)
        wait_until((self.dir / "socket").exists, 60, "Podman listens")
        self.enter = ["nsenter", "--net", "--mount", f"--target={engine.pid}"]
        self.spawn(*self.enter, "bash", "-c", HEALTH_CHECKS)

    def reset(self):
        self.sh("podman rm --all --force --time 5; podman volume rm --all")
        self.sh("""while umount --lazy /srv/kvfs/kv 2>/dev/null; do :; done
                   chattr -f -i /srv/kvfs/kv || true; rm -rf /srv/*""")
