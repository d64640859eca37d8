"""test_gateways.py - three gateways and two mounts on one cluster while a node, and then the Redis of another, is killed
and returns: no operation fails, nothing is lost, and all of them report which node is down, and since when."""
import os
import subprocess
import threading
import time

from clusters.elastic import replicated
from clusters.kvredis import RedisCluster
from kvtest import KVFS, Claims, Gateway, connect, eq, wait_until
from ports import free_ports

BASE = free_ports()
SEEN_LIMIT_S = 30
PAUSE_S = 0.01  # between operations, so that the clients do not use up the whole machine
OF_REDIS = 3  # this node keeps its data in a Redis


class Load(threading.Thread):
    """Repeats step(i) until stop(), or until it raises an exception, which is noted in `failed`."""

    def __init__(self, step):
        super().__init__()
        self.step, self.n, self.failed, self.slowest, self.end = step, 0, None, 0, threading.Event()
        self.start()

    def run(self):
        while not self.end.is_set() and self.failed is None:
            start = time.monotonic()
            try:
                self.step(self.n)
            except Exception as e:  # no operation may fail, in whatever way
                self.failed = f"operation {self.n}: {type(e).__name__}: {e}"
            self.slowest = max(self.slowest, time.monotonic() - start)
            self.n += 1
            self.end.wait(PAUSE_S)

    def stop(self):
        self.end.set()
        self.join()


def by_http(gw, name, last):
    """Returns a step of HTTP requests. It notes in `last` the last acknowledged value of each key; None: deleted."""
    conn = connect(gw.port)

    def step(i):
        key, value = f"{name}/{i % 20}", b"%d;" % i * (20000 if i % 20 == 5 else 1)
        path = f"/kv/{key}"
        a = gw.http("PUT", path, value, conn=conn)
        assert a.status in (200, 201), a
        last[key] = value
        a = gw.http("GET", path, conn=conn)
        eq((a.status, a.body), (200, value))
        if i % 10 == 0:
            a = gw.http("GET", f"/kv?prefix={name}/&limit=3", conn=conn)
            eq(a.status, 200)
        if i % 7 == 6:
            a = gw.http("DELETE", path, conn=conn)
            eq(a.status, 204)
            last[key] = None

    return step


def by_file(folder, last):
    folder.mkdir()

    def step(i):
        path, value = folder / f"f{i % 20}", b"%d" % i
        key = f"{folder.name}/{path.name}"
        path.write_bytes(value)
        last[key] = value
        eq(path.read_bytes(), value)
        with open(folder / "log", "ab") as f:
            f.write(b"x")
        if i % 10 == 0:
            assert path.name in os.listdir(folder)
        if i % 7 == 6:
            path.unlink()
            last[key] = None
        if i % 13 == 12:
            path.write_bytes(value)
            path.rename(folder / "moved")
            last[key], last[f"{folder.name}/moved"] = None, value

    return step


def rows(mount):
    return {n["id"]: n for n in mount.status()["nodes"]}


def all_see(views, node, alive):
    """Waits until all views show the node as alive, or as down. Returns how long that took."""
    start = time.monotonic()
    for view in views:
        wait_until(lambda view=view: view()[node]["alive"] == alive, SEEN_LIMIT_S, f"{node} alive: {alive}")
    return time.monotonic() - start


def go_on(loads):
    before = [x.n for x in loads]
    wait_until(lambda: all(x.n > n + 5 or x.failed for x, n in zip(loads, before)), 20, "all clients go on")


def told_as_down(views, mounts, node):
    """Checks that all report the node as down, with a time and a reason."""
    for view in views:
        row = view()[node]
        assert row["since"].startswith("20") and row["last_error"], row
    for m in mounts:
        m.wait_logged(f"node-down node={node} ", SEEN_LIMIT_S)


def report(gw):
    return gw.http("PUT", "/kv/report", b"x").json()["replications"]


def node_dies(t, c, loads, views, mounts, victim):
    with t.claim(f"when node-{victim} is killed and returns under load, all gateways and mounts soon report it"):
        go_on(loads)
        c.kill9(victim)
        gone = all_see(views, f"node-{victim}", False)
        told_as_down(views, mounts, f"node-{victim}")
        go_on(loads)
        c.start(victim, wait=False)
        c.wait("started", nodes=[victim])
        back = all_see(views, f"node-{victim}", True)
        for m in mounts:
            m.wait_logged(f"node-up node=node-{victim} ", SEEN_LIMIT_S)
        c.wait("started")
        print(f"# all reported it as down after {gone:.2f} s, and as back {back:.2f} s after /health was 200", flush=True)


