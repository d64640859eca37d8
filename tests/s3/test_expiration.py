"""test_expiration.py - x-amz-expiration names the day on which a rule then deletes the object."""
import email.utils
import re
import time

import pytest

from clusters.clocks import ClockedCluster
from clusters.costs import PausableCluster, costs_of
from clusters.s3 import OpenS3, SecuredS3, texts
from kvctl import backup, kvctl, restore, run
from kvtest import soon, wait_until

DAY = 86400


class ClockedS3(OpenS3, ClockedCluster):
    def set_clocks(self, time_s):
        for i in self.nodes():
            self.clocks.set(self.clock_of(i), time_s - time.time())


class PausableS3(OpenS3, PausableCluster):
    pass


@pytest.fixture
def today():
    return int(time.time()) // DAY


@pytest.fixture
def cluster(make_cluster, today):
    """Its clocks are at noon UTC, so that no test crosses midnight."""
    made = make_cluster(ClockedS3, args=["--clock-wait", "1"])
    made.set_clocks((today + 0.5) * DAY)
    made.start()
    made.s3().store("box")
    return made


def rule(name, prefix, days=None, date=None, status="Enabled"):
    term = f"<Days>{days}</Days>" if days else time.strftime("<Date>%FT%TZ</Date>", time.gmtime(date * DAY))
    return (f"<Rule><ID>{name}</ID><Prefix>{prefix}</Prefix><Status>{status}</Status>"
            f"<Expiration>{term}</Expiration></Rule>")


def set_rules(s3, *rules):
    s3.store("box", f"<LifecycleConfiguration>{''.join(rules)}</LifecycleConfiguration>".encode(), lifecycle="")


def told(response):
    """Returns the day and the rule, or None."""
    assert response.status == 200, response.body
    if (header := response.headers.get("x-amz-expiration")) is None:
        return None
    date, name = re.fullmatch(r'expiry-date="([^"]+ GMT)", rule-id="([^"]+)"', header).groups()
    return email.utils.parsedate_to_datetime(date).timestamp() / DAY, name


def test_each_object_goes_on_the_day_that_was_told(cluster, today):
    s3 = cluster.s3()
    set_rules(s3, rule("age", "a", 2), rule("late", "a/late", date=today + 4), rule("soon", "a/soon", date=today + 2),
              rule("date", "date", date=today + 4), rule("past", "past", date=today - 400),
              rule("off", "", 1, status="Disabled"))
    due = {"a/late": (today + 3, "age"), "a/soon": (today + 2, "soon"), "date": (today + 4, "date"),
           "past": (today + 1, "past"), "a/dir/": None, "other": None}
    assert {key: told(s3.put(f"box/{key}", b"")) for key in due} == due
    cluster.wait("lifecycle")  # within --clock-wait, a jump would be NTP's
    for day in range(today + 1, today + 5):
        for time_s in day * DAY - 600, day * DAY + 600:
            cluster.set_clocks(time_s)
            wait_until(lambda: all(abs(cluster.status(i)["clock_skew_s"]) < 60 for i in cluster.procs), 30, "no skew")
            cluster.wait("lifecycle")
            left = {key: when for key, when in due.items() if when is None or when[0] * DAY > time_s}
            assert {key: told(s3.get(f"box/{key}")) for key in s3.keys("box")} == left
    kvctl(cluster, "undo", "box/date", "--yes")
    assert told(s3.get("box/date")) == (today + 5, "date")


def test_each_way_to_store_or_read_an_object_tells(cluster, today):
    s3, want = cluster.s3(), (today + 31, "%22a%22%0Ab")
    set_rules(s3, rule('"a"&#10;b', "", 30))
    upload, = texts(s3.call("POST", "box/parts", uploads=""), "UploadId")
    part = s3.put("box/parts", b"v", uploadId=upload, partNumber="1")
    parts = (f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{part.headers['ETag']}</ETag></Part>"
             "</CompleteMultipartUpload>")
    assert told(part) is None
    assert told(s3.call("POST", "box/parts", parts.encode(), uploadId=upload)) == want
    assert told(s3.put("box/copy", b"", {"x-amz-copy-source": "box/parts"})) == want
    assert told(s3.call("HEAD", "box/copy")) == want
    assert told(cluster.s3(2).get("box/copy")) == want, "also in a node's first response"
    s3.store("box-2")
    assert told(s3.put("box-2/f", b"")) is None


def test_a_change_of_the_rules_shows_at_once_on_its_node_and_then_on_the_others(cluster, today):
    here, there = cluster.s3(1), cluster.s3(2)
    assert told(here.put("box/f", b"")) is told(there.get("box/f")) is None
    for days in range(1, 20):
        set_rules(here, rule("r", "", days))
        assert told(here.get("box/f")) == (today + days + 1, "r")
    soon(lambda: told(there.get("box/f")), (today + 20, "r"))
    kvctl(cluster, "expire", "remove", "box/")
    soon(lambda: [told(s3.get("box/f")) for s3 in (here, there)], [None, None])


def test_a_restore_disables_the_rules_whose_date_has_come(cluster, make_cluster, today):
    for key in "box/past", "box/future":
        cluster.s3().store(key)
    set_rules(cluster.s3(), rule("past", "past", date=today - 1), rule("future", "future", date=today + 9))
    new = make_cluster(OpenS3, n=1, rf=1)
    assert b"disabled the expiry rule box/past from " in restore(new, backup(cluster)).stderr
    assert [each["enabled"] for each in run(new, "expire", "list")["rules"]] == [False, True]
    assert [told(new.s3().get(f"box/{key}")) for key in ("past", "future")] == [None, (today + 9, "future")]


def test_the_public_does_not_learn_of_rules(make_cluster):
    cluster = make_cluster(SecuredS3, n=1, rf=1, args=["--public", "box/"])
    owner = cluster.s3(cluster.credentials("owner", "--prefix=box/"))
    stranger = cluster.s3(cluster.credentials("stranger", "--prefix=other/"))
    owner.store("box")
    set_rules(owner, rule("private", "", 1))
    assert told(owner.put("box/f", b"v"))[1] == told(owner.get("box/f"))[1] == "private"
    assert told(stranger.get("box/f")) is told(stranger.send("GET", "/box/f")) is None


def test_requests_share_one_read_of_the_rules(make_cluster):
    cluster = make_cluster(PausableS3, n=1, rf=1)
    cluster.start()
    s3 = cluster.s3()
    with cluster.clock_stopped():
        assert cluster.http("PUT", "/kv/box/f", b"v").status == 201
        assert costs_of(lambda: cluster.metric(1, "kvfs_peer_requests_total"), s3.get, ["box/f"] * 3) == [2, 1, 1]


def test_objects_outlast_the_quorum_of_the_rules(make_cluster):
    """With one replica, each node in turn takes its keys with it. One of them has the rules."""
    cluster = make_cluster(OpenS3, n=3, rf=1)
    keys = [f"box/{n}/f" for n in range(30)]
    cluster.s3().store("box")
    for key in keys:
        cluster.s3().store(key)
    for down in cluster.nodes():
        up = down % 3 + 1
        key = next(key for key in keys if cluster.http("GET", f"/replica/{key}", node=up).status == 200)
        cluster.stop(up)
        cluster.start(up)  # it has no copy of the rules
        cluster.stop(down)
        assert told(cluster.s3(up).get(key)) is None
        cluster.start(down)
