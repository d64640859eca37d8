/*
 * tree_cache.h - a bounded cache of verified blocks, shared by the clients of a process. Blocks
 * are immutable, so nothing is ever invalidated. Any thread.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_TREE_CACHE_H
#define KVFS_COMMON_CLIENT_BLOCKS_TREE_CACHE_H

#include "common/proto/block.h"

struct tree_cache;

struct tree_cache *tree_cache_new(void); /* NULL: out of memory */
void tree_cache_free(struct tree_cache *cache);
/* True on a hit; the caller owns *out. */
bool tree_cache_get(struct tree_cache *cache, struct block_ref ref, struct value *out);
/* Keeps a copy, if there is memory for it. */
void tree_cache_put(struct tree_cache *cache, struct block_ref ref, struct span bytes);
/* The same two for the verified sketch (sketch.h) of a data block. */
bool tree_cache_get_sketch(struct tree_cache *cache, struct block_ref ref, struct value *out);
void tree_cache_put_sketch(struct tree_cache *cache, struct block_ref ref, const uint8_t *sketch);

#endif
