"""test_kvctl_watch.py - kvctl watch prints each confirmed change once, and says when it may have missed some."""
import contextlib
import os
import re
import signal
import subprocess
import time
from urllib.parse import quote

import pytest

from clusters.elastic import join
from kvctl import KVCTL, kvctl, run
from kvtest import ROOT, soon, wait_until
from clusters.secured import SecuredCluster
from features.watching import LIMIT_S, Watch, start_watch

OVERLAP_S = 2  # after which the streams of the other nodes cover for a lost one


@pytest.fixture
def make_watch():
    with contextlib.ExitStack() as cleanup:
        yield lambda *args: cleanup.enter_context(contextlib.closing(Watch(*args)))


def put(cluster, *keys):
    for key in keys:
        assert cluster.http("PUT", f"/kv/{quote(key)}", b"value").status < 300
    return [f"put {key}" for key in keys]


def expect(cluster, watch, *lines):
    """Exactly these lines have come since the last call. A stall of the machine may add a gap."""
    watch.wait_for(*lines)
    watch.wait_for(*put(cluster, "in/end"))
    assert sorted(line for line in watch.lines() if line not in ("gap", "put in/")) == sorted([*lines, "put in/end"])
    watch.events.clear()


def test_each_change_below_the_prefix_is_one_line(cluster, make_watch):
    put(cluster, "in/old", "in/untouched")
    watch = make_watch(cluster, "in/")
    put(cluster, "out/a", "in")
    expect(cluster, watch, *put(cluster, *(f"in/{i}" for i in range(200))))
    cluster.http("DELETE", "/kv/in/0")
    cluster.http("POST", "/kv/in/new?move_from=in/old")
    expect(cluster, watch, "delete in/0", "delete in/old", "put in/new", *put(cluster, "in/1"))
    cluster.http("PUT", "/kv/in/brief?ttl=1", b"")
    watch.wait_for("delete in/brief")


def test_a_write_through_a_hard_link_is_reported_for_the_watched_names(cluster, mount, make_watch):
    put(cluster, "in/end", "outside")
    for name in "in/a", "in/b":
        os.link(mount.path / "outside", mount.path / name)
    watch = make_watch(cluster, "in/")
    put(cluster, "outside")
    expect(cluster, watch, "put in/a", "put in/b")
    (mount.path / "outside").unlink()
    (mount.path / "in/a").unlink()
    watch.wait_for("delete in/a")
    watch.wait_for(*put(cluster, "in/end"))
    watch.events.clear()
    expect(cluster, watch, *put(cluster, "in/b"))


def test_odd_keys_stay_on_their_line_and_a_closed_pipe_ends_the_watch(cluster):
    key = b" a b\ngap\\\xff\xc3\xa9 "
    for option, output in (("--initial-gap", b"gap\nput \\x20a b\\x0agap\\x5c\\xff\xc3\xa9\\x20\n"),
                           ("-0", b"put " + key + b"\0")):
        with start_watch(cluster, option) as proc:
            put(cluster, key)
            assert proc.stdout.read(len(output)) == output
        assert proc.returncode == 0


def test_paths_are_those_of_a_mount(cluster, mount, make_watch):
    keys = "in/../../x", "in//y", "/z", "in/%2E", ".kvfs/status", "in/" + "n" * 300, "in/a/b", "in/a"
    watch = make_watch(cluster, "--paths")
    for key in keys:
        cluster.http("PUT", f"/kv/{quote(key)}", key.encode())
    watch.wait_for(*(f"put {key}" for key in keys))
    paths = {event.get("key"): event.get("path") for event in watch.events}
    assert [(mount.path / paths[key]).read_text() for key in keys] == list(keys)


def test_the_manuals_loop_is_right_for_any_name(cluster):
    names = {b"../../a.pdf": b"%2E%2E/%2E%2E/a.pdf", b" b\n\\*\xff.pdf": b" b\n\\*\xff.pdf", b"z.pdf": b"z.pdf"}
    put(cluster, *(b"incoming/" + name for name in (*names, b"c.pdf ", b"d.pdf/", b"y\xc3")))
    loop = re.search(r"^    kvctl watch .*?^    done", (ROOT / "docs/operations/kvctl.md").read_text(), re.M | re.S)[0]
    output = cluster.dir / "converted"
    output.touch()
    script = f"""kvctl() {{ {KVCTL} --config {cluster.config_path} "$@"; }}
                 pdftotext() {{ printf '%s\\0' "$1" >>{output}; }}
                 {loop}"""
    with subprocess.Popen(["bash", "-c", script], env={**os.environ, "LC_ALL": "C.UTF-8"},
                          start_new_session=True) as shell:
        try:
            wait_until(lambda: len(set(output.read_bytes().split(b"\0"))) > len(names), LIMIT_S, "the loop runs")
        finally:
            os.killpg(shell.pid, signal.SIGKILL)
    assert set(output.read_bytes().split(b"\0")[:-1]) == {b"/mnt/kv/incoming/" + path for path in names.values()}


