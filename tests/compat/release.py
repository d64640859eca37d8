"""The released versions: their programs, and clusters that mix one with the version under test."""
import contextlib
import fcntl
import hashlib
import json
import os
import pathlib
import shutil
import subprocess
from unittest import mock

import kvctl
import kvtest
from kvredis import RedisCluster
from kvtest import ROOT, Cluster, Gateway, Skip, eq, soon, wait_until
from tokens import TokenCluster, bearer

FIRST = "3a04dd6"  # 0.1.0: format 1 only, and no kvctl
SECOND = "e692939"
THIRD = "097bd39a"
FOURTH = "eb010172"
FIFTH = "c595497b"
SIXTH = "130bbe2e"
PROGRAMS = ["node/kvnode", "fs/kvfs", "ctl/kvctl"]
BUILD_VARIABLES = {FIRST: "KVFS_RELEASE_BUILD", SECOND: "KVFS_SECOND_RELEASE_BUILD", THIRD: "KVFS_THIRD_RELEASE_BUILD",
                   FOURTH: "KVFS_FOURTH_RELEASE_BUILD", FIFTH: "KVFS_FIFTH_RELEASE_BUILD",
                   SIXTH: "KVFS_SIXTH_RELEASE_BUILD"}


def run(*command):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == 0, f"{command[0]} failed: {done.stdout[-2000:]}"


def in_history(commit):
    return shutil.which("git") and subprocess.run(
        ["git", "-C", ROOT, "cat-file", "-e", commit + "^{commit}"], capture_output=True, check=False).returncode == 0


def build(commit):
    """Returns a release's build directory: that of its variable, or one built from git history and cached."""
    if given := os.environ.get(BUILD_VARIABLES[commit]):
        return pathlib.Path(given).resolve()
    if not in_history(commit):
        raise Skip(f"needs commit {commit} in git history, or {BUILD_VARIABLES[commit]}")
    source = ROOT / f"build-{commit}"
    source.mkdir(exist_ok=True)
    with open(source / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (source / "build/build.ninja").exists():
            run("git", "-C", ROOT, "archive", "-o", source / "source.tar", commit)
            run("tar", "-C", source, "-xf", source / "source.tar")
            run("meson", "setup", source / "build", source, "-Doptimization=0", "-Ddebug=false", "-Dwerror=false",
                "-Dtests=false")
        run("ninja", "-C", source / "build", *PROGRAMS[:2 if commit == FIRST else 3])
    return source / "build"


def upgrade(server, **kw):
    return server.http("POST", "/admin/upgrade", b"", **kw)


def own_status(c, i):
    return next(n for n in c.http("GET", "/status", node=i).json()["nodes"] if n.get("self"))


def formats(c):
    """Returns the format of each running node's store."""
    return [own_status(c, i)["format"] for i in sorted(c.procs)]


def wait_format(c, number=3):
    """Returns the cluster id, which all nodes must share."""
    soon(lambda: formats(c), [number] * c.n)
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

    def old_kvctl(self):
        """Within the `with` block, kvctl() runs the release."""
        return mock.patch.object(kvctl, "KVCTL", str(self.old_build / "ctl/kvctl"))

    def start_upgraded(self, i):
        """Starts a stopped node with the version under test."""
        self.upgraded.add(i)
        self.start(i)

    def check_stores_kept(self):
        """Fails if a node set its store aside. Recovery from its peers would hide that from clients."""
        eq(list(self.dir.glob("node-*/damaged*")), [], "stores set aside")


class MixedRedis(Mixed, RedisCluster):
    pass


class Secured(Mixed, TokenCluster):
    """Requests carry the admin's token unless they name another."""

    def http(self, method, path, body=None, headers=None, node=1, **how):
        return super().http(method, path, body, {**bearer(self.tokens["admin"]), **(headers or {})}, node, **how)

    def adopt_tokens(self, tokens):
        """Before the first start: takes the tokens of the cluster that wrote the stores."""
        for name, token in tokens.items():
            self.save(name, token)
        self.config["auth"]["admin_sha256"] = hashlib.sha256(tokens["admin"].encode()).hexdigest()
        self.config_path.write_text(json.dumps(self.config))


class SecuredRedis(Secured, RedisCluster):
    pass


CLUSTERS = {"rocksdb": Mixed, "redis": MixedRedis}
SECURED_CLUSTERS = {"rocksdb": Secured, "redis": SecuredRedis}

if __name__ == "__main__":  # the runner builds the latest releases before any test starts
    with contextlib.suppress(Skip):
        build(FIFTH)
        build(SIXTH)
