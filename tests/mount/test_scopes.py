"""test_scopes.py - mounts with prefix and read-only tokens."""
import fcntl
import os

from features import standby, wire
from host.users import failure
from kvctl import kvctl
from kvtest import Claims, cost, eq, soon
from clusters.tokens import TokenCluster


def mount(name):
    return c.mount(name, ["subdir=team", "writeback=60", f"token_file={c.file(name)}"])


def plant(key, *notes):
    for i in c.nodes():
        eq(c.send("admin", "ACCEPT", key.encode(), value=b"v", notes=b"".join(notes), to=i).status, 200)


def refusal(options):
    code, said = standby.refusal(c, options)
    eq(code, 32)
    return said


with Claims() as t, TokenCluster(store="memory") as c:
    c.start()
    everything = c.mount().path
    (everything / "team").mkdir()
    c.create("writer", "--prefix", "team/")
    c.create("reader", "--prefix", "team/", "--role", "read-only")
    writer = mount("writer")
    rw, ro = writer.path, mount("reader").path
    large = os.urandom(3 << 20)

    with t.claim("a prefix token writes, patches, renames and removes in its directory"):
        rw.chmod(0o775)
        (rw / "d").mkdir()
        (rw / "d/a").write_bytes(large)
        with open(rw / "d/a", "r+b") as f:
            f.write(b"patch")
        (rw / "d").rename(rw / "e")
        (rw / "e/a").rename(rw / "large")
        (rw / "e").rmdir()
        eq(os.listdir(rw), ["large"])
        eq((ro / "large").read_bytes(), b"patch" + large[5:])

    with t.claim("it changes what an admin has moved in"):
        (everything / "dir").mkdir()
        for name in ("gift", "dir/f"):
            (everything / name).write_text("a")
        for name in ("gift", "dir"):
            (everything / name).rename(everything / "team" / name)
            (rw / name).rename(rw / f"my-{name}")
        eq((rw / "my-gift").read_text() + (rw / "my-dir/f").read_text(), "aa")

    with t.claim("interrupted renames within and out of the prefix are resolved for both tokens"):
        for name, root, target in (("r1", ro, "team/to"), ("r2", ro, "out"), ("w", rw, "out")):
            moved, pending = f"team/{name}-moved", f"team/{name}-pending"
            plant(f"{target}-{name}", wire.note("receipt", moved.encode()))
            plant(moved, wire.note("intent", f"{target}-{name}".encode()))
            plant(pending, wire.note("intent", f"{target}-never-{name}".encode()))
            eq(failure((root / f"{name}-moved").read_text), "ENOENT")
            eq((root / f"{name}-pending").read_text(), "v")

    with t.claim("a write to an open file gets past an intent that leads out of the prefix"):
        plant("team/open")
        with open(rw / "open", "a") as f:
            f.write("w")
            f.flush()
            plant("team/open", wire.note("intent", b"never"))
        eq((ro / "open").read_text(), "vw")

    with t.claim("a rename replaces a file that is full of receipts from outside the prefix"):
        plant("team/full", *(wire.note("receipt", b"from%d" % i, i) for i in range(8, 0, -1)))
        (rw / "my-gift").rename(rw / "full")
        eq((ro / "full").read_text(), "a")

    with t.claim("a link out of the prefix leaves the file to its token, also once that link is gone"):
        (everything / "backup").mkdir()
        (rw / "kept").write_text("old")
        for name in "xy":
            (rw / name).mkdir()
        (rw / "x/own").write_text("v")
        os.link(rw / "x/own", rw / "y/own")
        eq((ro / "y/own").read_text(), "v")
        os.link(everything / "team/kept", everything / "backup/kept")
        (rw / "kept").write_text("new")
        eq((c.call("reader", "GET", "/kv/team/kept").body, (everything / "backup/kept").read_text()), (b"new", "new"))
        (everything / "backup/kept").unlink()
        eq((ro / "kept").read_text(), "new")

    with t.claim("a link into the prefix hands the file over if no token loses it"):
        (everything / "backup/gift").write_text("v")
        os.link(everything / "backup/gift", everything / "team/gift")
        eq((ro / "gift").read_text(), "v")

    with t.claim("otherwise the file is the prefix's once it has no other name"):
        c.create("archivist", "--prefix", "backup/")
        for name, read in (("by-mount", lambda: (ro / "by-mount").read_bytes()),
                           ("by-http", lambda: c.call("reader", "GET", "/kv/team/by-http").body)):
            (everything / "backup/guest").write_text("v")
            os.link(everything / "backup/guest", everything / "team" / name)
            eq(c.call("reader", "GET", f"/kv/team/{name}").status, 403)
            soon(lambda: c.call("archivist", "GET", "/kv/backup/guest").body, b"v")
            (everything / "backup/guest").unlink()
            eq(read(), b"v")

    with t.claim("its mount caches"):
        soon(lambda: cost(rw, (rw / "large").stat, 10), 0)

    with t.claim("a read-only token mounts read-only, and can lock"):
        eq(failure((ro / "new").write_text, "x"), "EROFS")
        with open(ro / "large") as shared, open(rw / "large") as exclusive:
            fcntl.flock(shared, fcntl.LOCK_SH)
            eq(failure(fcntl.flock, exclusive, fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN")

    with t.claim("a file that leaves the prefix is closed to its descriptors, and can be opened again once it is back"):
        (rw / "leaves").write_text("v")
        with open(rw / "leaves") as before:
            (everything / "team/leaves").rename(everything / "abroad")
            eq(failure(fcntl.flock, before, fcntl.LOCK_SH), "EACCES")
            (everything / "abroad").rename(everything / "team/returned")
            with open(rw / "returned") as again:
                fcntl.flock(again, fcntl.LOCK_SH)
                eq(again.read(), "v")

    with t.claim("an open file stays open if one of its names leaves the prefix, also the one that holds its home"):
        (rw / "stays").write_text("v")
        os.link(everything / "team/stays", everything / "team/goes")
        with open(rw / "goes") as f:
            with writer.frozen():  # so that it cannot follow the steps of the move
                eq(c.call("admin", "POST", "/kv/gone?move_from=team/goes", b"").status, 201)
            os.fchmod(f.fileno(), 0o600)
        soon(lambda: (everything / "gone").stat().st_mode & 0o777, 0o600)

    with t.claim("a mount beyond the prefix is refused with the reason"):
        for options in ("rw", "subdir=other"):
            said = refusal(f"{options},token_file={c.file('writer')}")
            assert "subdir" in said and "team/" in said, said

    with t.claim("a token file that is missing is named"):
        for options in ("rw", "restart"):
            said = refusal(f"{options},token_file={c.dir}/missing")
            assert f"{c.dir}/missing: No such file" in said, said

    with t.claim("a read-only mount has a node settle a write that reached one replica"):
        c.kill9(3)
        for i in range(5):
            eq(c.send("admin", "ACCEPT", b"team/half%d" % i, value=b"done").status, 200)
            eq((ro / f"half{i}").read_text(), "done")
            eq(c.call("admin", "GET", f"/replica/team/half{i}", node=2).body, b"done")

    with t.claim("a revoked token gives EACCES until its file has a new one"):
        kvctl(c, "token", "revoke", "writer", code=5)  # node 3 cannot confirm it
        eq(failure((rw / "large").read_bytes), "EACCES")
        eq(failure((rw / "denied").mkdir), "EACCES")
        assert "revoked" in refusal(f"token_file={c.file('writer')}")
        c.create("writer", "--prefix", "team/")
        soon(lambda: failure((rw / "allowed").mkdir), None)

    with t.claim("the token is neither in .kvfs nor in the log"):
        texts = [(rw / ".kvfs" / name).read_text() for name in ("config", "status", "metrics")]
        assert not any(c.tokens["writer"] in text for text in [*texts, writer.log()])
