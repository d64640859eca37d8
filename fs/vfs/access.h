/*
 * access.h - checks permissions on a mount whose kernel does not. That would ask for a file's
 * attributes before each open, so it is left to mounts with several users.
 *
 * A call is allowed by the cached attributes, and an open by those that it reads (file/open.c). A
 * call is denied only by fresh ones. Names that the kernel has cached bypass the right to search
 * their directory, so they are revoked when the mounting user loses that (cache/attrs.c).
 *
 * All functions succeed unless the mount has PERMISSIONS_BY_MOUNT. wanted: R_OK, W_OK and X_OK.
 * They may block, and then also fail with an error of the cluster.
 */
#ifndef KVFS_FS_VFS_ACCESS_H
#define KVFS_FS_VFS_ACCESS_H

#include "fs/core/core.h"

int access_check_inode(struct fs *fs, struct caller *who, uint64_t id, int wanted); /* or -EACCES */
/* The same by the cached attributes alone. */
int access_check_cached(struct fs *fs, struct caller *who, uint64_t id, int wanted);
/* -EACCES: an open has come by a cached name, in a directory that the caller may not search. */
int access_check_name(struct fs *fs, struct caller *who, uint64_t id);
/* -EPERM: a directory with these attributes may not leave its sticky parent. Never blocks. */
int access_check_removal(struct fs *fs, const struct caller *who, struct inode *parent,
                         const struct meta *dir);
/*
 * For chmod, chown and utimens: -EPERM or -EACCES. is_touch: the change sets both times to the
 * present. Clears a set-group-ID bit that the caller may not set.
 */
int access_check_change(struct fs *fs, struct caller *who, uint64_t id, struct attr_change *ch,
                        bool is_touch);

#endif
