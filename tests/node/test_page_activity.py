"""The status page shows an admin the clients and the recent deletions, in headless Chromium."""
from urllib.parse import quote

import pytest

from clusters.secured import SecuredCluster
from host.browser import ENTER, chromium
from kvctl import create_token
from kvtest import soon

MARKUP = "<img src=x onerror=alert(1)>"


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(SecuredCluster)


def sign_in(browser, cluster, token):
    browser.open(cluster.url(2, "/"))
    browser.expect("#sign-in h2", ["This cluster requires a token"])
    browser.focus("#token")
    browser.paste(token)
    browser.press(ENTER)
    browser.expect("#nodes-title", ["Nodes"])


def test_only_an_admin_sees_them_and_only_as_text(cluster):
    label = {"Kvfs-Client": f"kind=kvctl host={quote(MARKUP)} version={quote('<b>1</b>')} uid=7 pid=8"}
    for key in "a", "b":
        for method, status in ("PUT", 201), ("DELETE", 204):
            assert cluster.http(method, f"/kv/{quote(MARKUP)}/{key}", b"", label).status == status
    writer = create_token(cluster, "writer")
    with chromium(cluster.port(50)) as browser:
        browser.emulate(1200, 1400, "light")
        sign_in(browser, cluster, cluster.admin_token)
        browser.expect("#deletions bdi", [f"{MARKUP} (kvctl)", "admin", f"{MARKUP}/"])
        [row] = browser.texts("#deletions tr")
        assert "uid 7, pid 8" in row and "Deleted 2 keys" in row

        def clients():
            assert cluster.http("GET", "/kv/none", None, label).status == 404
            return {f"{MARKUP} (kvctl)", "<b>1</b>"} <= set(browser.texts("#clients bdi"))

        soon(clients, True)
        assert browser.eval("document.querySelectorAll('main img, main b').length") == 0
        browser.eval("sessionStorage.clear()")
        sign_in(browser, cluster, writer)
        assert browser.texts("#clients-card, #deletions-card") == []
        assert browser.errors() == []
