"""steps_quotas.py - quotas: what they count, what they refuse, and what still works when one is full."""
import contextlib
import os

import checks
from findings import Invariant, StepOver, require
from quotas import by_prefix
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


@step()
def count_usage(x):
    """The counters have followed every step of every sequence, and du counts afresh."""
    def agree():
        for prefix in "", TEAM:
            found = x.rig.kvctl("du", prefix or "/")
            for i in x.rig.cluster.nodes():
                counted = by_prefix(x.rig.cluster.call("admin", "GET", "/quotas", node=i).json()["quotas"])[prefix]
                require(Invariant.AGREE, "use of a quota", prefix, counted, (found["bytes"], found["keys"]))
        n_keys = sum(x.rig.kvctl("du", top)["keys"] for top in x.tops)
        require(Invariant.AGREE, "keys that du counts", x.tops, n_keys, len(checks.listed(x)) + len(x.uploads))

    x.store_all()
    checks.eventually(x, agree)


@step(key=NEW, data=DATA)
def create_when_full(x, key, data):
    with full(x, "/"):
        require(Invariant.RESULT, "status", key, x.rig.http("PUT", key, body=data).status, 507)
        require(Invariant.RESULT, "status in S3", key, x.rig.s3.put(key, data).status, 403)
        require(Invariant.RESULT, "result", key, attempt("root", os.mkdir, x.rig.observer / key)[0], "EDQUOT")


@step(key=FILE)
def append_when_full(x, key):
    """More than a block, since the last one of a sparse file counts as whole."""
    with full(x, "/"):
        require(Invariant.RESULT, "status", key, x.rig.http("POST", key, "append", b"+" * 40_000).status, 507)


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
