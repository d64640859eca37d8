"""test_displaced.py - data directories at other addresses: a copy of a cluster, and a cluster that has moved."""
import contextlib
import json
import socket
import subprocess

from clusters.elastic import address, join, refusal, run, status
from kvctl import kvctl
from kvtest import KVFS, Claims, Cluster, Gateway, eq, soon, together, wait_until
from ports import free_ports
from clusters.secured import SecuredCluster

BASE = free_ports()
NEW_ID = "0123456789abcdef"


def write_file(c, config, **fields):
    """Gives the cluster this file, with the addresses at which the test starts its nodes. None removes a field."""
    nodes = [{**node, "addr": address(c, int(node["id"][-1]))} for node in config["nodes"]]
    c.config = {name: value for name, value in {**config, "nodes": nodes, **fields}.items() if value is not None}
    c.config_path.write_text(json.dumps(c.config))


def start_displaced(c, *nodes):
    c.start(*nodes, wait=False)
    for i in nodes:
        wait_until(lambda: status(c, i), 60, f"node-{i} responds")
        eq(status(c, i)["state"], "displaced")


def moves(c, *nodes):
    return [f"node-{i}={address(c, i)}" for i in nodes]


@contextlib.contextmanager
def listeners(places):
    """Takes these (host, port), and checks that nobody connects to them."""
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(place)) for place in places]
        yield
        for s in sockets:
            s.setblocking(False)
            with contextlib.suppress(BlockingIOError):
                s.accept()
                raise AssertionError(f"something connected to {s.getsockname()}")


def places(c, *nodes):
    return [(c.host(i), c.port(i)) for i in nodes]


def a_copy(t, original, copy):
    nodes = 1, 2, 3, 4
    eq(original.http("PUT", "/kv/k", b"original").status, 201)
    run(original, "node", "add", *join(original, 4))
    original.wait("ring")
    config = run(original, "config", "--write")
    for i in nodes:  # at different moments
        original.stop(i)
        subprocess.run(["cp", "-a", original.data_dir(i), copy.data_dir(i)], check=True)
        original.start(i)
    original.stop()

    for cluster_id in config["cluster_id"], None:
        with t.claim(f"a copy {'with' if cluster_id else 'without'} the cluster_id serves nothing, and neither it nor "
                     "its clients call the original"), listeners(places(original, *nodes)):
            write_file(copy, config, cluster_id=cluster_id)
            start_displaced(copy, *nodes)
            assert "--separate" in copy.log(1) and "node move" in copy.log(1), copy.log(1)
            for method, path in (("PUT", "/kv/k"), ("DELETE", "/kv/k"), ("GET", "/kv/k?read=one"), ("GET", "/kv"),
                                 ("GET", "/replica/k"), ("GET", "/layout"), ("GET", "/watch"), ("GET", "/health")):
                response = copy.http(method, path)
                eq((response.status, b"displaced" in response.body), (503, True), f"{method} {path}")
            problems = json.loads(kvctl(copy, "--json", "status", code=3).stdout)["problems"]
            eq([p["node"] for p in problems if p["kind"] == "displaced" and "--separate" in p["next_step"]],
               [f"node-{i}" for i in nodes])
            assert "displaced" in refusal(copy, "config", "--write", code=3)
            assert "node-2 would be at" in refusal(copy, "node", "move", *moves(copy, 1))
            (copy.dir / "mnt").mkdir(exist_ok=True)
            with subprocess.Popen([KVFS, copy.config_path, copy.dir / "mnt"], stderr=subprocess.PIPE) as mount, \
                    Gateway(copy.config_path, BASE + 19, copy.dir / "gateway.log") as gateway:
                error, response = together(lambda: refusal(copy, "backup", copy.dir / "x.tar", code=3),
                                           lambda: gateway.wait_ready().http("PUT", "/kv/k", b"gateway"))
                eq(("displaced" in error, response.status), (True, 503))
                eq(mount.wait(60), 32)
        copy.kill9()

    def refused(c, extra):
        c.start(1, wait=False, extra=extra)
        eq(c.procs.pop(1).wait(60), 1)
        return c.log(1).rsplit("--- start", 1)[-1]

    with t.claim("--separate needs a new id and every member, and leaves the original alone"):
        assert "needs a new cluster_id" in refused(copy, ["--separate"])
        write_file(copy, {**config, "nodes": config["nodes"][:3]}, cluster_id=NEW_ID)
        assert "lacks the member node-4" in refused(copy, ["--separate"])
        write_file(copy, config, cluster_id=NEW_ID)
        assert "see --separate" in refused(copy, [])
        write_file(original, config, cluster_id=NEW_ID)
        assert "may be the original" in refused(original, ["--separate"])
        write_file(original, config)

    with t.claim("with --separate the copy is a cluster of its own, also after a restart and a change"):
        with listeners(places(original, *nodes)):
            for extra in ["--separate"], ["--separate"], []:
                copy.stop()
                copy.start(*nodes, extra=extra)
                eq(copy.http("GET", "/kv/k").body, b"original")
            assert all("reverted" not in copy.log(i) for i in nodes)
            run(copy, "node", "remove", "node-4")
            eq(run(copy, "config")["cluster_id"], NEW_ID)
        original.start(*nodes)
        (copy.mount().path / "k").write_bytes(b"copy")
        eq([c.http("GET", "/kv/k").body for c in (original, copy)], [b"original", b"copy"])


