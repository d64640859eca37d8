/*
 * read_cache.h - reads snapshots through one bounded cache per mount, with read-ahead.
 *
 * Snapshots are immutable, so nothing here becomes stale. The kernel caches what it has read; this
 * cache holds what was fetched and not yet read. Any thread.
 */
#ifndef KVFS_FS_FILE_READ_CACHE_H
#define KVFS_FS_FILE_READ_CACHE_H

#include "fs/base/caller.h"

struct read_cache;

/* One reader's access pattern. Starts as {0}; guarded by the cache's lock. */
struct readahead {
    uint64_t next;    /* where a sequential read would continue */
    uint64_t run_len; /* bytes read sequentially up to there */
    uint64_t issued;  /* read-ahead was started up to this offset */
};

struct read_cache *read_cache_new(struct cluster *cluster); /* NULL: out of memory */
void read_cache_free(struct read_cache *c);                 /* no fetch may be under way */

/*
 * Reads a non-empty prefix of a range from its source. The caller owns *out. `owner` tags what is
 * fetched. Blocks; errors as in fetch_result.
 */
int read_cache_read(struct read_cache *c, struct caller *who, const void *owner,
                    struct readahead *ra, const struct extent *range, struct value *out);
/* Evicts the owner's entries, which would keep their snapshots leased. Does not block. */
void read_cache_evict(struct read_cache *c, const void *owner);

#endif
