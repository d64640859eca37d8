/* mount_path.h - finds the path at which a mount shows a key. */
#ifndef KVFS_CTL_WATCH_MOUNT_PATH_H
#define KVFS_CTL_WATCH_MOUNT_PATH_H

#include "common/cluster/cluster.h"

/*
 * Appends the path below the mount's root; that of a directory ends in '/'. Blocks on a listing.
 * 0 or -errno.
 */
int mount_path(struct cluster *c, struct span key, struct buf *out);

#endif
