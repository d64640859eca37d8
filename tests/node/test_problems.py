"""The list of problems: GET /problems, and the warnings that the page makes of it in Chromium."""
import contextlib
import json
import os
import pathlib
import re

import pytest

from clusters.clocks import ClockedCluster
from clusters.disks import SmallDiskCluster
from clusters.secured import SecuredCluster
from clusters.tokens import TokenCluster, bearer
from features.backup_table import HOUR_S, job, store
from features.quotas import set_quota
from host.browser import ENTER, LIMIT_S
from kvctl import create_token, kvctl, run
from kvtest import connect, meanwhile, soon, together

MIB = 1 << 20


def expect_warning(page, pattern):
    def found():
        shown = page.texts("#problems li")
        return any(re.match(pattern, text) for text in shown) or shown

    soon(found, True, LIMIT_S)


def sign_in(page, url, token):
    page.open(url)
    page.expect("#verdict", ["Signed out"])
    page.paste(token)
    page.press(ENTER)


def summary(report):
    problems = [(p["kind"], p.get("node"), p["next_step"]) for p in report["problems"]]
    return report["available"], report["may_stop_any"], problems


def thread_names(pid):
    return [path.read_text() for path in pathlib.Path(f"/proc/{pid}/task").glob("*/comm")]


def kinds(report):
    return [problem["kind"] for problem in report["problems"]]


def test_a_node_and_kvctl_agree_through_an_outage(cluster):
    def agreed():
        printed = run(cluster, "status", code=None)
        served = cluster.http("GET", "/problems").json()
        return summary(served) == summary(printed) and (kinds(served), served["stopping"])

    soon(agreed, ([], ["Any one node may be stopped."]))
    cluster.kill9(2)
    advice = "Do not stop node-1 or node-3: keys would lose their quorum."
    soon(agreed, (["down"], [advice]))
    assert advice in kvctl(cluster, "status", code=5).stdout.decode().splitlines()
    cluster.sigstop(3)
    soon(agreed, (["no_quorum", "down", "down"], ["Do not stop node-1: keys would lose their quorum."]), LIMIT_S)


def test_writes_and_many_callers_raise_no_alarm(cluster):
    def ask():
        answers.append(cluster.http("GET", "/problems", timeout=LIMIT_S).json())

    answers = []
    cluster.wait("repaired", "repair")
    with meanwhile(2, lambda *_: cluster.http("PUT", f"/kv/{os.urandom(8).hex()}", b"")):
        together(*[ask] * 20)
        soon(lambda: cluster.http("GET", "/problems").json()["may_stop_any"], True)
    assert [answer["problems"] for answer in answers] == [[]] * 20


def test_a_node_stops_cleanly_during_a_survey(cluster):
    cluster.sigstop(3)
    with contextlib.closing(connect(cluster.port(1))) as waiting:
        waiting.request("GET", "/problems")
        soon(lambda: "kv-survey\n" in thread_names(cluster.pid(1)), True)
        assert cluster.stop(1) == [0]
        assert waiting.getresponse().status == 200


def test_a_token_learns_no_name_outside_its_directory(make_cluster):
    cluster = make_cluster(TokenCluster, n=3)
    cluster.start()
    cluster.create("team", "--role=read-only", "--prefix=team/")
    for prefix in "team/a/", "secret-quota/":
        assert cluster.call("admin", "PUT", f"/kv/{prefix}file", os.urandom(MIB)).status == 201
        set_quota(cluster, prefix, "--bytes", "1M")
    details = {"failure": b"secret-file", "repository": b"secret-place"}
    store(cluster, job(**details), job(b"secret-prefix/", **details))

    with cluster.gateway() as gateway:
        for server in cluster, gateway.wait_ready():
            def text(token, server=server):
                return server.http("GET", "/problems", headers=bearer(cluster.tokens[token])).body.decode()

            soon(lambda: len(set(re.findall(r"secret-\w+", text("admin")))), 4, LIMIT_S)
            soon(lambda: [p["cause"] for p in json.loads(text("team"))["problems"]], [
                "1 quota is full or nearly so: team/a/ (100%)",
                "the backup of the cluster has failed: a token without a prefix can see why"], LIMIT_S)
            assert "secret" not in text("team")


def test_the_error_of_a_task_is_hidden_from_a_token_with_a_prefix(make_cluster):
    def causes(token=None):
        return [p["cause"] for p in cluster.http("GET", "/problems", token=token).json()["problems"]]

    cluster = make_cluster(SecuredCluster, n=1)
    token = create_token(cluster, "team", "--prefix", "team/")
    (cluster.dir / "node-1.key").unlink()
    soon(lambda: causes(token), ["its task 'credentials' keeps failing"], LIMIT_S)
    assert "node-1.key: No such file" in causes()[0]


@pytest.mark.root
def test_the_page_warns_of_a_full_disk(page, make_cluster):
    cluster = make_cluster(SmallDiskCluster, size=256)
    page.open(cluster.url(1))
    page.expect("#verdict", ["All nodes healthy"])
    cluster.fill(2, 16 * MIB)
    expect_warning(page, r"node-2: only .* of 256.0 MiB are left for new data\. Add space")
    page.expect("#nodes tr:nth-child(2) progress.warn", [""])


def test_the_page_warns_of_a_wrong_clock(page):
    with ClockedCluster(fsync="never") as cluster:
        cluster.clocks.set("node-3", -2 * HOUR_S - 60)
        cluster.start()
        page.open(cluster.url(1))
        expect_warning(page, "node-3: its clock is 2 hours behind the majority of the nodes. Correct its clock")


def test_the_page_warns_of_an_expiring_certificate(page, make_cluster):
    cluster = make_cluster(SecuredCluster)
    sign_in(page, cluster.url(1), cluster.admin_token)
    kvctl(cluster, "cert", "node-2", "--days", "3")
    expect_warning(page, "node-2: its certificate expires within 3 days. Renew it")


def test_the_page_warns_of_damage(page, cluster):
    assert cluster.http("PUT", "/kv/file", os.urandom(MIB)).status == 201
    cluster.wait_same(["file"], LIMIT_S, "all nodes have the file")
    cluster.damage_all(MIB)
    page.open(cluster.url(1))
    assert cluster.http("GET", "/kv/file").status >= 500
    expect_warning(page, r"node-\d: damaged keys that await repair: 1\. Check its disk")
    expect_warning(page, "Do not stop node-1, node-2 or node-3")


def test_the_page_warns_of_a_late_backup_and_a_full_quota(page, make_cluster):
    cluster = make_cluster(TokenCluster, n=3)
    cluster.start()
    store(cluster, job(age_s=40 * HOUR_S))
    assert cluster.call("admin", "PUT", "/kv/team/file", os.urandom(MIB)).status == 201
    set_quota(cluster, "team/", "--bytes", "1M")
    sign_in(page, cluster.url(1), cluster.tokens["admin"])
    expect_warning(page, "The backup of the cluster to /vault is late: the last good one is 40 hours old")
    expect_warning(page, r"1 quota is full or nearly so: team/ \(100%\)\. Delete data there")
