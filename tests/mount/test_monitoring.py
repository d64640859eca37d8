"""test_monitoring.py - the option metrics=, and the alert rules and dashboard against real processes."""
import json
import re
import shutil
import ssl
import subprocess

from kvtest import KVFS, ROOT, Claims, eq, metric, request, soon, unavailable_on_host
from ports import free_ports
from features.quotas import set_quota
from clusters.secured import SecuredCluster

PORT = free_ports()
MONITORING = ROOT / "packaging/monitoring"


def promtool(*args, text=None):
    if not shutil.which("promtool"):
        unavailable_on_host("promtool")
    done = subprocess.run(["promtool", *args], input=text, capture_output=True, text=True, timeout=120)
    eq(done.returncode, 0, done.stderr)


def scrape_mount():
    return request(PORT, "GET", "/metrics").body.decode()


def scrape_node():
    return c.http("GET", "/metrics").body.decode()


with Claims() as t, SecuredCluster(base_port=PORT, fsync="never") as c:
    m = c.mount(options=[f"metrics=localhost:{PORT}", "writeback=60", "timeout=30"])

    with t.claim("a mount serves its dirty bytes at /metrics, and nothing else"):
        with open(m.path / "file", "wb", buffering=0) as f:
            f.write(b"x" * 1000)
            eq(metric(scrape_mount(), "kvfs_dirty_bytes"), 1000)
        soon(lambda: metric(scrape_mount(), "kvfs_dirty_bytes"), 0)
        eq([request(PORT, "GET", "/status").status, request(PORT, "DELETE", "/metrics").status], [404, 405])

    with t.claim("a malformed or busy address is refused by name"):
        (c.dir / "other").mkdir()
        cases = ("", 1, "value"), ("=localhost:70000", 1, "70000"), (f"=localhost:{PORT}", 32, "use")
        for value, code, reason in cases:
            done = subprocess.run([KVFS, c.config_path, c.dir / "other", "-f", "-o", f"metrics{value}"],
                                  capture_output=True, text=True, timeout=60)
            eq(done.returncode, code)
            assert "option metrics" in done.stderr and reason in done.stderr, done.stderr

    with t.claim("the expiry metric is that of the CA, until whose end the certificate renews itself"):
        ca, = ssl.create_default_context(cafile=c.dir / "ca.pem").get_ca_certs()
        expires = ssl.cert_time_to_seconds(ca["notAfter"])
        eq(metric(scrape_node(), "kvfs_certificate_expiry_timestamp_seconds"), expires)

    with t.claim("every metric that the alerts, the dashboard and the manual name is exported"):
        set_quota(c, "team", "--bytes=1G", "--keys=1M")
        for file in MONITORING / "alerts.yml", MONITORING / "dashboard.json", ROOT / "docs/operations/monitoring.md":
            named = set(re.findall(r"\bkv(?:fs|node)_\w+", file.read_text()))
            assert named, file
            soon(lambda: named - set(re.findall(r"^\w+", scrape_node() + scrape_mount(), re.M)), set())

    with t.claim("promtool accepts the metrics of a node and a mount"):
        for text in scrape_node(), scrape_mount():
            promtool("check", "metrics", text=text)

    with t.claim("each alert rule is valid and passes a unit test"):
        rules, tests = MONITORING / "alerts.yml", MONITORING / "alerts_test.yml"
        eq(sorted(re.findall(r"- alertname: (\w+)", tests.read_text())),
           sorted(re.findall(r"- alert: (\w+)", rules.read_text())))
        promtool("check", "rules", rules)
        promtool("test", "rules", tests)

    with t.claim("the dashboard's queries are valid PromQL"):
        panels = json.loads((MONITORING / "dashboard.json").read_text())["panels"]
        queries = [re.sub(r"\$__\w+", "5m", target["expr"]) for panel in panels for target in panel["targets"]]
        group = {"name": "dashboard", "rules": [{"record": f"q{i}", "expr": q} for i, q in enumerate(queries)]}
        (c.dir / "queries.yml").write_text(json.dumps({"groups": [group]}))
        promtool("check", "rules", c.dir / "queries.yml")

    with t.claim("a mount that serves metrics stops cleanly"):
        eq(m.stop(), 0)
