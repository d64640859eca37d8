"""test_page_files.py - files in the status page, in headless Chromium."""
import filecmp
import os
from urllib.parse import quote

import pytest

from host.browser import DELETE, END, ENTER, ESCAPE, LIMIT_S, SHIFT, TAB
from kvctl import kvctl
from kvtest import soon, wait_until
from features.page import Files, expect_within, local, sign_in
from features.quotas import set_quota
from features.trash_tokens import token_with_trash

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


@pytest.fixture
def download(page, tmp_path_factory):
    """download(name) clicks that button, and returns the file that the browser saves."""
    def save(name):
        folder = tmp_path_factory.mktemp("downloads")
        page.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(folder))
        page.click(f"Download {name}")
        soon(lambda: [f.suffix == ".crdownload" or "chromium" in f.name for f in folder.iterdir()], [False], LIMIT_S)
        return next(folder.iterdir())

    return save


def test_a_special_file_shows_its_type_instead_of_a_size(page, cluster, mount):
    (mount.path / "file").write_text("some text")
    (mount.path / "link").symlink_to("elsewhere")
    os.mkfifo(mount.path / "pipe")
    sign_in(page, cluster)
    page.expect(NAMES, ["file", "link", "pipe"])
    page.expect("#keys th + td", ["9 B", "symlink", "fifo"])


def test_history_and_links_keep_the_folder(page, cluster):
    odd = "é %41?snapshot=x#/"
    for key in f"team/a/{odd}file", "team/a/other", "secret/a":
        cluster.put(key)
    page.open(cluster.url(1, "/#files/team/a/"))
    sign_in(page, cluster, "--prefix", "team/")
    page.click(odd)
    page.expect(NAMES, ["file"])
    for step, names in ("refresh", ["file"]), ("back", [odd, "other"]), ("forward", ["file"]):
        page.command(f"/{step}")
        page.expect(NAMES, names)
    page.click("Status")
    page.expect(NAMES, [])
    page.click("Files")
    page.expect(NAMES, ["file"])

    page.open(cluster.url(1, "/#files/secret/%"))
    expect_within(page, "#list-error", "token with the prefix team/")
    page.click("team/", "a/")
    page.expect(NAMES, [odd, "other"])
    page.focus("#prefix")
    page.press("ot" + ENTER)
    page.expect(NAMES, ["other"])
    cluster.put("team/a/otter")
    page.click("ot")  # the link to the current place lists it again
    page.expect(NAMES, ["other", "otter"])


def test_changes_keep_the_place_in_a_long_folder(page, cluster, tmp_path):
    def top_of(name):
        return page.eval(f"document.querySelector('[aria-label=\"Delete {name}\"]').getBoundingClientRect().top")

    cluster.put_many(f"{i:03}" for i in range(600))
    sign_in(page, cluster)
    page.click("Show more")
    page.expect("#keys-note", ["600 items"])
    page.focus("[aria-label='Delete 540']")
    top = pytest.approx(top_of("540"), abs=2)
    page.press(ENTER)
    page.expect("dialog h2", ["Delete 540?"])
    page.press(TAB + ENTER)
    page.expect("#keys-note", ["599 items"])
    assert (page.eval("document.activeElement.ariaLabel"), top_of("541")) == ("Delete 541", top)
    page.click("Status")
    page.expect(NAMES, [])
    page.command("/back")
    page.expect("#keys-note", ["599 items"])
    assert top_of("541") == top

    page.command("/refresh")
    page.expect("#keys-note", ["599 items"])
    assert top_of("541") == top

    page.click("Status")
    page.command("/refresh")
    page.click("Files")
    expect_within(page, "#keys-note", "The first ")
    page.choose("#picker", local(tmp_path / "last"))
    page.expect("#keys .new th", ["last"])


