"""steps_kvctl.py - copies and removals of trees, snapshots and backups, and restoring a prefix from those."""
import contextlib
import dataclasses
import os
import subprocess

import checks
import tree
from findings import Finding, Invariant, StepOver, require
from kvctl import kvctl
from oracle import EXPIRES
from rig import TEAM
from steps import DIR, Choice, Key, Pick, step

SAVED_MAX = 2
SNAPSHOT, ARCHIVE = Pick(lambda x: x.snapshots[::-1]), Pick(lambda x: x.archives[::-1])
DIRECTORY = Choice(*range(6))  # of those that were saved, the last used first


@dataclasses.dataclass
class Saved:
    name: str
    entries: dict = dataclasses.field(repr=False)
    markers: set = dataclasses.field(repr=False)
    tar: bytes = dataclasses.field(repr=False)


def tar(x, *args, archive=None):
    return subprocess.run(["tar", "-C", x.oracle.root, "--format=posix", "--numeric-owner", "--acls", "--xattrs",
                           "--xattrs-include=*", "--warning=no-file-ignored", "--warning=no-existing-file", *args],
                          input=archive, stdout=subprocess.PIPE, check=True).stdout


def is_held(x):
    return "exclusive" in x.rig.mounts["M"].options


def change_tree(x, *args):
    """Runs kvctl, which must refuse while M holds the tree."""
    if not is_held(x):
        return x.rig.kvctl(*args)
    assert b" mount on " in kvctl(x.rig.cluster, *args, code=1).stderr
    raise StepOver


@step(2, source=DIR, target=Key(None, "deep"))
def kvctl_copy(x, source, target):
    if source in tree.parents(target) or not x.oracle.foresees_parents(source, target):
        raise StepOver
    x.store_all()
    x.check()
    change_tree(x, "copy", source, target)
    x.oracle.copy_parents(source, target)
    subprocess.run(["cp", "-a", x.oracle.place(source), x.oracle.place(target)], check=True)
    for key in tree.walk(x.oracle.place, [target]):
        x.oracle.set_xattr(key, EXPIRES, None)


@step(2, directory=DIR)
def kvctl_remove(x, directory):
    x.store_all()
    x.check()
    change_tree(x, "remove", directory, "--yes")
    subprocess.run(["rm", "-r", x.oracle.place(directory)], check=True)
    x.oracle.prune(tree.parents(directory))


def save(x, kept):
    if len(kept) >= SAVED_MAX:
        raise StepOver
    x.store_all()
    x.check()
    return Saved(f"{x.name}-{len(x.log)}", x.oracle.entries, set(x.oracle.markers), tar(x, "-c", *x.tops))


@step(2)
def snapshot(x):
    saved = save(x, x.snapshots)
    x.rig.kvctl("snapshot", "create", saved.name)
    x.snapshots.append(saved)


@step()
def backup(x):
    saved = save(x, x.archives)
    x.rig.kvctl("backup", path := x.rig.cluster.dir / saved.name)
    x.callback(path.unlink)
    x.archives.append(saved)


@step(saved=SNAPSHOT)
def read_snapshot(x, saved):
    for root in x.rig.observer, x.rig.mounts["M"].path:
        place = checks.place_in(root / ".kvfs/snapshots" / saved.name)
        checks.shows(place, saved.entries, x.tops, invariant=Invariant.DATA)
    for key, entry in saved.entries.items():
        if entry.kind == "file":
            answer = x.rig.http("GET", key, f"snapshot={saved.name}")
            require(Invariant.AGREE, "GET in a snapshot", key, (answer.status, answer.body), (200, entry.data))
            if not key.startswith(TEAM):
                answer = x.rig.http("GET", key, f"snapshot={saved.name}", token="team")
                require(Invariant.ACCESS, "status for the token in a snapshot", key, answer.status, 403)


def prepare_restore(x, saved, index):
    """Returns the directory to restore. The manual says to stop the programs that use it."""
    directories = x.by_last_use(key for key, entry in saved.entries.items() if entry.kind == "dir")
    directory = directories[index % len(directories)]
    if is_held(x) or {*map(x.oracle.kind, (directory, *tree.parents(directory)))} - {"dir", None}:
        raise StepOver
    x.note(f"    of {directory}/")
    numbers = {x.oracle.entries[key].number for key in x.oracle.below(f"{directory}/")}
    for handle in [handle for handle in x.handles if handle.number in numbers]:
        with contextlib.suppress(StepOver):
            x.release(handle)
    x.store_all()
    x.check()
    x.keys.append(directory)
    return directory


