/*
 * mount_name.h - names one of a volume's two possible mounts on a worker. Pure.
 *
 * Two PersistentVolumes may offer one directory, one to readers and one to writers. The kubelet
 * stages only the first, so the other gets a second mount. The first mount's name is the handle.
 */
#ifndef KVFS_CSI_PLUGIN_MOUNT_NAME_H
#define KVFS_CSI_PLUGIN_MOUNT_NAME_H

#include "csi/base/volume.h"

enum mount_rank { MOUNT_FIRST, MOUNT_SECOND, N_MOUNT_RANKS };

struct mount_name {
    char handle[VOLUME_HANDLE_LEN_MAX + 1];
    const char *suffix; /* static; it also follows the staging path, to give the mount point */
    char text[VOLUME_HANDLE_LEN_MAX + sizeof(":2")];
};

struct mount_name mount_name_of(const char *handle, enum mount_rank rank); /* of a valid handle */
/* 0, or -EINVAL with *why, which may be NULL. */
int mount_name_parse(const char *text, struct mount_name *out, struct err *why);

#endif
