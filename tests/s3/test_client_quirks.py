"""test_client_quirks.py - requests that Amazon accepts, although they go beyond its API reference."""
import pytest

from clusters.s3 import OpenS3, b64, fails


@pytest.fixture
def s3(make_cluster):
    client = make_cluster(OpenS3, n=1, rf=1).s3()
    client.store("box")
    return client


def test_downloads_ignore_unknown_parameters_but_writes_and_subresources_are_refused(s3):
    s3.store("box/k", b"kept", x_user="ann")
    for query in "v=3", "_=1798450000", "x-user=ann", "20260101":
        assert s3.send("GET", f"/box/k?{query}").body == b"kept"
        assert s3.send("HEAD", f"/box/k?{query}").status == 200
    for query in "retention", "v=3&legal-hold", "torrent", "versionId=1":
        fails(s3.send("GET", f"/box/k?{query}"), 501, "NotImplemented")
    for method in "PUT", "DELETE":
        fails(s3.send(method, "/box/k?newFeature", b""), 501, "NotImplemented")
    assert s3.get("box/k").body == b"kept"


def test_a_file_name_in_a_form_may_have_escapes(s3):
    names = {rb'27\" screen': '27" screen', rb'a\"; b': 'a"; b', rb"dir\\file": "file", rb'last\"': 'last"'}
    for sent in names:
        s3.post("box", {"key": "up/${filename}"}, tamper=lambda body: body.replace(b"a b.jpg", sent))
    assert s3.keys("box") == [f"up/{name}" for name in names.values()]


def test_a_policy_may_end_a_list_with_a_comma(s3):
    policy = b64(rb'{"expiration": "2100-01-01T00:00:00Z", "conditions": [{"bucket": "box"}, {"key": "a\",]"}, ]}')
    assert s3.post("box", {"key": 'a",]', "policy": policy}).status == 204
    fails(s3.post("box", {"key": 'a" ]', "policy": policy}), 403, "AccessDenied")
