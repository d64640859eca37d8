"""test_quotas.py - quotas stop a writer at every door, and nothing is lost or stuck at the limit."""
import contextlib
import errno
import os

from kvctl import kvctl, run
from kvtest import Claims, eq, metric, need_fuse, soon
from features.quotas import by_prefix, du, set_quota, use
from clusters.s3 import MIB, Client, ServesS3, fails
from clusters.tokens import TokenCluster

PIECE = os.urandom(MIB)


class Nodes(ServesS3, TokenCluster):
    pass


def http(method, key, body=None, token="admin"):
    return c.call(token, method, f"/kv/{key}", body)


def check_use(prefix, want):
    """Checks that every node knows of this use, once it has counted."""
    c.wait("repaired", "quotas")
    for i in c.procs:
        eq(by_prefix(c.call("admin", "GET", "/quotas", node=i).json()["quotas"])[prefix], want)


def fill_up(prefix):
    """Lowers both limits to the use."""
    soon(lambda: use(c)[prefix] == du(c, prefix)[prefix], True)
    n_bytes, n_keys = du(c, prefix)[prefix]
    check_use(prefix, (n_bytes, n_keys))
    set_quota(c, prefix, "--bytes", str(n_bytes), "--keys", str(n_keys))


@contextlib.contextmanager
def over_quota():
    try:
        yield
    except OSError as e:
        eq(e.errno, errno.EDQUOT)
    else:
        raise AssertionError("the quota allowed it")


def through_mount(key):
    try:
        (root / key).write_bytes(PIECE)
    except OSError as e:
        eq(e.errno, errno.EDQUOT)
        (root / key).unlink(missing_ok=True)
        return False
    return True


def through_http(key, query="", body=PIECE):
    answer = http("POST" if query else "PUT", key + query, body)
    if answer.status != 201:
        eq((answer.status, answer.json()["detail"]),
           (507, 'nothing was stored: quota exceeded: the limit is 3.0 MiB (3,145,728 bytes) for the prefix team/'))
    return answer.status == 201


def through_s3(answer):
    return answer.status == 200 or not fails(answer, 403, "QuotaExceeded")


