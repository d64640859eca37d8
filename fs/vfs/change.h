/* change.h - changes the record that holds the attributes of a file or directory: what chmod,
 * chown, utimens and setxattr have in common. */
#ifndef KVFS_FS_VFS_CHANGE_H
#define KVFS_FS_VFS_CHANGE_H

#include "fs/core/root.h"
#include "fs/vfs/impl.h"

struct record_change {
    const struct attr_change *attrs; /* may be NULL */
    xattrs_edit_fn *edit;            /* likewise */
    void *ctx;
};

/*
 * Stores the change at once; blocks. The value stays as it is, and a directory without a record
 * gets one. -ENOENT: the inode is gone. -ESTALE: see bound.h. -EOPNOTSUPP: it is a piece of a long
 * name, and can have no record.
 */
int change_store(struct fs *fs, struct caller *who, struct inode *in, enum reach reach,
                 const struct record_change *change);

#endif
