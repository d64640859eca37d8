"""kvctl deletions, top and clients, .kvfs/activity, and the log lines that name a client."""
import json
import os
import pathlib
import re
import shlex
import socket
import stat
import subprocess

import pytest

from clusters.keys import put_each
from clusters.s3 import SecuredS3
from features.trash_tokens import token_with_trash
from features.trees import described, fill
from host.users import acting_as
from features.writebehind import WARM, workplace
from kvctl import KVCTL, kvctl
from kvtest import ROOT, meanwhile, soon

HOST = socket.gethostname()


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(SecuredS3)


@pytest.fixture
def mount_as(cluster, make_mount):
    """mount_as(name, *options) mounts with a new token of that name."""
    def make(name, *options):
        token = cluster.dir / f"{name}.token"
        token.write_bytes(kvctl(cluster, "token", "create", name).stdout)
        return make_mount(f"token_file={token}", *options)

    return make


@pytest.fixture
def s3(cluster):
    client = cluster.s3(cluster.credentials("pipeline"))
    assert client.call("PUT", "box").status == 200
    return client


def ask(cluster, *args, code=0):
    return json.loads(kvctl(cluster, "--json", *args, code=code).stdout)


def events(cluster, *fields, code=0):
    return sorted(tuple(event.get(name) for name in fields)
                  for event in ask(cluster, "deletions", "--list", code=code)["events"])


def shell(line):
    """Runs a command as it was printed."""
    env = {**os.environ, "PATH": f"{pathlib.Path(KVCTL).parent}:{os.environ['PATH']}"}
    done = subprocess.run(["bash", "-c", line], env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          check=False)
    assert done.returncode == 0, done
    return done.stdout


def run(*command):
    """Returns the pid."""
    with subprocess.Popen(command) as process:
        assert process.wait() == 0
    return process.pid


def test_two_commands_find_and_undo_an_rm_r(cluster, mount_as, s3):
    careless, other = mount_as("careless"), mount_as("other")
    docs, scratch = other.path / "box/docs", other.path / "box/scratch"
    fill(docs / "guide")
    scratch.mkdir()
    for name in "renamed", "deleted", "deleted-by-s3", "edited":
        (docs / "guide" / f"to-be-{name}").write_text("old")
    (docs / "stays").write_text("old")
    (docs / "guide/to-be-renamed").rename(docs / "renamed")
    (docs / "guide/to-be-deleted").unlink()
    assert s3.call("DELETE", "box/docs/guide/to-be-deleted-by-s3").status == 204
    (docs / "stays").write_text("newer")
    soon(lambda: sorted(p.name for p in (careless.path / "box/docs/guide").glob("to-be-*")), ["to-be-edited"])
    before = described(docs / "guide")

    def work(i, _):
        if i == 0:
            (scratch / "f").write_text("x")
            (scratch / "f").unlink()
        else:
            s3.store("box/incoming", b"x")
            assert s3.call("DELETE", "box/incoming").status == 204

    with meanwhile(2, work):
        pid = run("rm", "-r", careless.path / "box/docs/guide")
        advice = re.search(r"`(kvctl deletions --path )\S+?`", (ROOT / "docs/guide/troubleshooting.md").read_text())[1]
        shown = shell(f"{advice}box/docs --config {shlex.quote(str(cluster.config_path))}")
        assert re.search(rf"{HOST}:{careless.path} +careless +{os.getuid()} +{pid} +"
                         rf"deleted {len(before)} keys in box/docs/guide/, by rm\n", shown), shown
        shell(shown.splitlines()[-1] + " --yes")

    docs = mount_as("fresh").path / "box/docs"
    after = described(docs / "guide")
    for name in (name for name in before if stat.S_ISDIR(before[name][0])):
        del before[name][3], after[name][3]  # a directory's time does not come back
    assert after == before
    assert {p.name: p.read_text() for p in docs.iterdir() if p.is_file()} == {"renamed": "old", "stays": "newer"}


