"""test_page_input.py - how the Files view takes cancellations, typing and small windows, in headless Chromium."""
import os
import unicodedata

import pytest

from features.page import Files, expect_within, local, sign_in
from features.trash_tokens import token_with_trash
from host.browser import DELETE, ENTER, ESCAPE, LIMIT_S, UP
from kvtest import soon, wait_until

NAMES, MIB = "#keys th", 1 << 20
LARGE_MIB = 64


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(Files)


@pytest.fixture
def page(page, cluster):
    page.emulate(1200, 1400, "light")
    page.open(cluster.url(1, "/#files/"))
    yield page
    page.limit_upload(-1)


@pytest.mark.parametrize("data", [b"new", b""])
def test_a_late_cancel_says_that_the_file_was_replaced(page, cluster, tmp_path, data):
    cluster.put("a", b"old")
    sign_in(page, cluster)
    page.choose("#picker", local(tmp_path / "a", data), local(tmp_path / "b"))
    page.expect("dialog h2", ["Replace a?"])
    with page.holding_responses("PUT"):
        page.click("Replace")
        soon(lambda: cluster.get("a"), data)
        page.click("Cancel all")
        page.expect("#uploads .muted", ["Cancelling, unless it is too late…"])
    page.expect("#uploads-total, #uploads .error",
                ["Uploaded 1 of 2 files", "Too late to cancel: the file was replaced"])
    page.expect("#keys .new th", ["a"])
    assert cluster.keys() == ["a"]


def test_a_cancel_in_time_keeps_the_old_file(page, cluster, tmp_path):
    cluster.put("a", b"old")
    sign_in(page, cluster)
    page.limit_upload(64 << 10)
    page.choose("#picker", local(tmp_path / "a", bytes(LARGE_MIB * MIB)))
    page.click("Replace")
    wait_until(lambda: page.eval("document.querySelector('#uploads-bar').value") > 0, LIMIT_S, "progress")
    page.click("Cancel")
    page.expect("#uploads-total, #uploads li", ["Uploaded 0 of 1 file"])
    assert cluster.get("a") == b"old"


@pytest.mark.parametrize("field", ["dialog input", "#prefix"])
def test_a_question_waits_while_the_user_types(page, cluster, tmp_path, field):
    cluster.put("b", b"old")
    sign_in(page, cluster)
    with page.holding_responses("PUT"):
        page.choose("#picker", *(local(tmp_path / name) for name in "ab"))
        if field != "#prefix":
            page.click("New folder")
        page.focus(field)
        page.press("my")
    page.expect("#uploads .muted", ["It exists. Decide"])
    page.press(" notes")
    assert page.eval("document.activeElement.value") == "my notes"
    page.click("Decide" if field == "#prefix" else "Create")
    page.click("Replace")
    page.expect("#uploads-total", ["Uploaded 2 of 2 files"])
    assert cluster.get("b") == b"new"


def test_skipped_files_are_named(page, cluster, tmp_path):
    cluster.put_many(["single", "tree/<b>", "tree/sub/old"])
    for name in "<b>", "new", "sub/old":
        local(tmp_path / "tree" / name)
    sign_in(page, cluster)
    page.drop("#keys-card", local(tmp_path / "single"), tmp_path / "tree")
    page.click("Skip all")
    page.expect("#uploads-total, #uploads li > *",
                ["Uploaded 1 of 4 files", "single", "Skipped: it exists", "tree/", "Skipped 2 existing files"])
    page.focus("#uploads summary")
    page.press(ENTER)
    soon(lambda: [sorted(text.split()) for text in page.texts("#uploads details bdi")], [["tree/<b>", "tree/sub/old"]])


def test_a_queued_file_that_changes_is_blamed(page, cluster, tmp_path):
    first, changed, gone = (local(tmp_path / name) for name in ("a", "changed", "gone"))
    cluster.put("a")
    sign_in(page, cluster)
    page.choose("#picker", first, changed, gone)
    page.expect("dialog h2", ["Replace a?"])
    changed.write_bytes(b"longer")
    os.utime(changed, (1, 1))
    gone.unlink()
    page.click("Replace")
    cause = "the file on this device has changed, is gone or cannot be read"
    page.expect("#uploads .error", [f"Upload failed: {cause}"] * 2)
    assert cluster.keys() == ["a"]


def box_of(page, selector):
    return page.eval("document.querySelector(arguments[0]).getBoundingClientRect()", selector)


def test_a_failed_refresh_shows_in_the_toolbar(page, cluster):
    cluster.put_many(f"{i:03}" for i in range(120))
    sign_in(page, cluster)
    page.expect("#keys-note", ["120 items"])
    page.focus("[aria-label='Select 060']")
    cluster.kill9(2, 3)
    page.click("Refresh")
    expect_within(page, "#keys-head #list-error", "Cannot list the files: ")
    assert 0 < box_of(page, "#list-error")["top"] < 200
    assert page.texts("#keys-note") == ["120 items, as listed earlier"]


