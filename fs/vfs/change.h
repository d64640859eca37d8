/* change.h - changes the record that holds the attributes of a file or directory: what chmod,
 * chown, utimens and setxattr have in common. */
#ifndef KVFS_FS_VFS_CHANGE_H
#define KVFS_FS_VFS_CHANGE_H

#include "fs/core/dirtime.h"
#include "fs/vfs/impl.h"

struct record_change {
    struct fs *fs;
    struct inode *in; /* referenced */
    /* Of the last try: */
    struct ballot prev;         /* the version that it found, */
    struct meta made;           /* the attributes that it made of it, */
    struct dirtime_joined time; /* and the directory time that it took along */
};

/*
 * For the edit (client.h) to begin with: puts the present attributes into c->made, which the edit
 * changes and writes into *next. The value stays as it is. A directory without a record gets one.
 * -ENOENT: the file is gone; -ESTALE: something of another type has its name.
 */
int change_begin(struct record_change *c, const struct record *cur, struct draft *next);
/*
 * Stores the change, and lets the open file and all that is kept here know of it. The edit gets
 * ctx. ch: what was asked for. *out: all attributes afterwards. -ENOENT: the inode has no name any
 * more; -EOPNOTSUPP: it has no record (the root, and pieces of long names).
 */
int change_store(struct record_change *c, struct caller *who, edit_fn *edit, void *ctx,
                 const struct attr_change *ch, struct found *out);

#endif