def test_the_printed_command_takes_the_versions_of_its_run(cluster, mount):
    keys = "d%20'%C3%A4/a", "d%20'%C3%A4/b"
    put_each(cluster, *keys)
    assert b"no such deletion" in kvctl(cluster, "deletions").stdout
    folder = mount.path / "d 'ä"
    run("rm", folder / "a", folder / "b")
    assert cluster.http("PUT", "/kv/d%20'%C3%A4/b", b"later").status == 201
    assert cluster.http("DELETE", "/kv/d%20'%C3%A4/b").status == 204
    shell(kvctl(cluster, "deletions").stdout.decode().splitlines()[-1] + " --yes")
    assert [cluster.http("GET", f"/kv/{key}").body for key in keys] == [b"old", b"old"]


@pytest.mark.parametrize("options", [(), ("writebehind",)])
def test_renames_and_links_are_told_from_deletions(cluster, mount_as, options):
    mount = mount_as("m", *options)
    top = workplace(mount, "top")
    (top / "dir").mkdir()
    for name in "a", "b", "c", "plain", "first", "other", "dir/x", "overwritten":
        (top / name).write_text(name)
    os.link(top / "first", top / "second")
    os.link(top / "other", top / "alias")
    mount.stop()
    mount.start()
    workplace(mount, "top")
    (top / "overwritten").write_text("new")
    (top / "a").rename(top / "a2")
    (top / "b").rename(top / "c")
    (top / "dir").rename(top / "dir2")
    pid = run("rm", top / "plain", top / "first", top / "alias")
    mount.stop()
    fields = "key", "action", "to", "token", "doubtful"
    soon(lambda: [event for event in events(cluster, *fields) if event[0] != f"top/{WARM}"], [
        (f"top/{key}", action, to and f"top/{to}", "m", False) for key, action, to in [
            ("a", "renamed", "a2"), ("alias", "deleted", None), ("b", "renamed", "c"), ("c", "replaced", None),
            ("dir/", "renamed", "dir2/"), ("dir/x", "renamed", "dir2/x"), ("first", "deleted", None),
            ("overwritten", "overwrote", None), ("plain", "deleted", None)]])
    assert {event["pid"] for event in ask(cluster, "deletions", "--list")["events"]
            if event["action"] == "deleted" and event["key"] != f"top/{WARM}"} == {pid}


def test_a_reader_that_removes_a_deleted_link_hides_nobody(cluster, mount_as):
    """A reader may replace the alias by a tombstone before the deleting client does."""
    top = mount_as("m").path
    names = [f"link-{i:03}" for i in range(200)]
    (top / "file").write_text("x")
    for name in ("home", *names):
        os.link(top / "file", top / name)
    current = names[0]
    with meanwhile(3, lambda i, _: cluster.http("HEAD", f"/kv/{current}", node=i + 1)):
        for current in names:
            (top / current).unlink()
    soon(lambda: sorted((event["key"], event["token"]) for event in ask(cluster, "deletions", "--list")["events"]
                        if not event["doubtful"]), [(name, "m") for name in names])


def test_http_s3_kvctl_and_expiry_are_named(cluster, mount, s3):
    put_each(cluster, "one", "many/a", "many/b", "from", "onto", "box/one", "box/several", "linked")
    os.link(mount.path / "linked", mount.path / "link")
    kvctl(cluster, "snapshot", "create", "s", "--prefix", "extra/")
    put_each(cluster, "extra/k", "brief?ttl=1")
    kvctl(cluster, "snapshot", "restore", "s", "--prefix", "extra/")
    for method, path in [("DELETE", "/kv/one"), ("DELETE", "/kv/link"), ("DELETE", "/kv?prefix=many/"),
                         ("POST", "/kv/onto?move_from=from")]:
        assert cluster.http(method, path).status in (200, 204)
    assert cluster.http("DELETE", "/kv/never-there").status == 404
    assert s3.call("DELETE", "box/one").status == 204
    assert s3.delete_many("box", ["several", "never-there"]).status == 200
    soon(lambda: events(cluster, "key", "action", "kind", "token"), [
        ("box/one", "deleted", "s3", "pipeline"), ("box/several", "deleted", "s3", "pipeline"),
        ("brief", "deleted", "expiry", None), ("extra/k", "deleted", "kvctl", "admin"),
        ("from", "renamed", "http", "admin"), ("link", "deleted", "http", "admin"),
        ("many/a", "deleted", "http", "admin"), ("many/b", "deleted", "http", "admin"),
        ("one", "deleted", "http", "admin"), ("onto", "replaced", "http", "admin")])


