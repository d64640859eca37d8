/* disk_query.h - checks whether the disks of a key's replicas have room, before a write. */
#ifndef KVFS_COMMON_CLIENT_USAGE_DISK_QUERY_H
#define KVFS_COMMON_CLIENT_USAGE_DISK_QUERY_H

#include "common/client/round/core.h"

#define DISK_QUERY_FRESH_US 20000U /* a max_age_us for writers that keep no margin */

struct disk_query {
    struct span key;
    uint64_t needed;     /* bytes; 0 only brings the health table up to date */
    uint64_t max_age_us; /* a node that has reported more recently is not asked */
};

/* True if the last figures leave ample room. Any thread; does not block. */
bool disk_query_is_needless(const struct health *h, const struct disk_query *q);
/*
 * Ends with -ENOSPC if a majority lacks the room, even after collecting its garbage. Skips nodes
 * that are down or fail, and succeeds without a quorum. Borrows q until done(). NULL: no memory.
 */
struct op *client_query_disks(struct client *c, const struct disk_query *q, op_done_fn *done,
                              void *arg);

#endif
