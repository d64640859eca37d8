/*
 * lifecycle.h - a node's background task for the expiry rules (docs/internals/expiry.md). Of the
 * replicas of the rules' key, the first that is up scans each prefix once a day, and when its rules
 * have changed. Otherwise the task sends nothing.
 */
#ifndef KVFS_NODE_UPKEEP_LIFECYCLE_H
#define KVFS_NODE_UPKEEP_LIFECYCLE_H

#include "common/base/bg_task.h"
#include "common/base/id_map.h"
#include "common/client/round/placement.h"
#include "node/replica/replica.h"
#include "node/replica/tables/pass_request.h"
#include "node/upkeep/culling.h"

/* The owner sets the first four, which are borrowed, and zeroes the rest. */
struct lifecycle {
    struct replica *replica;
    struct cluster *cluster;
    struct waiter *waiter;
    unsigned self;
    struct pass_request request;

    /* A *round* goes through the prefixes in order, and skips those that are done for the day. */
    enum { LIFECYCLE_RESTING, LIFECYCLE_CHOOSING, LIFECYCLE_SCANNING } state;
    struct ballot version; /* of the rules in this store, at the last look; none: read them */
    struct buf list;
    struct expiry_rules rules; /* as last read; they borrow that list */
    uint64_t day;              /* of the last round */
    bool is_round_due;         /* before the next day */
    struct id_map done;        /* by the digests of a prefix's rules */
    struct load_mark paused;   /* after the last page */
    struct expiry_scan scan;
    uint64_t digest; /* of that prefix */
    struct culling culling;
    int err; /* of the round's last prefix that has failed */
    struct err why;
    struct lineup lineup;
};

/* Blocks on the cluster. Wake the task whenever this node stores the rules' key. */
int lifecycle_step(struct lifecycle *l, struct bg_step *step);
void lifecycle_fini(struct lifecycle *l);

#endif
