/*
 * unique.h - finds the inode of a request, so that no file gets two views (duplicates.h).
 *
 * Both functions set who->proxy, and may block. They fail with -ESTALE if the id is unknown or the
 * call is refused (bound.h), and with -EINTR.
 */
#ifndef KVFS_FS_FILE_UNIQUE_H
#define KVFS_FS_FILE_UNIQUE_H

#include "fs/file/file.h"

/*
 * As inode_get_for(), but first merges a duplicate of an open file if that is possible now. *out is
 * set in any case, and is referenced or NULL.
 */
int unique_inode(struct fs *fs, struct caller *who, uint64_t id, enum reach reach,
                 struct inode **out);
/*
 * Gets the only struct file to which handles may be added, with a reference. Waits for a merge that
 * is needed. Also fails with -EISDIR, -ENOMEM, or the error of a read.
 */
int unique_file(struct fs *fs, struct caller *who, uint64_t id, struct file **out);

#endif
