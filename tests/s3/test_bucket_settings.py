"""test_bucket_settings.py - a bucket's settings: those that are absent, and its lifecycle rules."""
import pytest

from clusters.s3 import OpenS3, SecuredS3, fails, texts
from kvctl import kvctl, run

ENABLED = "<Status>Enabled</Status>"
MONTH = "<Expiration><Days>30</Days></Expiration>"
BAD_DATES = ("", "2030-01-01", "2030-01-01T00:00:01Z", "2030-01-01T00:00:00+01:00", "2030-02-30T00:00:00Z",
             "1970-01-01T00:00:00Z", "0001-01-01T00:00:00Z", "2262-01-01T00:00:00Z", "2030-01-01T00:00:00Z" * 9)


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(OpenS3)


@pytest.fixture
def s3(cluster):
    client = cluster.s3()
    client.store("box")
    return client


def put_rules(s3, *rules, bucket="box"):
    document = "".join(f"<Rule>{rule}</Rule>" for rule in rules)
    return s3.put(bucket, f"<LifecycleConfiguration>{document}</LifecycleConfiguration>".encode(), lifecycle="")


def ages(cluster):
    return {rule["prefix"]: rule.get("days") for rule in run(cluster, "expire", "list")["rules"]}


def abort_after(days):
    return (f"<AbortIncompleteMultipartUpload><DaysAfterInitiation>{days}</DaysAfterInitiation>"
            "</AbortIncompleteMultipartUpload>")


def on(date):
    return f"<Expiration><Date>{date}</Date></Expiration>"


def test_each_absent_setting_has_its_own_code(s3):
    codes = {"policy": "NoSuchBucketPolicy", "lifecycle": "NoSuchLifecycleConfiguration", "tagging": "NoSuchTagSet",
             "encryption": "ServerSideEncryptionConfigurationNotFoundError", "website": "NoSuchWebsiteConfiguration",
             "object-lock": "ObjectLockConfigurationNotFoundError",
             "replication": "ReplicationConfigurationNotFoundError"}
    for setting, code in codes.items():
        fails(s3.get("box", **{setting: ""}), 404, code)
        fails(s3.get("absent", **{setting: ""}), 404, "NoSuchBucket")
    assert "--public" in fails(s3.put("box", b"{}", policy=""), 501, "NotImplemented")


def test_the_hints_of_minios_clients_are_ignored(s3):
    s3.store("box/a")
    assert s3.keys("box", metadata="true") == ["a"]
    fails(s3.get("box", lifecycle="", withUpdatedAt="true"), 404, "NoSuchLifecycleConfiguration")


def test_rules_come_back_as_they_were_set_and_kvctl_shares_them(cluster, s3):
    rules = [f"<ID>a &amp; b</ID><Filter><Prefix> tmp&lt;</Prefix></Filter>{ENABLED}{MONTH}",
             f"<ID>old</ID><Prefix>logs/</Prefix><Status>Disabled</Status>{MONTH}{abort_after(7)}"]
    s3.store("box-2")
    s3.store("box-2/ci/x")
    kvctl(cluster, "expire", "set", "box-2/ci", "2w")
    assert put_rules(s3, *rules).status == 200
    assert "".join(f"<Rule>{rule}</Rule>" for rule in rules) in cluster.s3(2).get("box", lifecycle="").body.decode()
    assert texts(s3.get("box-2", lifecycle=""), "Rule/Expiration/Days") == ["14"]
    kvctl(cluster, "expire", "remove", "box/ tmp<")
    assert texts(s3.get("box", lifecycle=""), "Rule/ID") == ["old"]

    assert put_rules(s3, f"<Filter/>{ENABLED}{MONTH}", f"<Filter></Filter>{ENABLED}{abort_after(9)}").status == 200
    assert len(set(texts(s3.get("box", lifecycle=""), "Rule/ID"))) == 2
    assert s3.call("DELETE", "box", lifecycle="").status == 204
    assert ages(cluster) == {"box-2/ci/": 14}


def test_a_date_comes_back_and_kvctl_knows_it(cluster, s3):
    s3.store("box/sub/x")
    assert put_rules(s3, f"<Filter/>{ENABLED}{on('2017-09-27T02:00:00+02:00')}").status == 200
    assert texts(s3.get("box", lifecycle=""), "Rule/Expiration/Date") == ["2017-09-27T00:00:00.000Z"]
    assert run(cluster, "expire", "list")["rules"][0]["date"].startswith("2017-09-27T00:00:00")
    assert "from 2017-09-27" in kvctl(cluster, "expire", "list", text=True).stdout
    assert "from 2017-09-27" in kvctl(cluster, "expire", "set", "box/sub", "9d", code=1, text=True).stderr
    assert put_rules(s3, f"<Filter/>{ENABLED}{on('2261-12-31T00:00:00Z')}").status == 200
    kvctl(cluster, "expire", "set", "box/sub", "9d")


