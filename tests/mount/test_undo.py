"""kvctl undo brings back exactly what was destroyed, or names what it cannot and exits with 5."""
import concurrent.futures
import os
import pathlib
import shutil
import sqlite3
import stat
import subprocess
import time

import pytest

from clusters.kvredis import RedisCluster
from clusters.s3 import OpenS3, SecuredS3
from features.offsite import keys_of, put, stored
from features.quotas import set_quota
from features.trash_tokens import token_with_trash
from features.trees import asking, described, fill, refusal
from features.writebehind import contents, workplace
from kvctl import KVCTL, kvctl, run
from kvtest import need_programs, soon


def shell(line, cwd):
    env = {**os.environ, "PATH": f"{pathlib.Path(KVCTL).parent}:{os.environ['PATH']}"}
    return subprocess.run(["bash", "-ec", line], cwd=cwd, env=env, stdin=subprocess.DEVNULL, check=True)


def state(top):
    """As described(), without the times of directories."""
    return {name: [*facts[:3], *facts[3 + stat.S_ISDIR(facts[0]):]] for name, facts in described(top).items()}


def undo(cluster, *args, code=0):
    return run(cluster, "undo", *args, code=code)


def failures(cluster, *args):
    return {failed["key"]: failed["reason"] for failed in undo(cluster, *args, code=5)["failed"]}


def printed_command(cluster, path):
    return kvctl(cluster, "deletions", "--path", path, text=True).stdout.splitlines()[-1]


@pytest.fixture
def control(tmp_path):
    """A tree on the local disk."""
    fill(tmp_path / "control")
    return tmp_path / "control"


# --- deletions ---

@pytest.mark.parametrize("options", [(), ("writebehind", "writeback=600")], ids=["plain", "writebehind"])
def test_each_way_to_delete_a_tree_is_undone(no_quiet_time, cluster, make_mount, control, options):
    need_programs("rsync")
    mount = make_mount(*options)
    ways = {"rm": "rm -r rm", "find": "find find ! -type d -exec rm {} ';'",
            "rsync": f"mkdir {control}.empty; rsync -r --delete {control}.empty/ rsync"}
    for name, line in ways.items():
        shell(f"cp -a {control} {name}", workplace(mount, "top"))
        shell(line, workplace(mount, "top"))
        assert undo(cluster, mount.path / "top" / name)["created"] > 0
        assert undo(cluster, f"top/{name}/")["created"] == 0
    fresh = make_mount().path / "top"
    assert {name: state(fresh / name) for name in ways} == dict.fromkeys(ways, state(control))


@pytest.mark.parametrize("cwd", ["", "-x", "elsewhere/deep", ".."])
def test_the_printed_command_works_where_it_was_printed_and_tells_of_the_rest_of_its_run(cluster, mount, cwd):
    shell("mkdir -p -- -x elsewhere/deep; echo old | tee -- -x/{f,g,h} elsewhere/junk", mount.path)
    for name in "-x/f", "elsewhere/junk", "-x/g":
        (mount.path / name).unlink()
    (mount.path / "-x/h").write_text("new")
    shell(f"""eval "$({KVCTL} --config {cluster.config_path} deletions --path {mount.path}/-x | tail -1)" |
              grep -e --overwritten""", mount.path / cwd)
    assert keys_of(cluster, "") == ["-x/", "-x/f", "-x/g", "-x/h", "elsewhere/", "elsewhere/deep/"]


def test_a_deleted_key_is_not_shown_beyond_its_expiry(cluster, mount):
    assert cluster.http("PUT", "/kv/brief?ttl=3", b"x").status == 201
    assert cluster.http("DELETE", "/kv/brief").status in (204, 404)
    soon(lambda: (os.listdir(mount.path / ".kvfs/trash"), cluster.http("GET", "/trash?key=brief").json()["keys"]),
         ([], []))


class TestOnRedis:
    @pytest.fixture
    def cluster(self, make_cluster):
        return make_cluster(RedisCluster)

    def test_a_removed_tree_comes_back(self, cluster, mount, make_mount, control):
        shell(f"cp -a {control} top; rm -r top", mount.path)
        undo(cluster, "top")
        assert state(make_mount().path / "top") == state(control)


