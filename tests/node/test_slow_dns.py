"""test_slow_dns.py - host names work when a lookup takes longer than the connect timeout."""
import os
import pathlib

from clusters.kvredis import RedisCluster
from kvtest import KVNODE, Claims, Cluster, Mount, eq
from ports import free_ports

BASE = free_ports()
MOCK = pathlib.Path(KVNODE).resolve().parents[1] / "tests/libslow_dns.so"


def slow_dns(c):
    """The command prefix that resolves names from files in the cluster's directory."""
    assert MOCK.exists(), MOCK
    asan = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
    return ["env", f"LD_PRELOAD={MOCK}", f"KVFS_TEST_HOSTS={c.dir}", f"ASAN_OPTIONS={asan}"]


class NamedCluster(Cluster):
    ctl_prefix = property(slow_dns)

    def set_address(self, i, ip):
        (self.dir / self.hosts[i]).write_text(ip)

    def host(self, i):
        return (self.dir / self.hosts[i]).read_text()

    def command(self, i, extra=()):
        return slow_dns(self) + super().command(i, extra)


class NamedRedis(RedisCluster):
    def store_url(self, i):
        return super().store_url(i).replace("127.0.0.1", "redis.test")

    def command(self, i, extra=()):
        (self.dir / "redis.test").write_text("127.0.0.1")
        return slow_dns(self) + super().command(i, extra)


with Claims() as t:
    with NamedCluster(base_port=BASE, hosts={i: f"kv{i}.test" for i in (1, 2, 3)}, start=False) as c:
        with t.claim("nodes form a cluster when each name lookup takes 1.2 s"):
            for i in c.nodes():
                c.set_address(i, "127.0.0.1")
            c.start()
            eq(c.http("PUT", "/kv/k", b"value").status, 201)

        with t.claim("a mount reaches them"):
            with Mount(c.config_path, c.dir / "mnt", prefix=slow_dns(c)) as m:
                eq((m.path / "k").read_bytes(), b"value")

        with t.claim("a node that returns at another address is found there"):
            c.stop(2, 3)
            c.set_address(2, "127.0.0.2")
            c.start(2)
            eq(c.http("GET", "/kv/k").body, b"value")

    with t.claim("a node reaches its Redis when each name lookup takes 1.2 s"):
        with NamedRedis(n=1, rf=1, base_port=BASE + 5, hosts={1: "127.0.0.1"}) as c:
            eq(c.http("PUT", "/kv/k", b"value").status, 201)
            eq(c.http("GET", "/kv/k").body, b"value")