def test_a_deep_folder_leaves_a_phone_room_for_the_list(page, cluster):
    folder = "".join(f"a-long-folder-name-{level}/" for level in range(12))
    cluster.put_many(f"{folder}{i:02}" for i in range(30))
    page.emulate(390, 844, "light")
    page.open(cluster.url(1, f"/#files/{folder}"))
    sign_in(page, cluster)
    page.expect("#keys-note", ["30 items"])
    assert box_of(page, "#keys-head")["height"] < 844 / 5
    assert box_of(page, "#crumbs a:last-child")["right"] <= box_of(page, "#crumbs")["right"] + 1
    assert page.eval("document.documentElement.scrollWidth") == 390
    page.focus("[aria-label='Select 29']")
    for _ in range(29):
        page.press(UP)
        assert box_of(page, ":focus")["top"] >= box_of(page, "#keys-head")["bottom"]
    assert page.eval("document.activeElement.ariaLabel") == "Select 00"


def test_the_delete_key_follows_select_all(page, cluster):
    cluster.put_many("ab")
    sign_in(page, cluster)
    page.expect(NAMES, ["a", "b"])
    page.tap(page.centre("Select all that are shown"))
    page.press(DELETE * 2)
    page.expect("dialog h2", ["Delete 2 items?"])
    page.press(ESCAPE)
    page.expect("dialog", [])
    page.focus("#prefix")
    page.press(DELETE)
    assert page.texts("dialog") == []


def find(page, text):
    page.eval("(field => (field.focus(), field.select()))(document.querySelector('#prefix'))")
    page.paste(text)
    page.press(ENTER)


def test_find_matches_composed_and_decomposed_names(page, cluster):
    composed, decomposed = (unicodedata.normalize(form, "été") for form in ("NFC", "NFD"))
    for key in f"{composed} 1", f"{decomposed} 2", f"{decomposed}/inner", "other":
        cluster.put(key)
    sign_in(page, cluster)
    for typed in composed, decomposed:
        find(page, typed)
        page.expect("#keys-note", [f'3 items beginning with "{typed}"'])
        assert page.texts(NAMES) == [f"{decomposed}/", f"{decomposed} 2", f"{composed} 1"]
    find(page, f"{composed}/in")
    page.expect(NAMES, ["inner"])


def test_find_enters_only_a_folder_that_exists(page, cluster, tmp_path):
    cluster.put_many(["d/file", "d/gone/file"])
    page.open(cluster.url(1, "/#files/d/"))
    sign_in(page, cluster)
    for path in "../", "./", "/", "absent/":
        find(page, path)
        page.expect("#keys-error", [f"Cannot find {path}: there is no folder {path} here"])
        assert page.eval("location.hash") == "#files/d/"
    page.open(cluster.url(1, "/#files/d/../"))
    page.expect("#keys-note", ["No files here."])
    page.choose("#picker", local(tmp_path / "new"))
    page.expect("#uploads .error", ["Upload failed: a name cannot be . or .."])
    assert cluster.keys() == ["d/file", "d/gone/file"]


def test_find_enters_a_deleted_folder(page, cluster):
    cluster.put("gone/deep/file")
    sign_in(page, cluster, make_token=token_with_trash)
    page.click("Delete gone/", "Delete")
    page.expect("#keys-note", ["No files here."])
    page.open(cluster.url(1, "/#files/?deleted"))
    page.expect(NAMES, ["gone/"])
    find(page, "gone/")
    page.expect(NAMES, ["deep/"])


def test_a_refused_name_can_be_corrected(page, cluster):
    cluster.put_many(["a.txt", "report.txt"])
    sign_in(page, cluster)
    page.click("Rename a.txt")
    page.press("report" + ENTER)
    page.expect("dialog .error", ["Cannot rename a.txt: report.txt already exists"])
    page.press("2" + ENTER)
    page.expect("#keys th, dialog", ["report.txt", "report2.txt"])

    page.click("Rename report2.txt")
    with page.holding_responses("POST"):  # the error outlives its dialog
        page.press("report" + ENTER)
        page.click("Cancel")
        page.expect("dialog", [])
    page.expect("#keys-error", ["Cannot rename report2.txt: report.txt already exists"])


@pytest.mark.parametrize("width", [390, 840, 1088])
def test_a_narrow_window_names_the_nodes_of_a_key(page, cluster, width):
    cluster.put("file")
    page.emulate(width, 800, "light")
    sign_in(page, cluster)
    page.expect("#keys .node", [each["id"] for each in cluster.http("GET", "/replicas/file").json()["replicas"]])
    for i in 1, 2, 3:
        assert box_of(page, f"#keys .node:nth-child({i})")["right"] <= box_of(page, "#keys .replicas")["right"] <= width
    assert box_of(page, "#keys th")["width"] > 120
