"""Health checks on the S3 port, and the buckets that have their names."""
import hashlib

from clusters.s3 import OpenS3, SecuredS3, fails
from kvtest import soon

LIVE = ["/health", "/minio/health/live", "/minio/health/ready"]
READY = ["/ready", "/minio/health/cluster", "/minio/health/cluster/read"]
AS_MC = {"X-Amz-Content-Sha256": hashlib.sha256(b"").hexdigest()}  # what `mc ready` sends


def statuses(s3, paths, headers=None):
    return {s3.send(method, path, headers=headers).status for path in paths for method in ("GET", "HEAD")}


def store_namesakes(s3):
    for path in "health", "minio":
        s3.store(path)
    s3.store("minio/health/live", b"an object")


def test_probes_need_no_credentials_and_follow_the_quorum(make_cluster):
    cluster = make_cluster(SecuredS3)
    s3 = cluster.s3(cluster.credentials("app"))
    store_namesakes(s3)
    soon(lambda: statuses(s3, LIVE + READY), {200})
    assert {s3.send("GET", path).json()["status"] for path in LIVE + READY} == {"ok"}
    assert statuses(s3, READY, AS_MC) == {200}
    assert s3.get("minio/health/live").body == b"an object" and b"ListBucketResult" in s3.get("health").body
    fails(s3.get("ready"), 404, "NoSuchBucket")
    assert statuses(s3, ["/health/", "/health?list-type=2", "/minio/health/cluster?maintenance=true"]) == {403}
    fails(s3.send("PUT", "/health"), 403, "AccessDenied")

    cluster.stop(2)
    cluster.stop(3)
    soon(lambda: statuses(s3, READY), {503})
    assert statuses(s3, LIVE) == {200}


def test_without_tokens_a_bucket_or_object_of_that_name_wins(make_cluster):
    s3 = make_cluster(OpenS3, n=1, rf=1, args=["--s3-domain", "s3.test"]).s3()
    soon(lambda: statuses(s3, LIVE + READY), {200})
    assert statuses(s3, ["/health"], {"amz-sdk-request": "attempt=1"}) == {404}
    store_namesakes(s3)
    assert s3.send("GET", "/minio/health/live").body == b"an object"
    assert b"ListBucketResult" in s3.send("GET", "/health").body
    assert s3.send("GET", "/minio/health/cluster").json()["status"] == "ok"

    proxied = {"Via": "1.1 balancer"}
    assert {s3.send("GET", path, headers=proxied).json()["status"] for path in LIVE + READY} == {"ok"}
    assert statuses(s3, ["/minio"], proxied) == {403}
    s3.authority = f"minio.s3.test:{s3.port}"
    fails(s3.send("GET", "/ready"), 404, "NoSuchKey")


def test_a_public_file_of_that_name_wins(make_cluster):
    cluster = make_cluster(SecuredS3, n=1, rf=1, args=["--public", "minio/"])
    s3 = cluster.s3(cluster.credentials("app"))
    store_namesakes(s3)
    assert s3.send("GET", "/minio/health/live").body == b"an object"
    assert {s3.send("GET", path).json()["status"] for path in ("/health", "/minio/health/ready")} == {"ok"}
