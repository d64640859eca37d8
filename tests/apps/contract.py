"""contract.py - what each mode of the mount promises an application during each kind of event.

In every case the application's integrity check passes, and what it reported as done is stored. With write-behind that
holds from the next barrier on, so each scenario ends with one."""
import enum

MODES = {
    "default": (),
    "hard": ("hard",),
    "recommended": ("hard", "restart", "overwrite=follow"),  # by the manual, for services
    "behind": ("writebehind",),
    "behind_hard": ("writebehind", "hard"),
}


class Kind(enum.Enum):
    HARMLESS = enum.auto()  # the cluster is healthy
    OUTAGE = enum.auto()  # the mount reaches no majority
    LOCKS_TAKEN = enum.auto()  # the same, and another mount takes its locks
    NO_SPACE = enum.auto()
    CRASH = enum.auto()  # of the mount's worker


class Discard(enum.Enum):
    """The reasons for which the mount may drop accepted data in these scenarios, as its log names them."""

    LOCK_REVOKED = "lock-revoked"
    CRASH = "crash"


def may_see_errors(application, mode, kind):
    if kind is Kind.HARMLESS:
        return False
    if kind in (Kind.NO_SPACE, Kind.CRASH) or "hard" not in MODES[mode]:
        return True
    return kind is Kind.LOCKS_TAKEN and application.lock_file is not None


def allowed_discards(application, kind):
    possible = {
        Discard.LOCK_REVOKED: kind is Kind.LOCKS_TAKEN,
        Discard.CRASH: kind is Kind.CRASH,
    }
    return [reason for reason in application.discards if possible[reason]]


def may_lose_unsynced(mode, kind):
    return kind is Kind.CRASH and "writebehind" in MODES[mode]


def is_logged(reason, key, log):
    return any({f"key={key}", f"cause={reason.value}"} <= set(line.split()) for line in log.splitlines())
