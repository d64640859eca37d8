"""test_credentials.py - S3 credentials with a chosen secret, with several buckets, and that only append."""
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from clusters.s3 import MIB, SecuredS3, fails, md5_etag, texts
from kvctl import kvctl, run


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(SecuredS3)


@pytest.fixture
def owner(cluster):
    s3 = cluster.s3(cluster.credentials("owner"))
    s3.store("vault")
    return s3


@pytest.fixture
def appender(cluster, owner):
    return cluster.s3(cluster.credentials("laptop", "--prefix=vault/", "--append-only", "--except=vault/locks/"))


def import_secret(cluster, name, secret, code=0):
    env = {**os.environ, "AWS_ACCESS_KEY_ID": name, "AWS_SECRET_ACCESS_KEY": secret}
    return kvctl(cluster, "token", "create", name, "--s3", "--from-env", env=env, code=code, text=True).stderr


def features(cluster):
    return [cluster.status(i)["nodes"][i - 1]["features"] for i in cluster.nodes()]


def refused(answer):
    return fails(answer, 403, "AccessDenied")


def upload(s3, path, *parts):
    begun = s3.begin_upload(path)
    etags = {n: s3.store(path, part, partNumber=n, uploadId=begun).headers["ETag"] for n, part in enumerate(parts, 1)}
    return s3.complete(path, begun, etags), begun


def test_a_chosen_secret_signs_in_both_versions_also_after_a_restart(cluster):
    secrets = {"short": "minio123", "odd": "a b/c+d=\"'\\%s~ and more", "long": "x" * 128}
    for name, secret in secrets.items():
        assert ("guess" in import_secret(cluster, name, secret)) == (name == "short")
    cluster.restart(1)
    for name, secret in secrets.items():
        s3 = cluster.s3((name, secret))
        s3.store("box")
        assert s3.send("GET", s3.presign_v2("GET", "box")).status == 200
        fails(cluster.s3((name, secret[:-1])).get("box"), 403, "SignatureDoesNotMatch")
    for secret in "x" * 7, "x" * 129, "line\nbreak", "caf\u00e9 au lait":
        assert "8 to 128 printable" in import_secret(cluster, "bad", secret, code=2)


def test_only_new_kinds_of_credentials_are_a_feature_of_the_stores(cluster):
    cluster.credentials("plain", "--prefix=a/")
    import_secret(cluster, "hex", "A1" * 20)
    kvctl(cluster, "token", "revoke", "plain")
    assert not any("credentials" in listed for listed in features(cluster))
    cluster.credentials("new", "--append-only")
    kvctl(cluster, "token", "revoke", "hex")
    assert all("credentials" in listed for listed in features(cluster))


def test_new_kinds_wait_for_the_last_step_of_an_upgrade(make_cluster):
    cluster = make_cluster(SecuredS3, trash=False)
    assert "kvctl trash keep" in import_secret(cluster, "old", "minioadmin", code=1)
    cluster.credentials("plain")
    kvctl(cluster, "trash", "off")
    import_secret(cluster, "old", "minioadmin")


@pytest.mark.parametrize("options, cause", [
    (["--append-only"], "--append-only needs --s3"),
    (["--s3", "--append-only", "--role=admin"], "cannot be combined"),
    (["--s3", "--except=a/locks/"], "--except needs --append-only"),
    (["--s3", "--append-only", "--prefix=a/", "--except=locks/"], "not within --prefix"),
    (["--s3", "--append-only", "--prefix=a/", "--except=a"], "nothing there would be append-only"),
    (["--s3", "--append-only", "--except=/"], "needs a directory"),
    (["--prefix=a/", "--prefix=b/"], "needs --s3"),
    (["--s3", "--prefix=a/", "--prefix=b/x/", "--prefix=b/y/"], "in the bucket b;"),
    (["--s3", "--prefix=a", "--prefix=b/"], "must end in a slash"),
    (["--s3", *(f"--prefix={n:060}/" for n in range(20))], "bytes together"),
])
def test_options_that_would_not_mean_what_they_say_are_refused(make_cluster, options, cause):
    cluster = make_cluster(SecuredS3, start=False)
    assert cause in kvctl(cluster, "token", "create", "x", *options, code=2, text=True).stderr


def test_credentials_reach_each_of_their_buckets_and_no_other(cluster, owner):
    for bucket in "one", "one-more", "two", "zoo":
        owner.store(bucket)
        owner.store(f"{bucket}/other", b"private")
    s3 = cluster.s3(cluster.credentials("app", "--prefix=two/", "--prefix=one/", "--prefix=zoo/app/", "--prefix=new/"))
    s3.store("new")
    assert texts(s3.get(""), "Buckets/Bucket/Name") == ["new", "one", "two", "zoo"]
    s3.store("one/a", b"a")
    assert s3.copy("one/a", "zoo/app/a").status == s3.copy("zoo/app/a", "two/a").status == 200
    begun = s3.begin_upload("new/a")
    etag = texts(s3.copy("two/a", "new/a", partNumber=1, uploadId=begun), "ETag")[0]
    assert s3.complete("new/a", begun, {1: etag}).status == 200 and s3.get("new/a").body == b"a"
    for other in "one-more/other", "zoo/other":
        refused(s3.get(other))
        refused(s3.put(other))
        refused(s3.copy(other, "one/b"))
    assert s3.keys("zoo", prefix="app/") == ["app/a"]
    assert texts(s3.delete_many("zoo", ["app/a", "other"]), "Error/Key") == ["other"]
    assert "two/ one/ zoo/app/ new/" in kvctl(cluster, "token", "list", text=True).stdout


