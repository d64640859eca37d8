/*
 * move_mark.h - notes in the marker of a directory that it is being moved, so that any mount can
 * recognise a move that was interrupted, and complete it.
 *
 * The old marker has a number of its own (the directory's st_ino). Before any key moves, the new
 * marker is stored, with an attribute MOVE_ATTR that holds this number and the old prefix. While it
 * has that attribute, the new directory is the part of the old one that has arrived. When all keys
 * have left, the old marker is deleted; then the new one loses the attribute and gets the number.
 *
 * Two directories are never merged in any other way. So a directory may be moved to the name of one
 * that is not empty only if the marker there holds its number.
 */
#ifndef KVFS_FS_VFS_MOVE_MARK_H
#define KVFS_FS_VFS_MOVE_MARK_H

#include "fs/vfs/impl.h"

/* Hidden: neither user.* nor anything else that programs know. */
#define MOVE_ATTR "kvfs.moving"

/* Replaces *out by the marker, which need not be live. Blocks; errors are those of the cluster. */
int marker_read(struct fs *fs, struct caller *who, struct span prefix, struct record_copy *out);
/* Makes *out the list with one attribute set, or removed if `to` is empty. -ENOSPC, -ENOMEM. */
int marker_set_attr(struct span list, const char *which, struct span to, struct buf *out);
/* Reads the number and the old prefix in the marker of a new directory. False: it has none. *from
 * borrows from the marker. */
bool move_mark_of(const struct record *marker, uint64_t *number, struct span *from);

/* Reads the marker of the directory that is to move, after storing one, or giving it a number, if
 * need be. *out: {0} before, for record_copy_fini() afterwards. -ENOENT: it does not exist. */
int move_mark_source(struct fs *fs, struct caller *who, struct span from, struct record_copy *out);
/*
 * Makes `to` the directory that `from` moves to, or finds that it already is. source: the marker of
 * `from`. Of several directories that are moved to one name, exactly one gets it. -EEXIST: there is
 * a directory, and noreplace is set; -ENOTEMPTY; -EBUSY: others keep changing its marker; -ENOSPC:
 * there is no room for the attribute.
 */
int move_mark_target(struct fs *fs, struct caller *who, struct span from, struct span to,
                     const struct record *source, bool noreplace);
/* Call when all keys have arrived and the old marker is gone. unmark: also remove the attribute.
 * -EALREADY: another caller has removed it. -ENOENT: the directory has left `to`. */
int move_mark_done(struct fs *fs, struct caller *who, struct span to, const struct record *source,
                   bool unmark);
/* Returns 1 if `to` is the part of `from` that has arrived in an interrupted move, else 0, or an
 * error. */
int move_mark_is_rest(struct fs *fs, struct caller *who, struct span from, struct span to);

#endif