def test_renaming_and_deleting_a_selection(page, cluster):
    for name in "dir/x", "a.txt", "b.txt", "c", "d":
        cluster.put(f"team/{name}", name.encode())
    sign_in(page, cluster, "--prefix", "team/")
    for old, typed, error in ("a.txt", "b", "b.txt already exists"), ("c", "dir", "dir is a folder"):
        page.click(f"Rename {old}")
        page.press(typed + ENTER)
        page.expect("dialog .error", [f"Cannot rename team/{old}: team/{error}"])
        page.click("Cancel")
    page.click("Rename a.txt")
    page.press("z +" + ENTER)
    page.expect(NAMES, ["dir/", "b.txt", "c", "d", "z +.txt"])
    assert cluster.get("team/z +.txt") == b"a.txt"

    page.click("Select dir/")
    page.eval("document.querySelector('[aria-label=\"Select c\"]')"
              ".dispatchEvent(new MouseEvent('click', {shiftKey: true, bubbles: true}))")
    assert cluster.http("DELETE", "/kv/team/b.txt").status == 204
    page.click("Delete 3 items", "Delete")
    page.expect(NAMES, ["d", "z +.txt"])
    page.click("Select all that are shown", "Delete 2 items", "Delete")
    page.expect("#keys-note", ["No files here."])


def test_many_uploads_have_a_total_and_are_cancelled_together(page, cluster, tmp_path):
    local(tmp_path / "tree/sub/a")
    sign_in(page, cluster)
    page.limit_upload(1024)
    page.choose("#picker", local(tmp_path / "empty", b""), local(tmp_path / "slow", bytes(8 * MIB)),
                *(local(tmp_path / str(i)) for i in range(297)))
    page.drop("#keys-card", tmp_path / "tree")
    expect_within(page, "#uploads-total", "Uploading: 1 of 300 files")
    expect_within(page, "#uploads-total", " of 8 MiB")
    page.click("Cancel all")
    page.expect("#uploads-total, #uploads li", ["Uploaded 1 of 300 files"])

    page.limit_upload(-1)
    page.choose("#folder-picker", tmp_path / "tree")  # it runs after all earlier uploads
    page.expect("#uploads-total", ["Uploaded 1 of 1 file"])
    expect_within(page, "#uploads-hint", "leave out the empty subfolders")
    assert cluster.keys() == ["empty", "tree/", "tree/sub/", "tree/sub/a"]


