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

/*
 * Returns the preferred replica of any other stripe. It depends on the set of the key's replicas
 * and not on their order, which a rename changes. Each set begins at another rank, or the nodes
 * with the same rank in most sets would serve the second stripe of most values.
 */
static inline unsigned stripe_replica(const struct ring *ring, struct span key, uint32_t stripe)
{
    const unsigned *replicas = ring_replicas(ring, key);
    unsigned n = ring_n_replicas(ring), turn = stripe % n;

    for (unsigned i = 0; i < n; i++)
        turn += replicas[i];
    for (unsigned i = 1; i < n; i++) {
        unsigned rank = 0;

        for (unsigned k = 0; k < n; k++)
            rank += replicas[k] < replicas[i];
        if (rank == turn % n)
            return replicas[i];
    }
    return replicas[0];
}

#endif