def test_settle_reports_only_quiet_new_contents(cluster, mount, make_watch):
    (mount.path / "in").mkdir()
    watch = make_watch(cluster, "--settle=1", "in/")
    began = {0: time.monotonic()}  # the time before the file got each size
    with open(mount.path / "in/a", "wb", buffering=0) as file:
        for size in range(1, 11):
            began[size] = time.monotonic()
            file.write(b"x")
            os.fsync(file.fileno())
            time.sleep(0.15)
    wait_until(lambda: any(event.get("size") == 10 for event in watch.events), LIMIT_S, "the whole file is reported")
    assert all(event["at"] >= began[event["size"]] + 1 for event in watch.events if event["kind"] == "put")
    watch.events.clear()
    (mount.path / "in/a").chmod(0o600)
    (mount.path / "in/link").symlink_to("a")
    (mount.path / "in/directory").mkdir()
    watch.wait_for(*put(cluster, "in/end"))
    assert watch.lines() == ["put in/end"] or "gap" in watch.lines()
    (mount.path / "in/a").rename(mount.path / "in/b")
    watch.wait_for("delete in/a", "put in/b")


def test_a_scan_reports_existing_keys_and_those_of_a_gap(cluster, mount, make_watch):
    lines = put(cluster, "outside", *(f"in/{i}" for i in range(1010)))[1:]  # more than a page
    os.link(mount.path / "outside", mount.path / "in/link")
    watch = make_watch(cluster, "--scan", "--settle=1", "in/")
    watch.wait_for("gap", "put in/link", *lines)
    watch.proc.send_signal(signal.SIGSTOP)
    for key in "in/missed", "in/pending":
        cluster.crash()
        put(cluster, key)
    watch.proc.send_signal(signal.SIGCONT)
    watch.wait_for("put in/missed", "put in/pending")


def test_a_dead_node_is_no_gap_and_copied_keys_are_no_changes(cluster, make_watch):
    put(cluster, *(f"in/old{i}" for i in range(30)))
    before = {i: cluster.metric(i, "kvfs_watchers") for i in cluster.nodes()}
    watch = make_watch(cluster, "in/")
    soon(lambda: all(cluster.metric(i, "kvfs_watchers") > n for i, n in before.items()), True)
    while not watch.events or watch.events[-1]["at"] - watch.events[0]["at"] < OVERLAP_S:
        watch.wait_for(*put(cluster, f"in/overlap{len(watch.events)}"))
    watch.events.clear()
    cluster.kill9(3)
    watch.wait_for(*put(cluster, "in/a"))
    assert watch.lines() == ["put in/a"]
    cluster.wipe(3)
    cluster.start(3)
    run(cluster, "node", "add", *join(cluster, 4))
    watch.wait_for("gap")
    cluster.kill9(2)
    expect(cluster, watch, "put in/a", *put(cluster, *(f"in/new{i}" for i in range(30))))


def test_a_change_that_the_nodes_have_forgotten_is_a_gap(cluster, make_watch):
    watch = make_watch(cluster, "in/")
    watch.proc.send_signal(signal.SIGSTOP)
    for key in "in/missed", "in/pending":
        cluster.crash()
        put(cluster, key)
    watch.proc.send_signal(signal.SIGCONT)
    watch.wait_for("gap")
    watch.wait_for(*put(cluster, "in/later"))


def test_a_token_sees_only_its_prefix_until_it_is_revoked(make_cluster, make_watch):
    cluster = make_cluster(SecuredCluster)
    token = cluster.dir / "in.token"
    token.write_bytes(kvctl(cluster, "token", "create", "in", "--role=read-only", "--prefix=in/").stdout)
    assert b"outside the token's prefix" in kvctl(cluster, "--token-file", token, "watch", "out/", code=4).stderr
    watch = make_watch(cluster, "--token-file", token)
    put(cluster, "out/secret")
    expect(cluster, watch, *put(cluster, "in/a"))
    kvctl(cluster, "token", "revoke", "in")
    assert watch.proc.wait(LIMIT_S) == 4
