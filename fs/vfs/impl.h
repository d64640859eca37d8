/* impl.h - shared by the file system operations; private to them. */
#ifndef KVFS_FS_VFS_IMPL_H
#define KVFS_FS_VFS_IMPL_H

#include "fs/core/core.h"
#include "fs/vfs/fs.h"

/* Finds a file that was created here and is not stored yet. False: there is none. (fs.c, like the
 * next.) */
bool fs_find_pending(struct fs *fs, const struct name *n, struct found *out);
/* Finds the file or directory that has the name: in the result of the LOOKUP that began this system
 * call, among the files that are not stored yet, or by name_read(). */
int fs_find_again(struct fs *fs, struct caller *who, const struct name *n, struct found *out,
                  struct read_result *read);
/* Close all files and directories that are still open when the mount ends. No call may be under
 * way. (handle.c, dir.c) */
void fs_close_files(struct fs *fs);
void fs_close_dirs(struct fs *fs);
/* Call before unlink and rmdir. If names are being removed in the order of an open listing, as by
 * rm -r, prepares the deletion of the next ones in one batch. Never blocks. (dir.c) */
void fs_prepare_unlinks(struct fs *fs, const struct inode *dir, const char *name);
/* Returns the group for a new file or directory in dir: that of dir if dir is setgid, else m->gid.
 * A new directory in a setgid directory becomes setgid too, in *m. (tree.c) */
uint32_t fs_inherit(struct fs *fs, struct inode *dir, struct meta *m);
/* How something was found. */
struct origin {
    enum seen_by by;
    uint64_t until_us; /* until then it may answer the caller's next call; 0: it may not */
    const struct follow_mark *mark; /* it may be kept while this mark holds; NULL: it may not */
};
/* Fills *out, the reply for a file or directory that was found under a key, and counts it as a
 * lookup by the kernel. -EAGAIN: as inode_remember(). */
int fs_entry_of(struct fs *fs, struct caller *who, struct span key, const struct found *found,
                uint64_t moves, const struct origin *how, struct fs_entry *out);
/*
 * Sets e->name_s. While the change feed is live, the kernel may use a name without asking: for
 * NAME_TIMEOUT_S if the attributes found under it, by a lookup or a listing, are kept here and the
 * mark still holds. Else, a directory's for a second: it is just the beginning of the keys in it,
 * and those are asked for anyway. So is that of one without a marker, as no change says that it has
 * gone with its last key. (known.c, like the next)
 */
void fs_hold_name(struct fs *fs, const struct found *found, const struct follow_mark *mark,
                  struct fs_entry *e);
/* The same for a directory that the caller has just made, and which is kept from now on. mark: from
 * before that. */
void fs_hold_made_dir(struct fs *fs, struct span key, const struct found *found,
                      const struct follow_mark *mark, struct fs_entry *e);
/* The same for a file that the caller has just created. Its attributes are not cached yet, so
 * the next stat or open finds out if something else has the name. */
void fs_hold_created(struct fs *fs, struct fs_entry *e);
#define NAME_TIMEOUT_S 60
#define BUSY_DIR_NAME_TIMEOUT_S 1
/*
 * For a caller that did not find the inode's key: true if a directory move may be the reason, so
 * that it should look again. n_ended: dir_moves_ended() from before it looked. Waits for a move
 * that is under way. (known.c, like the next four.)
 */
bool fs_has_moved(struct fs *fs, struct caller *who, struct inode *in, uint64_t n_ended);
/* Asks the cluster for the inode's attributes, and keeps them if follow.h allows. -ENOENT: nothing
 * has its name any more; -ESTALE: something else has. */
int fs_find_inode(struct fs *fs, struct caller *who, struct inode *in, enum read_from from,
                  struct found *out);
/* Asks the cluster for a directory, but only if the kernel may have used its name without asking
 * and no kept answer vouches for it. -ENOENT: it is gone. */
int fs_renew_dir(struct fs *fs, struct caller *who, struct inode *in);
/* Call before a name in dir is made, moved or removed. -ESTALE: dir is gone, and the kernel walks
 * the path again. */
int fs_check_dir(struct fs *fs, struct caller *who, struct inode *dir);
/* Returns the error for a lookup that found nothing: -ENOENT, or -ESTALE if a symlink has replaced
 * the directory, or one above it, and the path may lead to something now. */
int fs_missed(struct fs *fs, struct caller *who, const struct name *n);
/* Fills *out with the attributes that programs see: those found, with changes made here that the
 * cluster does not have yet. (fs.c) */
void fs_show(struct fs *fs, struct inode *in, const struct found *found, struct stat *out);

/*
 * Moves a directory, with all keys below it, from one prefix to another. parent: the directory it
 * is in. into: the program asked to move it into `new`, under its own name, and that completes an
 * interrupted move to `new`. (rename_dir.c)
 */
int fs_rename_dir(struct fs *fs, struct caller *who, struct inode *parent, struct span old,
                  struct span new, bool noreplace, bool into);
/* Returns 1 if this rename, of a directory into another one under its own name, completes an
 * interrupted move of `from` to the directory that `to` is in. Else 0, or an error. */
int fs_rename_is_resumed(struct fs *fs, struct caller *who, const struct name *from,
                         const struct name *to);
/* Returns the open file of a key, with a reference; NULL: it is not open here. (tree.c) */
struct file *fs_file_of_key(struct fs *fs, struct span key);
/* The same for a call that will hold the file. Whoever opens a file while it is renamed or removed
 * must find it held, so it counts as open from now on. *out: NULL if the kernel does not know the
 * key. 0 or -ENOMEM. (tree.c) */
int fs_file_to_hold(struct fs *fs, struct span key, struct file **out);
/* Holds the file of a key, see fs_file_to_hold(), so that nobody stores it meanwhile. *out is left
 * alone on failure. (tree.c) */
int fs_hold_key(struct fs *fs, struct caller *who, struct span key, struct file **out);
/* Ends file_hold() and drops the reference. Accepts NULL. (tree.c) */
void fs_unhold(struct fs *fs, struct file *f);
/* Like dir_check_empty(), but files that were created here and are not stored yet count too.
 * (tree.c) */
int fs_check_empty(struct fs *fs, struct caller *who, struct span prefix);

#endif
