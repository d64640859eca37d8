/*
 * unstamped.h - advances the times of directories in which HTTP, S3 or expiry has changed a name.
 *
 * Nodes store such times only later (common/cluster/dir_stamps.h), only in directories that have a
 * marker, and not for an expiry. So the feed reports these changes, and each mount shows a later
 * time for as long as it has the directory's inode. Every replica's report advances the time,
 * because a listing may still miss the name after the first.
 *
 * Any thread may call; nothing here blocks.
 */
#ifndef KVFS_FS_CACHE_UNSTAMPED_H
#define KVFS_FS_CACHE_UNSTAMPED_H

#include "common/client/listing/feed.h"
#include "fs/base/attr.h"

struct inode;
struct inode_table;

/* The last such change in a directory. The table's lock guards it. */
struct unstamped {
    int64_t shown_ns;   /* 0: there was none, or this mount has set the mtime since */
    int64_t written_ns; /* the time of its ballot */
    int64_t seen_ns;    /* the stored mtime, as cached at the report */
};

/* As feed_opts.unstamped. */
void unstamped_note(struct inode_table *t, struct span key, struct ballot version,
                    enum feed_kind kind);
/* Updates the times in *m, the directory's attributes, unless they are of a later change. */
void unstamped_show(struct inode_table *t, const struct inode *dir, struct meta *m);
/* Call when this mount sets the directory's mtime. */
void unstamped_clear(struct inode_table *t, struct inode *dir);

#endif
