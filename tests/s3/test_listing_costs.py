"""test_listing_costs.py - a listing takes the ETags from the nodes' pages, and reads no object."""
import os

import pytest

from clusters.s3 import OpenS3, list_of_parts, md5_etag, texts

N_OBJECTS = 100


@pytest.fixture
def cluster(make_cluster):
    made = make_cluster(OpenS3)
    assert made.s3().call("PUT", "bucket").status == 200
    return made


def listed_etags(s3):
    listing = s3.get("bucket", list_type=2)
    return dict(zip(texts(listing, "Contents/Key"), texts(listing, "Contents/ETag")))


def test_the_messages_do_not_grow_with_the_objects(cluster):
    def cost():
        before = cluster.metric(1, "kvfs_peer_requests_total")
        assert listed_etags(s3) == want
        return cluster.metric(1, "kvfs_peer_requests_total") - before

    s3, want = cluster.s3(), {}
    for i in range(N_OBJECTS):
        s3.call("PUT", f"bucket/{i}", b"%d" % i)
        want[str(i)] = md5_etag(b"%d" % i)
    assert min(cost() for _ in range(5)) < N_OBJECTS / 10


def test_each_kind_of_object_is_listed_with_the_etag_of_its_head(cluster, mount):
    s3 = cluster.s3()
    for size in 0, 100, 200_000:
        for name in "put", "appended":
            s3.call("PUT", f"bucket/{name}-{size}", os.urandom(size))
        cluster.http("POST", f"/kv/bucket/appended-{size}?append", b"breaks the MD5")
        (mount.path / f"bucket/file-{size}").write_bytes(os.urandom(size))
    os.link(mount.path / "bucket/put-100", mount.path / "bucket/link")
    upload, = texts(s3.call("POST", "bucket/parts", uploads=""), "UploadId")
    part = s3.call("PUT", "bucket/parts", b"part", partNumber=1, uploadId=upload).headers["ETag"]
    assert texts(s3.get("bucket/parts", uploadId=upload), "Part/ETag") == [part]
    assert s3.call("POST", "bucket/parts", list_of_parts({1: part}), uploadId=upload).status == 200

    listed = listed_etags(s3)
    assert len(listed) == 11
    assert listed == {name: s3.call("HEAD", f"bucket/{name}").headers["ETag"] for name in listed}
