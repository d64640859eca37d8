/*
 * sticky.h - whose file a call may remove from a sticky directory. The kernel may have checked the
 * file that it knows by the name, but another mount may have given that to another user's file.
 * Any thread may call; nothing blocks.
 */
#ifndef KVFS_FS_VFS_STICKY_H
#define KVFS_FS_VFS_STICKY_H

#include "fs/core/core.h"

struct sticky_guard {
    enum {
        STICKY_ANY_OWNER,
        STICKY_CALLER,  /* the file must be the caller's */
        STICKY_CHECKED, /* the caller is unknown, so it must have the owner that the kernel saw */
    } rule;
    uid_t owner; /* UID_UNKNOWN: no file may lose the name */
};

struct sticky_guard sticky_guard_of(struct fs *fs, const struct caller *who, const struct name *n);
/* For an edit. -EPERM: a file with these attributes must keep the name. */
int sticky_check(struct sticky_guard guard, const struct meta *file);
/* Returns the result of the call. -ESTALE makes the kernel look the name up and check again. */
int sticky_result(struct sticky_guard guard, int err);

#endif
