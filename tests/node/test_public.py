"""test_public.py - kvnode --public, over HTTP and S3. test_access.py covers the other routes and replica messages."""
import itertools
import os
import subprocess

import pytest

from kvctl import kvctl
from kvtest import soon
from quotas import set_quota
from s3 import Client, SecuredS3, fails

ANONYMOUS = "kvfs_anonymous_requests_total"


class PublicCluster(SecuredS3):
    def put(self, key, value):
        return self.http("PUT", f"/kv/{key}", value).status

    def unsigned(self, method, target, headers=None, node=1):
        return self.s3(("", ""), node).send(method, f"/{target}", b"" if method in ("PUT", "POST") else None, headers)

    def anyone(self, target, method="GET", headers=None, node=1):
        """Returns what HTTP and S3 give without credentials: the body, or the status of an error."""
        responses = (self.http(method, f"/kv/{target}", headers=headers, node=node, token=""),
                     self.unsigned(method, target, headers, node))
        return [r.body if r.status < 300 else r.status for r in responses]


@pytest.fixture
def cluster(make_cluster):
    c = make_cluster(PublicCluster, args=["--public", "box/pub/inner/", "--public", "box/pub/", "--public", "www/"])
    for key in "box/pub/", "box/pub/a", "www/a":
        assert c.put(key, b"" if key.endswith("/") else b"public") == 201
    for key in "box/secret", "box/pub2/a", "private/a":
        assert c.put(key, b"secret") == 201
    return c


def test_anyone_reads_single_files(cluster):
    counted = cluster.metric(1, ANONYMOUS)
    for key in "box/pub/a", "box/pub%2Fa", "www/a":
        assert cluster.anyone(key) == [b"public"] * 2
    assert cluster.anyone("www/a", "HEAD") == [b""] * 2
    assert cluster.anyone("www/a", headers={"Range": "bytes=1-2"}) == [b"ub"] * 2
    assert cluster.anyone("www/a", headers={"If-None-Match": "*"}) == [304] * 2
    assert cluster.anyone("www/absent") == [404] * 2
    assert cluster.unsigned("GET", "www/a?x-id=GetObject&v=2").body == b"public"
    for response in cluster.unsigned("GET", "www/a"), cluster.http("GET", "/kv/www/a", token=""):
        assert response.headers["Content-Security-Policy"] == "sandbox"
    cluster.put("www/large", large := os.urandom(9 << 20))
    assert cluster.anyone("www/large") == [large] * 2
    assert cluster.metric(1, ANONYMOUS) == counted


def test_nothing_else_opens(cluster):
    for method in "GET", "HEAD":
        for target in ("", "box", "box/secret", "box/absent", "box/pub", "box/pub/", "box/pub2/a", "box//pub/a",
                       "private/../www/a", "www", "www/", "www?list-type=2", "www?versions", "www?uploads",
                       "www?cors", "www?location", "box?prefix=pub/"):
            assert cluster.anyone(target, method) == [401, 403], target
        for query in ("acl", "ACL", "tagging", "attributes", "uploadId=1", "torrent", "partNumber=1", "versionId=null",
                      "response-content-type=text/html", "v=1&Response-Expires=0", "%72esponse-cache-control=x"):
            assert cluster.anyone(f"www/a?{query}", method) == [401, 403], query
    for target in "box/pub/../secret", "box/pub/%2E%2E%2Fsecret":
        assert cluster.anyone(target) == [404] * 2
    for method in "PUT", "DELETE", "POST":
        for target in "www/a", "www/new", "www/a?append", "www/a?uploads", "www?delete":
            assert cluster.anyone(target, method) == [401, 403], (method, target)
    fails(cluster.s3(("", "")).post("www", {"key": "a"}), 403, "AccessDenied")
    assert cluster.anyone("www/a") == [b"public"] * 2

    for bucket in "private", "absent":  # the response does not tell which exists
        client = Client(cluster.s3_port(1), "", "", cluster.context)
        client.authority = f"{bucket}.localhost"
        assert client.send("GET", "/www/a").body == b"public"


