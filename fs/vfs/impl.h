/* impl.h - shared by the file system operations; private to them. */
#ifndef KVFS_FS_VFS_IMPL_H
#define KVFS_FS_VFS_IMPL_H

#include "fs/core/core.h"
#include "fs/vfs/fs.h"

#define DOTS 2u /* "." and ".." come first in a listing */

/* Finds a file that was created here and is not stored yet. False: there is none. (lookup.c) */
bool fs_find_pending(struct fs *fs, const struct name *n, struct found *out);
/*
 * For a call that creates a name: takes the result of the LOOKUP that has found it free. Under
 * nocto that may have asked nobody, and this does. -EEXIST: the name is taken after all.
 */
int fs_take_free_name(struct fs *fs, struct caller *who, const struct name *n,
                      struct lookup_result *out);
/*
 * Call before a LOOKUP asks the cluster. In a series of renames it is that of the next target, and
 * the source, which FUSE names only later, can be prepared in the same round. (rename.c)
 */
void fs_prepare_rename(struct fs *fs, struct caller *who, const struct name *looked_up);
/* Like fs_open() for a file from unique_file(), but does not wait for the kernel. (handle.c) */
int fs_open_file(struct fs *fs, struct caller *who, struct file *f, int flags, struct handle **out);
/* Like fs_copy_range(), from a source of its own. -EXDEV: no blocks would be shared. (handle.c) */
int fs_share_range(struct fs *fs, struct caller *who, struct extent range, struct handle *to,
                   uint64_t to_off, uint64_t *done);
/* Close all files and directories that are still open when the mount ends. No call may be under
 * way. (handle.c, dir.c) */
void fs_close_files(struct fs *fs);
void fs_close_dirs(struct fs *fs);
/* Call before unlink and rmdir. If names are being removed in the order of an open listing, as by
 * rm -r, prepares the deletion of the next ones in one batch. Never blocks. (dir.c) */
void fs_prepare_unlinks(struct fs *fs, struct inode *dir, const char *name);
/*
 * Keeps a time that was stored late from changing a directory under the thread that has it open.
 * True: *m is such a time, for this thread or another. (dir.c)
 */
bool fs_steady_dir_times(struct fs *fs, pid_t thread, struct inode *dir, struct meta *m);

enum xattrs_age {
    XATTRS_FRESH,
    XATTRS_CACHED,   /* as fresh as stat */
    XATTRS_AS_SHOWN, /* those of the attributes that the kernel was given last */
    XATTRS_OF_INODE, /* the same, and a call by a stale name is not refused */
};
/* Appends the list of extended attributes. May block. (xattr.c) */
int fs_xattrs(struct fs *fs, struct caller *who, struct inode *in, enum xattrs_age age,
              struct buf *out);
/* Returns 0, or why nothing can have an attribute of this name. (xattr.c, like the next two) */
int xattr_check_name(const char *name);
/* These append what getxattr(2) and listxattr(2) show of a list. */
int xattr_show_value(struct span list, const char *name, struct buf *out);
int xattr_show_names(struct span list, const struct caller *who, struct buf *out);
/*
 * Completes the attributes of a new file from its directory: the group, the mode, and the ACLs,
 * which it appends. May block. (tree.c)
 */
int fs_inherit(struct fs *fs, struct caller *who, struct inode *dir, struct meta *m,
               struct buf *xattrs);

/* When the record of a new name is stored. */
enum creation_mode {
    CREATE_EXCLUSIVE, /* at once: -EEXIST if the name is taken */
    CREATE_OR_OPEN,   /* by the first commit, unless another user could take the name meanwhile */
};
/*
 * Makes a file or directory with made->kind and made->meta, and sets made->arrival. Blocks.
 * -ESTALE: the kernel has to open the file that has won. (tree.c)
 */
int fs_make(struct fs *fs, struct caller *who, uint64_t parent, const char *text,
            enum creation_mode mode, struct span value, struct found *made, struct fs_entry *out);

