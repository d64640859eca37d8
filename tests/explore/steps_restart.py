"""steps_restart.py - what the option restart adds: M's worker is replaced while its files stay open."""
import contextlib
import os

from failures import restarts
from findings import Invariant, require
from kvtest import wait_feed
from rig import WRITE_BEHIND
from run import attempt
from steps import step
from steps_mount import abandon, set_lock


@step(12, restart=True)
def reload(x):
    """Nothing may change for any descriptor or lock. It is also a barrier."""
    mount = x.rig.mounts["M"]
    done = restarts.try_reload(mount)
    require(Invariant.RESULT, "result of a reload", (), (done.returncode, done.stderr), (0, ""))
    if x.rig.mode in WRITE_BEHIND:
        x.passed_barrier()
    wait_feed(mount.path, x.rig.cluster.n)


@step(8, restart=True)
def crash_worker(x):
    """Descriptors continue, unless they had a lock or contents that the cluster no longer has."""
    x.store_all()
    mount = x.rig.mounts["M"]
    require(Invariant.RESULT, "recovery", (), restarts.crash(mount), True)
    for handle in [handle for handle in x.handles if handle.mount == "M"]:
        for kind in handle.locks:
            result, _ = attempt("root", set_lock, handle.fd, kind, "shared")
            require(Invariant.RESULT, "whether a lost lock can be converted", (), result == "ok", False)
        if handle.locks or handle.replaced or x.is_gone(handle):
            abandon(x, handle)
        elif handle.readable:
            with contextlib.suppress(OSError):  # later steps judge that; this makes the mount hold its version
                os.pread(handle.fd, 1, 0)
    x.locked_by_the_dead.update(x.oracle.pins)
    wait_feed(mount.path, x.rig.cluster.n)
