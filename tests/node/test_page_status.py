"""The page says what fills a directory, and hides no trouble, in headless Chromium."""
import os

import pytest

from clusters.disks import SmallDiskCluster
from clusters.tokens import TokenCluster
from features.backup_table import job, store
from features.page import Files, expect_within, sign_in
from features.quotas import set_quota
from host.browser import ENTER, LIMIT_S
from kvctl import kvctl
from kvtest import soon

KIB, MIB = 1 << 10, 1 << 20
HERE = "Directly in this folder"
ROWS = """[...document.querySelectorAll('#usage tr')].filter(row => row.checkVisibility())
    .map(row => [...row.cells].slice(0, 3).map(cell => cell.innerText))"""


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(Files)


@pytest.fixture
def page(page):
    page.emulate(1200, 1400, "light")
    return page


def visit(page, cluster, *options):
    page.open(cluster.url(1, "/#files/"))
    sign_in(page, cluster, *options)


def fill(cluster, kib_by_key):
    """Waits for all replicas, since a count reads only one."""
    for key, kib in kib_by_key.items():
        cluster.put(key, os.urandom(kib * KIB))
    cluster.wait("repaired")


def expect_rows(page, *rows):
    soon(lambda: page.eval(ROWS), [list(row) for row in rows], LIMIT_S)


def counts_requested(page):
    return page.eval("performance.getEntries().filter(entry => entry.name.includes('/usage?')).length")


def test_a_quota_leads_to_what_fills_it_at_any_depth(page, cluster):
    fill(cluster, {**{f"team/{i:02}/file": 25 - i for i in range(24)},
                   "team/<b> %/deep/er/large": 600, "team/<b> %/small": 3})
    set_quota(cluster, "team/", "--bytes", "1M")
    visit(page, cluster)
    page.click("Status")
    expect_rows(page, ("team/", "927 KiB", "26"))
    page.expect("#quotas th", ["team/"])
    page.focus("#quotas a")
    page.press(ENTER)
    expect_rows(page, ("<b> %/", "603 KiB", "2"), *((f"{i:02}/", f"{25 - i} KiB", "1") for i in range(24)))
    page.expect("#usage-quota", ["Quota of team/: 927 KiB of 1 MiB, 26 keys"])
    assert counts_requested(page) == 2

    page.click("<b> %/")
    expect_rows(page, ("deep/", "600 KiB", "1"), (HERE, "3 KiB", "1"))
    page.click("deep/", "er/")
    page.command("/refresh")
    expect_rows(page, (HERE, "600 KiB", "1"))
    assert page.texts("#usage-crumbs a") == ["All", "team/", "<b> %/", "deep/", "er/"]
    page.click(HERE)
    page.expect("#keys th", ["large"])
    page.click("deep/")
    page.expect("#keys th", ["er/"])
    page.click("Usage")
    expect_rows(page, ("er/", "600 KiB", "1"))


def test_a_count_has_its_time_and_its_rows_add_up(page, cluster):
    def counted_at():
        return page.eval("Date.parse(document.querySelector('#usage-note time').dateTime)")

    visit(page, cluster)
    page.click("Status")
    expect_within(page, "#usage-note", "0 B in 0 keys, counted ")
    fill(cluster, {"top": 30, **{f"{i:02}/file": 20 - i for i in range(12)}})
    first, clicked = counted_at(), page.eval("Date.now()")
    page.click("Count again")
    expect_rows(page, (HERE, "30 KiB", "1"), *((f"{i:02}/", f"{20 - i} KiB", "1") for i in range(10)),
                ("2 smaller folders", "19 KiB", "2"))
    expect_within(page, "#usage-note", "204 KiB in 13 keys, counted ")
    assert first <= clicked <= counted_at()  # any speed: only the order of events is compared
    page.click("2 smaller folders")
    soon(lambda: page.texts("#usage th")[-2:], ["10/", "11/"])

    soon(lambda: "Counting" in page.texts("#usage-note")[0], False)
    last = counted_at()
    cluster.kill9(1)
    page.click("Count again")
    page.expect("#usage-error", ["Cannot count: no response"])
    assert (len(page.eval(ROWS)), counted_at()) == (13, last)


def test_rows_add_up_beyond_the_folders_of_one_response(page, cluster):
    cluster.put_many(f"{i:04}/" for i in range(1002))
    fill(cluster, {"top": 5})
    visit(page, cluster)
    page.click("Usage")
    soon(lambda: page.eval(ROWS)[1000:], [["Smaller folders, and files directly in this one", "5 KiB", "3"]], LIMIT_S)


