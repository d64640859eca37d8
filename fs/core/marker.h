/*
 * marker.h - reads and changes the markers of directories. Functions that take a caller block, and
 * may fail with -EINTR or an error of the cluster.
 */
#ifndef KVFS_FS_CORE_MARKER_H
#define KVFS_FS_CORE_MARKER_H

#include "fs/core/core.h"

#define FORWARD_HOPS_MAX 64U /* ends the search for a directory if forwards form a cycle */

/* Replaces *out by the marker, which need not be live. */
int marker_peek(struct fs *fs, struct caller *who, struct span key, struct record_copy *out);
/* The same, once no move leads from or to it. */
int marker_read(struct fs *fs, struct caller *who, struct span key, struct record_copy *out);
/* The same from the cluster. The key cache may know a marker from a listing, without forwards. */
int marker_read_forwards(struct fs *fs, struct caller *who, struct span key,
                         struct record_copy *out);
/* For a listed marker whose attributes may be those of a move. LOOK_AGAIN: it has changed. */
int marker_check_listed(struct fs *fs, struct caller *who, const struct entry *e);
/* Waits for the moves of the directories above a key. */
int marker_await_ancestors(struct fs *fs, struct caller *who, struct span key);
/* For an edit. -ESTALE: the marker has a claim, or another number than this (0: any). */
int marker_check(struct span key, const struct record *marker, uint64_t number);

/*
 * Deletes the marker of a directory. *taken, which is {0} before, gets it. -ENOENT; -ESTALE as
 * above; -ENOTEMPTY: it has a value.
 */
int marker_take(struct fs *fs, struct caller *who, struct span key, uint64_t number,
                struct record_copy *taken);
/* Stores its attributes again, unless there is a new marker. */
int marker_give_back(struct fs *fs, struct caller *who, struct span key, struct record *taken);
/* The same after marker_take(). It also replaces what another mount has given back. */
int marker_undo_take(struct fs *fs, struct caller *who, struct span key, struct record *taken);

/* Returns the number that marker_check() expects for an inode. */
uint64_t dir_number(struct fs *fs, struct inode *dir);
/* marker_check() with that number. A root may need its marker even if that has none. */
int dir_check_marker(struct fs *fs, struct inode *dir, struct span key,
                     const struct record *marker);
/*
 * Returns a marker with the directory's last known attributes, which borrows from the caller's
 * *xattrs. If its ACL is not known, only the owner keeps any rights.
 */
struct record dir_last_marker(struct fs *fs, struct inode *dir, struct buf *xattrs);
/* Updates a directory's inode after its marker was written under the mark. */
void dir_stored(struct fs *fs, struct inode *dir, struct span prefix,
                const struct write_result *res, const struct cache_mark *mark);
/* Stores the marker of a directory that has none, so that the directory outlives its last key. */
int dir_keep(struct fs *fs, struct caller *who, struct inode *dir);

#endif
