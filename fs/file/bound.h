/*
 * bound.h - reads and writes the record of the file that an inode is bound to, and no other.
 *
 * Each call checks the file's number. If the key has another file by now, or none, it matters how
 * the call has reached the inode (kernel_names.h). One that may have come by a cached name is
 * refused with -ESTALE, so that the kernel looks the name up and tries again. Any other follows the
 * file's forwards. The inode learns of all that is found on the way.
 *
 * Hold no file's lock. Functions that take a caller may block.
 */
#ifndef KVFS_FS_FILE_BOUND_H
#define KVFS_FS_FILE_BOUND_H

#include "common/base/private_errors.h"
#include "fs/core/core.h"

/* How a call has reached the inode. */
enum reach {
    REACH_HANDLE,
    REACH_NAME,   /* it acts on the name, as unlink does */
    REACH_OPEN,   /* by a path, which may be /proc/PID/fd/N */
    REACH_EITHER, /* FUSE does not tell stat from fstat, */
    REACH_CHANGE, /* or chmod from fchmod */
};

/* Refuses a call that came by a name which no longer leads to the inode: -ESTALE. */
int bound_check(struct fs *fs, struct caller *who, struct inode *in, enum reach reach);
/* Makes a shared inode INODE_MOVED if the name that the kernel has from before leads elsewhere. */
int bound_check_outdated(struct fs *fs, struct caller *who, struct inode *in);
/* True if the call would be refused, had the inode lost its name. */
bool bound_would_refuse(struct fs *fs, struct caller *who, struct inode *in, enum reach reach);
/*
 * Returns -ESTALE. An unknown thread's open of an inode with a pre-image first waits for the end of
 * its name, since a bind mount's second try has the same inode.
 */
int bound_refuse(struct fs *fs, struct caller *who, struct inode *in, enum reach reach);

/*
 * Reads the file with these arguments, except for the key. *res is {0} before, and the caller
 * finishes it in any case. -ENOENT: the file is gone, and *found is what has its place.
 */
int bound_read(struct fs *fs, struct caller *who, struct inode *in, enum reach reach,
               struct read_args args, struct read_result *res, struct found *found);
/*
 * Likewise writes it. The edit sees only the file's record, unless the inode is INODE_NEW. The
 * caller has entered the inode's directory (dir_moves.h), and holds its file.
 */
int bound_write(struct fs *fs, struct caller *who, struct inode *in, enum reach reach,
                const struct write_args *args);

/* The same write through a handle, for a caller that sends `args` itself. */
struct bound_write {
    struct write_args args;
    const struct caller *deleter; /* whom a deletion names; may be set after bound_write_init() */
    /* Private: */
    struct fs *fs;
    struct inode *in;
    uint64_t term;
    edit_fn *edit;
    void *ctx;
    enum inode_state state;
    struct found file;
    unsigned n_diversions;
    struct buf key;
    struct cache_mark mark;
};
/* term: as in struct caller. *w must stay in place until bound_write_fini(). 0 or -ENOMEM. */
int bound_write_init(struct bound_write *w, struct fs *fs, struct inode *in, uint64_t term,
                     const struct write_args *args);
/*
 * Call with the result; never blocks. Returns its error, or -ESTALE if the file is gone. drafted:
 * the attributes that the last edit made. Sets *now to the file's newest known record, or else to
 * one with mode 0.
 */
int bound_write_end(struct bound_write *w, const struct write_result *res,
                    const struct meta *drafted, struct found *now);
void bound_write_fini(struct bound_write *w);

#endif
