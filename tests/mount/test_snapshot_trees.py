"""Snapshots of real files: their trees in .kvfs/snapshots, copying from there, restoring them, and their archives."""
import os
import pathlib
import random
import shutil
import stat
import subprocess
import urllib.parse

from features.backups import MIB, tar_of
from kvctl import kvctl
from kvtest import Claims, cost, eq, need_root, soon, wait_feed
from clusters.tokens import TokenCluster
from host.users import ALICE, BOB, acting_as, failure

rng = random.Random(1)
LARGE = rng.randbytes(5 * MIB + 3)
ODD_KEYS = ["both", "both.txt", "both/child", "a//b", "..", "n" * 300, "n" * 301 + "/x", "implicit/deep/key", "%2E"]
N_MANY = 1100


def run(*command):
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    eq((done.returncode, done.stderr), (0, ""), f"{command}: {done.stdout}")
    return done.stdout


def make_project(top):
    (top / "private").mkdir(0o700, parents=True)
    (top / "shared").mkdir()
    files = {"empty": b"", "tiny": b"x", "small": rng.randbytes(50_000), "large": LARGE, "private/key": b"secret",
             "for-alice": b"hers", "program": pathlib.Path("/bin/true").read_bytes()}
    for name, data in files.items():
        (top / name).write_bytes(data)
    with open(top / "sparse", "wb") as f:
        f.truncate(3 * MIB)
        os.pwrite(f.fileno(), b"data", MIB)
    (top / "symlink").symlink_to("private/../a target that is long enough for a block")
    os.mkfifo(top / "fifo")
    for name in "shared/link", "z-link":
        os.link(top / "small", top / name)
    os.chown(top / "tiny", BOB, BOB)
    (top / "program").chmod(0o755)
    (top / "for-alice").chmod(0o600)
    run("setfacl", "-m", f"u:{ALICE}:r", top / "for-alice")
    run("setfacl", "-dm", f"u:{ALICE}:rwx", top / "shared")
    for name in "user.note", "trusted.note", "security.note":
        os.setxattr(top / "tiny", name, name.encode())


def describe(top):
    """Returns all that `cp -a` keeps of each path. Linked files have the first of their names."""
    found, first_names = {}, {}
    for path in sorted(top.rglob("*")):
        st, name = path.lstat(), str(path.relative_to(top))
        is_dir = stat.S_ISDIR(st.st_mode)
        content = os.readlink(path) if path.is_symlink() else path.is_file() and hash(path.read_bytes())
        xattrs = {key: os.getxattr(path, key) for key in os.listxattr(path, follow_symlinks=False)}
        found[name] = (st.st_mode, st.st_uid, st.st_gid, st.st_size, is_dir or st.st_mtime_ns, st.st_nlink,
                       first_names.setdefault(st.st_ino, name), content, xattrs)
    return found


def expect_tree(top, want):
    got = describe(top)
    eq({name: (got.get(name), want.get(name)) for name in {*got, *want} if got.get(name) != want.get(name)}, {})


def stored_bytes(c):
    lines = "".join(c.call("admin", "GET", "/metrics", node=i).body.decode() for i in c.nodes()).splitlines()
    return sum(int(line.split()[1]) for line in lines if line.startswith("kvnode_block_bytes_stored_total"))