def test_a_rule_that_would_not_be_honoured_changes_nothing(cluster, s3):
    good = f"<ID>good</ID><Filter><Prefix>tmp/</Prefix></Filter>{ENABLED}{MONTH}"
    tag = "<Tag><Key>a</Key><Value>b</Value></Tag>"
    put_rules(s3, good)
    for rule, status, code in [
        (f"<Filter>{tag}</Filter>{ENABLED}{MONTH}", 501, "NotImplemented"),
        (f"<Filter><And><Prefix>a</Prefix>{tag}</And></Filter>{ENABLED}{MONTH}", 501, "NotImplemented"),
        (f"<Filter><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan></Filter>{ENABLED}{MONTH}", 501, "NotImplemented"),
        (f"<Filter><prefix>a</prefix></Filter>{ENABLED}{MONTH}", 501, "NotImplemented"),
        *((f"<Filter/>{ENABLED}{on(date)}", 400, "InvalidArgument") for date in BAD_DATES),
        (f"<Filter/>{ENABLED}<Expiration><Days>1</Days><Date>2030-01-01T00:00:00Z</Date></Expiration>",
         400, "MalformedXML"),
        (f"<Filter/>{ENABLED}{MONTH}<Transition><Days>1</Days></Transition>", 501, "NotImplemented"),
        (f"<Filter/>{ENABLED}{abort_after(6)}", 501, "NotImplemented"),
        (f"<Filter>tmp/</Filter>{ENABLED}{MONTH}", 400, "MalformedXML"),
        (f"<Filter/><Prefix>a</Prefix>{ENABLED}{MONTH}", 400, "MalformedXML"),
        (f"<Prefix>a</Prefix><Prefix>b</Prefix>{ENABLED}{MONTH}", 400, "MalformedXML"),
        (f"{ENABLED}{MONTH}", 400, "MalformedXML"),
        (f"<Filter/><Status>enabled</Status>{MONTH}", 400, "MalformedXML"),
        (f"<Filter/>{MONTH}", 400, "MalformedXML"),
        (f"<Filter/>{ENABLED}", 400, "InvalidRequest"),
        (f"<Filter/>{ENABLED}<Expiration><Days>0</Days></Expiration>", 400, "InvalidArgument"),
        (f"<Filter/>{ENABLED}<Expiration><Days>4294967297</Days></Expiration>", 400, "InvalidArgument"),
        (f"<ID>{'x' * 256}</ID><Filter/>{ENABLED}{MONTH}", 400, "InvalidArgument"),
        (good, 400, "InvalidArgument"),
    ]:
        assert fails(put_rules(s3, good, rule), status, code).startswith("rule 2: "), rule
    fails(put_rules(s3), 400, "MalformedXML")
    fails(put_rules(s3, *[f"<Filter/>{ENABLED}{MONTH}"] * 1001), 400, "InvalidRequest")
    assert ages(cluster) == {"box/tmp/": 30}


def test_a_bucket_has_a_thousand_rules_beside_those_of_others(cluster, s3):
    for bucket in "box", "box-2":
        s3.store(bucket)
        rules = (f"<Prefix>{n:080}/</Prefix>{ENABLED}{MONTH}" for n in range(1000))
        assert put_rules(s3, *rules, bucket=bucket).status == 200
    assert len(ages(cluster)) == 2000
    assert "at most 1000" in kvctl(cluster, "expire", "set", "box-2/", "99d", code=1, text=True).stderr


def test_the_next_owner_of_a_name_gets_no_rules(cluster, s3):
    rule = f"<Filter/>{ENABLED}{MONTH}"
    put_rules(s3, rule)
    s3.store("box")
    assert ages(cluster) == {"box/": 30}
    assert s3.call("DELETE", "box").status == 204 and ages(cluster) == {}
    s3.store("box")
    put_rules(s3, rule)
    kvctl(cluster, "remove", "box", "--yes")
    s3.store("box")
    assert ages(cluster) == {}


def test_rules_need_the_whole_bucket(make_cluster):
    cluster = make_cluster(SecuredS3)
    whole = cluster.s3(cluster.credentials("whole", "--prefix=box/"))
    part = cluster.s3(cluster.credentials("part", "--prefix=box/a/"))
    reader = cluster.s3(cluster.credentials("reader", "--role=read-only"))
    rule = f"<Prefix>a/</Prefix>{ENABLED}{MONTH}"
    whole.store("box")
    assert put_rules(whole, rule).status == reader.get("box", lifecycle="").status == 200
    fails(part.get("box", lifecycle=""), 403, "AccessDenied")
    for client in part, reader:
        fails(put_rules(client, rule), 403, "AccessDenied")
        fails(client.call("DELETE", "box", lifecycle=""), 403, "AccessDenied")


def test_rules_wait_for_the_last_step_of_an_upgrade_and_are_then_a_feature(make_cluster):
    def has_feature():
        cluster.wait("repaired")
        return {"expiry_rules" in cluster.status(i)["nodes"][i - 1]["features"] for i in cluster.nodes()}

    cluster = make_cluster(OpenS3, trash=False)
    s3, rule = cluster.s3(), f"<Filter/>{ENABLED}{MONTH}"
    s3.store("box")
    assert "kvctl trash keep" in fails(put_rules(s3, rule), 400, "InvalidRequest")
    assert "kvctl trash keep" in kvctl(cluster, "expire", "set", "box", "1d", code=1, text=True).stderr
    assert s3.call("DELETE", "box", lifecycle="").status == 204 and has_feature() == {False}
    kvctl(cluster, "trash", "keep", "1d")
    assert put_rules(s3, rule).status == 200 and has_feature() == {True}
