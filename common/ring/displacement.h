/*
 * displacement.h - tells whether cluster.json puts a cluster at other addresses than its stored
 * layout does. The data is then either a copy, which must not reach the original, or has moved.
 * Only the operator knows which. No I/O.
 */
#ifndef KVFS_COMMON_RING_DISPLACEMENT_H
#define KVFS_COMMON_RING_DISPLACEMENT_H

#include "common/ring/config.h"

/* Whether an address that a node once had shows only that the file is stale. */
enum former_addresses { FORMER_AGREE, FORMER_DIFFER };

/*
 * True if the file gives most of the members that it names another address than l, and following l
 * would lead to an address that is not in the file.
 */
bool config_displaces(const struct config *c, const struct layout *l, enum former_addresses former);
/* Returns the number of a member whose address in l is not the file's, or -ENOENT. */
int config_find_stray(const struct config *c, const struct layout *l);

#endif