def test_a_linked_file_counts_once_and_a_token_sees_only_its_prefix(page, cluster, mount):
    for name, kib in ("secret/file", 500), ("team/a/file", 40), ("team/b/own", 2):
        (mount.path / name).parent.mkdir(parents=True)
        (mount.path / name).write_bytes(os.urandom(kib * KIB))
    os.link(mount.path / "team/a/file", mount.path / "team/b/link")
    cluster.wait("repaired")
    visit(page, cluster, "--prefix", "team/")
    page.open(cluster.url(1, "/#usage/"))
    expect_rows(page, ("a/", "40 KiB", "2"), ("b/", "2 KiB", "3"), (HERE, "0 B", "1"))
    assert page.texts("#usage-crumbs a, #usage-links") == ["team/", ""]
    page.click("b/")
    expect_rows(page, (HERE, "2 KiB", "3"))
    expect_within(page, "#usage-links", "Not included: the bytes of 1 hard link to files that count in another folder")
    page.open(cluster.url(1, "/#usage/secret/"))
    expect_within(page, "#usage-error", "token with the prefix team/")
    assert page.eval(ROWS) == []


def test_a_visitor_of_a_public_directory_gets_no_usage(page, cluster):
    fill(cluster, {"www/sub/file": 1})
    cluster.restart(1, extra=["--public", "www/"])
    page.open(cluster.url(1, "/#usage/www/"))
    page.expect("main h2", ["This cluster requires a token"])
    statuses = "Promise.all(arguments[0].map(path => fetch(path).then(response => response.status)))"
    assert page.eval(statuses, ["kv/www/sub/file", "usage?prefix=www/", "quotas"]) == [200, 401, 401]


def test_a_full_quota_shows_in_the_header_and_as_used_on_a_phone(page, cluster):
    fill(cluster, {"team/file": 1117})
    page.emulate(390, 844, "light")
    visit(page, cluster)
    page.expect("#verdict", ["All nodes healthy"])
    set_quota(cluster, "team/", "--bytes", "1M")
    page.expect("#verdict .warn", ["1 problem"])
    page.click("1 problem")
    expect_within(page, "#problems", "team/ (109%)")
    page.expect("#quotas td:last-child", ["109 %"])
    label = "getComputedStyle(document.querySelector('#quotas td:last-child'), '::before').content"
    assert page.eval(label) == '"Used"'


def test_a_failed_backup_shows_in_the_header(page, make_cluster):
    cluster = make_cluster(TokenCluster, n=3)
    cluster.start()
    page.open(cluster.url(1))
    page.expect("#verdict", ["Signed out"])
    page.paste(cluster.tokens["admin"])
    page.press(ENTER)
    store(cluster, job(failure=b"disk full"))
    page.expect("#verdict .bad", ["1 problem"])
    store(cluster, job())
    page.expect("#verdict", ["All nodes healthy"])


@pytest.mark.root
def test_a_node_without_room_does_not_look_healthy(page, make_cluster):
    cluster = make_cluster(SmallDiskCluster, size=256)
    page.open(cluster.url(1))
    cluster.fill(2, 16 * MIB)
    page.expect("#nodes .state", ["Healthy", "Low space", "Healthy"])
    page.expect("#verdict .warn", ["1 problem"])
    assert page.eval("document.querySelector('#ring .count').textContent") == "3 / 3"


def test_the_header_does_not_vouch_for_what_it_cannot_check(page, cluster):
    visit(page, cluster)
    page.expect("#verdict", ["All nodes healthy"])
    page.devtools("Network.enable")
    page.devtools("Network.setBlockedURLs", urls=["*/problems", "*/quotas"])
    try:
        page.expect("#verdict .warn", ["Cannot list the problems"])
        page.click("Status")
        page.expect("#quotas-error", ["Cannot list the quotas: no response"])
    finally:
        page.devtools("Network.setBlockedURLs", urls=[])
    page.expect("#verdict, #quotas-card", ["All nodes healthy"])


def test_the_snapshots_card_stays_without_a_quorum(page, cluster):
    kvctl(cluster, "snapshot", "create", "monday")
    visit(page, cluster)
    page.click("Status")
    page.expect("#snapshots a", ["monday"])
    cluster.kill9(2, 3)
    expect_within(page, "#snapshots-error", "These rows may be out of date. Cannot list the snapshots: ")
    page.command("/refresh")
    expect_within(page, "#snapshots-error", "Cannot list the snapshots: ")
    page.click("Files")
    expect_within(page, "#snapshot", "Cannot list the snapshots")
    page.click("Status")
    cluster.start(2, 3)
    page.expect("#snapshots-error, #snapshots a", ["", "monday"])
