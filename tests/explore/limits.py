"""limits.py - the lags and limits that the explorer forgives. Each cites the passage of the manual that states it.

A rule gets the run and a finding, and says whether it explains that. A refusal is judged before the call is made on the
local disk, and the sequence goes on without it. Any other forgiven finding ends the sequence."""
import dataclasses

import platforms
from findings import Invariant
from tree import parents

DENIALS = ("EACCES", "EPERM")
TYPE_ERRORS = ("EISDIR", "ENOTDIR", "ELOOP", "ENXIO", "EOPNOTSUPP", "EINVAL", "EPERM", "EACCES")
RULES = []


@dataclasses.dataclass
class Rule:
    name: str
    page: str
    quote: str
    applies: object


def limit(page, quote):
    def register(function):
        RULES.append(Rule(function.__name__, page, quote, function))
        return function
    return register


def explanation(x, finding):
    """Returns the name of the first rule that forgives the finding, or None."""
    return next((rule.name for rule in RULES if rule.applies(x, finding)), None)


def refused(finding, *errors):
    return finding.what == "result" and finding.got in errors


def with_parents(keys):
    return [name for key in keys for name in (key, *parents(key))]


@limit("guide/mount.md", "Changes by others usually show within milliseconds, and within a second at worst")
def old_rights_refuse(x, f):
    """The kernel checks permissions by the attributes that it has."""
    return refused(f, *DENIALS) and x.has_old("rights", with_parents(f.keys))


@limit("guide/caching.md",
       "| attributes of directories | the kernel | a node reports a change, or after `attr_timeout`")
def old_rights_admit(x, f):
    """Never an open by the old rights of the file itself: that asks a quorum."""
    return f.what == "result" and f.want in DENIALS and x.has_old(
        "rights", [name for key in f.keys for name in parents(key)] if x.step.opens else with_parents(f.keys))


@limit("guide/caching.md",
       "| attributes of directories | the kernel | a node reports a change, or after `attr_timeout`")
def old_rights_are_inherited(x, f):
    return f.what == "rights" and f.keys[0] not in x.before and x.has_old("rights", parents(f.keys[0])[:1])


@limit("guide/caching.md", "| names of files | the kernel | a node reports that the name was removed or replaced")
def old_type_refuses(x, f):
    """The kernel refuses a call by a name's type before it asks the mount, and follows a symlink that it has."""
    keys = with_parents(f.keys)
    return (refused(f, *TYPE_ERRORS) and x.has_old("kind", keys)
            or refused(f, "ENOENT") and any(old.kind == "symlink" for old in x.old_entries(keys)))


@limit("guide/mount.md", "**deletes or replaces** the file: - Writers get `ESTALE` from `fsync` and `close`")
def file_is_gone(x, f):
    if x.handle is None:
        return x.races and refused(f, "ESTALE of a writer")
    return refused(f, "ESTALE") and (x.races or x.is_gone(x.handle))


@limit("guide/mount.md", "An exclusive lock also guards the holder's changes to other files")
def guarded_file_is_gone(x, f):
    """The unlock reports the write, made under a lock, that another descriptor could not store."""
    return not x.races and refused(f, "ESTALE") and x.step.name in ("unlock", "update_under_lock") and any(
        other.mount == x.handle.mount and other.locks and x.is_gone(other) and x.diverged.get(other.number)
        for other in x.handles)


@limit("internals/mount-heuristics.md",
       "`fchmod` and the like get `ESTALE` if a path may have led there, as does an open through")
def descriptor_passes_for_name(x, f):
    return (platforms.BLIND and refused(f, "ESTALE") and x.step.name in ("fchmod", "reopen")
            and x.handle.number in x.have_lost_names)


@limit("internals/mount-heuristics.md",
       "`mkdir` and `link` of that name then get `ESTALE`, not `EEXIST`")
def making_passes_for_rename(x, f):
    return platforms.BLIND and x.races and refused(f, "ESTALE") and x.step.name in ("mkdir", "link", "symlink")


@limit("guide/mount.md", "Two directories that both have entries get `EINVAL`")
def exchange_of_trees(x, f):
    return refused(f, "EINVAL") and x.step.name == "exchange" and all(x.may_have_entries(key) for key in f.keys)


@limit("guide/limits.md", "If two mounts create a file and a directory of one name at once, both may succeed")
def file_beside_directory(x, f):
    return f.what == "files beside a directory of their name"


@limit("guide/locks.md", "Until then a non-blocking request fails with `EAGAIN`")
def lock_of_dead_mount(x, f):
    return refused(f, "EAGAIN") and x.handle is not None and x.handle.number in x.locked_by_the_dead


@limit("internals/scopes.md", "A token that lacks that prefix can list its own names of the file")
def link_into_prefix(x, f):
    """The token's side gets no file that was linked while it had no name there."""
    by_token = f.what == "status for the token" or f.invariant != Invariant.ACCESS and x.by_token
    return by_token and f.got in ("EACCES", 403) and any(x.is_foreign(key) for key in f.keys)


@limit("internals/scopes.md", "A move out of the prefix also ends the token's access by open descriptors")
def moved_out_of_prefix(x, f):
    return refused(f, "EACCES") and x.handle is not None and x.handle.revoked
