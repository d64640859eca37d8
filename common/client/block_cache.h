/*
 * block_cache.h - a bounded cache of verified blocks, shared by the clients of a process. Blocks
 * are immutable, so nothing is ever invalidated. Any thread.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCK_CACHE_H
#define KVFS_COMMON_CLIENT_BLOCK_CACHE_H

#include "common/proto/block.h"

struct block_cache;

struct block_cache *block_cache_new(void); /* NULL: out of memory */
void block_cache_free(struct block_cache *cache);
/* True on a hit; the caller owns *out. */
bool block_cache_get(struct block_cache *cache, struct block_ref ref, struct value *out);
/* Keeps a copy, if there is memory for it. */
void block_cache_put(struct block_cache *cache, struct block_ref ref, struct span bytes);

#endif