def test_the_trash_outlasts_a_restart_and_a_node_that_is_down_is_named(cluster, mount_as):
    put_each(cluster, "a%1Bb")
    (mount_as("m").path / "a\x1bb").unlink()
    cluster.wait("repaired")
    cluster.stop(1, 2, 3)
    cluster.start(1, 2)
    for command in "deletions", "clients", "top":
        assert b"what node-3 has seen is missing" in kvctl(cluster, command, code=5).stderr
    assert events(cluster, "key", "token", "doubtful", code=5) == [("a\x1bb", "m", False)]
    done = kvctl(cluster, "deletions", "--since", "7d", code=5)
    assert b"deleted a\\x1bb, by " in done.stdout and b"The trash reaches back to" in done.stdout
    assert b"--since 7d reaches beyond the trash" in done.stderr


def test_a_token_sees_only_its_prefix_and_nothing_older_than_itself(cluster):
    def delete(*keys):
        for key in keys:
            assert cluster.http("DELETE", f"/kv/{key}").status == 204

    def seen():
        done = kvctl(cluster, "--json", "--token-file", token, "deletions", "--list", "--path", "team/")
        return {event["key"] for event in json.loads(done.stdout)["events"]}

    put_each(cluster, "team/stays", "team/former", "team/new", "elsewhere")
    delete("team/former")
    token = cluster.dir / "team.token"
    token.write_text(token_with_trash(cluster, "team", "--prefix", "team/"))
    delete("team/new", "elsewhere")
    assert seen() == {"team/new"}
    kvctl(cluster, "--token-file", token, "deletions", "--path", "elsewhere", code=4)


def test_bad_input_is_named_and_only_an_admin_may_ask(cluster):
    for *args, named in [("deletions", "--since", "2 fortnights"), ("top", "--sort", "colour"),
                         ("top", "--every", "0")]:
        assert named.encode() in kvctl(cluster, *args, named, code=2).stderr
    assert b"is on no kvfs mount" in kvctl(cluster, "deletions", "--path", "/team", code=2).stderr
    token = cluster.dir / "writer.token"
    token.write_bytes(kvctl(cluster, "token", "create", "writer").stdout)
    for command in "clients", "top":
        assert b"admin token" in kvctl(cluster, "--token-file", token, command, code=4).stderr
    for path in "/activity", "/activity/overview":
        assert cluster.http("GET", path, token=token.read_text().strip()).status == 403


def test_clients_and_top_name_each_door(cluster, mount_as, s3):
    idle, busy = mount_as("idle"), mount_as("busy")
    (busy.path / "team/src/deep").mkdir(parents=True)
    s3.store("box/tables/big", bytes(8 << 20))
    listed = {(c["client"], c["token"], c["version"]) for c in ask(cluster, "clients")["clients"]}
    version = (idle.path / ".kvfs/version").read_text().strip()
    assert {(f"{HOST}:{idle.path}", "idle", version), (f"{HOST}:{busy.path}", "busy", version)} <= listed
    assert [client[-5:] for client, token, _ in listed if token == "pipeline"] == [" (S3)"]

    def work(i, _):
        if i == 0:
            (busy.path / "team/src/deep/f").write_text("x")
        elif i == 1:
            assert s3.get("box/tables/big").status == 200
        else:
            assert cluster.http("PUT", "/kv/uploads/u", bytes(4 << 20)).status in (200, 201)

    def first(*options):
        return [(row["token"], row["directory"]) for row in ask(cluster, "top", *options)["rows"][:1]]

    with meanwhile(3, work):
        soon(first, [("busy", "team/src/")])
        soon(lambda: first("--sort", "read"), [("pipeline", "box/tables/")])
        soon(lambda: first("--sort", "written"), [("admin", "uploads/")])
        soon(lambda: first("--sort", "read", "team/"), [("busy", "team/src/deep/")])
        assert re.search(rf"{busy.path} +busy +team/src/ ", kvctl(cluster, "top").stdout.decode())


