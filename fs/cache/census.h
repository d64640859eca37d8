/*
 * census.h - counts the names that are left in a directory, from its listing and this mount's
 * removals. Any other change ends the count. Like all cached data it may be a little behind
 * (invalidate.h), so it can save a request, but decides nothing.
 *
 * Any thread may call; nothing blocks. `dir` is referenced.
 */
#ifndef KVFS_FS_CACHE_CENSUS_H
#define KVFS_FS_CACHE_CENSUS_H

#include "fs/cache/invalidate.h"

struct inode;

/* Part of a directory's inode, under the table's lock. */
struct census {
    struct cache_mark mark; /* the count is right while this holds */
    size_t n_names;
};

/* mark: that of a complete listing. */
void census_take(struct inode_table *t, struct inode *dir, const struct cache_mark *mark,
                 size_t n_names);
/* Call before removing a name, and pass the result to census_removed() after a success. */
struct census census_get(struct inode_table *t, struct inode *dir);
void census_removed(struct inode_table *t, struct inode *dir, const struct census *before);
/* True if this mount has removed all names, and has heard of no other change. */
bool census_is_emptied(struct inode_table *t, struct inode *dir);

#endif
