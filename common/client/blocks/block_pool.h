/*
 * block_pool.h - the blocks that one operation has at hand, and those that it is missing.
 *
 * Code that walks a tree does no I/O. It returns -EAGAIN when a block is not in the pool; its
 * caller loads the missing blocks and calls again.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_BLOCK_POOL_H
#define KVFS_COMMON_CLIENT_BLOCKS_BLOCK_POOL_H

#include "common/client/blocks/block_map.h"
#include "common/client/blocks/tree_cache.h"

struct block_pool {
    struct tree_cache *cache; /* borrowed; may be NULL */
    struct block_map held;
    struct block_ref missing[BLOCK_FETCH_MAX];
    uint32_t stripes[BLOCK_FETCH_MAX]; /* of those */
    unsigned n_missing;
};

/*
 * *out is borrowed until the pool is cleared. 0, -ENOMEM, or -EAGAIN: the block is now listed as
 * missing, unless that list is full.
 */
int block_pool_get(struct block_pool *pool, struct block_ref ref, struct value *out);
/* The same for a data block whose offset in its value is known. */
int block_pool_get_at(struct block_pool *pool, struct block_ref ref, uint64_t offset,
                      struct value *out);
/* Moves the missing blocks with the first one's preferred replica forward. Returns their number. */
unsigned block_pool_group(struct block_pool *pool, unsigned n_replicas);
/*
 * Verifies and references the blocks of an encoded list, and caches its index blocks. 0, -ENOMEM,
 * or -EBADMSG; the intact blocks are added even then.
 */
int block_pool_add_list(struct block_pool *pool, struct value list);
/* Releases all blocks. The pool can be used again. */
void block_pool_clear(struct block_pool *pool);

#endif
