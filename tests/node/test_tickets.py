"""test_tickets.py - download tickets over HTTP. unit/test_tickets.c covers their expiry."""
import os
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pytest

from kvctl import kvctl
from clusters.tokens import TokenCluster


@pytest.fixture
def cluster(make_cluster):
    c = make_cluster(TokenCluster)
    c.start()
    c.create("team", "--prefix", "team/", "--role", "read-only")
    put(c, "team/a", b"first")
    return c


def put(c, key, value):
    assert c.call("admin", "PUT", f"/kv/{quote(key)}", value).status in (200, 201)


def link(c, query="key=team/a", token="team"):
    response = c.call(token, "POST", f"/tickets?{query}")
    assert response.status == 200, response.body
    return f"/download/{response.json()['ticket']}"


def test_a_ticket_allows_one_download_and_nothing_else(cluster):
    path = link(cluster)
    cluster.tokens["ticket"] = path.removeprefix("/download/")
    assert cluster.call("ticket", "GET", "/kv/team/a").status == 401
    assert cluster.http("GET", path, node=2).status == 404
    for method, other, status in [("PUT", path, 405), ("DELETE", path, 405), ("GET", f"{path}?key=b", 400),
                                  ("GET", f"{path}/b", 404), ("GET", path[:-1], 404), ("GET", "/download/", 404)]:
        assert cluster.http(method, other).status == status
    with ThreadPoolExecutor(8) as pool:
        responses = sorted(pool.map(lambda _: cluster.http("GET", path), range(8)), key=lambda r: r.status)
    assert [r.status for r in responses] == [200] + [404] * 7
    assert responses[0].body == b"first"


def test_any_key_becomes_a_sandboxed_attachment(cluster):
    for key, name in [("a/../é.html", "%C3%A9.html"), ('"a";\r\nB: c', "%22a%22%3B%0D%0AB%3A%20c"), ("..", ".."),
                      (b"\xff.txt", "_.txt"), ("dir/", ""), ("é" * 2048, "%C3%A9" * 2048)]:
        put(cluster, key, b"<script>")
        response = cluster.http("GET", link(cluster, f"key={quote(key)}", "admin"))
        assert response.body == b"<script>"
        assert response.headers["Content-Disposition"] == f"attachment; filename*=UTF-8''{name}"
        assert response.headers["Content-Security-Policy"] == "sandbox"
        assert "no-store" in response.headers.get_all("Cache-Control")


def test_a_request_for_a_ticket_fails_as_the_download_would(cluster):
    for query, status in [("", 400), ("key=", 400), ("key=%00tokens", 400), ("key=" + "k" * 4097, 400),
                          ("key=other", 403), ("key=team/absent", 404), ("key=team/a&snapshot=absent", 404)]:
        assert cluster.call("team", "POST", f"/tickets?{query}").status == status, query
    path = link(cluster)
    cluster.kill9(2, 3)
    assert cluster.http("GET", path).status == 503
    assert cluster.call("team", "POST", "/tickets?key=team/a").status == 503


def test_a_ticket_ends_with_its_snapshot_or_token(cluster):
    kvctl(cluster, "snapshot", "create", "old")
    put(cluster, "team/a", b"second")
    assert cluster.http("GET", link(cluster, "key=team/a&snapshot=old")).body == b"first"
    path = link(cluster, "key=team/a&snapshot=old")
    kvctl(cluster, "snapshot", "delete", "old")
    assert cluster.http("GET", path).status == 404
    path = link(cluster)
    kvctl(cluster, "token", "revoke", "team")
    assert cluster.http("GET", path).status == 401


def test_a_ticket_follows_no_hard_link_beyond_its_token(cluster, mount):
    put(cluster, "private/a", b"secret")
    os.link(mount.path / "private/a", mount.path / "private/b")
    path = link(cluster)
    os.rename(mount.path / "private/b", mount.path / "team/a")
    assert cluster.http("GET", path).status == 403
    assert cluster.call("team", "POST", "/tickets?key=team/a").status == 403