def test_one_node_is_down_during_the_deletion_and_another_during_the_undo(cluster, mount, make_mount, control):
    shell(f"cp -a {control} top", mount.path)
    cluster.wait("repaired")
    cluster.stop(1)
    shell("rm -r top", mount.path)
    cluster.start(1)
    cluster.stop(2)
    undo(cluster, "top")
    assert state(make_mount().path / "top") == state(control)


def test_the_printed_command_undoes_the_threads_of_one_program_and_nobody_else(cluster, mount):
    album = mount.path / "d 'ä"
    (mount.path / "inbox").mkdir()
    album.mkdir()
    for i in range(40):
        (mount.path / f"inbox/{i}").write_text("morning")
    shell("mv inbox/* d*", mount.path)
    for path in album.iterdir():
        path.write_text("afternoon")
    shell("rm 0", album)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(os.unlink, list(album.iterdir())))
    assert "2 runs match" in refusal(cluster, "undo", album, code=2)
    shell(printed_command(cluster, album), "/")
    soon(lambda: contents(album), {str(i): b"afternoon" for i in range(1, 40)})


def test_a_terminal_is_asked_for_the_run(cluster, mount):
    put(cluster, {"d/a": b"a", "d/b": b"b"})
    shell("rm d/a; unlink d/b", mount.path)
    with asking(cluster, "undo", "d", question=b"which run?", answer=b"2\ny\n") as process:
        pass
    assert (process.returncode, stored(cluster, "d/b"), keys_of(cluster, "d/a")) == (0, {"": b"b"}, [])


def test_bad_input_and_other_kinds_of_removal_are_named(cluster, mount):
    for option, value in ("--since", "yesterday"), ("--until", "2027-02-30"), ("--uid", "me"):
        assert value in refusal(cluster, "undo", "d", option, value, code=2)
    shell("mkdir d e; echo 1 >d/f; echo 2 >d/f; touch e/f; mv e moved", mount.path)
    assert "there is no directory" in refusal(cluster, "undo", "misspelt")
    assert "--overwritten" in refusal(cluster, "undo", "d")
    assert "were renamed" in refusal(cluster, "undo", "e")
    assert "no such deletion" in refusal(cluster, "undo", "d/f", "--until", "2001-01-01 10:00")


# --- what does not come back ---

def test_no_older_version_takes_the_place_of_one_that_was_not_kept(cluster):
    put(cluster, {"d/a": b"old"})
    shell(kvctl(cluster, "remove", "d", "--yes", text=True).stdout.splitlines()[-1], "/")
    assert stored(cluster, "d/") == {"a": b"old"}
    put(cluster, {"d/a": b"new"})
    assert "undo" not in kvctl(cluster, "remove", "d", "--yes", "--no-trash", text=True).stdout
    assert "'d/a' is not back: its contents were not kept" in refusal(cluster, "undo", "d", "--all", code=5)
    assert keys_of(cluster, "d") == []


def test_a_busy_file_gets_no_early_version(cluster, mount):
    shell("for i in 1 2 3 4 5 6 7 8; do echo $i >busy; done", mount.path)
    [found] = run(cluster, "deletions")["runs"]
    assert failures(cluster, "busy") == {"busy": "repeated"}
    assert subprocess.run(["bash", "-c", found["restore"].replace("kvctl", str(KVCTL), 1)], check=False).returncode == 5
    assert stored(cluster, "busy") == {"": b"8\n"}


def test_names_that_are_in_use_stay_and_can_be_restored_elsewhere(cluster, mount):
    shell("mkdir -p d/dir; for f in d/{taken,file,free,late,dir/in}; do echo old >$f; done; rm -r d/*;"
          "echo new >d/taken; mkdir d/file; echo new >d/dir", mount.path)
    with asking(cluster, "undo", "d") as process:
        (mount.path / "d/late").write_text("new\n")
    assert process.returncode == 5
    assert failures(cluster, "d") == {"d/dir/": "clash", "d/dir/in": "clash", "d/file": "clash",
                                      "d/late": "occupied", "d/taken": "occupied"}
    assert undo(cluster, "d", "--into=back")["created"] == undo(cluster, "d", "--into=back")["unchanged"] == 6
    soon(lambda: contents(mount.path / "d"), {"dir": b"new\n", "free": b"old\n", "late": b"new\n", "taken": b"new\n"})
    soon(lambda: set(contents(mount.path / "back/d").values()), {b"old\n"})


