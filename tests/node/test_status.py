"""test_status.py - what /status, /status/{id}, /ring and /metrics report, and the page's static files."""
from kvctl import kvctl, run
from kvtest import ROOT, Claims, Cluster, eq, soon
from ports import free_ports

BASE = free_ports()


def key_counts(i):
    status = c.status(i)
    return status.get("live_keys"), status.get("tombstones")


def task(name, path="/status"):
    return next(task for task in c.http("GET", path).json()["tasks"] if task["name"] == name)


def task_lines(*options):
    return [line.split() for line in kvctl(c, "status", *options).stdout.decode().splitlines()]


with Claims() as t, Cluster(base_port=BASE, fsync="never") as c:
    with t.claim("the page's files are served unchanged, and nothing else below /page/"):
        page = ROOT / "node/page"
        eq(c.http("GET", "/").body, (page / "index.html").read_bytes())
        for file in [*page.glob("*.js"), page / "style.css", page / "icon.svg"]:
            eq(c.http("GET", f"/page/{file.name}").body, file.read_bytes(), file.name)
        for path in "/page/", "/page/embed.sh", "/page/../status", "//":
            eq(c.http("GET", path).status, 404, path)
        eq(c.http("PUT", "/", b"x").status, 405)

    with t.claim("200 puts and 200 deletes leave no live key and 200 tombstones"):
        for method, body, status, counts in ("PUT", b"v", 201, (200, 0)), ("DELETE", None, 204, (0, 200)):
            for k in range(200):
                eq(c.http(method, f"/kv/k{k}", body).status, status)
            c.wait("repaired")
            for i in c.nodes():
                eq(key_counts(i), counts)
                eq((c.metric(i, "kvfs_live_keys"), c.metric(i, "kvfs_tombstones")), counts)
        soon(lambda: sum(c.status()["requests"]["kv"]["buckets"]), 400)

    with t.claim("the counts stay exact after a key is revived and overwritten, and after a restart"):
        eq([c.http("PUT", "/kv/k0", b"v").status for _ in range(2)], [201, 200])
        c.wait("repaired")
        eq(key_counts(3), (1, 199))
        c.crash(3)
        eq(key_counts(3), (1, 199))

    with t.claim("each background task shows its state and progress, in /status and kvctl"):
        names = ["backups", "cleanup", "collect", "compact", "credentials", "deadlines", "delegations",
                 "expire", "flush", "journals", "lifecycle", "links", "marks", "memory", "moves", "parity",
                 "quotas", "reap", "redate", "repair", "schedule",
                 "scrub", "snapshots", "store-watch", "sweep", "task-times", "trash", "trash-copy", "turns"]
        eq(sorted(task["name"] for task in c.status()["tasks"]), names)
        eq(c.http("PUT", "/kv/brief?ttl=1", b"v").status, 201)
        soon(lambda: sum(task("expire", f"/status/node-{i}")["done"] for i in c.nodes()), 1)
        soon(lambda: task("expire")["state"], "idle")
        for node in run(c, "status")["nodes"]:
            eq(sorted(task["name"] for task in node["tasks"]), names)
        eq(sorted(words[0] for words in task_lines("--tasks") if words[1:2] == ["node-2"]), names)
        assert ["cleanup", "node-2", "idle", "0", "keys", "-"] in task_lines("--tasks")
        assert not any(words[:1] == ["cleanup"] for words in task_lines())

    with t.claim("kvctl and the metrics show the age of the last full scrub"):
        c.wait("scrub")
        assert "completed a pass" in kvctl(c, "status").stdout.decode()
        age_s = run(c, "status")["nodes"][0]["scrub_age_s"]
        assert age_s <= c.metric(1, "kvfs_scrub_age_seconds") < c.metric(1, "kvfs_scrub_period_seconds")

    with t.claim("a failing task says why, and its last error stays after it has recovered"):
        config = c.config_path.read_text()
        c.config_path.write_text("{")
        soon(lambda: task("credentials")["state"], "failing")
        assert c.config_path.name in task("credentials")["last_error"]
        eq(task("credentials", "/status?keys=hidden")["last_error"], "Invalid argument")
        c.config_path.write_text(config)
        soon(lambda: task("credentials")["state"], "idle")
        failed = task("credentials")
        line = f"credentials node-1 idle 0 reloads {failed['last_error_at']} {failed['last_error']}"
        soon(lambda: line.split() in task_lines(), True)
        shown = run(c, "status")["nodes"][0]["tasks"]
        eq([task["last_error"] for task in shown if task["name"] == "credentials"], [failed["last_error"]])

    with t.claim("the ring's samples match each node's share"):
        samples = c.http("GET", "/ring").json()["samples"]
        for index, share in enumerate(c.status()["ring"]["share"].values()):
            assert abs(samples.count(index) / len(samples) - share) < 0.03, (index, share)

    with t.claim("nodes and gateways relay the status of every node"):
        with c.gateway() as gateway:
            for origin in c, gateway.wait_ready():
                for i in c.nodes():
                    eq(origin.http("GET", f"/status/node%2D{i}").json()["node"], f"node-{i}")
                for name in "", "node-4", "node-1%00", "%zz":
                    eq(origin.http("GET", f"/status/{name}").status, 404, name)

    with t.claim("the status of a frozen or dead node is a 503 that names it, and no quorum failure"):
        for fault in c.sigstop, c.kill9:
            fault(3)
            response = c.http("GET", "/status/node-3")
            eq((response.status, response.json()["detail"][:7]), (503, "node-3:"))
        eq(c.metric(1, "kvfs_quorum_failures_total"), 0)

    with t.claim("a recovering node and each failed operation show in the metrics"):
        c.kill9(2)
        c.wipe(3)
        c.start(3, wait=False)
        soon(lambda: c.http("GET", "/status/node-3").status, 200)
        eq([c.metric(i, "kvfs_recovering") for i in (1, 3)], [0, 1])
        eq([c.http("GET", "/kv/k0").status, c.http("PUT", "/kv/k0", b"v").status], [503, 503])
        eq(c.metric(1, "kvfs_quorum_failures_total"), 2)
        soon(lambda: c.status()["requests"]["kv"]["errors"], 2)
