"""While a directory's keys move, each has the rights that it had, and belongs to the new name."""
import concurrent.futures
import contextlib
import functools
import os
import stat
import struct
import subprocess

import pytest

from clusters.s3 import Client, OpenS3, fails
from clusters.tokens import TokenCluster, bearer
from failures.tripwire import RECORD_MAGIC, Tripwire
from features import wire
from kvtest import Mount, need_fuse, soon

pytestmark = pytest.mark.root
OLD, NEW = "www/old", "www/new"
SECRET = "closed/secret"  # the mover stops before this file, when all directories have moved
KEYS = ["", "closed/", SECRET, "first"]
FROZEN_S = 0.5  # a request that ignores the move has ended by then


@pytest.fixture
def cluster(make_cluster):
    need_fuse()
    return make_cluster(OpenS3)


@pytest.fixture(params=["frozen", "dead"])
def amid_move(request, cluster):
    """amid_move(*calls) renames OLD to NEW, makes the calls when that is half done, and returns their results."""
    def run(*calls, stop_before=SECRET, prepare=None):
        if prepare:
            prepare(mover.path / OLD)
        with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
            with wire.holding(f"{NEW}/{stop_before}".encode()) as held:
                mv = stack.enter_context(subprocess.Popen(["mv", mover.path / OLD, mover.path / NEW]))
                assert held.wait(60)
                if request.param == "dead":
                    wire.tripped.set()
                    mover.kill9()
                started = [pool.submit(call) for call in calls]
                concurrent.futures.wait(started, None if request.param == "dead" else FROZEN_S)
            results = [future.result() for future in started]
        mv.wait(60)
        return results

    with contextlib.ExitStack() as stack:
        wire = stack.enter_context(contextlib.closing(Tripwire(cluster)))
        mover = stack.enter_context(Mount(wire.config_path, cluster.dir / "mover"))
        (mover.path / OLD).mkdir(parents=True)
        (mover.path / OLD / "closed").mkdir(0o700)
        for name in "first", SECRET:
            (mover.path / OLD / name).write_text(name)
        yield run


@pytest.fixture
def gateway(cluster):
    """It stores no marker, so it learns of a move only by asking."""
    with cluster.gateway("--s3", f"localhost:{cluster.port(19)}", *cluster.args) as made:
        made.s3 = lambda: Client(cluster.port(19), "any", "any secret")
        yield made.wait_ready()


def keys(cluster, top):
    return [entry["key"][len(top) + 1:] for entry in cluster.http("GET", f"/kv?prefix={top}/").json()["keys"]]


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def test_listings_show_all_keys_under_the_new_name(cluster, amid_move):
    s3 = cluster.s3()
    assert amid_move(lambda: keys(cluster, OLD), lambda: keys(cluster, NEW), lambda: keys(cluster, f"{NEW}/closed"),
                     lambda: keys(cluster, "www"), lambda: s3.keys("www", prefix="old/closed/"),
                     lambda: s3.keys("www", start_after="new/closed/", max_keys=1)) == [
        [], KEYS, ["", "secret"], ["", *(f"new/{key}" for key in KEYS)], [], [f"new/{SECRET}"]]


def test_deleting_the_old_name_takes_nothing(cluster, amid_move):
    s3 = cluster.s3()
    assert amid_move(lambda: cluster.http("DELETE", f"/kv?prefix={OLD}/").json()["deleted"],
                     lambda: cluster.http("DELETE", f"/kv?prefix={OLD}/closed/").json()["deleted"],
                     lambda: cluster.http("DELETE", "/kv?key_prefix=www/o").json()["deleted"],
                     lambda: cluster.http("DELETE", f"/kv/{OLD}/{SECRET}").status,
                     lambda: s3.call("DELETE", f"{OLD}/{SECRET}").status,
                     lambda: s3.delete_many("www", ["old/", f"old/{SECRET}"]).status) == [0, 0, 0, 404, 204, 200]
    assert (keys(cluster, OLD), keys(cluster, NEW)) == ([], KEYS)


@pytest.mark.parametrize("prefix, n, left", [("www", 5, []), (NEW, 4, [""]),
                                             (f"{NEW}/closed", 2, ["", "new/", "new/first"])])
