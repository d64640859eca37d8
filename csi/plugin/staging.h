/*
 * staging.h - starts and ends a volume's kvfs mount, and binds it to targets.
 *
 * The volume must be locked, refreshed and staged. Each function returns 0, or -errno with *why.
 * After -ETIMEDOUT the mount goes on starting or ending, and the next call finds the result.
 */
#ifndef KVFS_CSI_PLUGIN_STAGING_H
#define KVFS_CSI_PLUGIN_STAGING_H

#include "csi/plugin/volumes.h"

/* For VOLUME_DOWN: ends the users of the dead mount, and detaches it from the staging path. */
int staging_clear(const struct volume *v, struct err *why);
/* The same, and starts a new mount without awaiting it. */
int staging_start(struct volume *v, struct err *why);
/*
 * Blocks until VOLUME_MOUNTED, and starts the mount once if need be. -ENOENT: the directory is
 * absent; -EBUSY: kvfs has failed otherwise.
 */
int staging_mount(struct volume *v, struct err *why);
/* For VOLUME_MOUNTED: binds the mount over a guard, in place of a dead one. */
int staging_bind(const struct volume *v, const char *target, enum mount_role guard,
                 struct err *why);
/* Ends a mount that pods may still have, and blocks until VOLUME_DOWN. */
int staging_abort(struct volume *v, struct err *why);
/* Unmounts a mount without pods, which then flushes and ends by itself. The record stays. */
int staging_release(struct volume *v, struct err *why);
/* The same, but blocks until kvfs has exited, and removes the record. Also as loss_take(). */
int staging_end(struct volume *v, struct err *why);

#endif