def test_of_a_file_and_a_directory_of_one_name_the_later_comes_back(cluster, mount):
    shell("mkdir d; cd d; mkdir b; touch a b/f; rm -r a b; mkdir a; touch a/f b; rm -r a b", mount.path)
    assert failures(cluster, "d") == {"d/a": "clash", "d/b/": "clash", "d/b/f": "clash"}
    assert keys_of(cluster, "d") == ["d/", "d/a/", "d/a/f", "d/b"]


def test_a_file_beside_a_directory_of_its_name_is_refused_with_the_cause(cluster, mount):
    for key in "a", "a/b":
        cluster.http("PUT", f"/kv/{key}", b"v")
    assert b"has its directory's path" in kvctl(cluster, "undo", mount.path / "a/%00key", code=1).stderr


def test_a_committed_journal_stays_deleted(cluster, mount):
    (mount.path / "app").mkdir()
    database = sqlite3.connect(mount.path / "app/db", isolation_level=None)
    database.executescript("CREATE TABLE t (x); INSERT INTO t VALUES (1)")
    database.close()
    assert failures(cluster, "app") == {"app/db-journal": "old_log"}
    shutil.rmtree(mount.path / "app")
    assert failures(cluster, "app") == {"app/db-journal": "spent_journal"}
    assert keys_of(cluster, "app/d") == ["app/db"]


def test_a_quota_or_an_exclusive_mount_refuses_the_whole_plan(cluster, make_mount):
    put(cluster, {"d/a": bytes(1000), "d/held/b": b"b", "d/held/stays": b""})
    for key in "a", "held/b":
        assert cluster.http("DELETE", f"/kv/d/{key}").status == 204
    set_quota(cluster, "d/", "--bytes", "500")
    assert "quota" in refusal(cluster, "undo", "d")
    kvctl(cluster, "quota", "remove", "d/")
    make_mount("exclusive", "subdir=d/held")
    assert "an exclusive mount" in refusal(cluster, "undo", "d")
    assert keys_of(cluster, "d/a") == []


# --- directories ---

@pytest.mark.root
def test_a_missing_parent_gets_its_own_rights_and_a_more_open_one_gets_nothing(cluster, mount, make_mount):
    shell("for d in removed renamed reopened; do mkdir -p $d/in; echo x >$d/in/f; chown 12:34 $d; chmod 700 $d;"
          "setfacl -m u:56:rx -m d:u:56:r $d; touch -d @9 $d/in/f; done", mount.path)
    before = state(mount.path / "removed")
    shell("rm */in/f; rmdir removed/in removed reopened/in reopened; mv renamed other; mkdir reopened", mount.path)
    undo(cluster, "removed/in/f")
    assert failures(cluster, "/", "--program=rm") == {"reopened/in/f": "more_open"}
    fresh = make_mount().path
    assert state(fresh / "removed") == state(fresh / "renamed") == before
    assert (fresh / "renamed").stat().st_ino != (fresh / "other").stat().st_ino
    assert keys_of(cluster, "reopened") == ["reopened/"]


def test_a_directory_that_is_made_after_the_plan_opens_nothing(cluster, mount):
    shell("mkdir -m 700 d; echo x >d/f; rm -r d", mount.path)
    with asking(cluster, "undo", "d") as process:
        (mount.path / "d").mkdir(0o755)
    assert (process.returncode, keys_of(cluster, "d")) == (5, ["d/"])


