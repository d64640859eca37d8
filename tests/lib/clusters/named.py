"""named.py - a cluster with host names, whose lookups take as long as a test says (preload/slow_dns.c)."""
import json
import os

from clusters.disks import BUILD
from kvctl import kvctl
from kvtest import Cluster, Mount

BEFORE_GIVING_UP_S = 28  # a program waits 30 s for a name that it needs


class NamedCluster(Cluster):
    """Its names exist only for programs that have self.variables."""

    def __init__(self, n=3, **how):
        super().__init__(n, hosts={i: f"kv{i}.test" for i in range(1, n + 1)}, store="memory", start=False, **how)
        self.variables = {"LD_PRELOAD": str(BUILD / "tests/libslow_dns.so"), "KVFS_TEST_HOSTS": str(self.dir),
                          "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}
        assert os.path.exists(self.variables["LD_PRELOAD"])
        self.prefix = self.ctl_prefix = ["env", *map("=".join, self.variables.items())]
        for i in self.nodes():
            (self.dir / self.hosts[i]).write_text(self.host(i))
        self.delay(0, *self.nodes())

    def host(self, i):
        return "127.0.0.1"

    def command(self, i, extra=()):
        return self.prefix + super().command(i, extra)

    def delay(self, ms, *nodes):
        for i in nodes:
            (self.dir / f"{self.hosts[i]}.ms").write_text(str(ms))

    def kvctl(self, *arguments, code=0):
        return kvctl(self, *arguments, code=code, env=os.environ | self.variables, timeout=BEFORE_GIVING_UP_S).stdout

    def states(self, code):
        return [node["state"] for node in json.loads(self.kvctl("--json", "status", code=code))["nodes"]]

    def mount(self, name="mnt", options=()):
        self.mounts.append(Mount(self.config_path, self.dir / name, options, prefix=self.prefix))
        return self.mounts[-1]
