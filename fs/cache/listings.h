/*
 * listings.h - keeps pages of directory listings as long as they hold (invalidate.h), so that `ls`
 * costs no request. A change in a directory drops all its pages. When they take too much memory,
 * the directory that was read longest ago goes.
 *
 * A mount has either this or a key cache (keycache.h), which must know the entries of a directory
 * anyway. So all functions accept NULL, a cache that keeps nothing.
 */
#ifndef KVFS_FS_CACHE_LISTINGS_H
#define KVFS_FS_CACHE_LISTINGS_H

#include "common/client/client.h"
#include "fs/cache/invalidate.h"

struct listings;

/* Registers with cache_set_listener(). inodes: borrowed. */
int listings_new(struct inode_table *inodes, size_t bytes_max, struct listings **out);
void listings_free(struct listings *l);

/* Copies the page that args name (prefix, start_after, limit), and the mark under which it was
 * read. False: it is not kept. */
bool listings_get(struct listings *l, const struct list_args *args, struct list_result *out,
                  struct cache_mark *mark);
/*
 * Keeps a copy of a page that was read under the mark, if that still holds and memory allows. Does
 * not keep that nothing was found below a prefix: then there is no directory, and storing a marker,
 * which makes one, drops no pages.
 */
void listings_put(struct listings *l, const struct list_args *args, const struct list_result *page,
                  const struct cache_mark *mark);
/* True if a cached page of the parent directory disagrees on whether the key exists. A key that
 * ends in '/' stands for a subdirectory. */
bool listings_contradict(struct listings *l, struct span key, bool exists);

#endif
