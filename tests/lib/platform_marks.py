"""platform_marks.py - the cases that fail on a platform for a known reason. Such a failure shows as skipped.

Each row has the platforms, the script, a regular expression for the case's sentence, and the reason."""
import re

BLIND = "container", "user"  # kvfs cannot inspect its callers
EMPTIED_LATE = "a file that is only truncated is stored just after its close"

# What the platform does not allow, as docs/guide/mount.md and docs/operations/configuration.md say.
LIMITS = [
    (["container"], "control", "status describe the program|cp and tail work", "kvfs has pid 1 there"),
    (["container"], "faults", "Ctrl-C", "signals do not end a call"),
    (["container"], "feed", "killed or crashes while it waits", "pid 1 ignores SIGABRT"),
    (["container"], "identity", "clears set-group-ID unless", "the caller's groups are unknown"),
    (["container"], "large_ring", "a first read takes", "an open cannot use what its lookup brought"),
    (["container"], "shared_locks", "an OFD lock lasts|lists holders and waiters", "every pid is 0"),
    (["container"], "coherence", "a directory's time that arrives late", "all callers are one"),
    (["container"], "watchdog", "SIGKILL aborts", "Linux kills the watchdog with pid 1"),
    (BLIND, "versions", "a reader keeps its version although it polls", "its position is unknown"),
    (BLIND, "two_mounts", "shows on the other at once|an open sees what the other mount", EMPTIED_LATE),
    (BLIND, "writeback", "a log that another mount has truncated", EMPTIED_LATE),
    (BLIND, "meta", "as another user clears its set-user-ID", EMPTIED_LATE),
    (["user"], "acl", "a file capability counts only", "suid needs root"),
    (["user"], "meta", "a device node works", "dev needs root"),
    (["user"], "mount_options", "nosymfollow", "it needs root or libfuse 3.17"),
    (["user"], "lifecycle", "tells the service manager", "the test's socket is root's"),
]

# Faults of the product, in the same form. Delete a row together with its fault.
FAULTS = []


def explanation(platform, script, sentence):
    for rows, kind in (LIMITS, f"not on the platform {platform}"), (FAULTS, "known fault"):
        for platforms, name, pattern, reason in rows:
            if platform in platforms and script == f"test_{name}" and re.search(pattern, sentence):
                return f"{kind}: {reason}"
    return None
