/* disks.h - how well the ring's weights use the nodes' disks. No I/O. */
#ifndef KVFS_CTL_STATUS_DISKS_H
#define KVFS_CTL_STATUS_DISKS_H

#include "common/base/json.h"
#include "common/ring/capacity.h"
#include "ctl/status/survey.h"

#define BALANCE_ADVICE "Run 'kvctl ring balance', which moves keys while the cluster stays in use."

struct disks {
    const struct layout *layout; /* NULL: not known; the functions below then print nothing */
    uint64_t *sizes;             /* by node: what it stores, and the room that it has left */
    struct capacity capacity;
    bool can_gain; /* other weights give a tenth more capacity */
};

/*
 * Borrows l. 0, -ENOMEM, or with the reason in why: -EBUSY while keys move, or -ENODATA if a node
 * has not reported its disk. Call disks_fini() either way.
 */
int disks_init(struct disks *d, const struct layout *l, const struct node_report *reports,
               struct err *why);
void disks_fini(struct disks *d);

/*
 * Returns 1 if d->can_gain and the weights also miss their own aim: a node gets a third more keys
 * than its weight asks for and its zone demands. `why` then names it. Else 0, or -ENOMEM.
 */
int disks_find_missed_weight(const struct disks *d, struct err *why);

void disks_print_gain(const struct disks *d);
void disks_print_unusable(const struct disks *d); /* those that no weights can fill */
/* Adds the member "capacity" to an open object. `fitted` is a ring with new weights, or NULL. */
void disks_json(const struct disks *d, const struct ring *fitted, struct json *j);

#endif