def test_deleting_the_new_name_takes_all(cluster, amid_move, prefix, n, left):
    assert amid_move(lambda: cluster.http("DELETE", f"/kv?prefix={prefix}/").json()["deleted"]) == [n]
    assert keys(cluster, "www") == left


def test_single_keys_are_read_and_written_by_the_new_name(cluster, amid_move):
    s3 = cluster.s3()
    *values, by_http, _ = amid_move(lambda: cluster.http("GET", f"/kv/{NEW}/{SECRET}").body,
                                    lambda: s3.get(f"{NEW}/{SECRET}").body,
                                    lambda: cluster.http("POST", f"/kv/{OLD}/{SECRET}?append", b"later").status,
                                    lambda: s3.store(f"{OLD}/{SECRET}", b"later"))
    assert values == [SECRET.encode()] * 2 and by_http in (200, 201)
    assert cluster.http("GET", f"/kv/{NEW}/{SECRET}").body == SECRET.encode()
    assert cluster.http("GET", f"/kv/{OLD}/{SECRET}").body in (b"later", b"laterlater")


def check_keys_meet_the_move(cluster, amid_move, doors):
    """Each door is a function like Cluster.http."""
    def through(http):
        return [lambda: http("PUT", f"/kv/{NEW}/{SECRET}", b"other", headers={"If-None-Match": "*"}).status,
                lambda: http("POST", f"/kv/{NEW}/{SECRET}?append", b"+").status,
                lambda: http("POST", f"/kv/{OLD}/{SECRET}?append", b"old", headers={"If-Match": "*"}).status,
                lambda: http("GET", f"/kv/{NEW}/{SECRET}").body.rstrip(b"+"),
                lambda: http("HEAD", f"/kv/{NEW}/{SECRET}").status,
                lambda: http("GET", f"/kv/{NEW}/closed/absent").status]

    assert amid_move(*(call for http in doors for call in through(http))) == [
        412, 200, 412, SECRET.encode(), 200, 404] * len(doors)
    assert cluster.http("GET", f"/kv/{NEW}/{SECRET}").body == SECRET.encode() + b"+" * len(doors)
    assert (keys(cluster, OLD), keys(cluster, NEW)) == ([], KEYS)


def test_single_keys_meet_the_move_through_a_gateway(cluster, gateway, amid_move):
    check_keys_meet_the_move(cluster, amid_move, [gateway.http])


def test_objects_meet_the_move_through_a_gateway(cluster, gateway, amid_move):
    s3, key, if_absent = gateway.s3(), f"{NEW}/{SECRET}", {"If-None-Match": "*"}
    upload = s3.begin_upload(key)
    etag = s3.call("PUT", key, b"part", uploadId=upload, partNumber=1).headers["ETag"]
    parts = (f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
             "</CompleteMultipartUpload>").encode()
    elsewhere = s3.begin_upload("www/copy")
    *refused, value, tags, copied = amid_move(
        lambda: s3.call("PUT", key, b"other", headers=if_absent),
        lambda: s3.call("POST", key, parts, headers=if_absent, uploadId=upload),
        lambda: s3.call("GET", key).body, lambda: s3.call("GET", key, tagging="").status,
        lambda: s3.copy(key, "www/copy", uploadId=elsewhere, partNumber=1).status)
    assert [b"PreconditionFailed" in response.body for response in refused] == [True, True]
    assert (value, tags, copied) == (SECRET.encode(), 200, 200)
    assert (keys(cluster, OLD), keys(cluster, NEW)) == ([], KEYS)


class TestWithMoreNodesThanCopies:
    @pytest.fixture
    def cluster(self, make_cluster):
        need_fuse()
        return make_cluster(OpenS3, n=3, rf=1)

    def test_single_keys_meet_the_move_through_each_node(self, cluster, amid_move):
        """The two markers of the move leave at least one node without either."""
        check_keys_meet_the_move(cluster, amid_move, [functools.partial(cluster.http, node=i) for i in (1, 2, 3)])