/* Makes the inode of a file from O_TMPFILE; counts as a lookup. *out has a reference. (link.c) */
int fs_make_nameless(struct fs *fs, struct caller *who, uint64_t parent, struct found *made,
                     struct inode **out);

/* What an entry that is given to the kernel may be used for. */
struct entry_terms {
    const struct cache_mark *mark; /* from before it was found */
    enum attrs_validity use;       /* by the calling thread, */
    uint64_t until_us;             /* for so long */
    struct span name;              /* the key of the name, if the kernel may cache it; else empty */
    bool is_fresh;                 /* a quorum has just found it */
};
/* Fills *out, the reply for a file or directory that was found under a key, and counts it as a
 * lookup by the kernel. LOOK_AGAIN: as inode_remember(). (lookup.c, like the next) */
int fs_entry_of(struct fs *fs, struct caller *who, struct span key, const struct found *found,
                const struct entry_terms *terms, struct fs_entry *out);
/*
 * place_check(), and for a directory without a number also that it exists, if the kernel may have
 * used its name without asking.
 */
int fs_check_listed_dir(struct fs *fs, struct caller *who, uint64_t id);
/* The same after place_prove(), for a call that makes, moves or removes a name in it. Also
 * checks the right to do so. */
int fs_check_dir(struct fs *fs, struct caller *who, uint64_t id);
int fs_check_dir_for(struct fs *fs, struct caller *who, uint64_t id, const char *new_name);
/* Returns the inode of f, unless that is NULL or known to stand for another file. (rename.c) */
struct inode *fs_inode_if(struct fs *fs, struct file *f, const struct found *file);
/* So that the moving record has what is seen here. If the name is another file's, that moves. */
int fs_store_for_rename(struct caller *who, struct file *f);
/* Returns the attributes of a whiteout that the caller leaves. (rename.c) */
struct meta fs_whiteout(const struct caller *who);
/* Fills *out with the attributes that programs see: the inode's, with changes made here that the
 * cluster does not have yet. May wait for the kernel, see file_sync_kernel(). (attributes.c) */
void fs_show(struct fs *fs, struct caller *who, struct inode *in, struct stat *out);

/* Moves the directory `source`, which has the first name, with all below it. (rename_dir.c) */
int fs_rename_dir(struct fs *fs, struct caller *who, const struct name *from, const struct name *to,
                  const struct found *source, unsigned flags);
/* RENAME_EXCHANGE, if the first name is a directory's. (rename_dir.c) */
int fs_exchange_dir(struct fs *fs, struct caller *who, const struct name *a, const struct name *b,
                    const struct found *at_a, const struct found *at_b);
/* Returns the open file of a key, with a reference; NULL: it is not open here. (tree.c) */
struct file *fs_file_of_key(struct fs *fs, struct span key);
/* The same for a call that will hold the file. Whoever opens a file while it is renamed or removed
 * must find it held, so it counts as open from now on. *out: NULL if the kernel does not know the
 * key. 0 or -ENOMEM. (tree.c) */
int fs_file_to_hold(struct fs *fs, struct span key, struct file **out);
/*
 * Returns the open file of a shared inode if it must be held while this name changes, with a
 * reference; or NULL. A flush would take the removal of its last name for another client's. And
 * stat could not tell whether the new ctime includes a commit that is under way. (tree.c)
 */
struct file *fs_link_to_hold(struct fs *fs, struct span key, const struct found *file);
/* As file_check_link_count(), if the key is a name of a shared, open file. file: may be NULL. */
int fs_check_link_count(struct fs *fs, struct caller *who, struct span key,
                        const struct found *file);
/* Ends file_hold() and drops the reference. Accepts NULL. (tree.c) */
void fs_unhold(struct fs *fs, struct file *f);
/* True if a file below the prefix was created here, and is not stored yet. (tree.c) */
bool fs_has_pending(struct fs *fs, struct span prefix);

#endif
