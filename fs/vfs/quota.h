/*
 * quota.h - what a mount does about quotas. The replicas enforce them, so if no node reports any,
 * these go on as if there were none. Both may block.
 */
#ifndef KVFS_FS_VFS_QUOTA_H
#define KVFS_FS_VFS_QUOTA_H

#include <sys/statvfs.h>

#include "fs/core/core.h"

/* Replaces the space and inodes in *st by those of the quota on the key that has the least left. */
void quota_apply_to_statfs(struct fs *fs, struct caller *who, struct span key, struct statvfs *st);
/*
 * Call before a directory is moved, since nothing stops the move once it is committed. It asks a
 * node only if the quotas have changed or the directory enters one, and in that case lists it.
 * 0, -EDQUOT, or an error of the listing.
 */
int quota_check_move(struct fs *fs, struct caller *who, struct span from, struct span to);

#endif
