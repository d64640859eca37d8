"""test_acl.py - POSIX ACLs, the attributes that need privileges, and remounting."""
import os
import shutil
import subprocess

from kvtest import KVFS, Claims, Cluster, eq, need_root, not_on, soon, unavailable_on_host, wait_feed
from platform_marks import AS_USER, fails_on
from host.users import ALICE, BOB, acting_as, failure


def run(*words, **how):
    return subprocess.run(list(map(str, words)), check=True, capture_output=True, text=True, **how).stdout


def acl_of(path):
    return run("getfacl", "-cnEp", path).split()


def as_user(uid, call, *args):
    with acting_as(uid):
        return failure(call, *args)


def put(name, mode=0o600):
    (m / name).write_bytes(b"data")
    os.chmod(m / name, mode)
    return m / name


def acls(t):
    with t.claim("an access ACL admits the user that it names, on every mount, until chmod narrows its mask"):
        eq(as_user(ALICE, (n / put("file").name).read_bytes), "EACCES")
        run("setfacl", "-m", f"u:{ALICE}:rw", m / "file")
        for top in m, n:
            soon(lambda: [as_user(uid, (top / "file").read_bytes) for uid in (ALICE, BOB)], [None, "EACCES"])
        eq((n / "file").stat().st_mode & 0o777, 0o660)
        os.chmod(m / "file", 0o640)
        soon(lambda: acl_of(n / "file"), ["user::rw-", f"user:{ALICE}:rw-", "group::---", "mask::r--", "other::---"])
        eq(as_user(ALICE, (n / "file").write_bytes, b""), "EACCES")
        for mode, error in (0o600, "EACCES"), (0o640, None):
            os.chmod(m / "file", mode)
            soon(lambda: as_user(ALICE, (n / "file").read_bytes), error)

    with t.claim("another mount refuses a user whose entry was removed"):
        run("setfacl", "-b", m / "file")
        soon(lambda: as_user(ALICE, (n / "file").read_bytes), "EACCES")
        eq(os.listxattr(n / "file"), [])

    with t.claim("only the owner sets an ACL, and a malformed one changes nothing"):
        mode_only = bytes.fromhex("0200000001000700ffffffff04000400ffffffff20000400ffffffff")
        eq(as_user(ALICE, os.setxattr, m / "file", "system.posix_acl_access", mode_only), "EPERM")
        eq(failure(os.setxattr, m / "file", "system.posix_acl_access", mode_only[:-8]), "EINVAL")
        os.setxattr(m / "file", "system.posix_acl_access", mode_only)
        eq(((m / "file").stat().st_mode & 0o777, os.listxattr(m / "file")), (0o744, []))

    with t.claim("what is made under a default ACL inherits it instead of the umask, as on a local disk"):
        script = "umask 077; mkdir sub; echo > sub/file; mkfifo fifo; ln -s sub link; install -m 750 /dev/null mode"
        for top in m, c.dir:
            (top / "project").mkdir(0o700)
            run("setfacl", "-m", f"u:{ALICE}:rwx,u:{BOB}:rwx,d:u:{ALICE}:rwx,d:u:{BOB}:rwx", top / "project")
        for top in n, c.dir:
            soon(lambda: as_user(ALICE, os.listdir, top / "project"), None)
            run("sh", "-ec", script, cwd=top / "project", user=ALICE, group=ALICE, extra_groups=[])
        for name in "sub", "sub/file", "fifo", "mode":
            eq(acl_of(m / "project" / name), acl_of(c.dir / "project" / name), name)
        eq(as_user(BOB, (m / "project/sub/file").write_bytes, b"bob"), None)
        eq(as_user(BOB + 1, (n / "project/sub/file").read_bytes), "EACCES")

    with t.claim("cp -a, rsync -A and a move of the directory keep ACLs"):
        run("cp", "-a", c.dir / "project", m / "copied")
        run("rsync", "-aA", f"{c.dir}/project/", m / "synced")
        os.rename(m / "project", m / "moved")
        for tree in "copied", "synced", "moved":
            for name in "", "sub", "sub/file":
                eq(acl_of(n / tree / name), acl_of(c.dir / "project" / name), f"{tree}/{name}")


