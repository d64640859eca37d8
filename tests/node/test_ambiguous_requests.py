"""A command or request that may mean two things is refused, changes nothing, and says what to write instead."""
import errno
import json
import os
import subprocess

import pytest

from clusters.keys import create_all, list_keys
from clusters.secured import SecuredCluster
from kvctl import create_token, kvctl, run
from kvtest import Gateway, soon

SAVED = {"app/conf", "app-uploads/old"}
ALL = {*SAVED, "app/new", "app-uploads/new"}


@pytest.fixture(params=["node", "gateway"])
def server(request, cluster):
    if request.param == "node":
        yield cluster
        return
    with cluster.gateway() as gateway:
        yield gateway.wait_ready()


def save(cluster, kind, *options):
    """Returns the command that rolls back to SAVED."""
    create_all(cluster, dict.fromkeys(SAVED, b"x"))
    archive = cluster.dir / "saved.tar"
    kvctl(cluster, *(["snapshot", "create", "s"] if kind == "snapshot" else ["backup", archive]), *options)
    create_all(cluster, dict.fromkeys(ALL - SAVED, b"x"))
    return ["snapshot", "restore", "s"] if kind == "snapshot" else ["restore", archive, "--delete"]


@pytest.mark.parametrize("kind", ["snapshot", "archive"])
def test_a_restore_needs_the_slash(cluster, kind):
    restore = save(cluster, kind)
    said = kvctl(cluster, *restore, "--prefix", "app", code=2).stderr
    assert b"'app/'" in said and b"--key-prefix" in said
    for option in "--prefix", "--key-prefix":
        assert b"is empty" in kvctl(cluster, *restore, option, "", code=2).stderr
    for option in "--prefix=app/", "--path=app":
        assert b"combined" in kvctl(cluster, *restore, option, "--key-prefix=app", code=2).stderr
    assert set(list_keys(cluster)) == ALL
    kvctl(cluster, *restore, "--prefix", "app/")
    assert set(list_keys(cluster)) == ALL - {"app/new"}
    kvctl(cluster, *restore, "--key-prefix", "app")
    assert set(list_keys(cluster)) == SAVED


@pytest.mark.parametrize("kind", ["snapshot", "archive"])
def test_the_slash_that_a_backup_lacked_must_be_decided_before_anything_is_deleted(cluster, kind):
    restore = save(cluster, kind, "--prefix", "app")
    assert b"--key-prefix 'app'" in kvctl(cluster, *restore, code=1).stderr
    assert set(list_keys(cluster)) == ALL
    kvctl(cluster, *restore, "--key-prefix", "app")
    assert set(list_keys(cluster)) == SAVED


def test_a_token_needs_the_slash(make_cluster):
    def status(option, prefix):
        token = create_token(cluster, option, f"--{option}", prefix)
        return cluster.http("GET", "/kv/app-uploads/old", token=token).status

    cluster = make_cluster(SecuredCluster, n=1, rf=1)
    create_all(cluster, dict.fromkeys(SAVED, b"x"))
    for more in [], ["--s3"]:
        assert b"--key-prefix" in kvctl(cluster, "token", "create", "t", "--prefix", "app", *more, code=2).stderr
        assert b"is empty" in kvctl(cluster, "token", "create", "t", "--key-prefix", "", *more, code=2).stderr
    assert '"t"' not in json.dumps(run(cluster, "token", "list"))
    assert (status("prefix", "app/"), status("key-prefix", "app")) == (403, 200)


def test_a_deletion_over_http_needs_the_slash(server):
    create_all(server, dict.fromkeys(ALL, b"x"))
    for query in "prefix=app", "prefix_base64=YXBw", "prefix=app/&key_prefix=app":
        refused = server.http("DELETE", f"/kv?{query}")
        assert refused.status == 400 and "key_prefix" in refused.json()["detail"]
    assert server.http("DELETE", "/kv?key_prefix=").status == 400
    assert set(list_keys(server)) == ALL
    for query, n in ("prefix=app/", 2), ("key_prefix=app-uploads/n", 1), ("key_prefix_base64=YXBw", 1):
        assert server.http("DELETE", f"/kv?{query}").json()["deleted"] == n


