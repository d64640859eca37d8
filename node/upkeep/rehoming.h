/*
 * rehoming.h - moves a file whose other hard links are gone to its last name, if that name is under
 * another quota than the file's home. The file is then charged where it is.
 *
 * A home does not know the names of its aliases, so the nodes of the aliases poll. The task passes
 * over the store, at a small duty cycle, only while this node has an alias that crosses a quota.
 * Without a new such alias, a large store gets one pass a day.
 */
#ifndef KVFS_NODE_UPKEEP_REHOMING_H
#define KVFS_NODE_UPKEEP_REHOMING_H

#include "common/base/bg_task.h"
#include "common/cluster/cluster.h"
#include "node/replica/replica.h"

/* The caller sets the first three, which are borrowed, and zeroes the rest. */
struct rehoming {
    struct replica *replica;
    struct cluster *cluster;
    struct waiter *waiter; /* interrupts a step */
    struct buf pos;        /* of the pass under way; empty: there is none */
    bool needs_pass;       /* the last one has left an alias in place */
    uint64_t walked_us;    /* when that one began */
};

/* Handles the next part of the store, and blocks meanwhile. Wake the task after each recount. */
int rehoming_step(struct rehoming *r, struct bg_step *step);
void rehoming_fini(struct rehoming *r);

#endif
