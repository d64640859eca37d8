"""Names that XML cannot hold, dates in any zone, tabs in headers, and CORS rules as people write them."""
import datetime
import email.utils
import json

import pytest

from clusters.s3 import SecuredS3, b64, fails, md5_etag, texts

ZONES = [datetime.timezone(datetime.timedelta(hours=hours)) for hours in (1, -5, 5.5, 14)]


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(SecuredS3, n=1, rf=1)


@pytest.fixture
def s3(cluster):
    client = cluster.s3(cluster.credentials("all"))
    client.store("box")
    return client


def now(zone, ahead_s=0):
    return datetime.datetime.now(zone) + datetime.timedelta(seconds=ahead_s)


def test_no_directory_breaks_the_list_of_buckets(cluster, s3):
    for name in "out%1B%5B0m", "a%01", "a%EF%BF%BE", "a%EF%BF%BF", "a%FF", "tab%09", "cr%0D", "A%20%26%20%3C":
        assert cluster.http("PUT", f"/kv/{name}/f", b"").status == 201
    assert texts(s3.get(""), "Buckets/Bucket/Name") == ["A & <", "box", "cr\r", "tab\t"]


@pytest.mark.parametrize("odd", ["\x1b", "\uffff"])
def test_a_response_that_only_repeats_a_name_is_well_formed(s3, odd):
    key = f"box/a{odd}"
    upload = s3.begin_upload(key)
    s3.store(key, b"data", uploadId=upload, partNumber=1)
    assert texts(s3.get(key, uploadId=upload), "Key") == ["a\ufffd"]
    texts(s3.complete(key, upload, {1: md5_etag(b"data")}), "ETag")
    assert s3.get(key).body == b"data"
    fails(s3.get(f"{key}-absent"), 404, "NoSuchKey")
    fails(s3.get(f"absent{odd}/a"), 404, "NoSuchBucket")


@pytest.mark.parametrize("zone", ZONES, ids=str)
def test_a_date_may_be_in_any_zone(s3, zone):
    def signed(ahead_s):
        date = email.utils.format_datetime(now(zone, ahead_s))
        signature = s3.sign_v2("GET", "", "", date, "/box/?location")
        return s3.send("GET", "/box?location", None,
                       {"Date": date, "Authorization": f"AWS {s3.access_key}:{signature}"})

    def form(ahead_s):
        policy = b64(json.dumps({"expiration": now(zone, ahead_s).isoformat(),
                                 "conditions": [{"bucket": "box"}, {"key": "f"}]}).encode())
        return s3.post("box", {"key": "f", "AWSAccessKeyId": s3.access_key, "policy": policy,
                               "signature": s3.sign_v2(policy)})

    assert signed(0).status == 200
    fails(signed(-3600), 403, "RequestTimeTooSkewed")
    assert (form(600).status, form(-600).status) == (204, 403)
    for ahead_s, status in (-600, 412), (600, 200):
        date = email.utils.format_datetime(now(zone, ahead_s))
        assert s3.get("box/f", {"If-Unmodified-Since": date}).status == status


def test_a_write_over_kv_honours_a_condition_in_another_zone(cluster):
    assert cluster.http("PUT", "/kv/f", b"first").status == 201
    earlier = {"If-Unmodified-Since": email.utils.format_datetime(now(ZONES[0], -600))}
    assert cluster.http("PUT", "/kv/f", b"second", earlier).status == 412


def test_a_header_may_hold_a_tab(cluster, s3):
    headers = {"x-amz-meta-note": "a\tb", "Content-Disposition": "inline;\tfilename=a"}
    s3.store("box/f", b"", headers)
    assert {name: s3.get("box/f").headers[name] for name in headers} == headers
    fails(s3.put("box/f", b"", {"x-amz-meta-note": "a\x01b"}), 400, "InvalidArgument")
    assert cluster.http("PUT", "/kv/g", b"", {"Content-Type": "text/plain;\tcharset=utf-8"}).status == 201
    assert cluster.http("GET", "/kv/g").headers["Content-Type"] == "text/plain;\tcharset=utf-8"


def test_cors_rules_may_be_indented_and_a_wrong_one_is_named(s3):
    def put(*methods):
        rules = "".join(f"<CORSRule><AllowedOrigin>\r\n  https://a.example\r\n</AllowedOrigin>"
                        f"<AllowedMethod>{method}</AllowedMethod></CORSRule>" for method in methods)
        return s3.put("box", f"\ufeff<CORSConfiguration>{rules}</CORSConfiguration>".encode(), cors="")

    assert put("GET").status == 200
    assert texts(s3.get("box", cors=""), "CORSRule/AllowedOrigin") == ["https://a.example"]
    assert fails(put("GET", "FETCH"), 400, "InvalidRequest").startswith("rule 2: AllowedMethod")