def reading(t, c, live, saved):
    project = saved / "one/project"
    with t.claim("a snapshot's tree has the files, links, attributes and ACLs of the live one"):
        eq(os.listdir(saved), ["one"])
        expect_tree(project, describe(live / "project"))
        eq(run("diff", "-r", "--no-dereference", "-x", "fifo", project, live / "project"), "")
        run(project / "program")
        with open(project / "sparse", "rb") as f:
            eq((os.lseek(f.fileno(), 0, os.SEEK_DATA), os.lseek(f.fileno(), 0, os.SEEK_HOLE)), (MIB, 0))
            eq(failure(os.lseek, f.fileno(), 2 * MIB, os.SEEK_DATA), "ENXIO")
    with t.claim("odd keys have their usual names, when listed and when looked up"):
        want = describe(live / "odd")
        unlisted = c.mount("unlisted").path / ".kvfs/snapshots/one"
        eq({name: (unlisted / "odd" / name).lstat().st_mode for name in want}, {k: v[0] for k, v in want.items()})
        for root in saved / "one", unlisted:
            expect_tree(root / "odd", want)
        eq(len(os.listdir(saved / "one/many")), N_MANY)
        eq(sorted(os.listdir(saved / "one")), sorted(os.listdir(live)))
        eq((failure(os.stat, project / "absent"), failure(os.stat, saved / "absent")), ("ENOENT", "ENOENT"))
    with t.claim("no inode number is that of a live file, or of one in another snapshot"):
        kvctl(c, "snapshot", "create", "two")
        numbers = [{path.lstat().st_ino for top in ("project", "odd") for path in (root / top).rglob("*")}
                   for root in (live, saved / "one", saved / "two")]
        eq(len(set.union(*numbers)), 3 * len(numbers[0]))
    with t.claim("reading a snapshot leaves the live files cached"):
        wait_feed(live, c.n)
        with open(project / "small", "rb"):
            soon(lambda: cost(live, (live / "project/large").stat, 5), 0)
    with t.claim("nothing in it can be changed"):
        file = project / "tiny"
        for call, *args in ((file.write_bytes, b""), (file.unlink,), (file.chmod, 0), (os.truncate, file, 0),
                            (os.setxattr, file, "user.a", b""), (file.rename, live / "out"), ((project / "d").mkdir,),
                            ((live / "project/tiny").rename, project / "in"), ((saved / "one").rmdir,)):
            eq(failure(call, *args), "EROFS", call)
        eq(failure(os.link, file, live / "out"), "EPERM")
    with t.claim("modes and ACLs apply as to the live files"):
        for uid, errors in (ALICE, [None, "EACCES"]), (BOB, ["EACCES", "EACCES"]):
            with acting_as(uid):
                eq([failure((project / name).read_bytes) for name in ("for-alice", "private/key")], errors)
                eq(sorted(os.listxattr(project / "tiny")), ["security.note", "user.note"])


def files_to_restore(c):
    """Leaves out directories, whose times the mount may store after a restore."""
    plan = kvctl(c, "snapshot", "restore", "three", "--prefix=project/", "--dry-run").stdout.splitlines()
    return [line for line in plan if line.startswith(b"    ") and not line.endswith(b"/")]


def undoing(t, c, live, saved):
    project, want = live / "project", describe(live / "project")
    with t.claim("cp -a brings back a directory that was removed, and shares the blocks of its large file"):
        shutil.rmtree(project)
        before = stored_bytes(c)
        run("cp", "-a", saved / "one/project", live)
        assert stored_bytes(c) - before < len(LARGE) / 2
        expect_tree(project, want)
    with t.claim("cp -a and rsync replace live files with their earlier selves"):
        for command in (["cp", "-a"], ["rsync", "-aHAX"]):
            (project / "large").write_bytes(b"mistake")
            # On any file system, cp 9.7 leaves an inherited ACL on a file that it creates anew.
            run("setfacl", "--remove-default", project / "shared")
            run(*command, saved / "one/project", live)
            expect_tree(project, want)
    kvctl(c, "snapshot", "create", "three")
    mistakes = {
        "all is removed": lambda: shutil.rmtree(project),
        "a linked file is written": lambda: (project / "z-link").write_bytes(b"mistake"),
        "its first name is removed": (project / "shared/link").unlink,
        "a name is replaced": lambda: (project / "tiny").rename(project / "z-link"),
        "a name is added": lambda: os.link(project / "small", project / "extra"),
        "another file is linked over": lambda: run("ln", "-f", project / "small", project / "tiny"),
    }
    for what, mistake in mistakes.items():
        with t.claim(f"restore brings back hard links, ACLs and attributes after {what}"):
            mistake()
            kvctl(c, "snapshot", "restore", "three", "--prefix=project/")
            soon(lambda: describe(project), want, 10)
            eq(files_to_restore(c), [])
    with t.claim("restore leaves the names beyond its prefix as they are, although they were linked to its files"):
        for name in "tiny", "z-link":
            (project / name).write_bytes(b"newer")
        run("cp", "-al", project, live / "aside")
        kvctl(c, "snapshot", "restore", "three", "--prefix=project/")
        eq(files_to_restore(c), [])
        eq([(live / "aside" / name).read_bytes() for name in ("tiny", "small", "z-link")], [b"newer"] * 3)
        shutil.rmtree(live / "aside")
        soon(lambda: describe(project), want, 10)
    for options in [], ["--snapshot=three"]:
        with t.claim(f"so does the archive of {' '.join(['backup', *options])}, also with tar"):
            archive = c.dir / "project.tar"
            kvctl(c, "backup", archive, "--prefix=project/", *options)
            shutil.rmtree(project)
            kvctl(c, "restore", archive)
            soon(lambda: describe(project), want, 10)
            run("tar", "-C", live / "many", "-xpf", archive, "--xattrs-include=*", "--xattrs-exclude=kvfs.*")
            expect_tree(live / "many/project", want)
            shutil.rmtree(live / "many/project")


