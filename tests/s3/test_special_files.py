"""An upload over /kv/ or S3 never breaks a special file, and never hides a symlink behind a directory."""
import os
import stat
import time

import pytest

from clusters.costs import PausableCluster, costs_of
from clusters.s3 import OpenS3, SecuredS3, fails, md5_etag
from kvctl import create_token
from kvtest import metric, need_fuse, soon

VALUES = b"", b"releases/6", b'{"port":80}', b"port = 80\n", b"x" * 70_000


@pytest.fixture
def cluster(make_cluster):
    need_fuse()
    return make_cluster(OpenS3)


@pytest.fixture
def site(mount):
    """The bucket of a website, which is served from `current`."""
    top = mount.path / "site"
    (top / "releases/5").mkdir(parents=True)
    (top / "releases/5/index.html").write_text("page")
    (top / "current").symlink_to("releases/5")
    return top


def listed(cluster, **how):
    return {entry["key"]: entry for entry in cluster.http("GET", "/kv", **how).json()["keys"]}


def refusal(answer):
    assert answer.status == 409, answer.body
    assert answer.json()["detail"].startswith("nothing was stored: ")
    return answer.json()["detail"]


def put(cluster, key, value, **how):
    return cluster.http("PUT", f"/kv/{key}", value, **how)


def append(cluster, key, value, **how):
    return cluster.http("POST", f"/kv/{key}?append", value, **how)


def copy(cluster, key, value, **how):
    assert put(cluster, "source", value).status in (200, 201)
    return cluster.http("POST", f"/kv/{key}?copy_from=source", **how)


def move(cluster, key, value, **how):
    assert put(cluster, "source", value).status in (200, 201)
    return cluster.http("POST", f"/kv/{key}?move_from=source", **how)


# --- onto a special file ---


def test_a_symlink_takes_no_value(cluster, site):
    os.link(site / "current", site / "twin", follow_symlinks=False)
    for key in "site/current", "site/twin":
        for answer in (write(cluster, key, value) for write in (put, copy, append) for value in VALUES):
            assert "is a symlink" in refusal(answer) and "delete the key first" in refusal(answer)
        assert cluster.http("GET", f"/kv/{key}").body == b"releases/5"
    (site / "next").symlink_to("releases/6")
    assert cluster.http("POST", "/kv/site/current?move_from=site/next").status == 200
    soon(lambda: os.readlink(site / "current"), "releases/6")


def test_conditions_on_a_symlink_come_first(cluster, site):
    for write in put, copy:
        assert write(cluster, "site/current", b"text\n", headers={"If-None-Match": "*"}).status == 412
        refusal(write(cluster, "site/current", b"text\n", headers={"If-Match": "*"}))


@pytest.mark.parametrize("name, mode", [("fifo", stat.S_IFIFO), ("socket", stat.S_IFSOCK),
                                        pytest.param("device", stat.S_IFCHR, marks=pytest.mark.root)])
def test_other_special_files_take_no_value(cluster, site, name, mode):
    os.mknod(site / "special", mode | 0o600, os.makedev(1, 3))
    for answer in (write(cluster, "site/special", value) for write in (put, append, copy) for value in (b"", b"x")):
        assert f"is a {name}" in refusal(answer) and "delete the key first" in refusal(answer)
    assert (listed(cluster)["site/special"]["type"], listed(cluster)["site/special"]["size"]) == (name, 0)


def test_a_special_file_is_still_renewed_replaced_and_deleted(cluster, site):
    def delete_and_put(key):
        assert cluster.http("DELETE", f"/kv/{key}").status == 204
        return put(cluster, key, b"text\n")

    ways = [delete_and_put, lambda key: cluster.s3().put(key, b"text\n"), lambda key: move(cluster, key, b"text\n")]
    for kind, make in ("fifo", os.mkfifo), ("symlink", lambda path: path.symlink_to("two\nlines")):
        for i, replace in enumerate(ways):
            make(site / f"{kind}{i}")
            key = f"site/{kind}{i}"
            assert "expires" in cluster.http("POST", f"/kv/{key}?copy_from={key}&ttl=3600").json()
            assert listed(cluster)[key]["type"] == kind
            assert replace(key).status in (200, 201)
            assert ("type" in listed(cluster)[key], cluster.http("GET", f"/kv/{key}").body) == (False, b"text\n")


# --- below a symlink ---


def s3_uploads(s3, key):
    yield s3.call("POST", key, uploads="")
    yield s3.put(key, b"new")
    yield s3.copy("site/releases/5/index.html", key)
    yield s3.post("site", {"key": key.removeprefix("site/")})


@pytest.mark.parametrize("n_nodes, mode", [(3, 0o755), (3, 0o2775), (5, 0o755)])
def test_no_new_key_hides_a_symlink(make_cluster, n_nodes, mode):
    """A directory that is set-group-ID gets the missing markers below it. With five nodes, keys have parent records."""
    need_fuse()
    cluster = make_cluster(OpenS3, n=n_nodes)
    site = cluster.mount().path / "site"
    (site / "releases/5").mkdir(parents=True)
    site.chmod(mode)
    (site / "releases/5/index.html").write_text("page")
    for link in site / "current", site.parent / "top":
        link.symlink_to(site / "releases/5")
    os.link(site / "current", site / "twin", follow_symlinks=False)
    before = listed(cluster).keys()

    for link in "site/current", "site/twin", "top":
        for below in "new.html", "a/b/new.html", "", "a/", "/x":
            key = f"{link}/{below}"
            for write in put, append, *[copy, move] * (not key.endswith("/")):
                assert f"the key '{link}'" in refusal(write(cluster, key, b"new"))
    for key in "site/current/new.html", "site/current/a/b/new.html":
        for answer in s3_uploads(cluster.s3(), key):
            assert "the key 'site/current'" in fails(answer, 409, "SymlinkConflict")
    for answer in cluster.s3().put("site/current/", b""), cluster.s3().call("POST", "site/current/", uploads=""):
        assert "the key 'site/current'" in fails(answer, 409, "SymlinkConflict")
    fails(cluster.s3().put("top"), 409, "BucketAlreadyExists")

    assert listed(cluster).keys() == before | {"source"}
    assert (cluster.mount("other").path / "site/current/index.html").read_text() == "page"


