/*
 * capacity.h - how much data a ring can store on given disks, and which weights store the most.
 *
 * A capacity is the size of one copy of all keys when the first disk is full, provided that the
 * data is spread evenly over the hash space. `sizes` has each disk's size by node number, and must
 * be above 0 for every node of the ring. No I/O.
 */
#ifndef KVFS_COMMON_RING_CAPACITY_H
#define KVFS_COMMON_RING_CAPACITY_H

#include "common/ring/ring.h"

struct capacity {
    double current;  /* with the ring's weights */
    double possible; /* no weights give more, with these zones and this number of copies */
    double *loads;   /* by node: the part of all keys that it holds at the possible capacity */
};

/* 0 or -ENOMEM; call capacity_fini() either way. */
int capacity_init(struct capacity *c, const struct ring *ring, const uint64_t *sizes);
void capacity_fini(struct capacity *c);

/*
 * Searches for weights, and stops early once they give a capacity of `enough`. Sets *out to the
 * best ring found, which differs from `ring` at most in its weights; the caller frees it.
 * Deterministic. Builds some dozens of rings. 0 or -ENOMEM.
 */
int capacity_fit(const struct capacity *c, const struct ring *ring, const uint64_t *sizes,
                 double enough, struct ring **out);
double capacity_of(const struct ring *ring, const uint64_t *sizes);

#endif
