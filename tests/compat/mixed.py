"""Clusters that mix a release with the version under test."""
import hashlib
import json
from unittest import mock

import kvctl
import kvtest
from clusters.kvredis import RedisCluster
from kvtest import Cluster, eq, soon
from clusters.tokens import TokenCluster, bearer


def own_status(c, i):
    return next(n for n in c.status(i)["nodes"] if n.get("self"))


def formats(c):
    """Returns the format of each running node's store."""
    return [own_status(c, i)["format"] for i in sorted(c.procs)]


def wait_cluster_id(c):
    """Returns the cluster id, which all nodes must share."""
    soon(lambda: all("cluster_id" in own_status(c, i) for i in c.nodes()), True)
    ids = {own_status(c, i)["cluster_id"] for i in c.nodes()}
    eq(len(ids), 1, "cluster ids")
    return ids.pop()


def kvctl_of(build):
    """Within the `with` block, kvctl() runs the program of that build."""
    return mock.patch.object(kvctl, "KVCTL", str(build / "ctl/kvctl"))


class Mixed(Cluster):
    """Each node runs the release until it is upgraded. old_build: its build; None: all nodes are upgraded."""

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

    def old_kvctl(self):
        return kvctl_of(self.old_build)

    def start_upgraded(self, i):
        """Starts a stopped node with the version under test."""
        self.upgraded.add(i)
        self.start(i)

    def upgrade_node(self, i):
        eq(self.stop(i), [0])
        self.start_upgraded(i)

    def check_stores_kept(self):
        """Fails if a node set its store aside. Recovery from its peers would hide that from clients."""
        eq(list(self.dir.glob("node-*/damaged*")), [], "stores set aside")


class MixedRedis(Mixed, RedisCluster):
    pass


class Secured(Mixed, TokenCluster):
    """Requests carry the admin's token unless they name another."""

    def __init__(self, old_build=None, start=False, **kw):
        assert not start, "a TokenCluster does not start by itself"
        super().__init__(old_build, **kw)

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