def test_administrative_changes_and_refused_tokens_are_logged(cluster):
    def lines(event):
        return {line.split(f" {event} ")[1] for i in (1, 2, 3) for line in cluster.log(i).splitlines()
                if f" {event} " in line}

    for command in ["token create boss --role admin", "token revoke boss", "quota set team/ --bytes 1G",
                    "quota set team/ --bytes 2G", "quota remove team/", "snapshot create s", "snapshot delete s",
                    "ring set copy_rate=1000000"]:
        kvctl(cluster, *command.split())
    changes = [re.fullmatch(rf'what=(\w+) action=(\w+) name=(\S+) token=admin addr=\S+ client="{HOST} \(kvctl\)"', line)
               for line in lines("admin-change")]
    assert {" ".join(change.groups()) for change in changes} == {
        "token created boss", "token removed boss", "quota created team/", "quota changed team/",
        "quota removed team/", "snapshot created s", "snapshot removed s", "ring changed -"}
    assert lines("token-refused") == set()
    for _ in range(3):
        assert cluster.http("GET", "/kv/a", token="kvfs_" + "0" * 64).status == 401
    assert cluster.s3(("nobody", "wrong"), node=2).get("box/a").status == 403
    assert [re.findall(r"token-refused addr=\S+ via=(\w+)", cluster.log(i)) for i in (1, 2)] == [["HTTP"], ["S3"]]


@pytest.mark.root
def test_the_mount_shows_users_only_their_own_activity(make_mount):
    def activity():
        return json.loads((top / ".kvfs/activity").read_text())

    top = make_mount("allow_other").path
    top.chmod(0o777)
    top.parent.chmod(0o755)
    with open(top / "secret", "w"), subprocess.Popen(["tee", top / "theirs"], stdin=subprocess.PIPE, user=1234) as tee:
        soon(lambda: activity()["open_files"], [{"path": "secret", "pid": os.getpid(), "writes": True},
                                                {"path": "theirs", "pid": tee.pid, "writes": True}])
        assert (tee.pid, 1234, "tee") in [(p["pid"], p["uid"], p["command"]) for p in activity()["processes"]]
        for i in range(30):
            (top / f"f{i}").touch()
        busiest = activity()["processes"][0]
        assert (busiest["pid"], busiest["uid"]) == (os.getpid(), 0) and busiest["calls"] >= 30
        with acting_as(1234):
            own = activity()
        assert [f["path"] for f in own["open_files"]] == ["theirs"]
        assert {p["uid"] for p in own["processes"]} == {1234}


def test_the_overwrite_of_a_linked_file_is_found_by_its_present_name(cluster, mount_as):
    top = mount_as("one").path
    (top / "live").write_text("old")
    os.link(top / "live", top / "backup")
    (top / "backup").unlink()
    (top / "live").write_text("new")
    assert events(cluster, "action", "key", "linked") == [("deleted", "backup", False), ("overwrote", "backup", True)]
    assert "overwrote backup or a hard link of it" in kvctl(cluster, "deletions", text=True).stdout
    [found] = ask(cluster, "deletions", "--list", "--path", "live")["events"]
    assert (found["action"], found["key"], found["linked"]) == ("overwrote", "live", False)
