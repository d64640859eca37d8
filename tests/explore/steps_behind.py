"""steps_behind.py - what is new with write-behind: barriers, and a crash with unstored changes."""
import os
import select
import subprocess

import checks
import tree
from behind import sync_directory
from findings import Finding, Invariant, SequenceOver, StepOver, require
from kvtest import KVFS, STOP_LIMIT_S, Threads
from run import attempt, tally
from steps import Choice, step
from steps_mount import kill_and_restart, opened, set_lock, writer

SCRATCH = "pub/scratch"  # outside of every run's directories


def sync_data(path):
    with opened(path, os.O_WRONLY | os.O_CREAT) as fd:
        os.fdatasync(fd)


def lock_and_unlock(path):
    with opened(path, os.O_WRONLY | os.O_CREAT) as fd:
        set_lock(fd, "flock", "exclusive")
        set_lock(fd, "flock", None)


BARRIERS = {"fdatasync": sync_data, "O_SYNC": writer(b".", os.O_SYNC), "unlock": lock_and_unlock}


@step(6, behind=True, how=Choice(*BARRIERS))
def barrier(x, how):
    """On a file that has nothing to do with the changes."""
    x.barrier(BARRIERS[how], SCRATCH)


@step(2, behind=True)
def sync_command(x):
    x.barrier(lambda path: subprocess.run([KVFS, "--sync", path], check=True, timeout=STOP_LIMIT_S))


@step(2, behind=True)
def terminate(x):
    """The end of the daemon is a barrier, also for files that are open."""
    x.rig.mounts["M"].proc.terminate()
    require(Invariant.RESULT, "exit code", (), x.rig.mounts["M"].proc.wait(STOP_LIMIT_S), 0)
    kill_and_restart(x, "M")
    x.passed_barrier()


def is_state(found, state, before):
    """A step opens, writes and closes in one call, so the file that it wrote may be anywhere in between."""
    versions = {(entry.number, entry.data, entry.mtime_ns) for entry in before.values()}
    return found.keys() == state.keys() and all(
        found[key] and (not tree.differences(found[key], entry)
                        or entry.kind == found[key].kind == "file"
                        and (entry.number, entry.data, entry.mtime_ns) not in versions)
        for key, entry in state.items())


def complete_last_write(x):
    """A batch of one key is an ordinary write, which a crash may leave on one replica. It could then take effect
    between two checks. Each node asks its own replica first, so a read through all of them completes it now."""
    changed = {key for before, state in zip(x.states, x.states[1:]) for key in before.keys() | state.keys()
               if tree.differences(before.get(key), state.get(key))}
    for key in sorted(changed):
        for node in x.rig.cluster.nodes():
            x.rig.http("HEAD", key, node=node)
            x.rig.http("HEAD", f"{key}/", node=node)


@step(12, behind=True, after_requests=Choice(*range(12), 15, 20, 40))
def crash(x, after_requests):
    """M dies in the middle of a barrier, and its successor starts. Any prefix may show, so it is the end."""
    if len(x.states) < 3:
        raise StepOver
    done, done_writer = os.pipe()
    x.fds.update((done, done_writer))

    def make_barrier(_):
        result, _ = attempt("root", sync_directory, x.rig.place("M", ""))
        os.write(done_writer, b".")
        return result

    x.rig.proxy.cut_after(after_requests)
    caller = Threads(1, make_barrier)
    select.select([done, x.rig.proxy.stdout], [], [])
    kill_and_restart(x, "M")
    if caller.join() == ["ok"]:
        x.passed_barrier()
    else:
        complete_last_write(x)
    found = checks.reading("a walk", x.tops, tree.walk, checks.place_in(x.rig.observer), x.tops)
    if not any(is_state(found, state, before) for state, before in zip(x.states, [x.states[0], *x.states])):
        raise Finding(Invariant.PREFIX, "the difference from the last state", (), [
            (key, field) for key in sorted(found.keys() | x.states[-1].keys())
            for field, *_ in tree.differences(found.get(key), x.states[-1].get(key))], "that of an earlier one")
    checks.shows(lambda key: x.rig.place("M", key), found, x.tops, invariant=Invariant.PREFIX)
    tally["step", "crash"] += 1
    raise SequenceOver
