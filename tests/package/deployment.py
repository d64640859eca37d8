"""deployment.py - the Debian package, and machines that are set up by the commands of deploy.md."""
import contextlib
import os
import pathlib
import re
import shutil
import tempfile
from concurrent.futures import ThreadPoolExecutor

from containers import IMAGES, Container, base_image, download, run
from kvtest import ROOT, Skip

PAGE = (ROOT / "docs/operations/deploy.md").read_text()
ADDRESSES = {"kv1": "10.0.0.1", "kv2": "10.0.0.2", "kv3": "10.0.0.3"}
# Its threads must last, because a machine powers off when the thread that booted it ends.
POOL = ThreadPoolExecutor(len(ADDRESSES))


def in_parallel(function, machines):
    return list(POOL.map(function, machines))


def get_package():
    """Returns the package that KVTEST_DEPLOY names. For "1" it is built from a clone of HEAD, once per commit."""
    if not os.environ.get("KVTEST_DEPLOY"):
        raise Skip("needs KVTEST_DEPLOY=1")
    if os.environ["KVTEST_DEPLOY"] != "1":
        return pathlib.Path(os.environ["KVTEST_DEPLOY"])
    return package_of("HEAD")


def package_of(revision):
    commit = run("git", "-C", ROOT, "rev-parse", revision).strip()
    package = IMAGES / f"kvfs_{commit}.deb"
    if not package.exists():
        package.parent.mkdir(mode=0o700, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=package.parent) as work:
            run("git", "clone", ROOT, f"{work}/kvfs")
            run("git", "-C", f"{work}/kvfs", "checkout", commit)
            run("sh", "-c", re.search(r".*dpkg-buildpackage.*", PAGE)[0], cwd=f"{work}/kvfs", timeout=3600)
            next(pathlib.Path(work).glob("kvfs-csi_*.deb")).rename(csi_package(package))
            next(pathlib.Path(work).glob("kvfs_*.deb")).rename(package)
    return package


def csi_package(package):
    return package.with_name(package.name.replace("kvfs_", "kvfs-csi_", 1))


def image_for(package):
    image = base_image()
    download(image, [run("dpkg-deb", "--field", package, "Depends").strip()])
    return image


def blocks_of(heading):
    """Returns (where, script) for each sh block of the section."""
    section, = (s for s in PAGE.split("\n## ") if s.startswith(heading))
    blocks = re.findall(r"```sh\n# on (.*?)\n(.*?)```", section, re.S)
    assert 0 < len(blocks) == section.count("```sh"), heading
    return blocks


def execute(blocks, machines):
    """Runs each block on the machines that its first line names: in ~/cluster, once a machine has that."""
    for where, script in blocks:
        chosen = list(machines.values()) if where == "every machine" else [machines[where]]
        in_parallel(lambda machine: machine.sh("[ ! -d cluster ] || cd cluster\n" + script), chosen)


def follow(heading, machines):
    execute(blocks_of(heading), machines)


MOUNT_CLIENT, MOUNT_NODES = blocks_of("4.")
START_NODES = [*blocks_of("2."), *blocks_of("3.")]


@contextlib.contextmanager
def deployment(network, image, package, work, blocks=(*START_NODES, MOUNT_NODES), addresses=ADDRESSES, kind=Container):
    """Boots the machines, installs the package on them, and executes the blocks."""
    with contextlib.ExitStack() as stack:
        machines = {name: stack.enter_context(kind(network[name], image, work / name)) for name in addresses}
        for name, machine in machines.items():
            # As Debian's installer writes it, a machine's own name is a loopback address.
            hosts = {"localhost": "127.0.0.1", **addresses, name: "127.0.1.1"}
            (machine.root / "etc/hosts").write_text("".join(f"{ip} {host}\n" for host, ip in hosts.items()))
            (machine.root / "etc/network/interfaces").write_text(
                f"auto eth0\niface eth0 inet static\n    address {addresses[name]}/24\n")
            shutil.copy(package, machine.root / "root")
        in_parallel(Container.boot, machines.values())
        try:
            execute([*blocks_of("1."), *blocks], machines)
            yield machines
        except Exception:
            print(machines["kv1"].sh("journalctl -n 40 | sed 's/^/# /'"))
            raise
