/* disks.h - how well the ring's weights use the nodes' disks. No I/O. */
#ifndef KVFS_COMMON_STATUS_DISKS_H
#define KVFS_COMMON_STATUS_DISKS_H

#include "common/ring/capacity.h"
#include "common/status/report.h"

#define BALANCE_ADVICE "Run 'kvctl ring balance', which moves keys while the cluster stays in use."

struct disks {
    const struct layout *layout; /* NULL: not known */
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

#endif
