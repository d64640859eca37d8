/* delegations.h - the delegated directories and who recalls them, as all nodes report it. */
#ifndef KVFS_CTL_ACTIVITY_DELEGATIONS_H
#define KVFS_CTL_ACTIVITY_DELEGATIONS_H

#include "ctl/activity/sample.h"

/* Starts as {0}, and is finished even after an error. */
struct delegation_report {
    struct buf delegations, recallers; /* of rows, which borrow from the sample */
};

int delegation_report_gather(const struct sample *s, struct delegation_report *out); /* -ENOMEM */
void delegation_report_fini(struct delegation_report *r);
/* Prints a table of each, unless it is empty. 0 or -ENOMEM. */
int delegation_report_print(const struct delegation_report *r);
/* Adds "delegations" and "recalled_by" to an open object. */
void delegation_report_json(const struct delegation_report *r, struct json *j);

#endif
