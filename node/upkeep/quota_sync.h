/*
 * quota_sync.h - a node's background task for quotas. It follows their table, and tells the replica
 * what the other replica sets use. In a cluster whose nodes hold every key it sends nothing for
 * the latter.
 */
#ifndef KVFS_NODE_UPKEEP_QUOTA_SYNC_H
#define KVFS_NODE_UPKEEP_QUOTA_SYNC_H

#include "common/base/bg_task.h"
#include "common/cluster/cluster.h"
#include "node/replica/replica.h"

/* Pointers are borrowed. */
struct quota_sync_opts {
    struct replica *replica;
    struct cluster *cluster;
    struct waiter *waiter;
    struct clock *clock;
    unsigned self;
    void (*recount)(void *arg); /* has replica_index() run again */
    void *arg;
};

/* Starts as {0}; the owner sets opts before the first step. */
struct quota_sync {
    struct quota_sync_opts opts;
    _Atomic bool is_stale; /* any thread sets it when the table may have changed */
    uint64_t refresh_us;
};

int quota_sync_step(struct quota_sync *s, struct bg_step *step); /* blocks on the cluster */

#endif
