/*
 * trash_task.h - a node's background task for the trash. It follows the policy, the time and the
 * peers' horizons, and takes the steps of eviction.h. While nothing changes it sends nothing.
 */
#ifndef KVFS_NODE_UPKEEP_TRASH_TASK_H
#define KVFS_NODE_UPKEEP_TRASH_TASK_H

#include "common/base/bg_task.h"
#include "common/cluster/cluster.h"
#include "node/replica/replica.h"

/* The owner sets the first four, which are borrowed, and zeroes the rest. */
struct trash_task {
    struct replica *replica;
    struct cluster *cluster;
    struct waiter *waiter;
    struct clock *clock;

    struct ballot own_version; /* of the policy in this store, at the last read */
    uint64_t n_asked;          /* requests for a pass, likewise */
    uint64_t sought_serial;    /* the highest that a peer has had, likewise */
    uint64_t look_us;
    int err; /* of the last look */
};

int trash_task_step(struct trash_task *t, struct bg_step *step); /* blocks on the cluster */

#endif
