/* disk_query.h - brings the health table up to date on the disks of a key's replicas. */
#ifndef KVFS_COMMON_CLIENT_USAGE_DISK_QUERY_H
#define KVFS_COMMON_CLIENT_USAGE_DISK_QUERY_H

#include "common/client/round/core.h"

struct disk_query {
    struct span key;
    uint64_t max_age_us; /* a node that has reported more recently is not asked ... */
    uint64_t needed;     /* ... unless it has less room than this; it then collects its garbage */
    uint32_t timeout_ms; /* for each node */
};

/* Skips nodes that are down or fail. Borrows q until done(). NULL: out of memory. */
struct op *client_query_disks(struct client *c, const struct disk_query *q, op_done_fn *done,
                              void *arg);

#endif
