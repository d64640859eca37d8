/*
 * subdir.h - detects that the directory of a subdir= mount is renamed or removed.
 *
 * After a rename, also of a directory above, the forwards lead to its new prefix, and the root
 * moves there (fs/vfs/place.h). It cannot if the token does not cover that prefix, or if the mount
 * holds its tree, since that is held by name. It then counts as removed, for good
 * (fs/cache/root_binding.h). The mount creates nothing any more, its calls fail with ESTALE, and
 * write-behind discards the batches that it has not sent.
 *
 * A write that was already under way may still arrive. Its key stays, under a soft-deleted marker
 * that gives the directory its old rights.
 *
 * Functions that take a caller block, and may fail with -EINTR or an error of the cluster. The
 * caller may have entered a directory, except for subdir_shelter().
 */
#ifndef KVFS_FS_CORE_SUBDIR_H
#define KVFS_FS_CORE_SUBDIR_H

#include "fs/core/core.h"

/* Binds the root to a marker that the cluster has stored, unless that is another directory's. */
void subdir_note_marker(struct fs *fs, const struct record *marker);
/* True if the root is bound to a marker, and this record is not that one. */
bool subdir_is_contradicted(struct fs *fs, const struct record *marker);
struct root_move {
    struct span from; /* a result of fs_subdir() */
    struct buf to;
};

/* True if the root has not moved since fs_subdir() returned this, not even there and back. */
static inline bool subdir_is_current(const struct fs *fs, struct span prefix)
{
    return prefix.data == fs_subdir(fs).data;
}

/*
 * Updates root_is_removed(), unless the feed vouches for the root. Waits for a move to end.
 * LOOK_AGAIN: the root has to move. The caller finishes out->to, unless out is NULL.
 */
int subdir_check(struct fs *fs, struct caller *who, struct root_move *out);
/* Call when the root has moved. Never blocks. */
void subdir_note_move(struct fs *fs);
/* Stores that marker if the root is ROOT_EXPOSED and has keys. No write may be under way. */
int subdir_shelter(struct fs *fs, struct caller *who);

#endif
