"""A copy gives nobody access, whichever interface makes it, and a copy onto itself changes only what it asks for."""
import concurrent.futures
import contextlib
import os
import stat
import struct
from urllib.parse import quote

import pytest

from clusters.s3 import MIB, Client, OpenS3, SecuredS3, texts
from host.users import ALICE, BOB, ROOT, acting_as, failure
from kvctl import create_token
from kvtest import need_fuse, soon

pytestmark = pytest.mark.root
ACCESS, DEFAULT = "system.posix_acl_access", "system.posix_acl_default"
CAROL, TEAM = 61003, 61100
REPLACE = {"x-amz-metadata-directive": "REPLACE", "Cache-Control": "max-age=60"}


@pytest.fixture
def cluster(make_cluster):
    need_fuse()
    return make_cluster(OpenS3)


@pytest.fixture
def home(cluster):
    """A bucket, on a mount that caches nothing and is open to all users."""
    cluster.dir.chmod(0o755)
    path = cluster.mount("mnt", ("allow_other", "attr_timeout=0")).path / "home"
    return directory(path, 0o755, ROOT)


def copy_parts(s3, key, *sources, headers=None):
    """A source is a key, or a key and a range."""
    upload, etags = s3.begin_upload(key, headers), {}
    for n, source in enumerate(sources, 1):
        name, more = (source, {}) if isinstance(source, str) else (source[0], {"x-amz-copy-source-range": source[1]})
        etags[n], = texts(s3.copy(name, key, more, uploadId=upload, partNumber=n), "ETag")
    return s3.complete(key, upload, etags)


@pytest.fixture(params=["kv", "s3", "parts", "kv-gateway", "s3-gateway", "parts-gateway"])
def copy(request, cluster):
    """copy(source, target), within the bucket."""
    how, _, gateway = request.param.partition("-")
    with contextlib.ExitStack() as stack:
        server, s3 = cluster, cluster.s3()
        if gateway:
            server = stack.enter_context(cluster.gateway("--s3", f"localhost:{cluster.s3_port(9)}")).wait_ready()
            s3 = Client(cluster.s3_port(9), "any", "any secret")

        def run(source, target):
            source, target = f"home/{source}", f"home/{target}"
            answer = (server.http("POST", f"/kv/{target}?copy_from={quote(source)}") if how == "kv"
                      else s3.copy(source, target) if how == "s3" else copy_parts(s3, target, source))
            assert answer.status in (200, 201) and b"<Error>" not in answer.body, answer.body

        yield run


def file(path, mode, uid=ALICE, gid=None, data=b"secret"):
    path.write_bytes(data)
    os.chown(path, uid, uid if gid is None else gid)
    path.chmod(mode)
    return path


def directory(path, mode, uid=ALICE, gid=None):
    path.mkdir()
    os.chown(path, uid, uid if gid is None else gid)
    path.chmod(mode)
    return path


def acl(user, rights, group=0, other=0):
    entries = (0x01, 7, -1), (0x02, rights, user), (0x04, group, -1), (0x10, rights | group, -1), (0x20, other, -1)
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def rights(path):
    soon(path.exists, True)
    st = path.stat()
    return stat.S_IMODE(st.st_mode), st.st_uid, st.st_gid


def readers(path):
    """Bob is in the team."""
    def reads(uid):
        with acting_as(uid, [TEAM] if uid == BOB else []):
            return failure(path.read_bytes) is None

    soon(path.exists, True)
    return {uid for uid in (ALICE, BOB, CAROL) if reads(uid)}


def test_a_new_file_keeps_the_rights_of_its_source_but_no_privilege(home, copy):
    for mode in 0o600, 0o640, 0o666, 0o6755:
        file(home / f"{mode:o}", mode, gid=TEAM)
        copy(f"{mode:o}", f"{mode:o}.old")
        assert rights(home / f"{mode:o}.old") == (mode & 0o777, ALICE, TEAM)
    os.setxattr(file(home / "not-bob", 0o644), ACCESS, acl(BOB, 0, 4, 4))
    copy("not-bob", "not-bob.old")
    assert readers(home / "not-bob.old") == {ALICE, CAROL}
    assert os.getxattr(home / "not-bob.old", ACCESS) == os.getxattr(home / "not-bob", ACCESS)

    (home / "link").symlink_to("600")
    copy("link", "text")
    assert rights(home / "text") == (0o644, ROOT, ROOT)

    file(home / "existing", 0o664, BOB, data=b"old")
    copy("600", "existing")
    soon((home / "existing").read_bytes, b"secret")
    assert rights(home / "existing") == (0o664, BOB, BOB)