def without_an_id(t):
    with t.claim("with --separate an empty store starts, and waits for its cluster"), \
            Cluster(1, rf=1, config={"cluster_id": NEW_ID}, args=["--separate"], start=False) as c:
        c.start(wait=False)
        c.wait_ready(1)
        eq(c.http("GET", "/health").json()["state"], "waiting")


def relocate(c, config, hosts):
    c.stop()
    c.hosts = hosts
    write_file(c, config)
    for i in c.nodes():
        kvctl(c, "cert", f"node-{i}")


def resume(c, *nodes):
    run(c, "node", "move", *moves(c, *nodes))
    for i in c.procs:
        soon(lambda: c.http("GET", "/kv/k", node=i).body, b"v")
    eq([node["addr"] for node in run(c, "config")["nodes"]], [address(c, i) for i in c.nodes()])


def new_addresses(t, c):
    first, second, third = ({i: f"127.0.{net}.{i}" for i in c.nodes()} for net in (2, 3, 4))
    eq(c.http("PUT", "/kv/k", b"v").status, 201)
    for role in "read-write", "admin":  # only the first admin token is in cluster.json
        (c.dir / f"{role}.token").write_bytes(kvctl(c, "token", "create", f"a-{role}", "--role", role).stdout)
    run(c, "node", "set", "node-1,zone=a")
    config = run(c, "config", "--write")

    with t.claim("all machines return with new addresses, one of them an epoch behind and one late"):
        c.stop(2)
        run(c, "ring", "set", "copy_rate=1G")
        relocate(c, config, first)
        start_displaced(c, 1, 2)
        refusal(c, "--token-file", c.dir / "read-write.token", "node", "move", *moves(c, 1, 2, 3), code=4)
        resume(c, 1, 2, 3)
        c.start(3, wait=False)  # its peers bring the layout
        c.wait_ready(3)
        c.stop()
        c.start()

    with t.claim("they move again, and then back to addresses that they once had"):
        for hosts in second, first:
            taken = places(c, 1, 2, 3)
            relocate(c, config, hosts)
            with listeners(taken):
                start_displaced(c, 1, 2, 3)
                resume(c, 1, 2, 3)

    with t.claim("two of three machines have new addresses, and the third keeps its file"):
        c.stop(2, 3)
        c.hosts = {**third, 1: first[1]}
        write_file(c, config)
        for i in 2, 3:
            kvctl(c, "cert", f"node-{i}", c.host(i))
        start_displaced(c, 2, 3)
        resume(c, 2, 3)


with Claims() as t:
    with Cluster(3, BASE) as original, Cluster(4, BASE + 10, start=False) as copy:
        a_copy(t, original, copy)
    without_an_id(t)
    with SecuredCluster(3, BASE) as c:
        new_addresses(t, c)
