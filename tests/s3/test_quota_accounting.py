"""test_quota_accounting.py - quotas judge the result of a change, at the place that the operator meant."""
import os
import socket

import pytest

from kvctl import kvctl
from kvtest import soon
from features.quotas import set_quota, use
from clusters.s3 import MIB, OpenS3, fails

PIECE = os.urandom(MIB)


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(OpenS3)


def test_a_restore_is_judged_by_its_result(cluster, mount):
    team = mount.path / "team"
    (team / "data").mkdir(parents=True)
    (team / "data/file").write_bytes(PIECE)
    os.link(team / "data/file", team / "data/link")
    kvctl(cluster, "snapshot", "create", "good", "--prefix=team/")
    (team / "data").rename(team / "old")
    set_quota(cluster, "team/", "--bytes=1M", "--keys=4")
    kvctl(cluster, "snapshot", "restore", "good", "--yes")
    assert cluster.http("GET", "/kv/team/data/link").body == PIECE
    soon(lambda: use(cluster)["team/"], (MIB, 4))


def test_a_restore_that_does_not_fit_changes_nothing(cluster):
    cluster.http("PUT", "/kv/team/large", PIECE)
    kvctl(cluster, "snapshot", "create", "good")
    cluster.http("DELETE", "/kv/team/large")
    cluster.http("PUT", "/kv/team/added", b"new")
    set_quota(cluster, "team/", "--bytes=1K")
    assert b"quota exceeded" in kvctl(cluster, "snapshot", "restore", "good", "--dry-run").stderr
    assert b"nothing was changed" in kvctl(cluster, "snapshot", "restore", "good", "--yes", code=1).stderr
    assert cluster.http("GET", "/kv/team/added").body == b"new"


def test_multipart_uploads_replace_the_objects_of_a_full_quota(cluster):
    s3, keys, part = cluster.s3(), ("box/a", "box/b"), PIECE[::-1] * 5
    s3.store("box")
    for key in keys:
        s3.store(key, PIECE * 10)
    set_quota(cluster, "box/", "--bytes=20M")
    uploads = {key: s3.begin_upload(key) for key in keys}
    etags = {key: {n: s3.store(key, part, uploadId=uploads[key], partNumber=n).headers["ETag"] for n in (1, 2)}
             for key in keys}
    for key in keys:
        fails(s3.put(key, b"more", uploadId=uploads[key], partNumber=3), 403, "QuotaExceeded")
        assert s3.complete(key, uploads[key], etags[key]).status == 200
        assert s3.get(key).body == part * 2
    cluster.wait("repaired", "quotas")
    assert use(cluster)["box/"][0] == 20 * MIB


def test_a_broken_upload_takes_no_room_from_its_retry(cluster):
    set_quota(cluster, "team/", "--bytes=60M")
    with socket.create_connection(("localhost", cluster.port(1))) as s:
        s.sendall(b"PUT /kv/team/big HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n" % (45 * MIB))
        s.sendall(PIECE * 40)
        s.shutdown(socket.SHUT_WR)
        s.recv(1)
    assert cluster.http("PUT", "/kv/team/big", PIECE * 45).status == 201


@pytest.mark.parametrize("mode", ["rw", "writebehind"])
def test_a_file_is_charged_at_its_last_name(cluster, make_mount, mode):
    root = make_mount(mode).path
    for name in "ab":
        (root / name).mkdir()
    set_quota(cluster, "a/", "b/", "--bytes=10M")
    with open(root / "a/log", "ab", buffering=0) as log:
        log.write(PIECE)
        os.link(root / "a/log", root / "b/backup")
        soon(lambda: use(cluster), {"a/": (0, 2), "b/": (MIB, 2)})
        (root / "b/backup").unlink()
        soon(lambda: use(cluster), {"a/": (MIB, 2), "b/": (0, 1)})
        log.write(b"more")
        os.fsync(log.fileno())
        assert os.path.samestat(os.fstat(log.fileno()), os.stat(root / "a/log"))
        with pytest.raises(OSError, match="quota"):
            for _ in range(10):
                log.write(PIECE)
    assert cluster.http("GET", "/kv/a/log").body.startswith(PIECE + b"more")


def test_each_command_refuses_a_path_that_is_on_no_mount(cluster):
    archive = cluster.dir / "backup.tar"
    kvctl(cluster, "backup", archive)
    for command in (["backup", archive, "--prefix"], ["quota", "set", "--keys=9"], ["quota", "remove"], ["du"],
                    ["restore", archive, "--prefix"], ["snapshot", "create", "s", "--prefix"],
                    ["snapshot", "restore", "s", "--path"], ["watch"], ["top"], ["tree", "list"]):
        assert b"is on no kvfs mount" in kvctl(cluster, *command, "/team", code=2).stderr, command
    assert kvctl(cluster, "quota", "set", "/", "team", "--keys=9").stderr == b""


def test_quota_list_warns_of_a_directory_that_is_gone(cluster, mount):
    (mount.path / "home/ann").mkdir(parents=True)
    set_quota(cluster, "home/ann", "--bytes=1M")
    assert kvctl(cluster, "quota", "list").stderr == b""
    (mount.path / "home").rename(mount.path / "users")
    soon(lambda: b"home/ann/ has a quota but does not exist" in kvctl(cluster, "quota", "list").stderr, True)


def test_the_quota_task_fails_while_it_cannot_count(make_cluster):
    def state():
        return cluster.task(1, "quotas")["state"]

    cluster = make_cluster(n=2, rf=1)
    set_quota(cluster, "/", "--keys=9")
    cluster.stop(2)
    soon(state, "failing")
    cluster.start(2)
    soon(state, "idle")
