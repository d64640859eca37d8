/*
 * redis_blocks.h - the block operations of the store in a Redis; store.h has their contracts.
 *
 * Each script handles a batch of blocks. Like any other it names the session and counts in
 * kvfs:seq, so a Redis that has lost recent blocks is detected like one that has lost records.
 */
#ifndef KVFS_NODE_STORE_REDIS_REDIS_BLOCKS_H
#define KVFS_NODE_STORE_REDIS_REDIS_BLOCKS_H

#include "node/store/redis/redis_values.h"

/* If Redis is out of memory, first removes the flat values of vs that are no longer needed. */
int redis_blocks_put(struct redis_values *vs, enum redis_script script, const struct block *blocks,
                     unsigned n);
int redis_blocks_drop(struct redis_pool *p, const struct block_ref *refs, unsigned n);
int redis_blocks_has(struct redis_pool *p, const struct block_ref *refs, unsigned n, bool *has);
int redis_blocks_get(struct redis_pool *p, const struct block_ref *refs, unsigned n, uint8_t *out,
                     int *lens);
int redis_blocks_list(struct redis_pool *p, struct block_ref after, struct block_ref *out,
                      unsigned cap);

#endif