def test_snapshots_stay_private(cluster):
    kvctl(cluster, "snapshot", "create", "old")
    assert cluster.http("DELETE", "/kv/www/a").status == 204
    assert cluster.http("GET", "/kv/www/a?snapshot=old").body == b"public"
    assert cluster.anyone("www/a?snapshot=old") == [401, 404]
    assert cluster.anyone("%00snap/0000000000000001/www/a") == [401, 400]


def test_credentials_for_another_prefix_read_until_they_are_revoked(cluster):
    token = kvctl(cluster, "token", "create", "http", "--prefix", "other/").stdout.decode().strip()
    s3 = cluster.s3(cluster.credentials("s3", "--prefix", "other/"))
    assert cluster.http("GET", "/kv/www/a", token=token).body == s3.get("www/a").body == b"public"
    for refused in s3.put("www/a"), s3.get("www/a", acl=""), s3.get("www"), s3.copy("www/a", "other/a"):
        fails(refused, 403, "AccessDenied")
    fails(cluster.s3((s3.access_key, "wrong")).get("www/a"), 403, "SignatureDoesNotMatch")
    for name in "http", "s3":
        kvctl(cluster, "token", "revoke", name)
    assert cluster.http("GET", "/kv/www/a", token=token).status == 401
    fails(s3.get("www/a"), 403, "InvalidAccessKeyId")


def test_modes_and_links(cluster, mount):
    public, secret = mount.path / "box/pub", mount.path / "private/a"
    (public / "a").chmod(0)
    (public / "inner").mkdir(0o700)
    os.link(public / "a", public / "inner/b")
    os.link(public / "a", mount.path / "box/outside")
    assert cluster.anyone("box/pub/a") == cluster.anyone("box/pub/inner/b") == [b"public"] * 2
    assert cluster.anyone("box/outside") == [401, 403]

    os.link(secret, public / "hard")
    assert cluster.anyone("box/pub/hard") == cluster.anyone("box/pub/hard", "HEAD") == [403] * 2
    assert cluster.http("GET", "/kv/box/pub/hard").body == b"secret"
    cluster.put("box/gift", b"gift")
    os.link(mount.path / "box/gift", public / "gift")  # a link into a subdirectory hands the file over
    assert cluster.anyone("box/pub/gift") == [b"gift"] * 2
    token = kvctl(cluster, "token", "create", "same", "--prefix", "box/pub/").stdout.decode().strip()
    assert [cluster.http("GET", f"/kv/box/pub/{name}?read=quorum", token=token).status  # not a public request
            for name in ("hard", "gift")] == [403, 200]

    (public / "soft").symlink_to("../secret")
    (public / "up").symlink_to("..")
    assert cluster.anyone("box/pub/soft") == [b"../secret"] * 2
    assert cluster.anyone("box/pub/up/secret") == [404] * 2

    (mount.path / "www/a").rename(mount.path / "private/withdrawn")
    assert cluster.anyone("www/a") == [404] * 2


def test_a_full_quota_and_an_outage(cluster):
    set_quota(cluster, "www/", "--keys", "1")
    names = itertools.count()
    soon(lambda: cluster.put(f"www/{next(names)}", b"x"), 507)
    cluster.kill9(3)
    assert cluster.anyone("www/a") == [b"public"] * 2
    cluster.kill9(2)
    assert cluster.anyone("www/a") == [503] * 2
    assert cluster.anyone("private/a") == [401, 403]

    cluster.args.clear()
    cluster.start(2)
    assert cluster.anyone("www/a") == [b"public"] * 2
    assert cluster.anyone("www/a", node=2) == [401, 403]


@pytest.mark.parametrize("prefixes, code, message", [
    (["www"], 2, "must end in /"), (["/"], 2, "not begin with it"), ([""], 2, "empty"),
    (["w" * 255 + "/"], 2, "at most 255 bytes"), (["www/"] * 33, 2, "at most 32 times"),
    (["www/"], 1, "anyone can already read and write all keys"),
])
def test_a_wrong_option_is_refused(make_cluster, prefixes, code, message):
    command = make_cluster(start=False).command(1, [f"--public={prefix}" for prefix in prefixes])
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == code and message in done.stderr
