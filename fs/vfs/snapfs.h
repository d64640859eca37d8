/*
 * snapfs.h - .kvfs/snapshots: each snapshot as a read-only tree (docs/guide/snapshots.md). No FUSE
 * types; 0 or -errno. Any thread; functions that take a caller may block.
 *
 *   snapfs.c        names and attributes
 *   snapfs_dir.c    listings
 *   snapfs_file.c   contents
 *
 * .kvfs/trash (trashfs.h) is one more such tree, with the same ids and functions.
 *
 * Nothing in a snapshot changes, so none of the core's caches and checks apply. Its inodes have a
 * table of their own, and never meet live ones. The nodes erase a deleted snapshot key by key, so
 * "there is no more" is trusted only if the catalog lists the snapshot afterwards: else -ESTALE.
 */
#ifndef KVFS_FS_VFS_SNAPFS_H
#define KVFS_FS_VFS_SNAPFS_H

#include "fs/vfs/fs.h"

#define SNAPFS_BITS (UINT64_C(5) << 61) /* the highest three of each id; see control_has() */
#define SNAPFS_TOP (SNAPFS_BITS | INODE_ROOT)
#define SNAPFS_ROOT SNAPFS_BITS /* of a mount with the option snapshot, whose top is empty */
#define SNAPFS_CACHE_S 3600u    /* how long the kernel may cache attributes, and names in a tree */

static inline bool snapfs_has(uint64_t id)
{
    return id >> 61 == SNAPFS_BITS >> 61;
}

struct snapfs;

int snapfs_new(struct fs *fs, struct snapfs **out); /* borrows fs */
void snapfs_free(struct snapfs *s);                 /* accepts NULL */
int snapfs_restore(struct snapfs *s);               /* as inodes_restore() */
/* Makes SNAPFS_ROOT the tree of this snapshot, before any request. who->why explains an error. */
int snapfs_bind_root(struct snapfs *s, struct caller *who, struct span name);

/* The top of .kvfs/trash. Neither blocks. */
int snapfs_lookup_trash(struct snapfs *s, struct caller *who, struct fs_entry *out);
int snapfs_stat_trash(struct snapfs *s, struct stat *out);

/* These do what the functions of the same names in fs.h do. */
int snapfs_lookup(struct snapfs *s, struct caller *who, uint64_t parent, const char *name,
                  struct fs_entry *out);
void snapfs_forget(struct snapfs *s, uint64_t id, uint64_t nlookup);
int snapfs_getattr(struct snapfs *s, uint64_t id, struct stat *out);
int snapfs_readlink(struct snapfs *s, struct caller *who, uint64_t id, struct buf *out);
int snapfs_getxattr(struct snapfs *s, struct caller *who, uint64_t id, const char *name,
                    struct buf *out);
int snapfs_listxattr(struct snapfs *s, struct caller *who, uint64_t id, struct buf *out);

/* Opening a directory lists all of it. */
struct snapfs_dir;
int snapfs_opendir(struct snapfs *s, struct caller *who, uint64_t id, struct snapfs_dir **out);
/* Returns false at the end. The name is borrowed from d. */
bool snapfs_readdir(const struct snapfs_dir *d, uint64_t off, struct fs_dirent *out);
/* Counts the entry at off as a lookup. LOOK_AGAIN: the kernel is to look it up. */
int snapfs_readdir_remember(struct snapfs *s, const struct snapfs_dir *d, uint64_t off,
                            struct fs_entry *out);
void snapfs_releasedir(struct snapfs_dir *d);

struct snapfs_file;
int snapfs_open(struct snapfs *s, struct caller *who, uint64_t id, int flags,
                struct snapfs_file **out);
int snapfs_read(struct snapfs_file *f, struct caller *who, uint64_t off, size_t len,
                struct value *out);
int snapfs_lseek(struct snapfs_file *f, struct caller *who, uint64_t off, bool hole, uint64_t *out);
/* -EXDEV: the range cannot share its blocks, so the kernel is to copy it. */
int snapfs_copy_range(struct snapfs_file *from, struct caller *who, uint64_t from_off,
                      struct handle *to, uint64_t to_off, uint64_t len, uint64_t *done);
void snapfs_release(struct snapfs_file *f);

#endif
