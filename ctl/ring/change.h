/* change.h - the steps of every change of the layout: check, plan, ask, propose, wait. */
#ifndef KVFS_CTL_RING_CHANGE_H
#define KVFS_CTL_RING_CHANGE_H

#include "common/base/json.h"
#include "common/ring/layout_change.h"
#include "ctl/base/command.h"

/* clang-format off */
#define CHANGE_OPTIONS \
    {.name = "dry-run", .help = "Show the plan, and change nothing."}, \
    {.name = "yes", .help = "Do not ask for confirmation."}, \
    {.name = "no-wait", .help = "Do not wait for the change to finish."}, \
    {.name = "force", \
     .help = "Proceed even if the data would not fit or no quorum would remain."}
/* clang-format on */

/*
 * Runs a command that has CHANGE_OPTIONS, and returns as its run() does. Sets wanted->cluster.
 * If wanted is NULL, it aborts the change that is under way.
 */
int change_run(struct ctl *ctl, struct layout_change *wanted, struct err *err);

/* What a command has computed its change from. */
struct derivation {
    const struct ring *ring; /* the change fails with -EBUSY unless this is still the cluster's */
    void (*put_json)(const void *arg, struct json *j); /* adds members to the output */
    const void *arg;
};

int change_run_derived(struct ctl *ctl, struct layout_change *wanted, const struct derivation *from,
                       struct err *err);

#endif
