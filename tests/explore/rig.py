"""rig.py - the cluster that is explored, and its interfaces: mounts, HTTP, S3 and kvctl."""
import contextlib
import json
import os
import pathlib
import subprocess
import sys
from unittest import mock
from urllib.parse import quote

from kvctl import kvctl
from kvtest import Mount, eq, wait_feed
from ports import free_ports
from failures.restarts import crash
from clusters.s3 import Client, ServesS3
from clusters.tokens import TokenCluster

PORT = free_ports()
PROXY_PORT = PORT + 20
FEED_DELAY_S = 0.1
TEAM = "team/"  # the prefix of the token "team", and of the public files
BUCKETS = (TEAM, "pub/")
EVICTING = "+evict"  # ends the name of any mode, whose mounts then get MAX_NAMES
MAX_NAMES = 100  # the least that a mount accepts
BALLAST, N_BALLAST = f"{TEAM}ballast", 150  # a directory of no run, with files enough to evict all other names
OPTIONS = ["allow_other", "uid=0", "gid=0", "timeout=30"]
HARD_TIMEOUT_S = 0.5
HARD = ["hard", "overwrite=follow", f"timeout={HARD_TIMEOUT_S}", "lock_lease=90"]  # of M and N in the mode "hard"
ROOMY = "--bytes=1T", "--keys=1G"  # the limits of the quotas on all keys and on TEAM
# Further options of M and N, by mode. In "behind" age never ends a batch, so batches are the same on any machine.
WRITE_BEHIND = {mode: ["writebehind", f"writeback={age_s}", "lock_lease=3", "attr_timeout=0.3"]
                for mode, age_s in (("behind", 600), ("behind-eager", 0.005), ("restart-behind", 600),
                                    ("exclusive-behind", 600), ("race-behind", 600))}
RESTARTING = {mode: ["restart", "lock_lease=3"] for mode in ("restart", "restart-behind")}
EXCLUSIVE = {mode: ["exclusive", "lock_lease=3"] for mode in ("exclusive", "exclusive-behind")}


class Nodes(ServesS3, TokenCluster):
    pass


class Proxy(subprocess.Popen):
    """See slow_feed.py."""

    def __init__(self, c, base_port=PROXY_PORT):
        ports = [f"{base_port + i}:{c.port(i)}" for i in c.nodes()]
        super().__init__([sys.executable, pathlib.Path(__file__).with_name("slow_feed.py"), str(FEED_DELAY_S), *ports],
                         stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self.expect(b"open")
        self.config_path = c.dir / "proxy.json"
        nodes = [{"id": f"node-{i}", "addr": f"127.0.0.1:{base_port + i}"} for i in c.nodes()]
        self.config_path.write_text(json.dumps({**c.config, "nodes": nodes}))

    def expect(self, word):
        while (line := self.stdout.readline()).strip() != word:
            assert line, "the proxy has ended"

    def cut_after(self, n_requests):
        self.stdin.write(b"%d\n" % n_requests)
        self.expect(b"counting")

    def reopen(self):
        self.stdin.write(b"\n")
        self.expect(b"open")


class Rig(contextlib.ExitStack):
    """The mounts that act are M, whose feed is slow, N, and T, which has the team's token.

    The observer caches nothing, so the checks see the cluster's state and refresh no cache of the others."""

    def __init__(self, mode):
        super().__init__()
        self.mode, self.evicts = mode.removesuffix(EVICTING), mode.endswith(EVICTING)
        try:
            self.start()
        except BaseException:
            self.close()
            raise

    def start(self):
        c = self.cluster = self.enter_context(Nodes(base_port=PORT, fsync="never", args=["--public", TEAM]))
        c.dir.chmod(0o755)
        with mock.patch.dict(os.environ, KVFS_NO_QUIET_TIME="1"):
            c.start()
        c.create("team", "--prefix", TEAM)
        created = json.loads(kvctl(c, "--json", "token", "create", "s3", "--s3").stdout)
        self.s3 = Client(c.s3_port(2), created["access_key"], created["secret_key"])
        for bucket in BUCKETS:
            self.s3.store(bucket.rstrip("/"))
        for i in range(N_BALLAST * self.evicts):
            eq(self.http("PUT", f"{BALLAST}/{i}", body=b"").status, 201)
        self.kvctl("quota", "set", "/", TEAM, *ROOMY)
        self.proxy = self.enter_context(Proxy(c))
        common = OPTIONS + [f"max_names={MAX_NAMES}"] * self.evicts
        options = common + HARD * (self.mode == "hard") + WRITE_BEHIND.get(self.mode, [])
        self.mounts = {
            "M": self.enter_context(Mount(self.proxy.config_path, c.dir / "M",
                                          [*options, *RESTARTING.get(self.mode, ()), *EXCLUSIVE.get(self.mode, ())])),
            "N": c.mount("N", options),
            "T": c.mount("T", [*common, f"subdir={TEAM}", f"token_file={c.file('team')}"]),
        }
        self.observing_mount = c.mount("O", [*OPTIONS, "attr_timeout=0"])
        self.observer = self.observing_mount.path
        for mount in self.mounts.values():
            wait_feed(mount.path, c.n)

    def place(self, mount, key):
        return f"{self.mounts[mount].path}/{key.removeprefix(TEAM) if mount == 'T' else key}"

    def kill(self, name):
        """With the option restart this kills the worker, and the mount stays if it can recover."""
        mount = self.mounts[name]
        if not ("restart" in mount.options and mount.proc.poll() is None and crash(mount)):
            mount.kill9()

    def restart(self, mount):
        """After a kill."""
        if self.mounts[mount].proc is None:
            self.mounts[mount].start()
        wait_feed(self.mounts[mount].path, self.cluster.n)

    def http(self, method, key, query="", body=None, token="admin", node=1):
        path = f"/kv/{quote(key)}" if key else "/kv"
        return self.cluster.call(token, method, f"{path}?{query}" if query else path, body, node)

    def listing(self, query=""):
        """Returns the entries of all keys, by key."""
        entries, cursor = {}, ""
        while cursor is not None:
            answer = self.http("GET", "", "&".join(filter(None, (query, cursor and f"cursor={cursor}"))))
            eq(answer.status, 200, answer.body)
            entries.update((entry["key"], entry) for entry in answer.json()["keys"])
            cursor = answer.json()["cursor"]
        return entries

    def kvctl(self, *args):
        return json.loads(kvctl(self.cluster, "--json", *map(os.fspath, args)).stdout)
