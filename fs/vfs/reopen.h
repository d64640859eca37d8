/*
 * reopen.h - opens the current version of a file whose inode is pinned to an overwritten one.
 *
 * Normally such an open is refused, and the kernel's next lookup gets a new inode. But a bind mount
 * or /proc/PID/fd leads to the old inode without a lookup, and its pages belong to the earlier
 * readers. So the new handle gets an inode that the kernel does not know, and bypasses the pages.
 * It can be read, but not mapped.
 *
 * `in` is always the kernel's inode. All functions may block.
 */
#ifndef KVFS_FS_VFS_REOPEN_H
#define KVFS_FS_VFS_REOPEN_H

#include "fs/vfs/impl.h"

/* Call after an open. May replace *h by a handle of the current version; an error releases it. */
int reopen_if_pinned(struct fs *fs, struct caller *who, struct inode *in, int flags,
                     struct handle **h);
/* Gets the attributes for a GETATTR that is not about the pinned version. False: it is. */
bool reopen_attrs(struct fs *fs, struct caller *who, struct inode *in, struct handle *h,
                  struct meta *out);

#endif
