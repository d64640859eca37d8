"""The released version: its programs, and clusters that mix it with the version under test."""
import fcntl
import os
import pathlib
import shutil
import subprocess
from unittest import mock

import kvtest
from kvredis import RedisCluster
from kvtest import ROOT, Cluster, Gateway, Skip, eq, soon, wait_until

COMMIT = "3a04dd6"


def run(*command):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == 0, f"{command[0]} failed: {done.stdout[-2000:]}"


def in_history():
    return shutil.which("git") and subprocess.run(
        ["git", "-C", ROOT, "cat-file", "-e", COMMIT + "^{commit}"], capture_output=True, check=False).returncode == 0


def build():
    """Returns the release's build directory: $KVFS_RELEASE_BUILD, or one built from git history and cached."""
    if given := os.environ.get("KVFS_RELEASE_BUILD"):
        return pathlib.Path(given).resolve()
    if not in_history():
        raise Skip(f"needs commit {COMMIT} in git history, or KVFS_RELEASE_BUILD")
    source = ROOT / f"build-{COMMIT}"
    source.mkdir(exist_ok=True)
    with open(source / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (source / "build/build.ninja").exists():
            run("git", "-C", ROOT, "archive", "-o", source / "source.tar", COMMIT)
            run("tar", "-C", source, "-xf", source / "source.tar")
            run("meson", "setup", source / "build", source, "-Doptimization=0", "-Ddebug=false", "-Dwerror=false")
        run("ninja", "-C", source / "build", "node/kvnode", "fs/kvfs")
    return source / "build"


def upgrade(server, **kw):
    return server.http("POST", "/admin/upgrade", b"", **kw)


def own_status(c, i):
    return next(n for n in c.http("GET", "/status", node=i).json()["nodes"] if n.get("self"))


def formats(c):
    """Returns the format of each running node's store."""
    return [own_status(c, i)["format"] for i in sorted(c.procs)]


def wait_format_2(c):
    """Returns the cluster id, which all nodes must share."""
    soon(lambda: formats(c), [2] * c.n)
    ids = {own_status(c, i)["cluster_id"] for i in c.nodes()}
    eq(len(ids), 1, "cluster ids")
    return ids.pop()


def wait_logged(c, i, text):
    wait_until(lambda: text in c.log(i).rsplit("--- start", 1)[-1], 60, f"node-{i} logs {text}")


class Mixed(Cluster):
    """Each node runs the release until it is upgraded. old_build: from build(); None: all nodes are upgraded."""

    def __init__(self, old_build=None, **kw):
        self.old_build, self.upgraded = old_build, set()
        super().__init__(**kw)

    def command(self, i, extra=()):
        words = super().command(i, extra)
        if self.old_build and i not in self.upgraded:
            words[0] = str(self.old_build / "node/kvnode")
        return words

    def old_mount(self, name="old", options=()):
        with mock.patch.object(kvtest, "KVFS", str(self.old_build / "fs/kvfs")):
            return self.mount(name, options)

    def old_gateway(self):
        with mock.patch.object(kvtest, "KVNODE", str(self.old_build / "node/kvnode")):
            return Gateway(self.config_path, self.port(9), self.dir / "gateway.log")

    def start_upgraded(self, i):
        """Starts a stopped node with the version under test."""
        self.upgraded.add(i)
        self.start(i)

    def check_stores_kept(self):
        """Fails if a node set its store aside. Recovery from its peers would hide that from clients."""
        eq(list(self.dir.glob("node-*/damaged*")), [], "stores set aside")


class MixedRedis(Mixed, RedisCluster):
    pass


CLUSTERS = {"rocksdb": Mixed, "redis": MixedRedis}