def root_acl(t):
    with t.claim("the root takes an ACL, which other mounts enforce and hand down"):
        subprocess.run(["setfacl", "-m", f"u:{BOB}:rwx,d:u:{ALICE}:r", m], check=True)
        with acting_as(BOB):
            soon(lambda: failure((n / "by-bob").touch), None)
        assert "system.posix_acl_access" in os.listxattr(n / "by-bob")
        subprocess.run(["setfacl", "-b", "-k", m], check=True)
        soon(lambda: os.listxattr(n), [])


def privileged(t):
    with t.claim("trusted.* is for root alone, and security.* is read by all and set by root"):
        put("open", 0o666)
        for name in "trusted.a", "security.a":
            eq(as_user(ALICE, os.setxattr, m / "open", name, b"1"), "EPERM")
            os.setxattr(m / "open", name, b"1")
        eq(sorted(os.listxattr(n / "open")), ["security.a", "trusted.a"])
        with acting_as(ALICE):
            eq((os.listxattr(n / "open"), os.getxattr(n / "open", "security.a")), (["security.a"], b"1"))
            eq(failure(os.getxattr, n / "open", "trusted.a"), "ENODATA")

    with t.claim("root of a user namespace sees no trusted.*, so it can copy all the attributes that it sees"):
        not_on("container", "the caller's capabilities are unknown")
        if subprocess.run(["unshare", "-Ur", "true"], capture_output=True, check=False).returncode != 0:
            unavailable_on_host("user namespaces")
        put("labelled", 0o644)
        for name in "trusted.a", "user.a":
            os.setxattr(m / "labelled", name, b"1")
        run("unshare", "-Ur", "cp", "--preserve=xattr", m / "labelled", m / "labelled-copy")
        eq(os.listxattr(m / "labelled-copy"), ["user.a"])

    with t.claim("a file capability counts only on a mount with allow_suid"):
        shutil.copy(shutil.which("cat"), m / "cat")
        run("setcap", "cap_net_raw=ep", m / "cat")
        for top, want in (m, "2000"), (n, "0000"):
            status = run(top / "cat", "/proc/self/status", user=ALICE, group=ALICE, extra_groups=[])
            with fails_on(AS_USER if top == m else (), r"CapEff:\t0{16}", "suid needs root"):
                assert f"CapEff:\t000000000000{want}" in status, status

    for what, change in (("a write", lambda f: os.pwrite(f, b"x", 0)), ("a truncation", lambda f: os.ftruncate(f, 1)),
                         ("chown", lambda f: os.fchown(f, BOB, BOB))):
        with t.claim(f"{what} removes a capability that another mount has set since the file was opened"):
            with open(put("program"), "r+b") as f:
                run("setcap", "cap_net_raw=ep", n / "program")
                change(f.fileno())
            for top in m, n:
                soon(lambda: os.listxattr(top / "program"), [])


def remount(t):
    with t.claim("remount,ro refuses writes, but not while a file is open for them, and remount,rw allows them"):
        def to(mode):
            return subprocess.run([KVFS, c.config_path, m, "-o", f"remount,{mode}"], capture_output=True).returncode

        with open(m / "open", "ab"):
            eq(to("ro"), 32)
        soon(lambda: to("ro"), 0)
        eq((failure(put, "refused"), (m / "open").read_bytes()), ("EROFS", b"data"))
        eq((to("rw"), failure(put, "allowed"), (n / "allowed").read_bytes()), (0, None, b"data"))


with Claims() as t, Cluster(fsync="never") as c:
    need_root()
    os.chmod(c.dir, 0o755)
    m = c.mount("m", ["allow_other", "allow_suid", "timeout=30"]).path
    n = c.mount("n", ["allow_other", "timeout=30"]).path
    for mount in m, n:
        wait_feed(mount, c.n)
    acls(t)
    root_acl(t)
    privileged(t)
    remount(t)
