/*
 * redating.h - stores records that a wrong clock dated in the future again, under a ballot of the
 * present era. Until then their HTTP dates are always "now", and tombstones never grow old.
 */
#ifndef KVFS_NODE_UPKEEP_REDATING_H
#define KVFS_NODE_UPKEEP_REDATING_H

#include "common/base/bg_task.h"
#include "common/cluster/cluster.h"
#include "node/replica/replica.h"

/* The caller sets the first three, which are borrowed, and zeroes the rest. */
struct redating {
    struct replica *replica;
    struct cluster *cluster;
    struct waiter *waiter;      /* interrupts a step */
    uint64_t era;               /* what the passes are for: its first counter */
    uint32_t epoch;             /* likewise; another ring gives the node other keys */
    unsigned n_passes;          /* still to do */
    struct buf pos;             /* of the pass under way */
    uint64_t n_found, n_stored; /* in that pass */
    struct buf keys;            /* found, as u16 bytes each */
    size_t keys_done_len;
};

/* Reads a part of the store or stores one key, and blocks meanwhile. Not on an I/O thread. */
int redating_step(struct redating *r, struct bg_step *step);
void redating_fini(struct redating *r);

#endif