def doors(t):
    writers = {"a mount": through_mount, "HTTP": through_http, "S3": lambda key: through_s3(s3.put(key, PIECE)),
               "HTTP copies": lambda key: through_http(key, "?copy_from=other/piece", None),
               "S3 copies": lambda key: through_s3(s3.copy("other/piece", key))}
    set_quota(c, "team", "--bytes", "3M")
    eq([http("PUT", f"team/{n}", PIECE).status for n in range(2)], [201, 201])
    for name, write in writers.items():
        with t.claim(f"{name}: a writer stops at the limit while another team goes on, and continues after a delete"):
            check_use("team/", (2 * MIB, 3))
            assert write("team/fits")
            check_use("team/", (3 * MIB, 4))
            assert not write("team/over") and write(f"other/{name.replace(' ', '-')}")
            eq(http("DELETE", "team/fits").status // 100, 2)
            check_use("team/", (2 * MIB, 3))
            assert write("team/over")
            http("DELETE", "team/over")
    with t.claim("a file that is never closed is stopped while its blocks are staged"):
        with over_quota(), open(root / "team/endless", "wb", buffering=0) as f:
            for n in range(400):
                f.write(PIECE)
        assert n < 200, n
        (root / "team/endless").unlink(missing_ok=True)
    with t.claim("a restore stops at the limit"):
        kvctl(c, "snapshot", "create", "before", "--prefix", "team/")
        http("DELETE", "team/1")
        set_quota(c, "team", "--bytes", "1.5M")
        check_use("team/", (MIB, 2))
        assert b"quota exceeded" in kvctl(c, "snapshot", "restore", "before", "--yes", code=1).stderr
    with t.claim("the parts of an upload count, and completing it needs no room"):
        set_quota(c, "team", "--bytes", "12M")
        upload = s3.begin_upload("team/whole")
        etags = {n: s3.store("team/whole", PIECE * 5 + b"x", uploadId=upload, partNumber=n).headers["ETag"]
                 for n in (1, 2)}
        check_use("team/", (11 * MIB + 2, 3))
        fails(s3.put("team/whole", PIECE * 5, uploadId=upload, partNumber=3), 403, "QuotaExceeded")
        eq(s3.complete("team/whole", upload, etags).status, 200)
        check_use("team/", (11 * MIB + 2, 3))
        eq(s3.get("team/whole").body, (PIECE * 5 + b"x") * 2)


def at_the_limit(t):
    team = root / "team"
    set_quota(c, "team", "--bytes", "1G")
    (team / "dir").mkdir()
    (team / "dir/small").write_bytes(b"old")
    (team / "linked").write_bytes(PIECE)
    with t.claim("holes are free, and a linked file counts once"):
        os.link(team / "linked", team / "dir/link")
        with open(team / "sparse", "wb") as f:
            f.truncate(1 << 30)
        soon(lambda: du(c, "team")["team/"], (12 * MIB + 5, 8))
    http("PUT", "team/implied/one", b"")
    http("PUT", "team/implied/deep/two", b"")
    fill_up("team/")
    with t.claim("a refused overwrite leaves the old value"):
        eq(http("PUT", "team/dir/small", b"longer").status, 507)
        with over_quota(), open(team / "dir/small", "ab") as f:
            f.write(b"er")
        eq({c.call("admin", "GET", "/kv/team/dir/small", node=i).body for i in c.procs}, {b"old"})
    with t.claim("no new name fits, and nothing moves in"):
        (root / "other/tree").mkdir()
        for call in ((team / "new").mkdir, (team / "new").touch, lambda: os.link(team / "0", team / "new"),
                     lambda: os.rename(root / "other/piece", team / "new"),
                     lambda: os.rename(root / "other/tree", team / "new")):
            with over_quota():
                call()
        eq(http("POST", "team/new?move_from=other/piece").status, 507)
        eq(((root / "other/piece").read_bytes(), (root / "other/tree").is_dir(), (team / "new").exists()),
           (PIECE, True, False))
    with t.claim("df shows the quota, also on a mount inside it, and status names it"):
        inside = c.mount("inside", ["subdir=team/dir", f"token_file={c.file('inner')}"]).path
        for path in team, inside:
            st = os.statvfs(path)
            eq((st.f_blocks, st.f_bavail, st.f_files, st.f_ffree), (12 * MIB // st.f_frsize + 1, 0, 10, 0))
        eq(os.statvfs(root).f_files, 0)
        assert b"team/ (100%)" in kvctl(c, "status", code=5).stdout
        text = c.call("admin", "GET", "/metrics").body.decode()
        eq([metric(text, f'kvfs_quota_{name}_keys{{prefix="team/"}}') for name in ("used", "limit")], [10, 10])
    with t.claim("a token sees only its own prefix, and sets no quota"):
        eq(c.call("inner", "GET", "/usage").json()["prefix"], "team/dir/")
        eq(c.call("inner", "GET", "/usage?prefix=team/").status, 403)
        for path in "/quotas", "/status", "/status/node-2", "/metrics":
            assert b'"team/"' not in c.call("inner", "GET", path).body, path
        kvctl(c, "--token-file", c.file("inner"), "quota", "set", "team/dir", "--keys", "99", code=4)
    set_quota(c, "team", "--bytes", "1", "--keys", "1")
    with t.claim("over the limit, files are still overwritten, renamed, shrunk and deleted"):
        eq(http("PUT", "team/whole", PIECE * 9).status // 100, 2)
        for n in range(4):  # some of these names have other replicas
            os.rename(team / ("whole" if n == 0 else f"whole-{n - 1}"), team / f"whole-{n}")
        os.rename(team / "dir/link", team / "link")
        os.rename(team / "linked", team / "dir/linked")
        os.rename(team / "dir", team / "moved")
        os.chmod(team / "whole-3", 0o600)
        os.utime(team / "implied/deep")  # which stores its marker
        eq(((team / "whole-3").read_bytes(), (team / "moved/linked").read_bytes()), (PIECE * 9, PIECE))
        for name in "whole-3", "sparse":
            os.truncate(team / name, 1000)
        for name in "implied/one", "link", "moved/linked", "whole-3":
            (team / name).unlink()
        os.rename(team / "0", root / "other/0")
        soon(lambda: use(c)["team/"], du(c, "team")["team/"])
    with t.claim("a directory that does not fit stays where it is, and quotas nest"):
        set_quota(c, "team", "--bytes", "1.5M", "--keys", "none")
        set_quota(c, "team/moved", "--bytes", "1G")
        for n in range(2):
            (root / f"other/tree/{n}").write_bytes(PIECE)
        with over_quota():
            os.rename(root / "other/tree", team / "moved/tree")
        (root / "other/tree/1").unlink()
        os.rename(root / "other/tree", team / "moved/tree")
        check_use("team/moved/", (MIB + 3, 4))
        st = os.statvfs(team / "moved")
        eq((st.f_blocks * st.f_frsize, st.f_files - st.f_ffree), (1.5 * MIB, 4))


def take_snapshots():
    """Early, since the nodes measure them in the background."""
    http("PUT", "kept/in-both", PIECE * 4)
    for name, n_pieces in ("first", 1), ("second", 2):
        http("PUT", "kept/own", PIECE * n_pieces)
        kvctl(c, "snapshot", "create", name, "--prefix", "kept/")
    c.call("admin", "DELETE", "/kv?prefix=kept/")


def freed_mib():
    listed = run(c, "snapshot", "list")["snapshots"]
    return {s["name"]: round(s.get("frees_bytes_estimate", 0) / MIB) for s in listed if s["prefix"] == "kept/"}


with Claims() as claims, Nodes(n=4, fsync="never") as c:
    need_fuse()
    c.start()
    c.create("inner", "--prefix", "team/dir/")
    created = run(c, "token", "create", "s3", "--s3")
    s3 = Client(c.s3_port(2), created["access_key"], created["secret_key"])
    for bucket in "team", "other":
        s3.store(bucket)
    s3.store("other/piece", PIECE)
    root = c.mount().path
    take_snapshots()
    doors(claims)
    at_the_limit(claims)
    with claims.claim("snapshot list estimates what deleting each would free"):
        soon(freed_mib, {"first": 1, "second": 2})
