/*
 * invalidate.h - applies changes of keys to all that the mount and the kernel have cached.
 *
 * The promise. All cached data was true in the cluster at some moment. Each change acknowledged
 * since then is on its way through the change feed (feed.h), or else the feed breaks, which
 * invalidates everything. So cached data may be a little behind. It serves stat, listings and the
 * walk over names. Calls that need fresh data ask the cluster: open, and all that decide who wins.
 *
 * Take a *mark* before asking the cluster. It holds while the feed stays live, and no change of the
 * key, or of anything below the prefix, is reported or written here. A result is cached only if its
 * mark still holds. Each node's report counts, even of a change that was reported or read already,
 * because another node may have answered with older data.
 *
 * One change touches its key; the listing of its directory; and the directories above, up to the
 * first one that is known to have a marker, for the others may come and go with their keys.
 *
 * Any thread may call; nothing here blocks.
 */
#ifndef KVFS_FS_CACHE_INVALIDATE_H
#define KVFS_FS_CACHE_INVALIDATE_H

#include "common/client/listing/feed.h"
#include "fs/base/found.h"

struct inode;
struct inode_table;

/* The callbacks of the feed (feed_opts), whose arg is the inode table. */
void cache_on_change(void *arg, struct span key, struct ballot version, enum feed_kind kind);
void cache_on_live(void *arg, bool live);
void cache_on_partial(void *arg);
bool cache_is_live(struct inode_table *t);
/* How often the feed has invalidated everything, even if it was live again at once. */
uint64_t cache_n_resets(struct inode_table *t);

/*
 * Call for each write of this mount before it counts as done; the feed's reports of it are then
 * ignored. version: none if the outcome is unknown.
 */
void cache_wrote(struct inode_table *t, struct span key, struct ballot version);
/* Notes a ballot of this mount, to recognize writes that the feed reports before they end. */
void cache_proposed(struct inode_table *t, struct ballot version);
/* Invalidates what a change of the key would; for a marker, also the directory's listing. */
void cache_invalidate(struct inode_table *t, struct span key);
/*
 * Call after this mount has written a file. An inode under a former name may be of the same file,
 * which can get that name back before the feed has reported either rename.
 */
void cache_invalidate_duplicates(struct inode_table *t, const struct inode *in);
/* Invalidates all attributes and listings in the mount, but nothing in the kernel. */
void cache_invalidate_all(struct inode_table *t);

struct cache_mark {
    uint64_t epoch;    /* 0: the feed is neither live nor partial */
    uint64_t clock;    /* of the table */
    uint64_t resolved; /* the same; later for a cached listing: when a name was turned into a key */
    uint32_t slot[2];  /* hashes of the key and the prefix */
};
/* Takes a mark for a key and for all that is below a prefix, which ends in '/' or is empty. */
struct cache_mark cache_mark(struct inode_table *t, struct span key, struct span prefix);
/* Takes a mark for a directory: for all that is below its prefix, and for the key that it hides. */
struct cache_mark cache_mark_dir(struct inode_table *t, struct span prefix);
/* Makes a mark as if it had been taken when m was, for one key of a result. */
struct cache_mark cache_mark_then(const struct cache_mark *m, struct span key, struct span prefix);
bool cache_mark_holds(struct inode_table *t, const struct cache_mark *m);
/* True if a change is known since the mark. This mount's are known even without the feed. */
bool cache_has_changed(struct inode_table *t, const struct cache_mark *m);

/* For a cache outside the table. The callbacks come with no lock held, and must not block. */
struct cache_listener {
    void (*changed_below)(void *arg, struct span prefix);
    void (*changed_all)(void *arg);
    void *arg;
};
/* Copies the listener; {0} is none. No callback may be under way. */
void cache_set_listener(struct inode_table *t, struct cache_listener listener);
/*
 * track() gets each directory that may have moved or gone, and each open file that may have
 * changed, under the table's lock. It is to clear the inode's is_tracked later. May be NULL.
 */
typedef void cache_track_fn(void *arg, uint64_t id, enum inode_kind kind);
void cache_set_tracker(struct inode_table *t, cache_track_fn *track, void *arg);

#endif
