"""trees.py - a directory with one of each kind of file, and what a faithful copy keeps of it."""
import contextlib
import hashlib
import os
import random
import stat
import subprocess

from kvctl import KVCTL, kvctl


def fill(top):
    (top / "sub/deep").mkdir(parents=True)
    (top / "empty-dir").mkdir(0o711)
    (top / "empty").touch(0o600)
    (top / "small").write_text("small")
    (top / "sub.txt").write_bytes(random.Random(1).randbytes(50_000))
    (top / "sub/large").write_bytes(random.Random(2).randbytes(1 << 20))
    os.truncate(top / "sub/large", 5 << 20)
    (top / "sub/deep/linked").write_text("linked")
    for name in "a-link", "z-link":
        os.link(top / "sub/deep/linked", top / name)
    (top / "symlink").symlink_to("sub/large")
    os.mkfifo(top / "fifo")
    for path in top, top / "small":
        os.setxattr(path, "user.colour", b"blue")
        if os.geteuid() == 0:
            os.chown(path, 1234, 5678)
    top.chmod(0o2750)
    for n, path in enumerate([top, *top.rglob("*")]):
        os.utime(path, ns=(n, 10**18 + n), follow_symlinks=False)


def described(top):
    """Maps each path to its attributes, its contents, and the first name of its file."""
    found, first_names = {}, {}
    for path in sorted([top, *top.rglob("*")]):
        name, st = str(path.relative_to(top)), path.lstat()
        found[name] = [st.st_mode, st.st_uid, st.st_gid, st.st_mtime_ns, first_names.setdefault(st.st_ino, name)]
        if stat.S_ISLNK(st.st_mode):
            found[name].append(os.readlink(path))
        else:
            found[name].append({key: os.getxattr(path, key) for key in os.listxattr(path)})
        if stat.S_ISREG(st.st_mode):
            found[name] += [st.st_nlink, hashlib.sha256(path.read_bytes()).hexdigest()]
    return found


def refusal(cluster, *args, code=1, **how):
    """Returns what kvctl says, when it has no terminal on which to ask."""
    return kvctl(cluster, *args, code=code, stdin=subprocess.DEVNULL, **how).stderr.decode()


@contextlib.contextmanager
def asking(cluster, *args, question=b"Proceed?", answer=b"y\n"):
    """Runs the block while kvctl waits for the answer on a terminal, and then lets it finish."""
    master, terminal = os.openpty()
    with open(master, "r+b", buffering=0) as screen, \
            subprocess.Popen([KVCTL, "--config", cluster.config_path, *args], stdin=terminal, stderr=terminal,
                             stdout=subprocess.PIPE) as process:
        os.close(terminal)
        try:
            shown = b""
            while question not in shown:
                shown += screen.read(4096)
            yield process
            screen.write(answer)
            with contextlib.suppress(OSError):  # EIO once kvctl has ended
                while screen.read(4096):
                    pass
            process.output = process.communicate(timeout=200)[0]
        finally:
            process.kill()