def test_a_copy_to_a_directory_is_refused(server):
    create_all(server, dict.fromkeys(["report", "archive/", "other/"], b"x"))
    for query in "copy_from=report", "move_from=report", "copy_from=other/":
        refused = server.http("POST", f"/kv/archive/?{query}")
        assert refused.status == 400 and "is a directory" in refused.json()["detail"]
    assert "expires" in server.http("POST", "/kv/archive/?copy_from=archive/&ttl=3600").json()


@pytest.mark.parametrize("size", [1, 3 << 20])
@pytest.mark.parametrize("method, query", [("PUT", ""), ("POST", "?append")])
def test_an_upload_to_a_directory_is_refused(server, tmp_path, method, query, size):
    (file := tmp_path / "file").write_bytes(bytes(size))
    url = f"http://localhost:{server.port if isinstance(server, Gateway) else server.port(1)}/kv/backups/{query}"
    for how in ["-T", "-"], ["--data-binary", "@-"]:  # without and with a length
        with open(file, "rb") as body:
            answer = json.loads(subprocess.check_output(["curl", "-s", "-X", method, *how, url], stdin=body))
        assert answer["status"] == 400 and "add the file's name" in answer["detail"]
    assert set(list_keys(server)) == set()
    assert server.http(method, f"/kv/backups/{query}", b"").status == 201


PLUS_REQUESTS = [("GET", "/kv?prefix=a+b/"), ("GET", "/kv?start_after=a+b"), ("GET", "/usage?prefix=a+b/"),
                 ("POST", "/tickets?key=a+b/f"), ("POST", "/kv/copy?copy_from=a+b/f"),
                 ("POST", "/kv/moved?move_from=a+b/f"), ("DELETE", "/kv?prefix=a+b/"), ("DELETE", "/kv?key_prefix=a+b")]


def test_a_plus_in_a_query_is_a_space_except_in_base64(server):
    create_all(server, dict.fromkeys(["a+b/f", "a%20b/f", "%3E%3E%3E"], b"x"))
    for query, key in ("prefix=a%2Bb/", "a+b/f"), ("prefix=a+b/", "a b/f"), ("prefix_base64=Pj4+", ">>>"):
        assert list_keys(server, query) == [key]


@pytest.mark.parametrize("meaning, key, other", [("literal", "a+b/f", "a b/f"), ("space", "a b/f", "a+b/f"),
                                                 (None, "a b/f", "a+b/f")])
def test_query_plus_decides_for_every_route(make_cluster, meaning, key, other):
    cluster = make_cluster(n=1, rf=1, config=meaning and {"query_plus": meaning})
    create_all(cluster, dict.fromkeys(["a+b/f", "a%20b/f"], b"x"))
    assert cluster.http("GET", "/usage?prefix=a+b/").json()["prefix"] == key[:-1]
    for method, path in PLUS_REQUESTS:
        assert cluster.http(method, path).status in (200, 201), path
    assert set(list_keys(cluster)) == {other, "copy", "moved"}
    assert json.loads(kvctl(cluster, "config").stdout).get("query_plus") == meaning


@pytest.mark.parametrize("size", [1, 3 << 20])
def test_a_mount_keeps_the_value_of_a_directory_key(cluster, mount, size):
    value, archive, empty = os.urandom(size), mount.path / "archive", mount.path / "empty"
    assert cluster.http("PUT", "/kv/archive%2F", value).status == 201
    empty.mkdir()
    soon(archive.is_dir, True)
    for remove in archive.rmdir, lambda: empty.rename(archive):
        with pytest.raises(OSError) as refused:
            remove()
        assert refused.value.errno == errno.ENOTEMPTY
    archive.chmod(0o700)
    archive.rename(empty)
    assert (cluster.http("GET", "/kv/empty/").body == value, set(list_keys(cluster))) == (True, {"empty/"})
    assert cluster.http("PUT", "/kv/empty/", b"").status == 200
    empty.rmdir()
