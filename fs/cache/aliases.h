/*
 * aliases.h - which names were last found to be aliases of hard links, and where their homes are.
 *
 * The kernel caches no such name, so it asks again for each call. With an entry, that lookup reads
 * only the home, which tells whether the name still stands for it (read_args.via). As for any
 * cached name, the feed vouches that no directory has come to hide it.
 *
 * Any entry may be evicted at any time. Any thread may call; nothing blocks.
 */
#ifndef KVFS_FS_CACHE_ALIASES_H
#define KVFS_FS_CACHE_ALIASES_H

#include "common/client/listing/list.h"
#include "fs/cache/invalidate.h"

struct aliases;

struct aliases *aliases_new(struct inode_table *inodes); /* borrows it. NULL: out of memory */
void aliases_free(struct aliases *a);                    /* accepts NULL */

/*
 * These copy what a `followed` result shows, which was asked for after the mark: that the key is
 * this alias with nothing below it; or all such keys of a page that was listed with a delimiter.
 */
void aliases_put(struct aliases *a, struct span key, struct alias alias,
                 const struct cache_mark *mark);
void aliases_put_page(struct aliases *a, const struct list_result *page,
                      const struct cache_mark *mark);
/* Returns the key's alias, which borrows from *home; {0} if none is known. */
struct alias aliases_get(struct aliases *a, struct span key, struct buf *home);

#endif