def test_what_a_copy_inherits_grants_no_more_than_its_source(home, copy):
    directory(home / "group", 0o2775, gid=TEAM)
    os.setxattr(directory(home / "acl", 0o755), DEFAULT, acl(BOB, 7, 5, 5))
    os.setxattr(file(home / "not-bob", 0o644), ACCESS, acl(BOB, 0, 4, 4))
    sources = file(home / "private", 0o600), file(home / "own-group", 0o640), file(home / "open", 0o644)
    for source in *sources, home / "not-bob":
        for target in "group", "acl", "group/new/deep", "acl/new/deep":
            copy(source.name, f"{target}/{source.name}")
            made = home / target / source.name
            assert readers(made) <= readers(source) and not rights(made)[0] & ~rights(source)[0], made
    assert rights(home / "group/new/deep/open") == (0o644, ALICE, TEAM)
    assert rights(home / "group/new/deep") == (0o2755, ALICE, TEAM)
    assert os.getxattr(home / "acl/new/deep", DEFAULT) == os.getxattr(home / "acl", DEFAULT)
    assert readers(home / "acl/open") == {ALICE, BOB, CAROL}

    file(home / "team", 0o640, gid=TEAM)
    copy("team", "group/team")
    os.setxattr(file(home / "for-bob", 0o600), ACCESS, acl(BOB, 4))
    copy("for-bob", "acl/for-bob")
    assert readers(home / "group/team") == readers(home / "acl/for-bob") == {ALICE, BOB}


def test_new_directories_are_as_closed_as_those_of_the_source(cluster, home, copy):
    sub = directory(directory(home / "private", 0o700) / "sub", 0o755)
    file(sub / "letter", 0o644)
    assert cluster.http("PUT", "/kv/home/private/sub/unmarked/upload", b"secret").status == 201
    directory(home / "group", 0o2775, gid=TEAM)
    for source in "letter", "unmarked/upload":
        for n, target in enumerate(("{}", "{}/a", "{}/a/b/c/d", "group/{}", "group/{}/a/b/c")):
            target = target.format(f"new-{source[0]}{n}") + "/file"
            copy(f"private/sub/{source}", target)
            assert readers(home / target) == {ALICE}, target


def test_a_renamed_tree_keeps_the_rights_of_each_directory(home, copy):
    """Clients copy the files in any order, and several at once."""
    modes = {"": 0o750, "a": 0o755, "a/b": 0o700, "a/b/c": 0o755, "d": 0o1777, "d/e": 0o711}
    for name, mode in modes.items():
        file(directory(home / "tree" / name, mode, gid=TEAM) / "f", 0o644)
    names = [f"{name}/f".lstrip("/") for name in modes]
    for name in reversed(names):
        copy(f"tree/{name}", f"backwards/{name}")
    with concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
        list(pool.map(lambda name: copy(f"tree/{name}", f"together/{name}"), names))
    for top in "backwards", "together":
        assert {name: rights(home / top / name) for name in modes} == {n: (m, ALICE, TEAM) for n, m in modes.items()}


def test_a_deleted_directory_does_not_lend_its_rights(cluster, home, copy):
    file(directory(home / "private", 0o700) / "letter", 0o644)
    file(directory(home / "old", 0o755) / "f", 0o644)
    for key in "old/", "old/f":
        assert cluster.http("DELETE", f"/kv/home/{key}").status == 204
    copy("private/letter", "old/letter")
    assert readers(home / "old/letter") == {ALICE}


def test_a_directory_of_another_user_keeps_the_owner_of_a_file_out(home, copy):
    file(directory(directory(home / "held", 0o700, BOB) / "alice", 0o755) / "f", 0o644)
    copy("held/alice/f", "new/f")
    assert readers(home / "new/f") == readers(home / "held/alice/f") == {BOB}


def test_a_move_and_the_copy_of_a_directory_key_open_nothing_either(cluster, home):
    file(directory(directory(home / "private", 0o700) / "sub", 0o755) / "letter", 0o644)
    texts(cluster.s3().copy("home/private/sub/", "home/marker/"), "ETag")
    assert rights(home / "marker") == (0o700, ALICE, ALICE)
    assert cluster.http("POST", "/kv/home/moved/letter?move_from=home/private/sub/letter").status == 201
    assert readers(home / "moved/letter") == {ALICE}


def test_keys_without_rights_get_none(cluster, copy):
    cluster.s3().store("home")
    cluster.s3().store("home/a/b/f", b"data")
    copy("a/b/f", "c/d/f")
    assert cluster.s3().keys("home") == ["a/b/f", "c/d/f"]
    assert rights(cluster.mount("bob", (f"uid={BOB}", "umask=077")).path / "home/c/d/f")[:2] == (0o600, BOB)


