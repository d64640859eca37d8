/*
 * value_cache.h - the contents of small files, which -o nocto opens without a request. An entry is
 * one immutable version, so it is never invalidated. Any thread; nothing blocks.
 */
#ifndef KVFS_FS_CACHE_VALUE_CACHE_H
#define KVFS_FS_CACHE_VALUE_CACHE_H

#include "common/client/blocks/pinned.h"

#define VALUE_CACHE_BYTES_MAX ((size_t)64 << 20)

struct value_cache;

struct value_cache *value_cache_new(size_t bytes_max); /* NULL: out of memory */
void value_cache_free(struct value_cache *c);          /* accepts NULL */

/* Copies the contents with this found_content_id(), if they are all in memory, and small. */
void value_cache_put(struct value_cache *c, uint64_t inode, uint64_t content_id,
                     const struct pinned *pinned);
/* Returns a new reference to those contents, or NULL. */
struct pinned *value_cache_get(struct value_cache *c, uint64_t inode, uint64_t content_id);

#endif
