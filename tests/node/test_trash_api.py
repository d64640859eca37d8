"""GET /trash, trash=ID and restore=ID: a token gets back what it could read, and opens it to nobody new."""
import os
import subprocess
from urllib.parse import quote

import pytest

from clusters.clocks import WallClocks
from clusters.secured import SecuredCluster
from features.trash_tokens import token_with_trash
from host.files import mode_of
from host.users import ALICE
from kvtest import KVCTL


class Trash(SecuredCluster):
    def destroy(self, key, *values):
        """Stores each value, and deletes the last."""
        for value in values:
            assert self.http("PUT", f"/kv/{quote(key)}", value).status in (200, 201)
        assert self.http("DELETE", f"/kv/{quote(key)}").status == 204

    def pages(self, query, **how):
        cursor = ""
        while cursor is not None:
            page = self.http("GET", f"/trash?{query}&cursor={cursor}", **how).json()
            yield page
            cursor = page["cursor"]

    def ids(self, key, **how):
        return [version["id"] for page in self.pages(f"key={key}&limit=2", **how) for version in page["keys"]]

    def restore(self, key, **how):
        return self.http("POST", f"/kv/{key}?restore={self.ids(key)[0]}", **how)


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(Trash, args=["--public", "team/"])


def test_versions_are_listed_read_and_restored(cluster):
    values = [os.urandom(3 << 20), b"small", b""]
    cluster.destroy("d/f", *values)
    ids = cluster.ids("d/f")
    assert [cluster.http("GET", f"/kv/d/f?trash={each}").body for each in reversed(ids)] == values
    assert cluster.http("GET", f"/kv/d/f?trash={ids[2]}", headers={"Range": "bytes=-5"}).body == values[0][-5:]
    assert cluster.http("HEAD", f"/kv/d/f?trash={ids[1]}").headers["Content-Length"] == "5"
    assert cluster.http("GET", f"/kv/other?trash={ids[1]}").status == 404

    for version, value, status in zip(reversed(ids), values, (201, 200, 200)):
        assert cluster.http("POST", f"/kv/d/f?restore={version}").status == status
        assert cluster.http("GET", "/kv/d/f").body == value
    assert cluster.restore("d/f", headers={"If-None-Match": "*"}).status == 412
    assert len(cluster.ids("d/f")) == 5, "what a restore replaces is kept"


def test_a_tombstone_without_a_marker_leaves_a_directory_implicit(make_cluster):
    """With five nodes, the implicit directories here get tombstones."""
    cluster = make_cluster(Trash, n=5)
    for key in "q/a", "s/a":
        cluster.destroy(key, b"value")
        assert cluster.restore(key).status == 201


def test_a_level_has_the_deleted_keys_and_their_folders(cluster):
    for key in "a", "b/1", "b/2/3", "b0", "c/1", "back", "live/back":
        cluster.destroy(key, b"1", b"2")
    for key in "back", "live/back":
        assert cluster.http("PUT", f"/kv/{key}", b"").status == 201
    for limit in 1, 100:
        pages = list(cluster.pages(f"limit={limit}"))
        assert [version["key"] for page in pages for version in page["keys"]] == ["a", "b0"]
        assert [folder for page in pages for folder in page["prefixes"]] == ["b/", "c/"]


def test_a_token_gets_only_its_own_prefix_and_time(cluster):
    cluster.destroy("team/old/f", b"old")
    writer = token_with_trash(cluster, "writer", "--prefix", "team/")
    reader = token_with_trash(cluster, "reader", "--prefix", "team/", "--role", "read-only")
    for key in "team/new", "beside":
        cluster.destroy(key, b"new")

    [page] = cluster.pages("prefix=team/", token=reader)
    assert ([version["key"] for version in page["keys"]], page["prefixes"]) == (["team/new"], [])
    for token, key, read, restore in ((writer, "team/old/f", 404, 404), (writer, "beside", 403, 403),
                                      ("", "team/new", 401, 401), (reader, "team/new", 200, 403),
                                      (writer, "team/new", 200, 201)):
        version = cluster.ids(key)[0]
        assert cluster.http("GET", f"/kv/{key}?trash={version}", token=token).status == read
        assert cluster.http("POST", f"/tickets?key={key}&trash={version}", token=token).status == read
        assert cluster.restore(key, token=token).status == restore
    assert [cluster.http("GET", f"/trash?{query}", token=writer).status for query in ("", "key=beside")] == [403] * 2


def test_a_slow_clock_at_kvctl_opens_no_older_trash_to_a_token(cluster):
    cluster.destroy("team/f", b"the former tenant's")
    (clocks := WallClocks(cluster.dir)).set("kvctl", -600)
    token = subprocess.check_output([*clocks.prefix("kvctl"), KVCTL, "--config", cluster.config_path,
                                     "token", "create", "team", "--prefix", "team/"], text=True).strip()
    assert cluster.ids("team/f") != cluster.ids("team/f", token=token) == []


@pytest.mark.root
def test_a_restored_file_is_open_to_nobody_new(cluster, make_mount):
    top = make_mount("attr_timeout=0").path
    for name in "removed", "reused", "opened", "refilled", "tightened":
        (top / name).mkdir(0o750)
        os.chown(top / name, ALICE, ALICE)
        (top / name / "f").write_text(name)
        (top / name / "f").chmod(0o604)
        (top / name / "f").unlink()
    subprocess.run("rmdir removed reused refilled tightened; mkdir -m 755 reused; mkdir -m 700 tightened; "
                   "chmod 755 opened; echo old >linked; echo new >linked; ln linked other", shell=True, cwd=top,
                   check=True)
    assert cluster.http("PUT", "/kv/refilled/neighbour", b"").status == 201

    for key in "reused/f", "opened/f", "refilled/f", "linked":
        refusal = cluster.restore(key)
        assert (refusal.status, "kvctl undo" in refusal.json()["detail"]) == (409, True), key
    assert [cluster.restore(f"{name}/f").status for name in ("removed", "tightened")] == [201, 201]
    assert (mode_of(top / "removed"), (top / "removed").stat().st_uid) == (0o750, ALICE)
    assert mode_of(top / "removed/f") == 0o604
