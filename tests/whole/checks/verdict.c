/* verdict.c - names and counts checks, and ends a run that breaks a guarantee. */
#include "tests/whole/checks/verdict.h"

#include <stdarg.h>
#include <stdio.h>

#include "tests/whole/report/tally.h"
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
    [DATES] = "Dates",
    [TRASH] = "Trash",
    [DOCUMENTED_ERRORS] = "Documented errors",
    [PROGRESS] = "Progress",
    [NO_LEFTOVERS] = "No leftovers",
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
