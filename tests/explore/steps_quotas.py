"""steps_quotas.py - quotas: what they count, what they refuse, and what still works when one is full."""
import contextlib
import os

import checks
from findings import Invariant, StepOver, require
from features.quotas import by_prefix
from rig import ROOMY, TEAM
from run import attempt
from steps import DATA, FILE, NEW, WHO, Key, step


@contextlib.contextmanager
def full(x, prefix):
    x.store_all()
    x.rig.kvctl("quota", "set", prefix, "--bytes=0", "--keys=0")
    try:
        yield
        x.store_all()
    finally:
        x.rig.kvctl("quota", "set", prefix, *ROOMY)


def require_refusal(key, function, *args):
    require(Invariant.RESULT, "result", key, attempt("root", function, *args)[0], "EDQUOT")


@step()
def count_usage(x):
    """The counters have followed every step of every sequence, and du counts afresh."""
    def agree():
        for prefix in "", TEAM:
            found = x.rig.kvctl("du", prefix or "/")
            for i in x.rig.cluster.nodes():
                counted = by_prefix(x.rig.cluster.call("admin", "GET", "/quotas", node=i).json()["quotas"])[prefix]
                require(Invariant.AGREE, "use of a quota", prefix, counted, (found["bytes"], found["keys"]))
        n_keys = sum(x.rig.cluster.call("admin", "GET", f"/usage?prefix={top}/").json()["keys"] for top in x.tops)
        require(Invariant.AGREE, "keys that du counts", x.tops, n_keys, len(checks.listed(x)) + len(x.uploads))

    x.store_all()
    checks.eventually(x, agree)


@step(key=NEW, data=DATA)
def create_when_full(x, key, data):
    with full(x, "/"):
        require(Invariant.RESULT, "status", key, x.rig.http("PUT", key, body=data).status, 507)
        require(Invariant.RESULT, "status in S3", key, x.rig.s3.put(key, data).status, 403)
        for create in os.mkdir, lambda path: x.open(path, os.O_CREAT), lambda path: os.symlink("target", path):
            require_refusal(key, create, x.rig.observer / key)


@step(key=FILE)
def append_when_full(x, key):
    """More than a block, since the last one of a sparse file counts as whole."""
    with full(x, "/"):
        require(Invariant.RESULT, "status", key, x.rig.http("POST", key, "append", b"+" * 40_000).status, 507)


@step(key=FILE, data=DATA)
def fill_before_close(x, key, data):
    """What a write has accepted is stored, although the quota is full by then and refuses more."""
    x.store_all()
    fds = [x.open(path, os.O_WRONLY | os.O_APPEND) for path in (x.rig.observer / key, x.oracle.place(key))]
    for fd in fds:
        os.write(fd, data)
    with full(x, "/"):
        require(Invariant.RESULT, "free blocks", key, os.statvfs(fds[0]).f_bavail, 0)
        require_refusal(key, os.write, fds[0], b"+")
        require_refusal(key, os.posix_fallocate, fds[0], os.fstat(fds[0]).st_size, 1)
        require(Invariant.RESULT, "result", key, [attempt("root", x.close_fd, fd)[0] for fd in fds], ["ok", "ok"])


@step(who=WHO, old=Key("file", "dir", "symlink"), new=Key("file", None))
def rename_when_full(x, who, old, new):
    if old.startswith(TEAM) != new.startswith(TEAM):
        raise StepOver
    with full(x, TEAM if old.startswith(TEAM) else "/"):
        x.call(who, os.rename, old, new)


@step(who=WHO, key=Key("file", "symlink", "socket"))
def unlink_when_full(x, who, key):
    with full(x, "/"):
        x.call(who, os.unlink, key)
