/*
 * fs.h - the file system core: the functions that the handlers call. No FUSE types. They return 0
 * or -errno, and write outputs, which come last, only on success.
 *
 * Names become keys (common/proto/keypath.h); keys are read and written through
 * common/cluster/cluster.h. Data that was read is kept while the nodes report changes
 * (invalidate.h), but a lookup or an open asks the cluster all the same. An open file has one view;
 * each open puts its dirty data on top of the cluster's current version.
 *
 * Locks, in the order in which they may be taken:
 *     a directory handle's (dir.c)
 *     a file's sync_gate, then its lock (fs/file/internal.h)
 *     the read cache's, and that of the write-back queue
 *     that of the directory times (dirtime.c)
 *     that of the directory moves (dir_moves.c)
 *     root_lock and open_lock (core.h), the callers' (caller.c), the listings' (listings.c)
 *     the inode table's (table.h), the walks' (walks.c)
 *     the notifier's (ops_notify.c)
 * No thread waits for the cluster or the kernel while it holds one of them, except a directory
 * handle's and a sync_gate.
 */
#ifndef KVFS_FS_VFS_FS_H
#define KVFS_FS_VFS_FS_H

#include <stdbool.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include "fs/base/attr.h"
#include "fs/base/caller.h"
#include "fs/base/policy.h"
#include "fs/file/file.h"
#include "fs/file/writeback.h"

#define OPEN_FOR_EXEC 0x20 /* among the flags of an open: the kernel's __FMODE_EXEC */

struct dir_handle; /* an open directory */

struct fs_opts {
    struct cluster *cluster; /* borrowed */
    struct span subdir;      /* key prefix of the root, see subtree.h */
    struct attr_defaults defaults;
    /*
     * Calls that only read trust a single replica, or data kept here: getting attributes of files
     * while the change feed is down, and opening files for reading. Names, and everything else that
     * a change may rest on, need a majority; only while that is out of reach, a name is looked up
     * at any replica that answers.
     */
    bool read_one;
    bool read_only;
    bool shows_snapshot; /* the mount's root is SNAPFS_ROOT, and no live key is used */
    struct policy policy;    /* the cluster's fence and key cache must match it */
    bool checks_permissions; /* the kernel does, and the mount refuses what outdated rights allow */
    unsigned max_names;      /* the budget of inodes (budget.h); 0: the default */
    uint32_t hard_ms;        /* for how long calls wait through an outage; 0: they do not */
    struct writeback_opts writeback;
    struct state_table *state; /* borrowed; NULL without the option restart */
};
int fs_new(const struct fs_opts *opts, struct fs **out);
/*
 * Reads the root's attributes before mounting. Blocks. -ENOENT: subdir is not a directory.
 * In an outage, the root admits only the mount's own user until they can be read.
 */
int fs_load_root(struct fs *fs, struct caller *who);
void fs_restrict_root(struct fs *fs); /* as after that error, without asking */
/* No call may be under way. Closes all open files without storing them: see fs_flush_all(). */
void fs_free(struct fs *fs);

/* Returns the table that the change feed and the kernel are connected to. */
struct inode_table *fs_inodes(struct fs *fs);
/* Call it before each request, which after a pause of the process may overtake the change feed. */
void fs_expire_caches(struct fs *fs, const struct caller *who);

/* The reply to a lookup, or to a call that makes a file. It counts as one lookup, which the kernel
 * gives back with fs_forget(). */
struct fs_entry {
    uint64_t id;
    struct stat st;
    unsigned name_s; /* how long the kernel may believe the name */
};

/* True if *st is what this inode is known to have now, so that the kernel may cache it. */
bool fs_attrs_hold(struct fs *fs, uint64_t id, const struct stat *st);

int fs_lookup(struct fs *fs, struct caller *who, uint64_t parent, const char *name,
              struct fs_entry *out);
bool fs_forget(struct fs *fs, uint64_t id, uint64_t nlookup); /* true: it was the last */
/* h: the open file through which the program asks, or NULL. */
int fs_getattr(struct fs *fs, struct caller *who, uint64_t id, struct handle *h, struct stat *out);
/* access(2) and chdir(2), which come here only if the kernel does not check permissions. */
int fs_access(struct fs *fs, struct caller *who, uint64_t id, int mask);
/* True if the caller owns the inode, also by what the kernel has been told. Never blocks. */
bool fs_is_owner(struct fs *fs, const struct caller *who, uint64_t id);
/* size: UINT64_MAX leaves it alone. h: as above. */
int fs_setattr(struct fs *fs, struct caller *who, uint64_t id, struct handle *h,
               const struct attr_change *ch, uint64_t size, struct stat *out);
int fs_readlink(struct fs *fs, struct caller *who, uint64_t id, struct buf *out);
int fs_mknod(struct fs *fs, struct caller *who, uint64_t parent, const char *name, uint32_t mode,
             uint64_t rdev, struct fs_entry *out);
int fs_mkdir(struct fs *fs, struct caller *who, uint64_t parent, const char *name, uint32_t mode,
             struct fs_entry *out);
int fs_symlink(struct fs *fs, struct caller *who, const char *target, uint64_t parent,
               const char *name, struct fs_entry *out);
int fs_link(struct fs *fs, struct caller *who, uint64_t id, uint64_t parent, const char *name,
            struct fs_entry *out);
