/*
 * stored.h - calls of the cluster that ignore the cache of keys. They neither see the changes that
 * write-behind holds, nor make it flush them. They block, leave the reason of a failure in
 * who->why, and return 0, -EINTR or an error of the cluster.
 */
#ifndef KVFS_FS_CORE_STORED_H
#define KVFS_FS_CORE_STORED_H

#include "fs/core/core.h"

/* Replaces *out, which is {0} or an earlier result. The caller finishes it. */
int stored_read(struct fs *fs, struct caller *who, const struct read_args *args,
                struct read_result *out);
int stored_has_keys(struct fs *fs, struct caller *who, struct span prefix, bool *out);
/* Stores the draft as it is, even a soft-deleted marker. May also return the edit's error. */
int stored_write(struct fs *fs, struct caller *who, const struct write_args *args);

#endif
