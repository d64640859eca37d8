/*
 * rights.h - what a mode and an ACL allow a caller, by the rules of Linux. For a mount that checks
 * permissions itself (fs/vfs/access.h). Any thread; a caller other than the owner may need /proc.
 */
#ifndef KVFS_FS_BASE_RIGHTS_H
#define KVFS_FS_BASE_RIGHTS_H

#include "fs/base/attr.h"
#include "fs/base/caller.h"

enum permissions {
    PERMISSIONS_IGNORED,   /* no_permissions */
    PERMISSIONS_BY_MOUNT,  /* the default */
    PERMISSIONS_BY_KERNEL, /* default_permissions */
};

/* Appends a file's list of extended attributes, which is needed only if an ACL could decide. */
struct xattr_source {
    int (*read)(void *arg, struct caller *who, struct buf *out);
    void *arg;
};

/* wanted: R_OK, W_OK and X_OK. Returns 0, -EACCES, or the source's error. */
int rights_check(struct caller *who, const struct meta *m, int wanted, struct xattr_source xattrs);
/* True if the caller owns the file, or has CAP_FOWNER. */
bool rights_of_owner(const struct caller *who, const struct meta *m);
/* True if a sticky bit does not keep the caller from removing the file's name. */
bool rights_to_remove(const struct caller *who, const struct meta *dir, const struct meta *file);
/* True if a chmod by the caller may leave a set-group-ID bit on the file. */
bool rights_to_set_gid(const struct caller *who, const struct meta *m);
/* True if the caller may make the change's CHANGE_UID and CHANGE_GID. */
bool rights_to_chown(const struct caller *who, const struct meta *m, const struct attr_change *ch);

#endif
