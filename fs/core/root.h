/*
 * root.h - the attributes of the mount's root directory.
 *
 * With subdir= they are those of that directory's marker. The top directory has no marker, because
 * no key is empty. Its owner, mode and extended attributes are stored under ROOT_KEY once they are
 * changed; its times are local to each mount. ROOT_KEY is an ordinary key, so that nodes of every
 * version store it. The record is empty and has a directory's type, unlike a user's file.
 */
#ifndef KVFS_FS_CORE_ROOT_H
#define KVFS_FS_CORE_ROOT_H

#include "fs/core/core.h"

/* True if a live record with this key, mode and size holds the top directory's attributes. */
bool root_is_record(struct span key, uint32_t mode, uint64_t size);
/* Caches a read of the root's record, unless that is no longer this root's. Never blocks. */
void root_install(struct fs *fs, const struct read_result *res, const struct cache_mark *mark);
/* Reads the attributes from a quorum. Blocks; timeout_ms 0 is the mount's timeout. 0 or -errno. */
int root_load(struct fs *fs, struct caller *who, uint32_t timeout_ms);
/* Updates the attributes of `root`. Blocks briefly at most, and without a quorum keeps the last
 * known ones: umount and the path to .kvfs must work during an outage. */
void root_refresh(struct fs *fs, struct caller *who, struct inode *root);
/* Returns the mark under which the attributes were last read; {0} if no feed covered that. */
struct cache_mark root_mark(struct fs *fs);
/* Changes a list of extended attributes and the mode, once per try, as an edit_fn does. */
typedef int xattrs_edit_fn(void *ctx, const struct record *cur, struct buf *xattrs, struct meta *m);
/* Changes the top directory; edit may be NULL. Blocks. -EEXIST: a user's file has ROOT_KEY. */
int root_change(struct fs *fs, struct caller *who, struct inode *root, const struct attr_change *ch,
                xattrs_edit_fn *edit, void *ctx);

static inline bool root_is_top(const struct fs *fs, const struct inode *in)
{
    return in->id == INODE_ROOT && fs_subdir(fs).len == 0;
}

#endif
