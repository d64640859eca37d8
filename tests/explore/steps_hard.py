"""steps_hard.py - what `hard,overwrite=follow` adds: calls that wait through an outage, and readers that follow."""
import contextlib
import threading

import checks
import steps_mount
from kvtest import wait_feed
from rig import HARD_TIMEOUT_S
from steps import DATA, FILE, STEPS, Choice, Who, step

MAJORITY = 2, 3
OUTAGE_S = 2.5 * HARD_TIMEOUT_S


@contextlib.contextmanager
def outage(rig):
    """It ends by itself, since the block waits for that."""
    def resume():
        for i in MAJORITY:
            rig.cluster.sigcont(i)

    for i in MAJORITY:
        rig.cluster.sigstop(i)
    (timer := threading.Timer(OUTAGE_S, resume)).start()
    try:
        yield
    finally:
        timer.join()
        rig.cluster.wait("started")
        for mount in rig.mounts.values():
            wait_feed(mount.path, rig.cluster.n)


def register_in_outage(ordinary):
    """The step must have its usual result: a call that is simply repeated would fail on its own success."""
    def in_outage(x, who, **arguments):
        with outage(x.rig):
            ordinary.function(x, Who("N" if who.mount == "T" else who.mount), **arguments)

    in_outage.__name__ = f"{ordinary.name}_in_outage"
    step(3, hard=True, opens=ordinary.opens, **ordinary.arguments)(in_outage)
    return in_outage.__name__


IN_OUTAGE = [register_in_outage(STEPS[name]) for name in ("append", "mkdir", "rename", "link", "unlink")]


@step(6, hard=True, opens=True, key=FILE, data=DATA, reader=Choice("M", "N"), writer=Choice("N", "M"))
def follow_overwrite(x, key, data, reader, writer):
    steps_mount.open_file(x, Who(reader), key, "read")
    steps_mount.overwrite(x, Who(writer), key, data)
    checks.eventually(x, lambda: checks.handle_follows(x, x.handles[-1]))
