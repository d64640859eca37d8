/*
 * holders.h - asks all members what has become of their copies of some blocks
 * (docs/internals/parity.md, Safety rules). For the thread of sharder.h.
 */
#ifndef KVFS_NODE_REPLICA_SHARDING_HOLDERS_H
#define KVFS_NODE_REPLICA_SHARDING_HOLDERS_H

#include "common/cluster/cluster.h"
#include "node/replica/replica.h"

/* All three are borrowed. */
struct asker {
    struct replica *replica;
    struct cluster *cluster;
    struct waiter *waiter;
};

/* Counts include this node, and none that leaves. With enough zones, they are of zones. */
struct holding {
    enum pledge_state own;
    bool has_enough_holders; /* N have it pledged */
    bool has_enough_users;   /* N have it in use */
    bool has_users;          /* any member has it in use */
    bool has_unpledged;      /* somebody has a copy without a pledge */
    bool may_change_soon;    /* somebody is still collecting, after MSG_RECLAIM */
};

/*
 * Sets out[i] for each of up to BLOCK_REFS_MAX references. flags: those of MSG_PLEDGE; a pledge
 * begins with this node's own copies. Blocks, and fails unless all members respond.
 */
int holders_ask(const struct asker *a, struct span refs, uint32_t flags, struct holding *out,
                struct err *why);

#endif