int fs_unlink(struct fs *fs, struct caller *who, uint64_t parent, const char *name);
int fs_rmdir(struct fs *fs, struct caller *who, uint64_t parent, const char *name);
/* flags: as for renameat2(2). -EINVAL: two directories to exchange, and neither is empty. */
int fs_rename(struct fs *fs, struct caller *who, uint64_t parent, const char *name,
              uint64_t new_parent, const char *new_name, unsigned flags);
/* The disks of the cluster, or the quota on the inode if there is one. */
void fs_statfs(struct fs *fs, struct caller *who, uint64_t id, struct statvfs *out);

/* flags: open(2)'s. name NULL: O_TMPFILE. */
int fs_create(struct fs *fs, struct caller *who, uint64_t parent, const char *name, uint32_t mode,
              int flags, struct fs_entry *entry, struct handle **out);
int fs_open(struct fs *fs, struct caller *who, uint64_t id, int flags, struct handle **out);
int fs_read(struct fs *fs, struct caller *who, struct handle *h, uint64_t off, size_t len,
            struct value *out);
/* writeback: the kernel writes back pages of a mapping, through whichever handle it has. They go to
 * `off` even if that handle was opened for appending, and are stored at once if it is closed. */
int fs_write(struct fs *fs, struct caller *who, struct handle *h, uint64_t off, struct span data,
             bool writeback);
/* A program's write and fs_fsync() in one request. */
int fs_write_synced(struct fs *fs, struct caller *who, struct handle *h, uint64_t off,
                    struct span data);
/* mode: as for fallocate(2). -EOPNOTSUPP for anything but sizes, zeros and holes. */
int fs_fallocate(struct fs *fs, struct caller *who, struct handle *h, int mode, uint64_t off,
                 uint64_t len);
/* lseek(2) with SEEK_DATA, or with SEEK_HOLE if `hole` is set. */
int fs_lseek(struct fs *fs, struct caller *who, struct handle *h, uint64_t off, bool hole,
             uint64_t *out);
/* copy_file_range(2); *done may be less than len. */
int fs_copy_range(struct fs *fs, struct caller *who, struct handle *from, uint64_t from_off,
                  struct handle *to, uint64_t to_off, uint64_t len, uint64_t *done);
int fs_flush(struct fs *fs, struct caller *who, struct handle *h);
int fs_fsync(struct fs *fs, struct caller *who, struct handle *h);
/* Frees h even if it fails. Changes that could not be stored are queued, or logged as lost. */
int fs_release(struct fs *fs, struct caller *who, struct handle *h);
/*
 * The end of a mount (drain.c). First, while requests are still served, the kernel writes back all
 * mapped pages. It gets no more pages that a program could change.
 */
void fs_write_back_mappings(struct fs *fs, struct caller *who);
/* Stores all dirty files and directory times. The error is temporary if that of any file is. */
int fs_flush_all(struct fs *fs, struct caller *who);
/* Records all that is still dirty as lost: for this reason, unless a commit of it has failed. */
void fs_report_unstored(struct fs *fs, int err, const char *reason);

/* Reading a directory. A read at offset 0 lists it afresh. Until the next one each entry keeps its
 * offset, even if others come and go, so that seekdir() works. */
struct fs_dirent {
    const char *name; /* borrowed until the next call with this handle */
    struct stat st;   /* st_ino and type at least; all attributes where known */
    uint64_t next_off;
    bool dots; /* "." or "..": not for fs_readdir_remember() */
};
int fs_opendir(struct fs *fs, struct caller *who, uint64_t id, struct dir_handle **out);
/* The same for a directory that the kernel has open already. Does not block. */
int fs_reopendir(struct fs *fs, pid_t opener, uint64_t id, struct dir_handle **out);
/* Returns 1 and the entry at off, or 0 at the end. !may_wait: LOOK_AGAIN if it would have to wait
 * for the cluster. */
int fs_readdir(struct fs *fs, struct caller *who, struct dir_handle *d, uint64_t off, bool may_wait,
               struct fs_dirent *out);
/* For readdirplus: counts the entry last read as a lookup by the kernel. LOOK_AGAIN: it may have
 * changed since it was listed, so the kernel is to look it up. */
int fs_readdir_remember(struct fs *fs, struct caller *who, struct dir_handle *d,
                        struct fs_entry *out);
void fs_releasedir(struct fs *fs, struct dir_handle *d);
/* Stores the directory's times, and its new files that no commit has created yet. Only the latter
 * can fail for an outage. */
int fs_fsyncdir(struct fs *fs, struct caller *who, struct dir_handle *d);

/* Extended attributes and ACLs. Errors: -ENODATA, -EOPNOTSUPP (an unknown namespace, or nothing
 * that can have attributes), -ERANGE (the name is too long). flags: XATTR_CREATE, XATTR_REPLACE. */
int fs_getxattr(struct fs *fs, struct caller *who, uint64_t id, const char *name, struct buf *out);
int fs_listxattr(struct fs *fs, struct caller *who, uint64_t id, struct buf *out);
int fs_setxattr(struct fs *fs, struct caller *who, uint64_t id, const char *name, struct span value,
                int flags);
int fs_removexattr(struct fs *fs, struct caller *who, uint64_t id, const char *name);

/* Stores the files that were created in a directory and are still open. Blocks. */
int fs_store_new_files(struct fs *fs, struct caller *who, uint64_t dir);

#endif
