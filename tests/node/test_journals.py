"""test_journals.py - nodes replay the batches that a write-behind mount has committed and abandoned."""
from features import wire
from kvctl import kvctl
from clusters.kvredis import RedisCluster
from kvtest import Claims, eq, soon, wait_until
from ports import free_ports

BASE = free_ports()


def main():
    with Claims() as t, RedisCluster(n=3, base_port=BASE, on=[1]) as c:
        ring = c.fingerprint()

        def commit(tree, keys, nodes):
            value = wire.journal({key.encode(): key.encode() for key in keys})
            accept = wire.message(ring, "ACCEPT", b"\0journal/%sbatch" % tree.encode(), value=value, rdev=7, ahead_s=15)
            for node in nodes:
                eq(c.http("POST", "/replica", accept, node=node).status, 200)

        with t.claim("an abandoned batch is applied, and a snapshot waits for that"):
            commit("a/", ["a/1", "a/2"], c.nodes())
            commit("b/", ["b/1", "outside"], c.nodes())
            kvctl(c, "snapshot", "create", "s")
            eq([c.http("GET", f"/kv/a/{n}?snapshot=s").body for n in (1, 2)], [b"a/1", b"a/2"])

        with t.claim("one that reaches beyond its tree is dropped whole, with a warning"):
            wait_until(lambda: any("replay-failed tree=b/" in c.log(i) for i in c.nodes()), 10, "a warning")
            eq([c.http("GET", f"/kv/{key}").status for key in ("b/1", "outside")], [404, 404])

        with t.claim("a node finds a batch after a restart, also on Redis"):
            c.kill9(3)
            for node, other in (1, 2), (2, 1):
                c.kill9(other)
                keys = f"{node}/1", f"{node}/2"
                commit(f"{node}/", keys, [node])
                c.kill9(node)
                c.start(1, 2)
                soon(lambda: [c.http("GET", f"/kv/{key}").body for key in keys], [key.encode() for key in keys])


if __name__ == "__main__":
    main()
