"""What kvctl status, the routes, the metrics and the page say about off-site backups."""
import json
import re
import time

import pytest

from clusters.tokens import TokenCluster
from features.backup_table import HOUR_S, job, report, status, store
from host.browser import ENTER, chromium
from kvtest import metric, soon
from ports import free_ports

LAST_GOOD = "kvfs_backup_last_good_timestamp_seconds"
NO_WHOLE = "No off-site backup of the whole cluster"
MARKUP = "<img src=x>"


@pytest.fixture
def cluster(make_cluster):
    made = make_cluster(TokenCluster, n=3)
    made.start()
    return made


def cached(cluster, node=1):
    return [entry["state"] for entry in cluster.call("node", "GET", "/status", node=node).json().get("backups", [])]


def scrape(cluster, token="admin"):
    return cluster.call(token, "GET", "/metrics").body.decode()


def counts(cluster, token="admin"):
    return re.findall(r'kvfs_backup_jobs{scope="(\w+)",state="(\w+)"} ([1-9]\d*)', scrape(cluster, token))


def test_each_state_shows_at_once_and_is_a_problem_only_if_enabled(cluster):
    assert report(cluster)["backups"] == []
    assert NO_WHOLE in status(cluster)
    for fields, state, words in [
        ({"age_s": None}, "never", "has never completed"),
        ({"age_s": None, "failure": b"no room"}, "failed", "has failed: no room\n  Correct the cause"),
        ({"age_s": 37 * HOUR_S, "failure": b"a\x1b[2J\n\xff"}, "failed", r"has failed: a\x1b[2J\x0a?"),
        ({"age_s": 36 * HOUR_S + 60}, "late", "is late: the last good one is 36 hours old"),
        ({"age_s": -HOUR_S}, "late", "is late: the last good one is dated in the future"),
    ]:
        store(cluster, job(**fields))
        shown = report(cluster, code=5)
        assert [problem["kind"] for problem in shown["problems"]] == [f"backup_{state}"]
        assert f"the backup of the cluster to /vault {words}" in status(cluster, code=5)
        cluster.wait("stoppable")
        assert report(cluster, code=5)["may_stop_any"]
        assert cluster.http("GET", "/health").status == 200
        assert "No problems found." in status(cluster, "--ignore-backups")
        store(cluster, job(**fields, enabled=False))
        assert [(entry["state"], entry["enabled"]) for entry in report(cluster)["backups"]] == [(state, False)]
    store(cluster, job(age_s=35 * HOUR_S))
    assert "Last good backup of the cluster to /vault: 35 hours old (20 keys, 2" in status(cluster)
    assert NO_WHOLE not in status(cluster)


def test_a_run_shows_only_while_it_renews_its_lease(cluster):
    store(cluster, job(b"a", renewed_s=0), job(b"b", renewed_s=200), job(b"c", renewed_s=-HOUR_S), job(b"d"))
    assert [entry.get("running_on") for entry in report(cluster)["backups"]] == ["saver", None, None, None]
    assert status(cluster).count("running now on saver") == 1


def test_neither_a_prefix_nor_a_future_date_counts_as_the_last_good_backup(cluster):
    store(cluster, job(b"team/"), job(b"\xff", enabled=False))
    soon(lambda: counts(cluster), [("prefix", "ok", "1")])
    assert metric(scrape(cluster), LAST_GOOD) == 0
    assert NO_WHOLE in status(cluster)
    store(cluster, job(b"team/"), job(age_s=50 * HOUR_S), job(age_s=-HOUR_S, repository=b"/other"))
    soon(lambda: counts(cluster), [("cluster", "late", "2"), ("prefix", "ok", "1")])
    assert round((time.time() - metric(scrape(cluster), LAST_GOOD)) / HOUR_S) == 50


