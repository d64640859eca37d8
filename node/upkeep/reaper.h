/*
 * reaper.h - finds this node's old tombstones, and drops in bulk those that all replicas hold
 * (docs/internals/repair.md, Dropping tombstones).
 */
#ifndef KVFS_NODE_UPKEEP_REAPER_H
#define KVFS_NODE_UPKEEP_REAPER_H

#include "common/base/bg_task.h"
#include "common/cluster/cluster.h"
#include "node/replica/replica.h"
#include "node/replica/tables/pass_request.h"

struct reaper;

/* Pointers are borrowed. */
struct reaper_opts {
    struct replica *replica;
    struct cluster *cluster;
    struct waiter *waiter; /* interrupts a step */
    struct clock *clock;
    unsigned self;
    uint64_t age_us;
    /* Takes a tombstone that needs more care (tombstones.h). False: it has no room for it now. */
    bool (*hand_over)(void *arg, struct span key, struct ballot version);
    void *arg;
};

struct reaper *reaper_new(const struct reaper_opts *opts); /* NULL: out of memory */
void reaper_free(struct reaper *r);                        /* accepts NULL */
/* Blocks on the disk and the cluster. */
int reaper_step(struct reaper *r, struct bg_step *step);
struct pass_request *reaper_request(struct reaper *r);
uint64_t reaper_n_dropped(const struct reaper *r); /* any thread */

#endif
