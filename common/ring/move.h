/*
 * move.h - the part of a ring change that concerns one node. A key whose replicas stay the same has
 * the same quorums in both rings, so nobody needs to list or copy it. No I/O.
 */
#ifndef KVFS_COMMON_RING_MOVE_H
#define KVFS_COMMON_RING_MOVE_H

#include "common/ring/layout.h"

struct move;

/* Borrows a layout that has `next`. NULL: out of memory. */
struct move *move_new(const struct layout *l, unsigned node);
void move_free(struct move *m); /* accepts NULL */
/* True if the key gets other replicas, and the node is among them. */
bool move_concerns(const struct layout *l, struct span key, unsigned node);
/* False only if `source` is an old replica of no key that concerns the node. */
bool move_needs(const struct move *m, unsigned source);
/* True if the nodes with answered[i] set are a majority of the old replicas of each such key. */
bool move_covered(const struct move *m, const bool *answered);

#endif