def test_a_large_file_with_progress_on_a_slow_link(page, cluster, download, tmp_path):
    large = local(tmp_path / "large.bin", os.urandom(LARGE_MIB * MIB))
    sign_in(page, cluster)
    page.limit_upload(MIB // 4)
    page.drop("#keys-card", large)
    page.expect("#uploads bdi", ["large.bin"])
    wait_until(lambda: 0 < page.eval("document.querySelector('#uploads-bar').value") < 1, LIMIT_S, "progress")
    page.click("Cancel")
    page.expect("#uploads-total, #uploads li", ["Uploaded 0 of 1 file"])
    page.limit_upload(-1)
    page.drop("#keys-card", local(tmp_path / "next"))
    page.expect(NAMES, ["next"])

    page.drop("#keys-card", large)
    page.expect(NAMES, ["large.bin", "next"])
    assert page.texts("#uploads li") == []
    saved = download("large.bin")
    assert saved.name == "large.bin" and filecmp.cmp(saved, large, shallow=False)
    saved.unlink()
    large.unlink()


def test_stored_html_is_saved_and_never_runs(page, cluster, download):
    markup, name = b"<script>document.title = sessionStorage.ran = 'ran'</script>", "<img src=x>.html"
    cluster.put(name, markup, {"Content-Type": "text/html"})
    sign_in(page, cluster)
    assert download(name).read_bytes() == markup
    ticket = cluster.http("POST", f"/tickets?key={quote(name)}").json()["ticket"]
    page.open(cluster.url(1, f"/download/{ticket}"))
    page.click(f"Delete {name}")
    page.expect("dialog h2", [f"Delete {name}?"])
    assert page.eval("[location.pathname, Object.keys(sessionStorage)]") == ["/", ["kvfs-token"]]
    assert page.devtools("Storage.getCookies")["cookies"] == []


def test_dots_in_a_key_reach_no_other_key(page, cluster, download, tmp_path):
    for key in "..", "a", "d/..", "d/../a":
        cluster.put(key, key.encode())
    sign_in(page, cluster)
    assert download("..").read_bytes() == b".."
    assert page.texts("[aria-label='Delete ..']") == []
    page.click("d/")
    page.click("../")
    page.expect(NAMES, ["a"])
    page.command("/refresh")
    assert download("a").read_bytes() == b"d/../a"
    page.drop("#keys-card", local(tmp_path / "é +%?#"))
    page.expect(NAMES, ["a", "é +%?#"])
    page.click("Delete a", "Delete")
    page.expect(NAMES, ["é +%?#"])
    assert cluster.keys() == ["..", "a", "d/..", "d/../é +%?#"]
    page.click("d/", "Delete ../", "Delete")
    page.expect(NAMES, [".."])
    page.click("Delete ..", "Delete")
    soon(cluster.keys, ["..", "a"])


def test_folders_are_created_uploaded_and_deleted(page, cluster, tmp_path):
    cluster.put("team/tree2")
    sign_in(page, cluster, "--prefix", "team/")
    page.click("New folder")
    page.press(".." + ENTER + "new" + ENTER)  # the dialog refuses ".."
    page.expect(NAMES, ["..new/", "tree2"])
    page.click("New folder")
    page.press("tree2" + ENTER)
    page.expect("dialog .error", ["Cannot create the folder: team/tree2 is a file"])
    page.click("Cancel")

    names = [f"tree/sub/{i:03}" for i in range(101)]  # Chromium reads 100 entries at a time
    for name in names:
        local(tmp_path / name)
    (tmp_path / "tree/empty").mkdir()
    page.drop("#keys-card", local(tmp_path / "..new"), tmp_path / "tree")
    soon(lambda: page.texts(NAMES), ["..new/", "tree/", "tree2"], 3 * LIMIT_S)
    page.expect("#uploads .error", ["Upload failed: team/..new is a folder"])
    page.click("Delete tree2", "Cancel")
    for key in ESCAPE, ENTER:
        page.click("Delete tree2")
        page.centre("Cancel")
        page.press(key)
        page.expect("dialog", [])
    assert cluster.keys() == [f"team/{k}" for k in ("..new/", "tree/", "tree/empty/", "tree/sub/", *names, "tree2")]

    cluster.put_many(f"team/tree/{i}" for i in range(900))  # a request deletes at most 1,000 keys
    page.click("Delete tree/", "Delete")
    page.expect(NAMES, ["..new/", "tree2"])
    assert cluster.keys() == ["team/..new/", "team/tree2"]


def test_replaced_files_and_their_versions(page, cluster, download, tmp_path):
    cluster.put("b2")
    kvctl(cluster, "snapshot", "create", "without")
    for key in "abcd":
        cluster.put(key, b"old")
    kvctl(cluster, "snapshot", "create", "monday")
    sign_in(page, cluster, make_token=token_with_trash)
    page.choose("#picker", *(local(tmp_path / name) for name in "abcde"))
    for name, choice in ("a", "Skip"), ("b", "Replace"), ("c", "Replace all"):
        page.expect("dialog h2", [f"Replace {name}?"])
        page.click(choice)
    page.expect(NAMES, ["a", "b", "b2", "c", "d", "e"])
    assert [cluster.get(key) for key in "abcde"] == [b"old", *[b"new"] * 4]

    page.click("Versions b")
    page.expect("dialog p", ["The trash has 1 earlier version. This file is in 1 snapshot."])
    assert [download(name).read_bytes() for name in ("Current version", "monday")] == [b"new", b"old"]
    assert download("Earlier version 1").read_bytes() == b"old"
    page.click("Restore Earlier version 1")
    expect_within(page, "dialog p", "2 earlier versions")
    assert cluster.get("b") == b"old"
    page.click("Close", "Status", "monday")
    page.expect("#keys-title", ["Files in monday"])
    page.command("/refresh")
    saved = download("c")
    assert (saved.name, saved.read_bytes()) == ("c", b"old")
    assert page.texts("#write-tools, #drop-hint, .delete") == []


def test_deleted_files_come_back_from_the_trash(page, cluster, download):
    keys = "team/<b>", "team/d/inner", "team/stays"
    for key in keys:
        cluster.put(key, key.encode())
    sign_in(page, cluster, "--prefix", "team/", make_token=token_with_trash)
    page.click("Delete <b>", "Delete", "Delete d/", "Delete")
    page.expect(NAMES, ["stays"])
    page.focus("#snapshot")
    page.press("D")
    page.expect("#keys-title", ["Deleted files"])
    page.expect(NAMES, ["d/", "<b>"])
    assert download("<b>").read_bytes() == b"team/<b>"
    page.click("Restore <b>")
    page.expect(NAMES, ["d/"])
    page.click("d/", "Restore inner")
    page.expect("#keys-note", ["No deleted files here."])
    assert [cluster.get(key).decode() for key in keys] == list(keys)


def test_a_read_only_token_is_offered_no_changes(page, cluster, download, tmp_path):
    cluster.put("team/a")
    cluster.put("team/d/a")
    sign_in(page, cluster, "--role", "read-only", "--prefix", "team/")
    page.expect("#keys-card :is(a, button, [type=checkbox])",
                ["team/", "Usage", "Refresh", "Find", "d/", "Download", "Versions"])
    page.drop("#keys-card", local(tmp_path / "b"))
    assert download("a").read_bytes() == b"value"
    assert page.texts("#uploads li, #drop-hint") == []
    page.click("Versions a")
    kvctl(cluster, "token", "revoke", "visitor")
    page.expect("h2", ["This cluster requires a token"])


def test_a_full_quota_and_an_outage_are_reported(page, cluster, download, tmp_path):
    cluster.put("team/a", os.urandom(2 * MIB))
    set_quota(cluster, "team/", "--bytes", "1M")
    sign_in(page, cluster, "--prefix", "team/")
    page.drop("#keys-card", local(tmp_path / "b", os.urandom(16 * MIB)), local(tmp_path / "c"))
    page.expect("#uploads-total", ["Uploaded 0 of 2 files"])
    expect_within(page, "#uploads .error", "quota")
    page.expect("#uploads .muted", ["Not uploaded"])
    expect_within(page, "#keys-quota", "Quota of team/: 2 MiB of 1 MiB")
    page.click("Dismiss")
    assert download("a").stat().st_size == 2 * MIB

    cluster.kill9(2, 3)
    page.click("Download a")
    expect_within(page, "#keys-error", "Cannot download team/a: ")
    page.drop("#keys-card", tmp_path / "b")
    expect_within(page, "#uploads .error", "Upload failed: ")
    page.click("Delete a", "Delete")
    expect_within(page, "#keys-error", "Cannot delete team/a: nothing was stored")


def stop_timers(page):
    """Holds back the page's new timeouts until the result is called, however slow the test is."""
    page.eval("void (held = [], start = setTimeout, setTimeout = (...call) => void held.push(call))")
    return lambda: page.eval("void (setTimeout = start, held.forEach(call => setTimeout(...call)))")


def point_of(page, selector):
    return page.eval("(r => [r.x + r.width / 2, r.y + r.height / 2])"
                     "(document.querySelector(arguments[0]).getBoundingClientRect())", selector)


def test_a_double_tap_does_not_answer_the_question_that_it_opens(page, cluster):
    keys = [f"{folder}/file" for folder in "abcdefgh"]
    cluster.put_many(keys)
    page.emulate(390, 844, "light")
    sign_in(page, cluster)
    point = page.centre("Delete b/")
    resume = stop_timers(page)
    page.tap(point)
    for selector in "dialog .danger", "dialog [type=button]":  # wherever the finger is
        page.tap(point_of(page, selector))
    page.press(ENTER)
    resume()
    point = page.centre("Delete")
    assert (page.texts("dialog h2"), cluster.keys()) == (["Delete b/?"], keys)
    page.tap(point)
    soon(cluster.keys, keys[:1] + keys[2:])


def test_a_double_click_replaces_one_file(page, cluster, tmp_path):
    for key in "ab":
        cluster.put(key, b"old")
    sign_in(page, cluster)
    page.choose("#picker", *(local(tmp_path / name) for name in "ab"))
    point = page.centre("Replace")
    page.tap(point)
    page.expect("dialog h2", ["Replace b?"])
    assert page.centre("Replace") == point
    page.tap(point, count=2)  # as late as any system's setting may allow
    page.click("Skip")
    page.expect("#uploads-total", ["Uploaded 1 of 2 files"])
    assert [cluster.get(key) for key in "ab"] == [b"new", b"old"]


@pytest.mark.parametrize("name, shown", [
    ("👩\u200d💻".encode(), "👩\u200d💻"),
    ("می\u200cرود".encode(), "می\u200cرود"),
    ("a\u200d\ufeff\n\\u{41}".encode(), "a\\u{200d}\\u{feff}\\u{0a}\\u{41}"),
    (b"\xff\xc3\xa9\xed\xb0\x80", "\\xff\\xc3\\xa9\\xed\\xb0\\x80"),
], ids=["emoji", "persian", "invisible", "not-utf-8"])
def test_rename_and_find_change_only_what_is_typed(page, cluster, name, shown):
    cluster.put(name)
    cluster.put("other")
    sign_in(page, cluster)
    page.click(f"Rename {shown}")
    page.press(END + ".txt" + ENTER)
    soon(lambda: cluster.get(name + b".txt"), b"value")
    page.open(cluster.url(1, f"/#files/{quote(name)}"))
    page.expect(NAMES, [f"{shown}.txt"])
    page.focus("#prefix")
    page.press(END + ".t" + ENTER)
    page.expect("#keys-note", [f'1 item beginning with "{shown}.t"'])


def test_a_repeated_upload_leaves_no_error(page, cluster, tmp_path):
    chosen = [local(tmp_path / name) for name in "ab"]
    sign_in(page, cluster)
    for is_busy in False, True:
        cluster.put("b/in-the-way")
        page.choose("#picker", chosen[1])
        page.expect("#uploads .error", ["Upload failed: b is a folder"])
        if is_busy:  # it fails again, and is then repeated behind an upload that still runs
            page.limit_upload(1024)
            page.choose("#picker", chosen[1], local(tmp_path / "slow", bytes(MIB)))
            page.expect("#uploads bdi", ["b", "slow"])
            page.expect("#uploads .error", ["Upload failed: b is a folder"])
        assert cluster.http("DELETE", "/kv/b/in-the-way").status == 204
        page.choose("#picker", *chosen[is_busy:])
        page.limit_upload(-1)
        page.expect("#uploads-total, #uploads li", ["Uploaded 2 of 2 files"])
        assert cluster.http("DELETE", "/kv/b").status == 204


def test_an_upload_neither_changes_a_symlink_nor_hides_a_file(page, cluster, mount, tmp_path):
    (mount.path / "link").symlink_to("a.txt")
    cluster.put("a.txt")
    sign_in(page, cluster)
    page.choose("#picker", local(tmp_path / "link"))
    page.expect("#uploads .error", ["Upload failed: link is a symlink; delete it first"])
    for folder, cause in ("a.txt/", "a.txt is a file"), ("link/deep/er/", "link is a symlink"):
        page.open(cluster.url(1, f"/#files/{folder}"))
        page.expect("#keys-note", ["No files here."])
        page.choose("#picker", local(tmp_path / "new"))
        page.expect("#uploads .error", [f"Upload failed: {cause}"])
        page.click("New folder")
        page.press("sub" + ENTER)
        page.expect("dialog .error", [f"Cannot create the folder: {cause}"])
        page.click("Cancel")
    assert (cluster.keys(), cluster.get("link")) == (["a.txt", "link"], b"a.txt")


def test_a_refused_name_or_token_is_explained(page, cluster):
    cluster.put("a.txt")
    cluster.put("w/file")
    page.expect("main h2", ["This cluster requires a token"])
    for text, cause in (f"Bearer {cluster.admin_token}", "follows Bearer"), ("kvfs_1 2", "Character 7 is a space"):
        page.paste(text)
        page.press(ENTER)
        expect_within(page, "#sign-in-error", cause)
        page.eval("document.querySelector('#token').select()")
    sign_in(page, cluster)
    for action in "New folder", "Rename a.txt":
        page.click(action)
        for name, cause in [("  ", "cannot be empty, or only spaces"), ("w/a.txt", "cannot contain /"),
                            ("..", "cannot be . or .."), ("é" * 128, "can have 255 bytes, and this has 256")]:
            page.eval("document.querySelector('dialog input').select()")
            page.paste(name)
            page.press(ENTER)
            page.expect("dialog .error", [f"A name {cause}."])
        page.click("Cancel")
    page.click("New folder")
    page.press("w" + ENTER)
    page.expect("dialog .error", ["Cannot create the folder: w/ already exists"])
    assert cluster.keys() == ["a.txt", "w/file"]


def test_a_list_says_what_it_leaves_out(page, cluster):
    cluster.put_many(["archive/a", "summaries/a", *(f"report-{i}" for i in range(500))])
    sign_in(page, cluster)
    expect_within(page, "#keys-partial", "More folders and files may follow")
    page.click("Show more")
    page.expect("#keys a, #keys-partial", ["archive/", "summaries/"])
    page.focus("#prefix")
    page.press("Report" + ENTER)
    expect_within(page, "#keys-note", 'No name here begins with "Report". Find needs the exact beginning')


def test_a_list_can_be_refreshed(page, cluster):
    sign_in(page, cluster)
    page.expect("#keys-note", ["No files here."])
    for count, label in enumerate(("Files", "Refresh", "Find"), 1):
        cluster.put(label)
        page.click(label)
        soon(lambda: len(page.texts(NAMES)), count)
    cluster.kill9(2, 3)
    page.click("Refresh")
    expect_within(page, "#list-error", "Cannot list the files")
    cluster.start(2, 3)
    page.expect("#verdict", ["All nodes healthy"])
    page.click("Files")
    page.expect("#keys-note", ["3 items"])
    assert page.texts("#list-error") == [""]


def test_a_few_keys_lead_from_any_row_to_delete(page, cluster):
    cluster.put_many(f"{i:03}" for i in range(120))
    sign_in(page, cluster)
    page.expect("#keys-note", ["120 items"])
    page.focus("[aria-label='Select 099']")
    page.press(" " + DELETE)
    page.expect("dialog h2", ["Delete 099?"])
    page.press(ESCAPE)
    page.expect("dialog", [])
    page.press(TAB * 2, holding=SHIFT)
    page.expect(":focus", ["Delete 1 item"])


def warns_before_leaving(page):
    return page.eval("!dispatchEvent(new Event('beforeunload', {cancelable: true}))")


def test_leaving_does_not_end_work_without_a_word(page, cluster, tmp_path):
    cluster.put("folder/file")
    sign_in(page, cluster)
    page.click("Delete folder/")
    cluster.sigstop(1)
    page.click("Delete")
    page.expect("#keys-progress", ["Deleting folder/…"])
    assert warns_before_leaving(page)
    cluster.sigcont(1)
    page.expect("#keys-note", ["No files here."])
    assert not warns_before_leaving(page)

    page.limit_upload(1024)
    page.choose("#picker", local(tmp_path / "slow", bytes(MIB)), local(tmp_path / "then"))
    assert warns_before_leaving(page)
    page.click("Sign out", "Stay")
    page.limit_upload(-1)
    page.expect(NAMES, ["slow", "then"])
    page.click("Sign out")
    page.expect("main h2", ["This cluster requires a token"])


def test_going_back_closes_a_dialog_and_a_double_click_opens_one_folder(page, cluster):
    cluster.put("a/b/file")
    sign_in(page, cluster)
    point = page.centre("a/")
    page.tap(point)
    assert page.centre("b/") == pytest.approx(point, abs=2)
    page.tap(point, count=2)
    assert page.eval("location.hash") == "#files/a/"
    page.click("Delete b/")
    page.command("/back")
    page.expect("#keys th, dialog", ["a/"])
    assert cluster.keys() == ["a/b/file"]


def test_only_snapshots_of_a_folder_are_offered_there(page, cluster):
    cluster.put_many(["docs/a", "work/a"])
    kvctl(cluster, "snapshot", "create", "monday", "--prefix", "work/")
    sign_in(page, cluster)
    expect_within(page, "#snapshot", "monday")
    page.click("docs/")
    page.expect("#snapshot", ["Current\nDeleted files"])
    page.open(cluster.url(1, "/#files/docs/?snapshot=monday"))
    page.expect("#keys-note", ["The snapshot monday covers only work/"])


def test_a_new_token_starts_in_its_own_directory(page, cluster):
    cluster.put_many(["old/a", "new/b"])
    sign_in(page, cluster, "--prefix", "old/")
    page.expect(NAMES, ["a"])
    kvctl(cluster, "token", "revoke", "visitor")
    sign_in(page, cluster, "--prefix", "new/", name="next")
    page.expect(NAMES, ["b"])


SMALL_TARGETS = """[...document.querySelectorAll('a, button, input, select')].filter(e => e.checkVisibility())
    .filter(e => (r => Math.min(r.width, r.height) < 24)(e.getBoundingClientRect())).map(e => e.outerHTML)"""
BROKEN_WORDS = r"""[...document.querySelectorAll('body *')].flatMap(e => [...e.childNodes])
    .filter(node => node instanceof Text).flatMap(node => [...node.data.matchAll(/[A-Za-z]+/g)].filter(word => {
        const range = new Range();
        range.setStart(node, word.index);
        range.setEnd(node, word.index + word[0].length);
        return range.getClientRects().length > 1;
    }).map(word => word[0]))"""


def test_the_page_suits_a_phone(page, cluster, tmp_path):
    def check():
        assert (page.eval(SMALL_TARGETS), page.eval(BROKEN_WORDS)) == ([], [])
        assert page.eval("document.documentElement.scrollWidth") == 390

    cluster.put_many(["a/a", "b/in-the-way", "file"])
    kvctl(cluster, "snapshot", "create", "monday")
    page.emulate(390, 844, "light")
    sign_in(page, cluster)
    page.choose("#picker", local(tmp_path / "b"))
    expect_within(page, "#uploads .error", "b is a folder")
    expect_within(page, "#snapshot", "monday")
    check()
    page.click("Select all that are shown")
    page.expect("#delete-selected", ["Delete 3 items"])
    page.click("Versions file")
    expect_within(page, "dialog small", "Taken ")
    assert page.eval("getComputedStyle(document.querySelector('dialog td + td'), '::before').content") == '"Modified"'
    check()
    page.click("Close", "Status")
    page.expect("#snapshots a", ["monday"])
    check()
    page.click("a/")
    page.expect("#usage th", ["Directly in this folder"])
    check()
