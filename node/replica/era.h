/*
 * era.h - brings a replica's counters back to the present after a wrong clock has carried them
 * ahead (docs/internals/registers.md, Clocks). It only raises promises, which is always safe.
 */
#ifndef KVFS_NODE_REPLICA_ERA_H
#define KVFS_NODE_REPLICA_ERA_H

#include "common/client/round/cluster_time.h"
#include "node/replica/replica.h"

/* Part of struct replica; starts as {0}. */
struct era_state {
    _Atomic int64_t offset_us; /* the cluster's time less the monotonic clock; 0: not known */
    _Atomic uint64_t highest;  /* first counter of the newest era that any node is in */
    uint64_t entered;          /* and of the one in which all keys are promised */
    uint64_t next_us;          /* monotonic: no era begins before */
    unsigned n_begun;          /* by this process */
};

/*
 * Notes the cluster's time. Enters the era of a peer, or begins the next one if the promises are
 * far ahead of that time; either blocks for one sync. One thread at a time.
 */
void era_follow_time(struct replica *r, struct time_reading time);
/* Returns the cluster's time as last noted, or else the node's own. Any thread. */
uint64_t era_now_us(const struct replica *r);
/* Returns the first counter of the highest era that the replica has promised in. Any thread. */
uint64_t era_current(const struct replica *r);

#endif