def test_a_copy_is_as_closed_as_its_source(gateway, amid_move, make_mount):
    def over_http(how, top, target):
        return lambda: gateway.http("POST", f"/kv/www/{target}/f?{how}={top}/{SECRET}").status

    s3 = gateway.s3()
    upload = s3.begin_upload("www/part/f")
    *statuses, by_s3, by_part = amid_move(
        over_http("copy_from", NEW, "http"), lambda: s3.copy(f"{NEW}/{SECRET}", "www/s3/f").status,
        over_http("copy_from", OLD, "copied"), over_http("move_from", OLD, "moved"),
        lambda: s3.copy(f"{OLD}/{SECRET}", "www/s3-old/f"),
        lambda: s3.copy(f"{OLD}/{SECRET}", "www/part/f", uploadId=upload, partNumber=1))
    assert statuses == [201, 200, 404, 404]
    for refused in by_s3, by_part:
        fails(refused, 404, "NoSuchKey")
    top = make_mount().path / "www"
    assert sorted(os.listdir(top)) == ["http", "new", "s3"]
    assert [mode(top / name) for name in ("http", "s3")] == [0o700] * 2


def test_a_new_key_inherits_from_a_directory_that_is_on_its_way(cluster, gateway, amid_move, make_mount):
    def prepare(top):
        (top / "closed/inner").mkdir()
        subprocess.run(["setfacl", "-m", "d:o::-", top / "closed"], check=True)
        subprocess.run(["setfacl", "-m", "d:g::-,d:o::-", top / "closed/inner"], check=True)

    assert amid_move(lambda: gateway.http("PUT", f"/kv/{NEW}/closed/inner/put", b"x").status,
                     stop_before="closed/inner/", prepare=prepare) == [201]
    assert mode(make_mount().path / NEW / "closed/inner/put") == 0o600
    assert keys(cluster, OLD) == []


def test_a_directory_that_expires_keeps_its_rights(cluster, gateway, amid_move, make_mount):
    def prepare(_):
        assert cluster.http("PUT", f"/kv/{OLD}/closed/?ttl=1", b"").status == 200

    amid_move(lambda: soon(lambda: gateway.http("GET", f"/kv/{NEW}/closed/").status, 404), prepare=prepare)
    closed = make_mount().path / NEW / "closed"
    assert (os.listdir(closed), mode(closed)) == (["secret"], 0o700)


class TestWithTokens:
    @pytest.fixture
    def cluster(self, make_cluster):
        need_fuse()
        made = make_cluster(TokenCluster, args=["--public", "www/"])
        made.start()
        return made

    def test_a_visitor_gets_no_private_file(self, gateway, amid_move):
        def visit(key):
            return lambda: gateway.http("GET", f"/kv/{key}").status

        assert visit(f"{OLD}/{SECRET}")() == 403
        assert amid_move(visit(f"{OLD}/{SECRET}"), visit(f"{NEW}/{SECRET}"), visit(f"{NEW}/first")) == [404, 403, 200]

    def test_a_public_file_is_served_under_its_new_name(self, gateway, amid_move):
        assert amid_move(lambda: gateway.http("GET", f"/kv/{NEW}/{SECRET}").body,
                         prepare=lambda top: (top / "closed").chmod(0o755)) == [SECRET.encode()]

    def test_a_token_below_the_old_name_deletes_nothing(self, cluster, amid_move):
        cluster.create("below", "--role=read-write", f"--prefix={OLD}/closed/")
        assert amid_move(lambda: cluster.call("below", "DELETE", f"/kv?prefix={OLD}/closed/").json()["deleted"]) == [0]
        assert cluster.http("GET", f"/kv/{NEW}/{SECRET}", headers=bearer(cluster.tokens["admin"])).status == 200

    def test_a_node_checks_the_directories_above_a_prefix(self, cluster, amid_move):
        def verdict(key=f"{NEW}/closed/"):
            return cluster.send("below", "READ", key.encode(), "SETTLE", tag=wire.CHECK_MOVES | wire.REQUIRED)

        def has_met():
            record = verdict().body.rpartition(RECORD_MAGIC)[2]
            met, = (counter == 2 for counter in (1, 2) if struct.pack("<QQ", counter, 1) in record)
            return met

        cluster.create("below", "--role=read-only", f"--prefix={NEW}/closed/")
        assert not has_met()
        assert amid_move(has_met) == [True]
        soon(has_met, False)
        assert verdict(f"{OLD}/closed/").status == 403