@pytest.mark.real_time
def test_an_upload_is_refused_if_a_symlink_has_come_into_its_way(cluster, site):
    s3, key = cluster.s3(), "site/later/new.html"
    upload = s3.begin_upload(key)
    s3.store(key, b"new", uploadId=upload, partNumber=1)
    (site / "later").symlink_to("releases/5")
    time.sleep(1)  # for as long, a node may miss a new link
    fails(s3.complete(key, upload, {1: md5_etag(b"new")}), 409, "SymlinkConflict")


def test_a_key_below_anything_else_is_stored(cluster, site):
    os.mkfifo(site / "fifo")
    assert put(cluster, "site/plain", b"").status == 201
    for key in "site/releases/5/index.html/a", "site/fifo/a", "site/plain/a/b", "site/plain/", "/", "//a":
        assert put(cluster, key, b"new").status == 201
    assert cluster.http("DELETE", "/kv/site/current").status == 204
    assert put(cluster, "site/current/a", b"new").status == 201


@pytest.mark.real_time
def test_a_hidden_symlink_is_protected_once_it_shows_again(cluster, site):
    assert put(cluster, "site/both/a", b"a").status == 201
    assert cluster.http("POST", "/kv/site/both?move_from=site/current").status == 201
    time.sleep(1)  # for as long, a node may miss a new link
    for key in "site/both/b", "site/both/deep/c":
        assert put(cluster, key, b"new").status == 201
    for key in "site/both/a", "site/both/b", "site/both/deep/c":
        assert cluster.http("DELETE", f"/kv/{key}").status == 204
    refusal(put(cluster, "site/both/b", b"new"))


def test_a_token_that_cannot_read_the_symlink_cannot_hide_it(make_cluster):
    need_fuse()
    cluster = make_cluster(SecuredS3, n=1, rf=1)
    site = cluster.mount().path / "site"
    site.mkdir()
    (site / "current").symlink_to("secret")
    for name, prefix in ("wide", "site/"), ("narrow", "site/current/"), ("deep", "site/current/a/"):
        token = create_token(cluster, name, "--prefix", prefix)
        s3 = cluster.s3(cluster.credentials(f"{name}-s3", "--prefix", prefix))
        for key in "site/current/a/new.html", "site/current/a/":
            assert "secret" not in refusal(put(cluster, key, b"new", token=token))
            assert "secret" not in fails(s3.put(key), 409, "SymlinkConflict")
        assert put(cluster, "site/current", b"text\n", token=token).status == (409 if name == "wide" else 403)
    assert put(cluster, "site/current/b", b"new", token=token).status == 403
    assert listed(cluster).keys() == {"site/", "site/current"}


def test_only_the_first_new_key_in_a_directory_pays_for_the_search(make_cluster):
    def n_messages():
        return metric(cluster.http("GET", "/metrics").body.decode(), "kvfs_peer_requests_total")

    cluster = make_cluster(PausableCluster, n=1, rf=1)
    cluster.start()
    assert put(cluster, "marked/", b"").status == 201
    with cluster.clock_stopped():
        first, *costs = costs_of(n_messages, lambda key: put(cluster, key, b"new"),
                                 ("top", "a/b/1", "a/b/2", "marked/1", "marked/2"))
    # A marker and a name for each level, and beside the first name the markers above it; or just the marker.
    assert [cost - first for cost in costs] == [5, 0, 1, 0]


def test_s3_stores_no_data_in_a_directory(make_cluster):
    cluster = make_cluster(SecuredS3)
    s3 = cluster.s3(cluster.credentials("writer"))
    assert s3.put("box").status == 200
    s3.store("box/file", b"data")
    s3.store("box/empty")
    upload = s3.begin_upload("box/dir/")
    for answer in (s3.put("box/dir/", b"data"), s3.put_chunks("box/dir/", [b"da", b"ta"]),
                   s3.post("box", {"key": "dir/", **s3.signed_form([{"bucket": "box"}, {"key": "dir/"}])}),
                   s3.copy("box/file", "box/dir/"),
                   s3.put("box/dir/", b"data", uploadId=upload, partNumber=1),
                   s3.copy("box/file", "box/dir/", uploadId=upload, partNumber=1)):
        fails(answer, 400, "InvalidArgument")
        assert b"is a directory" in answer.body
    assert s3.keys("box") == ["empty", "file"]
    part = s3.put("box/dir/", uploadId=upload, partNumber=1)
    assert s3.complete("box/dir/", upload, {1: part.headers["ETag"]}).status == 200
    s3.store("box/put/")
    assert s3.put_chunks("box/chunked/", []).status == 200
    assert s3.copy("box/put/", "box/copied/").status == 200
    assert s3.keys("box") == ["chunked/", "copied/", "dir/", "empty", "file", "put/"]
