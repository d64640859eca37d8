/*
 * reaper.h - finds this node's old tombstones, and drops in bulk those that all replicas hold
 * (docs/repair.md, Dropping tombstones). It runs on a thread of its own.
 */
#ifndef KVFS_NODE_UPKEEP_REAPER_H
#define KVFS_NODE_UPKEEP_REAPER_H

#include "common/cluster/cluster.h"
#include "node/replica/replica.h"

struct reaper;

/* Pointers are borrowed. */
struct reaper_opts {
    struct replica *replica;
    struct cluster *cluster;
    struct clock *clock;
    unsigned self;
    uint64_t age_us;
    /* Takes a tombstone that needs more care (tombstones.h). False: it has no room for it now. */
    bool (*hand_over)(void *arg, struct span key, struct ballot version);
    void *arg;
};

int reaper_start(const struct reaper_opts *opts, struct reaper **out); /* 0 or -errno */
/* These accept NULL. Stop it before the cluster. */
void reaper_stop(struct reaper *r);
void reaper_free(struct reaper *r);
uint64_t reaper_n_dropped(const struct reaper *r); /* any thread */

#endif
