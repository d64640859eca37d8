/*
 * fs_group.h - gives a pod's fsGroup access to all files of a volume.
 *
 * The root directory is changed last. If it has the group and all bits of the mode 2770, an earlier
 * walk has finished and new files have inherited the group, so nothing else is read. Like the
 * kubelet, the walk only logs an entry that it cannot change.
 */
#ifndef KVFS_CSI_PLUGIN_FS_GROUP_H
#define KVFS_CSI_PLUGIN_FS_GROUP_H

#include "csi/plugin/volumes.h"

/*
 * v must be locked and mounted. Blocks. 0, or -errno with *why. After -ETIMEDOUT the walk goes on,
 * and the next call waits for it again.
 */
int fs_group_apply(struct volume *v, gid_t group, struct err *why);
/* Ends a walk that is still going on. v must be locked. */
void fs_group_cancel(struct volume *v);

#endif
