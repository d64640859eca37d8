/*
 * handover.h - finds out whether the new ring has taken over a key, although full disks keep this
 * node from copying or settling it (docs/internals/membership.md, Full nodes).
 */
#ifndef KVFS_NODE_REPAIR_HANDOVER_H
#define KVFS_NODE_REPAIR_HANDOVER_H

#include "node/repair/repair_impl.h"

/* What one replica of either ring holds. */
struct handover_replica {
    bool is_old, is_new; /* it is a replica in that ring */
    bool is_heard;
    struct ballot version;
};

/*
 * True if replica number `self` of the list may end its migration without the key. epoch: of the
 * move. No I/O.
 */
bool handover_is_safe(const struct handover_replica *all, unsigned n, unsigned self,
                      uint32_t epoch);

struct handover;
typedef void handover_done_fn(void *arg, bool is_safe);

/*
 * Asks all replicas, in a layout that is moving. Borrows the key until done(), which is called from
 * the loop, and after which the handover is freed. NULL: no memory, or no replica is up.
 */
struct handover *handover_check(const struct repair_part *part, const struct layout *l,
                                struct span key, handover_done_fn *done, void *arg);
void handover_cancel(struct handover *h); /* done() follows soon */

#endif
