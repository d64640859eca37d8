/*
 * tombstones.h - drops old tombstones: each is first seen at all replicas twice, far apart, and
 * then forgotten by each of them (docs/protocol.md, Repair).
 */
#ifndef KVFS_NODE_REPAIR_TOMBSTONES_H
#define KVFS_NODE_REPAIR_TOMBSTONES_H

#include "node/repair/repair_impl.h"

struct tombstones;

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
