"""faults.py - known faults of the product. A sequence that meets one does not fail.

Each is a function of the run and a finding, and is as narrow as can be. Delete it together with its fault."""
from findings import Invariant

KNOWN = []


def known(function):
    KNOWN.append(function)
    return function


def explanation(x, finding):
    """Returns the name of the first known fault that accounts for the finding, or None."""
    return next((fault.__name__ for fault in KNOWN if fault(x, finding)), None)


def during(x, *steps):
    return x.step is not None and x.step.name in steps


# --- the mount ---


@known
def name_is_stale_after_link(x, f):
    return x.has_taken("link") and (f.invariant == Invariant.LAG and f.what == "kind" or f.got == "ESTALE")


@known
def others_cannot_link_a_linked_file(x, f):
    return during(x, "link") and (f.got, f.want) == ("EPERM", "ok")


@known
def unlock_skips_names_like_shm(x, f):
    return during(x, "update_under_lock") and any("-shm" in line for line in x.log)


@known
def removed_directory_returns(x, f):
    return f.what == "directories that have lost their rights" or during(x, "create_below") and f.got == "ok"


@known
def racing_call_is_stale(x, f):
    return x.races and f.got == "ESTALE"


@known
def killed_exchange_is_half_done(x, f):
    return during(x, "kill_during") and x.drawn[-1][1]["call"] == "exchange"


@known
def stored_key_changes_its_number(x, f):
    return f.what == "inode number"


@known
def link_out_of_prefix_locks_token_out(x, f):
    return (f.got in (403, "EACCES") and (x.by_token or f.what in ("status for the token", "a walk"))
            and x.has_taken("link"))


@known
def open_files_do_not_follow_the_feed(x, f):
    return f.what in ("connect", "data of a descriptor")


@known
def exchange_with_directory_misses_replaced_file(x, f):
    return during(x, "exchange") and f.got == "ENOENT" and "dir" in map(x.oracle.kind, f.keys)


@known
def close_after_racing_unlock_fails(x, f):
    return x.races and f.got == "EIO" and x.handle is not None