def redis_dies(t, c, loads, views, gateways, mounts):
    name, pid = f"node-{OF_REDIS}", c.pid(OF_REDIS)

    def health():
        return c.http("GET", "/health", node=OF_REDIS, timeout=5)

    with t.claim("when a Redis is killed under load, its node answers 503 with the reason, and all soon report it as down"):
        go_on(loads)
        c.redis[OF_REDIS].kill9()
        killed = time.monotonic()
        a = wait_until(lambda: (a := health()).status == 503 and a, 20, "/health is 503")
        ill = time.monotonic() - killed
        assert f"127.0.0.1:{c.redis[OF_REDIS].port}" in a.body.decode(), a
        gone = all_see(views, name, False)
        told = f"127.0.0.1:{c.redis[OF_REDIS].port}"
        for view in views:  # a node that is slow counts as down before it has given its reason
            wait_until(lambda view=view: told in view()[name].get("last_error", ""), SEEN_LIMIT_S, "the reason is shown")
        told_as_down(views, mounts, name)
        wait_until(lambda: any(r["status"] == "failed" and told in r["error"] for r in report(gateways[0])), 30, "it is reported")
        go_on(loads)
        print(f"# /health was 503 after {ill:.2f} s, and all reported the node as down {gone:.2f} s later", flush=True)
    with t.claim("when the Redis is back, its node is soon used again, without a restart"):
        c.redis[OF_REDIS].start()
        wait_until(lambda: health().status == 200, 20, "/health is 200")
        back = all_see(views, name, True)
        go_on(loads)
        eq((c.procs[OF_REDIS].poll(), c.pid(OF_REDIS)), (None, pid))
        assert c.log(OF_REDIS).count(" listening ") == 1, "the node was restarted"
        print(f"# all reported it as back {back:.2f} s after /health was 200", flush=True)


def under_load(t, c, gateways, mounts):
    views = [g.nodes for g in gateways] + [lambda m=m: rows(m) for m in mounts]
    last = {}
    loads = [Load(by_http(g, f"g{i}", last)) for i, g in enumerate(gateways)]
    loads += [Load(by_file(m.path / f"m{i}", last)) for i, m in enumerate(mounts)]
    try:
        node_dies(t, c, loads, views, mounts, 2)
        redis_dies(t, c, loads, views, gateways, mounts)
        node_dies(t, c, loads, views, mounts, 1)
    finally:
        for x in loads:
            x.stop()
    with t.claim("no operation fails while nodes and the Redis are killed and return"):
        print(f"# operations: {[x.n for x in loads]}, the slowest {max(x.slowest for x in loads):.2f} s", flush=True)
        eq([x.failed for x in loads if x.failed], [])
        for i, m in enumerate(mounts):
            eq((m.path / f"m{i}/log").stat().st_size, loads[len(gateways) + i].n)
    with t.claim("nothing is lost: all replicas end up with what was acknowledged last, and gateways return it"):
        replicated(c, *last)
        for i, (key, value) in enumerate(last.items()):
            for a in (gateways[i % 3].http("GET", f"/kv/{key}"), c.http("GET", f"/replica/{key}", node=OF_REDIS)):
                eq((a.status, a.body if value else None), (200 if value else 404, value), key)


def late_mount(t, c):
    with t.claim("a mount starts while a node is down, also in the background, works, and reports since when it is down"):
        c.kill9(3)
        m = c.mount("late")
        (m.path / "late").write_text("x")
        m.wait_logged("node-down node=node-3 ", SEEN_LIMIT_S)
        assert not rows(m)["node-3"]["alive"] and rows(m)["node-3"]["since"].startswith("20"), rows(m)
        (c.dir / "daemon").mkdir()
        eq(subprocess.run([KVFS, c.config_path, c.dir / "daemon"], timeout=30, check=False).returncode, 0)
        try:
            eq((c.dir / "daemon/late").read_text(), "x")
        finally:
            eq(subprocess.run(["fusermount3", "-u", c.dir / "daemon"], check=False).returncode, 0)
        c.start(3)
        m.wait_alive(3)
        assert rows(m)["node-3"]["since"].startswith("20"), rows(m)


with Claims() as t, RedisCluster(base_port=BASE, fsync="never", on=[OF_REDIS], redis_fsync="always") as c:
    gws = [Gateway(c.config_path, BASE + 5 + i, c.dir / f"gateway-{i}.log") for i in range(3)]
    try:
        for g in gws:
            g.wait_ready()
        under_load(t, c, gws, [c.mount("a"), c.mount("b", ["read=one"])])
        late_mount(t, c)
        with t.claim("gateways exit with 0"):
            eq([g.stop() for g in gws], [0, 0, 0])
    finally:
        for g in gws:
            g.close()
