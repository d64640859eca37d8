"""test_mount_options.py - the standard mount options, subdir=, and the attributes of the root directory."""
import errno
import os
import pathlib
import shutil
import subprocess

from failures.outages import error_of
from host.files import mode_of
from kvtest import KVFS, Claims, Cluster, eq, need_root, not_on, wait_until

LIMIT_S = 30
GETXATTR_CALLS = 'kvfs_call_seconds_count{call="getxattr"}'


def table_entry(mount):
    """The mount's source and options in the kernel's table."""
    lines = pathlib.Path("/proc/self/mounts").read_text().splitlines()
    fields = next(line.split() for line in lines if f" {mount.path} " in line)
    return fields[0], fields[3].split(",")


with Claims() as t, Cluster(n=1, rf=1, fsync="never") as c:
    top = c.mount("top").path

    for option in ("atime", "lazytime", "nostrictatime", 'context="system_u:object_r:fusefs_t:s0:c1,c2"'):
        with t.claim(f"-o {option} mounts without a warning from libfuse"), c.mount(options=[option]) as m:
            eq(os.listdir(m.path), [])
            assert "fuse:" not in m.log(), m.log()

    with t.claim("of two opposite options the later one counts"):
        for options, want in (("noexec,exec,async,sync", {"sync"}), ("exec,noexec,sync,async", {"noexec"})):
            with c.mount(options=[options]) as m:
                eq({"sync", "noexec"} & set(table_entry(m)[1]), want)

    with t.claim("the mount table says noatime whatever was asked for, since no read updates the atime"):
        for options in [], ["noatime"], ["atime"], ["relatime"]:
            with c.mount(options=options) as m:
                eq([option for option in table_entry(m)[1] if "atime" in option], ["noatime"])

    if os.getuid() == 0:
        with t.claim("with drop_privileges, mount.fuse3 mounts, and kvfs serves the descriptor that it is given"):
            (c.dir / "dropped").mkdir()
            (top / "seen").write_text("v")
            subprocess.run(["mount.fuse3", f"{KVFS}#{c.config_path}", c.dir / "dropped", "-o", "drop_privileges"],
                           check=True, timeout=LIMIT_S)
            try:
                eq((c.dir / "dropped/seen").read_text(), "v")
                (c.dir / "dropped/seen").unlink()
            finally:
                subprocess.run(["umount", c.dir / "dropped"], check=True)

    with t.claim("fsname= names the source"), c.mount(options=["fsname=store"]) as m:
        eq(table_entry(m)[0], "store")

    with t.claim("allow_root admits root and no other user"):
        need_root()
        with c.mount(options=["allow_root"]) as m:
            eq((os.listdir(m.path), "allow_other" in table_entry(m)[1]), ([], True))
            assert b"Permission denied" in subprocess.run(["ls"], cwd=m.path, user=1234, capture_output=True).stderr

    with t.claim("nosymfollow lets symlinks be read, but not followed"):
        need_root()
        not_on("user", "it needs root or libfuse 3.17")
        with c.mount(options=["nosymfollow"]) as m:
            link = m.path / "link"
            link.symlink_to(".")
            eq((os.readlink(link), error_of(os.stat, link)), (".", errno.ELOOP))
            link.unlink()

    with t.claim("with noacl ls -l stops asking, while user attributes work and a stored ACL is still copied"), \
            c.mount(options=["noacl"]) as m:
        d = m.path / "noacl"
        d.mkdir()
        for i in range(20):
            (d / f"f{i}").write_bytes(b"")
        os.setxattr(d / "f0", "user.a", b"v")
        eq((os.getxattr(d / "f0", "user.a"), error_of(os.getxattr, d / "f0", "user.b")), (b"v", errno.ENODATA))
        before = m.metric(GETXATTR_CALLS)
        subprocess.run(["ls", "-l", d], check=True, stdout=subprocess.DEVNULL)
        assert (n_calls := m.metric(GETXATTR_CALLS) - before) < 10, n_calls
        subprocess.run(["setfacl", "--set", "u::rw,u:7:rw,g::-,o::-", top / "noacl/f1"], check=True)
        subprocess.run(["sed", "-i", "s/a/b/", d / "f1"], check=True)
        assert "group::---\nmask::rw-" in subprocess.check_output(["getfacl", "-p", d / "f1"], text=True)
        shutil.rmtree(d)

    with t.claim("with noacl cp -a copies the one ACL that a directory has"), c.mount(options=["noacl"]) as m:
        for name, entry in ("access", "user:1234:rwx"), ("default", "default:user:1234:rwx"):
            (top / name).mkdir()
            subprocess.run(["setfacl", "-m", entry, top / name], check=True)
            subprocess.run(["cp", "-a", m.path / name, top / "copy"], check=True)
            assert entry in subprocess.check_output(["getfacl", "-pn", top / "copy"], text=True).split()
            (top / name).rmdir()
            (top / "copy").rmdir()

    with t.claim("noacl is refused for a mount of several users"):
        done = subprocess.run([KVFS, c.config_path, top, "-o", "noacl,allow_other"], capture_output=True, text=True)
        eq((done.returncode, "noacl cannot be combined" in done.stderr), (1, True), done.stderr)

    with t.claim("a chmod of the root that changes nothing stores nothing"):
        top.chmod(0o755)
        eq(c.http("GET", "/kv/.kvfs-root").status, 404)

    with t.claim("a user's file named .kvfs-root is neither hidden nor overwritten"):
        (top / ".kvfs-root").write_bytes(b"")
        eq((error_of(top.chmod, 0o700), os.listdir(top), mode_of(top)), (errno.EEXIST, [".kvfs-root"], 0o755))
        (top / ".kvfs-root").unlink()

    with t.claim("the root's mode reaches running and later mounts, and adds no directory entry"):
        for options, want in (([], 0o700), (["attr_timeout=0"], 0o750)):
            with c.mount(options=options) as m:
                eq(mode_of(m.path), mode_of(top))
                top.chmod(want)
                wait_until(lambda: mode_of(m.path) == want, LIMIT_S, "the other mount sees the mode")
                eq((os.listdir(m.path), error_of(os.unlink, m.path / ".kvfs-root")), ([], errno.EPERM))

    with t.claim("the root's owner is stored, and enforced by another mount"):
        need_root()
        os.chown(top, 1234, 55)
        with c.mount(options=["allow_other"]) as m:
            eq([subprocess.run(["ls"], cwd=m.path, user=u, capture_output=True).returncode for u in (1234, 99)], [0, 2])

    for key in ("a/b", "a/b/f", "a/b/.kvfs", "a/outside"):
        c.http("PUT", f"/kv/{key}", key.encode())

    with t.claim("subdir= refuses what is not a directory"):
        for path, code in (("", 1), ("a/../a", 1), ("x" * 300, 1), ("missing", 32), ("a/outside", 32)):
            r = subprocess.run([KVFS, c.config_path, c.dir / "mnt", "-f", "-o", f"subdir={path}"],
                               capture_output=True, timeout=LIMIT_S)
            eq((r.returncode, b"option subdir" in r.stderr), (code, True), path)

    sub = c.mount("sub", ["subdir=/a/b/"]).path

    with t.claim("subdir= shows every key below the directory, and no other"):
        eq({p.name: p.read_text() for p in sub.iterdir()}, {"f": "a/b/f", "%2Ekvfs": "a/b/.kvfs"})
        eq(error_of(os.stat, sub / "%00key"), errno.ENOENT)
        eq((sub / ".kvfs/replicas/f").read_bytes(), c.http("GET", "/replicas/a/b/f").body)

    with t.claim("the mounted subdirectory outlives its last key"):
        for p in sub.iterdir():
            p.unlink()
        eq(c.http("GET", "/kv/a/b/").status, 200)

    with t.claim("changes through a subdir= mount are stored below its prefix"):
        (sub / "d").mkdir()
        (sub / "d/new").write_text("new")
        (sub / "d").rename(sub / "e")
        eq(c.http("GET", "/kv/a/b/e/new").body, b"new")

    with t.claim("the root of a subdir= mount shares the directory's attributes"):
        sub.chmod(0o711)
        wait_until(lambda: mode_of(top / "a/b") == 0o711, LIMIT_S, "the full mount sees the mode")
        (top / "a/b").chmod(0o770)
        wait_until(lambda: mode_of(sub) == 0o770, LIMIT_S, "the subdir mount sees the mode")

    with t.claim("without a quorum the root keeps its last known mode"):
        c.kill9()
        wait_until(lambda: "kvfs_feed_live 0" in (sub / ".kvfs/metrics").read_text(), LIMIT_S, "caching stops")
        eq((mode_of(top), mode_of(sub)), (0o750, 0o770))
