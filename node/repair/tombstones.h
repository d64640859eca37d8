/*
 * tombstones.h - drops, one by one, the old tombstones that reaper.h cannot: each is first seen at
 * all replicas twice, far apart, and then forgotten by each of them (docs/internals/repair.md).
 */
#ifndef KVFS_NODE_REPAIR_TOMBSTONES_H
#define KVFS_NODE_REPAIR_TOMBSTONES_H

#include "node/repair/repair_impl.h"

struct tombstones;

/* Returns the time between the two looks at a tombstone. */
static inline uint64_t tombstones_rest_us(uint64_t age_us)
{
    const uint64_t most_us = 600000000;

    return age_us < most_us ? age_us : most_us;
}

int tombstones_new(const struct repair_part *part, struct tombstones **out);
void tombstones_free(struct tombstones *t); /* NULL is allowed */
void tombstones_stop(struct tombstones *t); /* cancels; the work ends soon */

/*
 * Takes a tombstone that may be dropped; copies the key. Ignores one that is there already, or for
 * which there is no room: it will be found again.
 */
void tombstones_add(struct tombstones *t, struct span key, struct ballot version);

bool tombstones_has_room(const struct tombstones *t); /* any thread */
uint64_t tombstones_n_dropped(const struct tombstones *t);

#endif