def inside(saved, directory):
    return {key: entry for key, entry in saved.entries.items() if directory in (key, *tree.parents(key))}


def restore_in_oracle(x, saved, directory, replaced):
    """A file may keep its number or get a new one, and may stay linked to an equal one that is not replaced."""
    oracle, made = x.oracle, {}
    for key in reversed(replaced):
        oracle.remove(key)
    kept = {x.seen.numbers.get(entry.number): key for key, entry in oracle.entries.items()
            if key not in replaced and entry.kind != "dir"}
    missing = [key for key in reversed(tree.parents(directory)[:-1]) if key not in oracle.entries]
    for key in [*missing, *inside(saved, directory)]:
        entry = saved.entries[key]
        if entry.kind == "dir":
            if key in saved.markers or x.number_at(key) is None:
                oracle.recreate(key, entry)
            continue
        found = tree.peek(x.rig.observer / key)
        if twin := made.get(entry.number) or found and kept.get(found.number):
            os.link(oracle.place(twin), oracle.place(key), follow_symlinks=False)
            for field, *values in tree.differences(tree.describe(oracle.place(key)), entry, ["links"]):
                raise Finding(Invariant.REACH, f"{field} through a link", (key, twin), *values)
        else:
            oracle.recreate(key, entry)
        made[entry.number] = key


@step(3, saved=SNAPSHOT, index=DIRECTORY)
def restore_snapshot(x, saved, index):
    directory = prepare_restore(x, saved, index)
    command = "snapshot", "restore", saved.name, "--prefix", f"{directory}/"
    x.rig.kvctl(*command, "--yes")
    replaced = [key for key in x.oracle.below(f"{directory}/")
                if x.oracle.kind(key) != "dir" or key not in saved.entries or saved.entries[key].kind != "dir"]
    restore_in_oracle(x, saved, directory, replaced)
    x.check()
    x.rig.kvctl(*command, "--yes")  # mounts may have stored the times of directories meanwhile
    again = [key for key, entry in checks.listed(x).items()
             if key.startswith(f"{directory}/") and key[-1] != "/" and entry != x.seen.listing.get(key)]
    require(Invariant.REACH, "files that a second restore changes", directory, again, [])


@step(2, saved=ARCHIVE, index=DIRECTORY)
def restore_archive(x, saved, index):
    directory = prepare_restore(x, saved, index)
    entries = inside(saved, directory)
    existing = entries.keys() & x.oracle.entries.keys()
    if any((x.oracle.kind(key) == "dir") != (entries[key].kind == "dir") for key in existing):
        raise StepOver  # tests/mount/test_restore_like_tar.py has names of another type
    x.rig.kvctl("restore", "--prefix", f"{directory}/", "--overwrite", x.rig.cluster.dir / saved.name)
    restore_in_oracle(x, saved, directory, [key for key in entries if x.oracle.kind(key) not in ("dir", None)])


def is_like_tar(x, saved, key):
    """tar skips sockets, links to whatever has a name now, and lets a restored file inherit."""
    entry, present = saved.entries[key], x.oracle.entries.get(key)
    if present is None:
        parent = x.oracle.entries.get(tree.parents(key)[0])
        has_one_name = entry.kind == "dir" or entry.links == 1
        return entry.kind != "socket" and has_one_name and not (parent and parent.hands_down)
    return (present.kind == "dir") == (entry.kind == "dir") and (key in x.oracle.markers or key not in saved.markers)


@step(3, saved=SNAPSHOT, index=DIRECTORY)
def restore_missing(x, saved, index):
    directory = prepare_restore(x, saved, index)
    keys = [*reversed(tree.parents(directory)[:-1]), *inside(saved, directory)]
    if not all(is_like_tar(x, saved, key) for key in keys):
        raise StepOver
    x.rig.kvctl("snapshot", "restore", saved.name, "--missing", "--prefix", f"{directory}/")
    members = [key for key in keys if saved.entries[key].kind != "socket"]
    tar(x, "-x", "--skip-old-files", "--delay-directory-restore", "--no-recursion", *members, archive=saved.tar)