class TestWithS3:
    @pytest.fixture
    def cluster(self, make_cluster):
        return make_cluster(OpenS3)

    def test_objects_keep_their_tags_parts_and_expiry_and_directories_their_kind(self, cluster, mount):
        def heads():
            wanted = "etag", "content-type", "x-amz-meta-colour", "x-amz-mp-parts-count", "last-modified"
            answers = [s3.call("HEAD", f"box/{key}", partNumber=1) for key in keys]
            return [[answer.status, *map(answer.headers.get, wanted)] for answer in answers]

        s3, keys = cluster.s3(), ["a", "a/b", "implicit/parts", "private/c", "ttl"]
        assert s3.call("PUT", "box").status == 200
        (mount.path / "box/private").mkdir(0o700)
        for key in "a", "a/b", "private/c":
            s3.store(f"box/{key}", b"x", {"Content-Type": "text/x", "x-amz-meta-colour": "blue"})
        upload = s3.begin_upload("box/implicit/parts")
        etags = {n: s3.put("box/implicit/parts", bytes([n]) * (5 << 20), partNumber=n, uploadId=upload).headers["etag"]
                 for n in (1, 2)}
        assert s3.complete("box/implicit/parts", upload, etags).status == 200
        cluster.http("PUT", "/kv/box/ttl?ttl=9999", b"x")
        assert cluster.http("DELETE", "/kv/box/private/").status == 204
        before = heads(), [(e["key"], e.get("expires")) for e in cluster.http("GET", "/kv?prefix=box/").json()["keys"]]
        assert s3.delete_many("box", keys).status == 200
        soon((mount.path / "box/private").exists, False)
        undo(cluster, "box", "--client", run(cluster, "deletions")["runs"][-1]["client"])
        assert (heads(), [(e["key"], e.get("expires"))
                          for e in cluster.http("GET", "/kv?prefix=box/").json()["keys"]]) == before
        soon(lambda: [stat.S_IMODE(p.stat().st_mode) for p in mount.path.glob("box/private")], [0o700])


# --- hard links and overwrites ---

def test_a_name_is_linked_to_its_file_wherever_that_is_now(cluster, mount, make_mount):
    shell("mkdir d out; for f in 1 2 3 4; do echo $f >out/$f; done;"
          "ln out/1 d/1; ln out/2 d/2; mv out/3 d/3; ln d/3 d/3b; mv d/3b out/3; ln out/4 d/4; ln d/4 d/4b;"
          "rm -r d; mv out/2 out/renamed; echo more >>out/renamed; unlink out/4", mount.path)
    undo(cluster, "d")
    top = make_mount().path
    assert contents(top / "d") == {"1": b"1\n", "2": b"2\nmore\n", "3": b"3\n", "4": b"4\n", "4b": b"4\n"}
    for name, other in ("1", "out/1"), ("2", "out/renamed"), ("3", "out/3"), ("4", "d/4b"):
        assert (top / "d" / name).samefile(top / other) and (top / other).stat().st_nlink == 2, name
    assert undo(cluster, "d")["unchanged"] == 6


@pytest.mark.parametrize("options", [(), ("writebehind", "writeback=600")], ids=["plain", "writebehind"])
def test_overwrites_and_renames_are_undone_through_links(no_quiet_time, cluster, make_mount, options):
    mount = make_mount(*options)
    shell("mkdir d out; for f in d/{a,b,c,e,linked,evicted} out/{far,source}; do echo $f >$f; done;"
          "ln d/linked out/linked; ln d/evicted d/home; mv d/home out/home; ln out/far d/alias",
          workplace(mount, "top"))
    before = state(make_mount().path / "top")
    shell("cd d; echo new >c; cp a e; mv a b; for f in alias linked evicted; do echo new >$f; done",
          workplace(mount, "top"))
    assert undo(cluster, "top/d", "--overwritten", "--all")["replaced"] == 6
    assert state(make_mount().path / "top") == before
    assert undo(cluster, "top/d", "--overwritten", "--all")["unchanged"] == 6
    shell("mv out/source d/b", workplace(mount, "top"))
    undo(cluster, "top/d/b", "--program=mv")
    assert state(make_mount().path / "top") == before


def test_an_undo_can_be_undone_and_loses_no_contents(cluster, mount):
    shell("echo 1 >f; echo 2 >f", mount.path)
    with asking(cluster, "undo", "f") as process:
        shell("echo 3 >>f", mount.path)
    assert (process.returncode, stored(cluster, "f")) == (5, {"": b"2\n3\n"})
    undo(cluster, "f")
    assert stored(cluster, "f") == {"": b"1\n"}
    assert [undo(cluster, "f", "--program", "kvctl undo")["replaced"] for _ in range(2)] == [1, 0]
    kvctl(cluster, "trash", "off")
    assert failures(cluster, "f") == {"f": "would_lose"}
    assert stored(cluster, "f") == {"": b"2\n3\n"}


