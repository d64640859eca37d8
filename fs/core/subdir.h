/*
 * subdir.h - detects that the directory of a subdir= mount is removed or renamed.
 *
 * The root cannot follow a move, so once it has lost its marker it stays removed, like a bind mount
 * of a deleted directory (fs/cache/root_binding.h). The mount then creates nothing any more, and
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
/* Updates root_is_removed(), unless the feed vouches for the root. Waits for a move to end. */
int subdir_check(struct fs *fs, struct caller *who);
/* Stores that marker if the root is ROOT_EXPOSED and has keys. No write may be under way. */
int subdir_shelter(struct fs *fs, struct caller *who);

#endif
