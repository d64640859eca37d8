/*
 * trashfs.h - .kvfs/trash: the newest kept version of each name (docs/guide/trash.md). It is a tree
 * of snapfs.h, whose functions come here for the inodes with trashfs_has(). 0 or -errno.
 *
 *   trashfs.c        inodes and their attributes
 *   trashfs_find.c   which version of a name, and which directories, a caller sees
 *   trash_access.c   what the caller was allowed to do at a past time
 *
 * Each user sees another tree. So the kernel may cache no name, and each user has inodes of their
 * own, which keeps inotify from telling one what another opens. An inode stands for one entry, or
 * for a directory with certain rights, and never changes.
 */
#ifndef KVFS_FS_VFS_TRASHFS_H
#define KVFS_FS_VFS_TRASHFS_H

#include "fs/vfs/snapfs_impl.h"
#include "fs/vfs/trash_access.h"

/* --- for snapfs (trashfs.c) --- */

struct trashfs *trashfs_new(void);    /* NULL: out of memory */
void trashfs_free(struct trashfs *t); /* accepts NULL */

bool trashfs_has(struct span inode_key);
uint64_t trashfs_st_ino(struct span inode_key);
int trashfs_lookup(struct snapfs *s, struct caller *who, struct span parent_key, const char *name,
                   struct fs_entry *out);
/* Adds the names to d with snapfs_add_name(). */
int trashfs_list(struct snapfs *s, struct caller *who, struct span inode_key, struct snapfs_dir *d);
/* As snapfs_read_record(). -ESTALE: the entry was evicted. */
int trashfs_read_record(struct snapfs *s, struct caller *who, struct span inode_key,
                        struct read_args args, struct read_result *out);

/* --- what a caller sees (trashfs_find.c). These return 1, 0 if it sees nothing, or -errno. --- */

/* A kept version of a file. Starts as {0}. */
struct kept_file {
    struct buf entry_key; /* of its contents */
    struct record_copy rec;
};
void kept_file_fini(struct kept_file *f);

/* *may_be_dir: false if there is certainly no entry below key + "/". */
int trash_find_file(struct inquiry *q, struct span key, bool for_listing, struct kept_file *out,
                    bool *may_be_dir);
/*
 * Finds the time of a removal that makes a directory show: its own, or one below it. listed: the
 * directory whose listing is to show it, or NULL for a lookup.
 */
int trash_find_dir(struct inquiry *q, struct span prefix, const struct span *listed,
                   uint64_t *time_us);
/* Calls visit() for each key that makes a name show; file is NULL if that is a directory's. */
typedef int trash_visit_fn(void *ctx, struct span key, const struct kept_file *file);
int trash_list(struct inquiry *q, struct span prefix, trash_visit_fn *visit, void *ctx);
/* Finds the record of an entry, whoever asks. The caller finishes *out. */
int trash_find_entry(struct inquiry *q, struct span entry_key, struct record_copy *out);

#endif
