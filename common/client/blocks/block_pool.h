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
    struct block_map held, excerpts;
    struct block_ref missing[BLOCK_FETCH_MAX];
    uint32_t stripes[BLOCK_FETCH_MAX]; /* of those */
    unsigned n_missing;
    uint32_t omitted;        /* the parts (sketch.h) that no missing data block needs */
    bool is_striped;         /* the value is known to have several stripes */
    bool keeps_compressed;   /* data blocks are held in their stored form (compressed.h) */
    bool takes_placeholders; /* see block_pool_give_up() */
};

/*
 * *out is borrowed until the pool is cleared. 0, -ENOMEM, or -EAGAIN: the block is now listed as
 * missing, unless that list is full.
 */
int block_pool_get(struct block_pool *pool, struct block_ref ref, struct value *out);
/* The same for a data block whose offset in its value is known. */
int block_pool_get_at(struct block_pool *pool, struct block_ref ref, uint64_t offset,
                      struct value *out);
/* The same for a block that is not worth a request. False: it is not at hand. */
bool block_pool_peek(struct block_pool *pool, struct block_ref ref, struct value *out);
/*
 * As block_pool_get_at(), for the block's excerpt. All calls on one pool omit the same parts.
 * -EEXIST: the pool has the whole block instead.
 */
int block_pool_get_excerpt(struct block_pool *pool, struct block_ref ref, uint64_t offset,
                           uint32_t omitted, struct value *out);
/*
 * Takes the first n missing blocks for empty ones. 0, -ENOMEM, or -EBADMSG if the pool takes no
 * placeholders, or one is an index block.
 */
int block_pool_give_up(struct block_pool *pool, unsigned n);
/* Moves the missing blocks with the first one's preferred replica forward. Returns their number. */
unsigned block_pool_group(struct block_pool *pool, unsigned n_replicas);
/*
 * Verifies and references the blocks and excerpts of an encoded list, and caches its index blocks
 * and sketches. 0, -ENOMEM, or -EBADMSG; the intact ones are added even then.
 */
int block_pool_add_list(struct block_pool *pool, struct value list);
/* Releases the least recently used blocks beyond n_bytes, and sketches beyond as many. */
void block_pool_trim(struct block_pool *pool, size_t n_bytes);
/* Releases all blocks. The pool can be used again. */
void block_pool_clear(struct block_pool *pool);

#endif
