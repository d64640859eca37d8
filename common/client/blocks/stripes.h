/*
 * stripes.h - which replica serves a part of a large value (docs/internals/transfers.md).
 *
 * The replicas take the value's *stripes* in turn, so that their links, disks and caches add up.
 * That is only a preference: every replica stores and serves every block. Pure.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_STRIPES_H
#define KVFS_COMMON_CLIENT_BLOCKS_STRIPES_H

#include "common/ring/ring.h"

#define STRIPE_LEN (UINT64_C(4) << 20) /* about a pack, which a disk reads in one sweep */
/* Has no preferred replica. It is the first stripe, and stands for an unknown one too. */
#define STRIPE_ANY 0U

static inline uint32_t stripe_at(uint64_t offset)
{
    return (uint32_t)(offset / STRIPE_LEN);
}

/* Returns the preferred replica of any other stripe. */
static inline unsigned stripe_replica(const struct ring *ring, struct span key, uint32_t stripe)
{
    return ring_replicas(ring, key)[stripe % ring_n_replicas(ring)];
}

#endif
