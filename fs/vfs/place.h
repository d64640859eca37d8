/*
 * place.h - keeps the inode of a directory at the key that the directory has.
 *
 * A directory is known by the number in its marker. While the change feed reports nothing about
 * that marker, the directory is in its place, and so is all below it (common/client/move/drain.c).
 * Otherwise a call asks the cluster, waits for a move that is under way, and follows the forwards.
 * A directory without a number stands for its path below the nearest one that has a number.
 * The root of a subdir= mount is checked at the same points, by fs/core/subdir.h.
 *
 * The kernel may still have the old name, and must not reach the moved directory by it. So that
 * name is revoked before the inode moves, and the call that found out is refused with -ESTALE: the
 * kernel walks its path again, and comes back only if that began in the directory.
 *
 * All of this may block, and fail with -EINTR or an error of the cluster. Except for
 * place_prove(), place_confirm() and place_holds(), the caller has entered no directory
 * (dir_moves.h).
 */
#ifndef KVFS_FS_VFS_PLACE_H
#define KVFS_FS_VFS_PLACE_H

#include "fs/vfs/impl.h"

/* Moves the root of a subdir= mount after its directory, or notes that it is removed. */
int place_root(struct fs *fs, struct caller *who);
/* Call before using a directory. -ENOENT: it is gone. -ESTALE: see above; not for REACH_HANDLE. */
int place_check(struct fs *fs, struct caller *who, struct inode *dir, enum reach reach);
/* The same, but asks the cluster in any case, and so refreshes the attributes. */
int place_refresh(struct fs *fs, struct caller *who, struct inode *dir, enum reach reach);
/*
 * Call after a name under `prefix` was missing, or a page was listed. LOOK_AGAIN or -ESTALE: the
 * directory had left, so that result means nothing.
 */
int place_recheck(struct fs *fs, struct caller *who, struct inode *dir, struct span prefix,
                  enum reach reach);

/* True if the directory is gone, and the call may have come by a name that another one has now. */
bool place_may_be_replaced(struct fs *fs, const struct caller *who, struct inode *dir);

/*
 * The feed's silence proves nothing. This checks that the directory with this prefix was in its
 * place at some moment after since_us, by the responses since then or else by a read. LOOK_AGAIN:
 * it was not, and the next place_check() finds out more. Any other error is that of the read.
 */
int place_prove(struct fs *fs, struct caller *who, struct span prefix, uint64_t since_us);
/*
 * Call after creating this version of a key, while still in its directory. 0: it is in the right
 * place. LOOK_AGAIN: call place_follow() after leaving. -ENOENT: the directory is removed, and so
 * is the key now.
 */
int place_confirm(struct fs *fs, struct caller *who, struct span key, struct ballot version);
/* The same for a file whose open has succeeded, which therefore stays. False: as LOOK_AGAIN. */
bool place_holds(struct fs *fs, struct caller *who, struct span key);
/*
 * Takes along what this mount has named in a directory while that left, or brings a removed
 * directory back for it. Ignores errors.
 */
void place_follow(struct fs *fs, struct caller *who, struct span key);

/*
 * Call when a call is being refused for another reason, with the prefix of a directory that it has
 * used. Linux tries only once more, so this refusal must also stand for that directory's move or
 * removal. Ignores errors.
 */
void place_join_refusal(struct fs *fs, struct caller *who, struct span prefix);
/* Gets the key by which the kernel knows a file, before a call finds that under another. */
int place_used_name(struct fs *fs, struct inode *in, struct buf *out);

/* Moves or ends the inode that a LOOKUP has contradicted, whose reply corrects the kernel. */
int place_correct(struct fs *fs, struct caller *who, struct inode *dir);
/* The same without a call, for a change that the feed has reported. */
void place_track(struct fs *fs, struct caller *who, struct inode *dir);

/* name_fini(). Returns err, unless that is -ENOENT and place_recheck() fails. */
int name_leave(struct fs *fs, struct caller *who, struct name *n, enum reach reach, int err);
/*
 * name_fini() for a name that a file has just got. Takes it along if the directory has moved, and
 * gives a removed one its marker back. replaces: the file that had the name, or 0.
 */
void name_leave_named(struct fs *fs, struct caller *who, struct name *n, uint64_t file,
                      uint64_t replaces);

#endif