def test_only_a_token_without_a_prefix_learns_the_details(make_cluster):
    cluster = make_cluster(TokenCluster, n=3)
    config = json.loads(cluster.config_path.read_text())
    config["auth"]["allow_anonymous"] = True
    cluster.config_path.write_text(json.dumps(config))
    cluster.start()
    cluster.create("reader", "--role=read-only")
    cluster.create("team", "--role=read-write", "--prefix=team/")
    details = {"failure": b"secret-file", "repository": b"secret-place", "host": b"secret-host", "renewed_s": 0}
    store(cluster, *(job(prefix, **details) for prefix in (b"", b"team/a/", b"secret-prefix/")))
    soon(lambda: cached(cluster, 1) + cached(cluster, 2), ["failed"] * 6)
    for path in "/backups", "/status", "/status/node-2":
        assert len(set(re.findall(rb"secret-\w+", cluster.call("reader", "GET", path).body))) == 4
        for token in "team", "nobody":
            answer = cluster.call(token, "GET", path)
            assert answer.json()["backups"][0]["state"] == "failed"
            assert b"secret" not in answer.body, (token, path)
    shown = report(cluster, token="team", code=5)["backups"]
    assert [(entry["prefix"], entry.get("last_good_keys")) for entry in shown] == [("", None), ("team/a/", 20)]
    assert "secret" not in status(cluster, token="team", code=5) + scrape(cluster, "team")
    assert counts(cluster, "team") == [("cluster", "failed", "1"), ("prefix", "failed", "2")]
    schema = cluster.http("GET", "/openapi.json").json()["components"]["schemas"]["BackupJob"]
    assert {*report(cluster, token="reader", code=5)["backups"][0], "prefix_base64"} == set(schema["properties"])


def test_the_last_node_still_knows_the_last_good_backup(cluster):
    store(cluster, job())
    soon(lambda: cached(cluster, 3), ["ok"])
    cluster.kill9(1, 2)
    shown = report(cluster, code=3)
    assert (shown["backups_source"], shown["backups"][0]["repository"]) == ("cache", "/vault")
    assert "may be outdated" in status(cluster, code=3)
    cluster.kill9(3)
    assert "Off-site backups are unknown" in status(cluster, code=3)


def test_a_node_that_is_no_replica_asks_for_the_record(make_cluster):
    cluster = make_cluster(TokenCluster, n=2, rf=1)
    cluster.start()
    store(cluster, job())
    cluster.stop()  # instead of waiting for the next refresh
    cluster.start()
    soon(lambda: cached(cluster, 1) + cached(cluster, 2), ["ok", "ok"])


def test_a_record_of_a_newer_release_is_an_error(cluster):
    store(cluster, job(), version=2)
    assert b"a newer release" in cluster.call("admin", "GET", "/backups").body
    soon(lambda: b"a newer release" in cluster.call("admin", "GET", "/status").body, True)


def test_the_page_shows_jobs_and_downtime(cluster):
    markup = MARKUP.encode()
    with chromium(free_ports()) as page:
        page.emulate(1200, 1250, "light")
        page.open(cluster.url(1, "/"))
        page.expect("#verdict", ["Signed out"])
        page.focus("#token")
        page.paste(cluster.tokens["admin"])
        page.press(ENTER)
        odd = job(markup, failure=markup, repository=markup, host=markup, renewed_s=0)
        store(cluster, odd)
        page.expect("#problems .bad strong", [f"The backup of the prefix '{MARKUP}' to {MARKUP} has failed: {MARKUP}."])
        page.expect("#backups-note", ["No backup covers the whole cluster. To set one up, run kvctl offsite enable."])
        page.expect("#verdict .bad", ["1 problem"])
        assert page.eval("document.querySelectorAll('main img').length") == 0

        store(cluster, job(), odd, job(b"old/", age_s=99 * HOUR_S, enabled=False))
        page.expect("#backups .state", ["OK", "Failed", "Late"])
        page.expect("#backups-title", ["Off-site backups"])
        page.expect("#backups-note", [])
        assert "old/" not in page.texts("#problems")[0]

        cluster.kill9(3)
        soon(lambda: bool(re.search(r"Down\s+for \d+ second", page.texts("#nodes")[0])), True)
