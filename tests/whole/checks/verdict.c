/* verdict.c - names and counts checks, and ends a run that breaks a guarantee. */
#include "tests/whole/checks/verdict.h"

#include <stdarg.h>
#include <stdlib.h>

#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"
#include "tests/whole/sched/vt.h"

const char *const guarantee_names[N_GUARANTEES] = {
    [DURABLE] = "Durable",
    [CONSISTENT] = "Consistent",
    [AVAILABLE] = "Available",
    [ATOMIC] = "Atomic",
    [SAFE_TO_SHARE] = "Safe to share",
    [SELF_REPAIRING] = "Self-repairing",
    [RESIZABLE] = "Resizable",
    [FAILOVER] = "Failover",
    [SNAPSHOTS] = "Snapshots",
    [BACKUPS] = "Backups",
    [QUOTAS] = "Quotas",
    [EXPIRY] = "Expiry",
    [DOCUMENTED_ERRORS] = "Documented errors",
    [PROGRESS] = "Progress",
    [NO_LEFTOVERS] = "No leftovers",
};

const char *const known_bug_names[N_KNOWN_BUGS] = {
    [BUG_WRONG_CLOCK_EVICTS_SNAPSHOT] = "a wrong clock evicts a scheduled snapshot",
    [BUG_NEW_NAME_HIDES_KEPT_DATA] = "a file's other name hides a failed append",
};

void verdict_count(enum guarantee g)
{
    tally_add(TOPIC_CHECK, guarantee_names[g], 1);
}

void violate(enum guarantee g, const char *fmt, ...)
{
    char why[800];
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(why, sizeof(why), fmt, ap);
    va_end(ap);
    vt_fail("%s: %s", guarantee_names[g], why);
}

void meet_known_bug(enum known_bug bug)
{
    trace(TRACE_CALLS, "known bug: %s", known_bug_names[bug]);
    tally_add(TOPIC_KNOWN_BUG, known_bug_names[bug], 1);
    if (getenv("KVFS_SIM_STRICT") != NULL)
        vt_fail("known bug: %s", known_bug_names[bug]);
}