def test_an_object_of_several_sources_is_open_only_to_those_who_could_read_all(cluster, home):
    file(home / "open", 0o644, BOB, data=bytes(5 * MIB))
    file(home / "alice", 0o600, data=bytes(5 * MIB))
    file(home / "bob", 0o600, BOB)
    texts(copy_parts(cluster.s3(), "home/one", "home/open", "home/alice"), "ETag")
    texts(copy_parts(cluster.s3(), "home/both", "home/alice", "home/bob"), "ETag")
    assert (readers(home / "one"), readers(home / "both")) == ({ALICE}, set())


def test_parts_keep_the_rights_of_a_source_that_is_gone(cluster, home):
    file(directory(home / "private", 0o700) / "f", 0o640)
    s3 = cluster.s3()
    upload = s3.begin_upload("home/new/f")
    etag, = texts(s3.copy("home/private/f", "home/new/f", uploadId=upload, partNumber=1), "ETag")
    (home / "private/f").unlink()
    (home / "private").rmdir()
    texts(cluster.s3(2).complete("home/new/f", upload, {1: etag}), "ETag")
    assert (rights(home / "new"), rights(home / "new/f")) == ((0o700, ALICE, ALICE), (0o640, ALICE, ALICE))


def test_a_token_cannot_open_a_copy_by_being_unable_to_read_the_directories(make_cluster):
    need_fuse()
    cluster = make_cluster(SecuredS3, n=1, rf=1)
    top = cluster.mount().path
    file(directory(directory(top / "home", 0o755) / "app-private", 0o700) / "f", 0o640)
    token = create_token(cluster, "kv", "--key-prefix", "home/app")
    s3 = cluster.s3(cluster.credentials("s3", "--key-prefix", "home/app"))
    assert cluster.http("POST", "/kv/home/app-kv/f?copy_from=home/app-private/f", token=token).status == 201
    texts(s3.copy("home/app-private/f", "home/app-s3/f"), "ETag")
    texts(copy_parts(s3, "home/app-parts/f", "home/app-private/f"), "ETag")
    for name in "kv", "s3", "parts":
        made = top / f"home/app-{name}"
        assert (rights(made), rights(made / "f")) == ((0o700, ALICE, ALICE), (0o640, ALICE, ALICE))


# --- onto itself ---


def state(path):
    st = path.lstat()
    return st.st_mode, st.st_uid, st.st_gid, st.st_ino, st.st_size, st.st_mtime_ns


def test_new_metadata_leaves_a_special_file_as_it_is(cluster, home):
    (home / "link").symlink_to("target")
    os.mkfifo(home / "fifo")
    for name in "link", "fifo":
        before = state(home / name)
        texts(cluster.s3().copy(f"home/{name}", f"home/{name}", REPLACE), "ETag")
        assert cluster.s3().get(f"home/{name}").headers["Cache-Control"] == "max-age=60"
        fresh = cluster.mount(name).path / "home" / name
        assert (state(fresh), os.listxattr(fresh, follow_symlinks=False)) == (before, [])
    assert os.readlink(home / "link") == "target"


@pytest.mark.parametrize("in_parts", [False, True])
def test_new_metadata_changes_nothing_else_of_a_file(cluster, home, in_parts):
    data, s3 = os.urandom(5 * MIB + 3), cluster.s3()
    before = state(file(home / "f", 0o4750, data=data))
    expires = cluster.http("POST", "/kv/home/f?copy_from=home/f&ttl=3600").json()["expires"]
    halves = ("home/f", f"bytes=0-{5 * MIB - 1}"), ("home/f", f"bytes={5 * MIB}-{5 * MIB + 2}")
    texts(copy_parts(s3, "home/f", *halves, headers={"Cache-Control": "max-age=60"}) if in_parts
          else s3.copy("home/f", "home/f", REPLACE), "ETag")
    got = s3.get("home/f")
    assert (got.headers["Cache-Control"], got.body == data) == ("max-age=60", True)
    assert cluster.http("HEAD", "/kv/home/f").headers["Kvfs-Expires"] == expires
    assert state(cluster.mount("fresh").path / "home/f") == before


def test_parts_of_the_own_key_in_another_order_are_new_contents(cluster, home):
    data, s3 = os.urandom(5 * MIB + 3), cluster.s3()
    file(home / "f", 0o4750, data=data)
    texts(copy_parts(s3, "home/f", ("home/f", f"bytes=3-{5 * MIB + 2}"), ("home/f", "bytes=0-2")), "ETag")
    assert s3.get("home/f").body == data[3:] + data[:3]
    assert rights(cluster.mount("fresh").path / "home/f") == (0o750, ALICE, ALICE)
