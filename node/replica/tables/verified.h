/*
 * verified.h - the blocks that one walk of the store has found intact, so that it reads those that
 * snapshots and copies share only once. Not thread-safe. Nothing blocks or fails.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_VERIFIED_H
#define KVFS_NODE_REPLICA_TABLES_VERIFIED_H

#include "common/base/id_map.h"
#include "common/proto/block.h"

/* {0} is empty. */
struct verified {
    struct id_map runs; /* a bitmap for each run of block ids, up to MEMORY_SCRUB */
};

void verified_fini(struct verified *v);
bool verified_has(const struct verified *v, struct block_ref ref);
/* A block for which there is no room is only read again. */
void verified_add(struct verified *v, struct block_ref ref);

#endif
