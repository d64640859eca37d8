/* snapfs_impl.h - what the parts of .kvfs/snapshots share. */
#ifndef KVFS_FS_VFS_SNAPFS_IMPL_H
#define KVFS_FS_VFS_SNAPFS_IMPL_H

#include "common/cluster/cluster_catalog.h"
#include "fs/vfs/impl.h"
#include "fs/vfs/snapfs.h"

/* A copy of an inode. */
struct snapfs_item {
    struct buf key; /* as stored, or the prefix of a directory; empty for the top */
    struct found found;
};

struct snapfs {
    struct fs *fs;
    struct inode_table *inodes; /* by the keys as they are stored; the root is the top */
    struct snapfs_item root;    /* SNAPFS_ROOT; constant while calls are under way */
    struct trashfs *trash;
};

/* Returns the st_ino of what was found under a stored key. */
uint64_t snapfs_st_ino(const struct snapfs *s, struct span key, const struct found *found);
void snapfs_stat(const struct found *found, uint64_t st_ino, struct stat *out);
/* The caller finishes out->key, also after an error. */
int snapfs_item(struct snapfs *s, uint64_t id, struct snapfs_item *out);
/* Counts a lookup of what was found under a stored key. */
int snapfs_remember(struct snapfs *s, struct span key, struct found found, struct fs_entry *out);
/* As subtree_key(), with stored keys. */
int snapfs_key(const struct snapfs *s, struct buf *out, struct span prefix, const char *name,
               bool as_dir);
/* Finds the file with a stored key, or with or_dir the directory that hides it. Or -ENOENT. */
int snapfs_find(struct snapfs *s, struct caller *who, struct span key, bool or_dir,
                struct found *out);
/* Adds a name to a listing that is being made. The kernel has to look up its attributes. */
int snapfs_add_name(struct snapfs_dir *d, struct span name, uint32_t mode, uint64_t st_ino);

/* True if the mount shows the snapshot. */
bool snapfs_shows(const struct snapfs *s, const struct snap *snap);
/* -ESTALE: the snapshot that this key belongs to was deleted. */
int snapfs_confirm(struct snapfs *s, struct caller *who, struct span key);
/* Reads the record of an inode with `args`, whose key is ignored. The caller finishes *out. */
int snapfs_read_record(struct snapfs *s, struct caller *who, uint64_t id, struct read_args args,
                       struct read_result *out);

#endif