def scopes(t, c, live, saved):
    with t.claim("with subdir= and a prefix token, a tree is that directory, and other snapshots do not show"):
        kvctl(c, "snapshot", "create", "theirs", "--prefix=odd/")
        kvctl(c, "snapshot", "create", "part", "--prefix=project/private/")
        c.create("team", "--prefix=project/")
        root = c.mount("team", ["subdir=project", f"token_file={c.file('team')}"]).path
        trees = root / ".kvfs/snapshots"
        eq((os.listdir(trees), failure(os.stat, trees / "theirs")), (["one", "two", "three", "part"], "ENOENT"))
        expect_tree(trees / "one", describe(saved / "one/project"))
        eq(list(describe(trees / "part")), ["private", "private/key"])
        run("cp", trees / "one/large", root / "copy")
        assert (live / "project/copy").read_bytes() == LARGE
    with t.claim("a tree's root has the permissions that the root had"):
        live.chmod(0o700)
        kvctl(c, "snapshot", "create", "closed")
        live.chmod(0o755)
        with acting_as(ALICE):
            eq([failure(os.listdir, saved / name) for name in ("one", "closed")], [None, "EACCES"])
        eq(sorted(os.listdir(saved / "closed")), sorted(os.listdir(live)))


def deleting(t, c, live, saved):
    with t.claim("a deleted snapshot is gone at once, and never lists in part"):
        inside = os.open(saved / "two/odd", os.O_RDONLY)
        kvctl(c, "snapshot", "delete", "two")
        eq(failure(os.stat, saved / "two/odd"), "ENOENT")
        eq(failure(lambda: os.open(".", os.O_RDONLY, dir_fd=inside)), "ESTALE")
        os.close(inside)
    with t.claim("its name can pass to another"):
        (live / "project/tiny").write_bytes(b"newer")
        eq((saved / "one/project/tiny").read_bytes(), b"x")
        kvctl(c, "snapshot", "delete", "one")
        kvctl(c, "snapshot", "create", "one", "--prefix=project/")
        eq((saved / "one/project/tiny").read_bytes(), b"newer")


with Claims() as claims, TokenCluster(n=4, store="memory") as cluster:
    need_root()
    cluster.start()
    cluster.dir.chmod(0o755)
    mount = cluster.mount(options=["allow_other"])
    make_project(mount.path / "project")
    kvctl(cluster, "restore", "-", input=tar_of(*((f"many/{n}", b"") for n in range(N_MANY))))
    for odd in ODD_KEYS:
        eq(cluster.call("admin", "PUT", "/kv/odd/" + urllib.parse.quote(odd).replace(".", "%2E"), b"odd").status, 201)
    kvctl(cluster, "snapshot", "create", "one")
    for part in reading, undoing, scopes, deleting:
        part(claims, cluster, mount.path, mount.path / ".kvfs/snapshots")
    with claims.claim("the mounts stop cleanly"):
        eq([m.stop() for m in cluster.mounts], [0] * 3)