class TestWithTokens:
    @pytest.fixture
    def cluster(self, make_cluster):
        return make_cluster(SecuredS3)

    def test_a_token_restores_only_within_its_prefix_and_its_time(self, cluster, mount):
        def token(name, *options):
            path = cluster.dir / f"{name}.token"
            path.write_bytes(kvctl(cluster, "token", "create", name, "--prefix=team/", *options).stdout)
            return f"--token-file={path}"

        shell("mkdir team other; echo x | tee team/{early,own} other/f; ln other/f team/link; rm team/early",
              mount.path)
        team, reader = token("team"), token("reader", "--role=read-only")
        created_s = int(time.time())
        soon(lambda: int(time.time()) > created_s, True)  # a token's reach begins with the next second
        shell("rm team/own team/link", mount.path)
        refusal(cluster, reader, "undo", "team", code=4)
        refusal(cluster, team, "undo", "other", code=4)
        [found] = run(cluster, team, "deletions", "--path=team/")["runs"]
        since = found["time"][:-4] + "Z"
        assert failures(cluster, team, "team", "--since", since) == {"team/early": "missing", "team/link": "denied"}
        assert keys_of(cluster, "team") == ["team/", "team/own"]

    def team_token(self, cluster):
        (path := cluster.dir / "team.token").write_text(token_with_trash(cluster, "team", "--prefix=team/"))
        return f"--token-file={path}"

    def test_a_later_token_learns_nothing_of_a_linked_file_that_was_moved_away(self, cluster, mount):
        shell("mkdir -p team/d; echo secret > team/a; ln team/a team/d/b; mv team former; mkdir team", mount.path)
        team = self.team_token(cluster)
        shell("echo newer > former/a; rm -r former", mount.path)
        assert [found["action"] for found in run(cluster, "deletions", "--path=team/")["runs"]].count("overwrote") == 1
        assert run(cluster, team, "deletions", "--path=team/")["runs"] == []

    def test_a_token_finds_the_versions_of_its_own_linked_files(self, cluster, mount, make_mount):
        team = self.team_token(cluster)
        shell("""mkdir -p team/{d,gone/d}; echo old | tee team/a team/gone/a; ln team/a team/d/b
                 ln team/gone/{a,d/b}; echo new > team/d/b; rm -r team/gone""", mount.path)
        for name in "team/a", "team/d/b":
            assert [found["keys"] for found in run(cluster, team, "deletions", "--path", name)["runs"]] == [1]
        own = make_mount("subdir=team", team.removeprefix("--").replace("-", "_", 1)).path
        assert {path.read_text() for path in (own / ".kvfs/trash/gone").rglob("[ab]")} == {"old\n"}
        undo(cluster, team, "team", "--all", "--overwritten")
        for name in "a", "d/b", "gone/a", "gone/d/b":
            assert cluster.http("GET", f"/kv/team/{name}").body == b"old\n", name

    def test_a_token_does_not_regain_a_linked_file_that_has_left_its_prefix(self, cluster, mount):
        path = cluster.dir / "team.token"
        path.write_bytes(kvctl(cluster, "token", "create", "team", "--prefix=team/").stdout)
        team, created_s = f"--token-file={path}", int(time.time())
        soon(lambda: int(time.time()) > created_s, True)
        shell("""mkdir -p team/d other; echo x | tee other/{live,ended,overwritten} team/{stays,d/both}
                 for f in live ended overwritten; do ln other/$f team/d/$f; done
                 ln team/stays team/d/inside; ln team/d/both team/d/second; rm -r team/d
                 echo secret | tee -a other/{live,ended}; rm other/ended
                 echo secret > other/overwritten; echo newest > other/overwritten""", mount.path)
        denied = {f"team/d/{name}": "denied" for name in ("live", "ended", "overwritten")}
        assert failures(cluster, team, "team/d", "--all", "--overwritten", "--into=team/back") == denied
        assert failures(cluster, team, "team/d", "--all", "--overwritten") == denied
        assert keys_of(cluster, "team/d") == ["team/d/", "team/d/both", "team/d/inside", "team/d/second"]
        assert cluster.http("GET", "/kv/other/overwritten").body == b"newest\n"
        listed = cluster.http("GET", "/trash?key=team/d/overwritten", token=path.read_text().strip())
        assert listed.json()["keys"] == []
        undo(cluster, "team/d", "--all")