def test_a_copy_between_buckets_follows_a_hard_link_only_within_the_sources_bucket(cluster, owner, mount):
    for name in "one", "two", "secret":
        (mount.path / name).mkdir()
        (mount.path / name / "file").write_text(name)
    s3 = cluster.s3(cluster.credentials("app", "--prefix=one/", "--prefix=two/"))
    os.link(mount.path / "two/file", mount.path / "two/link")
    assert s3.copy("two/link", "one/copy").status == 200 and s3.get("one/copy").body == b"two"
    cluster.credentials("keeper", "--prefix=secret/")
    os.link(mount.path / "secret/file", mount.path / "two/leak")
    refused(s3.copy("two/leak", "one/leak"))


def test_append_only_credentials_destroy_nothing(cluster, owner, appender):
    appender.store("vault")
    appender.store("vault/data/a", b"first")
    appender.store("vault/data/b", b"other")
    form = {"key": "data/a", **appender.signed_form([{"bucket": "vault"}, {"key": "data/a"}])}
    completion, begun = upload(appender, "vault/data/a", b"second")
    rule = b"<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status></Rule></LifecycleConfiguration>"
    for answer in (appender.put("vault/data/a", b"second"), appender.put("vault/data/a", b"FIRST"),
                   appender.put("vault/data/a", b"first", {"x-amz-meta-mtime": "0"}),
                   appender.put("vault/data/a", b"second", {"If-Match": md5_etag(b"first")}),
                   appender.copy("vault/data/b", "vault/data/a"), appender.post("vault", form), completion,
                   appender.copy("vault/data/a", "vault/data/a", {"x-amz-metadata-directive": "REPLACE",
                                                                  "x-amz-meta-a": "b"}),
                   appender.call("DELETE", "vault/data/a"), appender.call("DELETE", "vault"),
                   appender.put("vault", rule, lifecycle=""), appender.call("DELETE", "vault", lifecycle=""),
                   appender.allow_origins("vault", {"AllowedOrigin": "*", "AllowedMethod": "GET"}),
                   appender.put("vault/data/a/x"), appender.put("vault/data/a/"), appender.put("vault/data/a/x/y/z"),
                   appender.copy("vault/data/b", "vault/data/a/x")):
        assert "append-only" in refused(answer)
    assert texts(appender.delete_many("vault", ["data/a", "data/b"]), "Error/Code") == ["AccessDenied"] * 2
    assert appender.call("DELETE", "vault/data/a", uploadId=begun).status == 204
    assert appender.keys("vault") == ["data/a", "data/b"] and appender.get("vault/data/a").body == b"first"
    assert run(cluster, "trash")["entries"] == 0
    listed, = (token for token in run(cluster, "token", "list")["tokens"] if token["name"] == "laptop")
    assert (listed["role"], listed["except"]) == ("append-only", [{"prefix": "vault/locks/"}])


def test_a_repeated_upload_succeeds_without_writing(cluster, appender):
    large = os.urandom(5 * MIB), b"end"
    headers = {"Content-Type": "text/plain", "x-amz-meta-b": "1", "x-amz-meta-a": "2"}

    def store_all():
        return [appender.store("vault/put", b"data", headers).headers["ETag"],
                texts(appender.copy("vault/put", "vault/copy"), "ETag"),
                texts(upload(appender, "vault/parts", *large)[0], "ETag")]

    def versions():
        return [cluster.http("HEAD", f"/kv/vault/{name}").headers["ETag"] for name in ("put", "copy", "parts")]

    assert (store_all(), versions()) == (store_all(), versions())
    assert texts(appender.get("vault", uploads=""), "Upload") == []


def test_of_racing_uploads_one_wins_and_stays(cluster, appender):
    clients = [cluster.s3((appender.access_key, appender.secret), node=1 + n % 3) for n in range(8)]
    with ThreadPoolExecutor(len(clients)) as pool:
        for key in "abcd":
            statuses = list(pool.map(lambda n, key=key: clients[n].put(f"vault/{key}", b"%d" % n).status, range(8)))
            assert sorted(statuses) == [200] + [403] * 7
            assert appender.get(f"vault/{key}").body == b"%d" % statuses.index(200)


def test_the_exception_is_writable_but_no_way_to_other_files(appender, mount):
    appender.store("vault/locks/1", b"a")
    appender.store("vault/locks/1", b"b")
    appender.store("vault/locks-not", b"kept")
    assert texts(appender.delete_many("vault", ["locks/1", "locks-not"]), "Deleted/Key") == ["locks/1"]
    vault = mount.path / "vault"
    (vault / "locks").mkdir(exist_ok=True)
    (vault / "locks/home").write_text("kept")
    os.link(vault / "locks/home", vault / "alias")
    os.link(vault / "locks-not", vault / "locks/alias")
    for name in "locks/home", "locks/alias", "alias":
        refused(appender.put(f"vault/{name}", b"lost"))
    refused(appender.call("DELETE", "vault/alias"))
    assert appender.get("vault/alias").body == appender.get("vault/locks-not").body == b"kept"


def test_setting_a_rule_over_append_only_credentials_warns(cluster, appender):
    def said(*words):
        return kvctl(cluster, *words, text=True).stderr

    appender.store("vault/locks/1")
    assert "append-only" not in said("expire", "set", "vault/locks/", "1d")
    assert "append-only credentials laptop" in said("expire", "set", "vault/", "30d")
    assert "expiry rule of vault/ " in said("token", "create", "second", "--s3", "--append-only")
