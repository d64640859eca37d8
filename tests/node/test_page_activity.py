"""The status page shows an admin the clients and the recent deletions, in headless Chromium."""
import os
import shutil
import subprocess
from urllib.parse import quote

import pytest

from clusters.secured import SecuredCluster
from host.browser import ENTER, chromium
from kvctl import create_token
from kvtest import KVCTL, soon

MARKUP = "<img src=x onerror=alert(1)>"
PATHS = "#deletions .what small"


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


def test_only_an_admin_sees_them_and_only_as_text(cluster, mount, tmp_path):
    label = {"Kvfs-Client": f"kind=kvctl host={quote(MARKUP)} version={quote('<b>1</b>')} uid=7 pid=8"}
    for key in "a", "b":
        assert cluster.http("PUT", f"/kv/{quote(MARKUP)}/{key}", b"", label).status == 201
    subprocess.run([shutil.copy(shutil.which("rm"), tmp_path / "<img src=x>"), *(mount.path / MARKUP).iterdir()],
                   check=True)
    writer = create_token(cluster, "writer")
    with chromium(cluster.port(50)) as browser:
        browser.emulate(1200, 1400, "light")
        sign_in(browser, cluster, cluster.admin_token)
        browser.expect("#deletions :is(small, td) bdi", ["<img src=x>", "admin", f"{MARKUP}/"])
        [row] = browser.texts("#deletions tr")
        assert "Deleted 2 keys" in row and f"kvctl undo '{MARKUP}/'" in row

        def clients():
            assert cluster.http("GET", "/kv/none", None, label).status == 404
            return {f"{MARKUP} (kvctl)", "<b>1</b>"} <= set(browser.texts("#clients bdi"))

        soon(clients, True)
        assert browser.eval("document.querySelectorAll('main img, main b').length") == 0
        browser.eval("sessionStorage.clear()")
        sign_in(browser, cluster, writer)
        assert browser.texts("#clients-card, #deletions-card") == []
        assert browser.errors() == []


def test_each_deletion_can_be_found_and_undone(cluster, mount, page):
    def shell(command):
        subprocess.run(["bash", "-ec", command], cwd=mount.path, check=True, capture_output=True)

    def refresh(paths):
        page.click("Refresh the deletions")
        page.expect(PATHS, paths)

    page.emulate(1200, 1400, "light")
    sign_in(page, cluster, cluster.admin_token)
    page.expect("#deletions-summary", ["No deletions."])
    shell("mkdir -p payroll/{jan,feb} projA projB old; touch old/{1,2}")
    shell("for d in payroll/* proj*; do echo x >$d/f; done")
    shell("rm -r payroll; rm -r projA projB; mv old new")
    refresh(["old/ to new/", "projB/", "projA/", "payroll/"])
    assert page.texts("#deletions th small") == [f"{name}, uid {os.getuid()}" for name in ("mv", "rm", "rm", "rm")]
    shell("touch projA; rm projA; mkdir payroll; rmdir payroll; rm -r new; mkdir single{1..50}; rmdir single*")
    page.click("Refresh the deletions")
    page.expect("#deletions-summary", ["7 older rows not shown."])
    page.click("Show older deletions")
    soon(lambda: page.texts(PATHS)[-1], "payroll/")

    page.focus("#deletions-path")
    page.press("/pay" + ENTER)
    page.expect(PATHS, ["payroll/", "payroll/"])
    assert "Deleted 5 keys" in page.texts("#deletions td.what")[1]
    command = page.texts("#deletions code")[1].removeprefix("kvctl ")
    page.click("payroll/")
    soon(lambda: sorted(page.texts(PATHS)), ["payroll/", "payroll/", "payroll/feb/", "payroll/jan/"])
    shell(f"{KVCTL} --config {cluster.config_path} {command} --yes")
    assert [cluster.http("GET", f"/kv/payroll/{month}/f").body for month in ("jan", "feb")] == [b"x\n"] * 2
