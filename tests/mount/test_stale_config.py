"""test_stale_config.py - clients find their cluster, and no other, from an outdated or wrong cluster.json."""
import contextlib
import json

from clusters import elastic
from kvtest import Claims, Cluster, Gateway, connect, eq, soon
from ports import free_ports

PORT = free_ports()
UNUSED = [f"localhost:{PORT + 30}", f"localhost:{PORT + 31}"]


@contextlib.contextmanager
def gateway(c, addresses, **fields):
    """Starts a gateway whose file has these addresses for node-1, node-2 and so on, except where None."""
    nodes = [{"id": f"node-{i}", "addr": addr} for i, addr in enumerate(addresses, 1) if addr]
    path = c.dir / "edited.json"
    path.write_text(json.dumps({"nodes": nodes, "replication_factor": 1, **fields}))
    with Gateway(path, PORT + 20, c.dir / "gateway.log") as g:
        yield g.wait_ready()


def reads_ours(g):
    soon(lambda: g.http("GET", "/ready").status, 200)
    eq(g.http("GET", "/kv/whose").body, b"ours")
    eq(sorted(g.nodes()), elastic.names(1, 2, 3, 4))


def next_line(watch, field):
    return next(line for line in map(json.loads, watch) if field in line)


def main():
    with Claims() as t, Cluster(3, PORT, store="memory") as c, Cluster(1, PORT + 10, 1, store="memory") as other:
        ours, foreign = [elastic.address(c, i) for i in (1, 2, 3, 4)], elastic.address(other, 1)
        c.http("PUT", "/kv/whose", b"ours")
        elastic.run(c, "node", "add", *elastic.join(c, 4))

        with t.claim("a watcher is told of a new epoch, and of the epoch of a version"):
            with contextlib.closing(connect(other.port(1))) as conn:
                conn.request("GET", "/watch")
                watch = conn.getresponse()
                assert "epoch" not in next_line(watch, "node")
                elastic.run(other, "ring", "set", "copy_rate=1000000")
                eq(next_line(watch, "gap")["epoch"], 1)
                eq(other.http("PUT", "/kv/whose", b"theirs").status // 100, 2)
                eq(next_line(watch, "key")["epoch"], 1)

        with t.claim("a file with only the newest node leads to all"), gateway(c, [None] * 3 + ours[3:]) as g:
            reads_ours(g)

        with t.claim("a file may list nodes that do not exist"), gateway(c, ours + UNUSED) as g:
            reads_ours(g)

        with t.claim("a file may spell every address differently"):
            with gateway(c, [addr.replace("localhost", "127.0.0.1") for addr in ours[:3]]) as g:
                reads_ours(g)

        with t.claim("one address of another cluster does no harm"), gateway(c, [foreign, *ours[1:3]]) as g:
            reads_ours(g)

        with t.claim("that cluster is refused even if nothing else responds"), gateway(c, [foreign, *UNUSED]) as g:
            soon(lambda: "another cluster" in g.nodes()["node-1"].get("last_error", ""), True)
            eq(g.http("GET", "/status").json()["ring"]["epoch"], 0)

        with t.claim("with cluster_id, one right address is enough"):
            with gateway(c, [foreign, UNUSED[0], ours[2]], cluster_id=elastic.status(c, 1)["cluster_id"]) as g:
                reads_ours(g)

        with t.claim("a mount from the first file shows the present nodes"):
            m = c.mount()
            eq((m.path / "whose").read_bytes(), b"ours")
            eq(elastic.numbers(m.status()["nodes"]), {1, 2, 3, 4})
            eq(elastic.numbers(json.loads((m.path / ".kvfs/config").read_text())["nodes"]), {1, 2, 3, 4})


if __name__ == "__main__":
    main()
