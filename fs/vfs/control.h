/*
 * control.h - the directory .kvfs in the root, in which the mount reports on itself. No FUSE types;
 * 0 or -errno. Outside snapshots/ and trash/, nothing here waits for the cluster except
 * control_lookup() below replicas/ and the opening of locks, and those only briefly.
 *
 *   version       of kvfs
 *   status        JSON: nodes, ring, open and dirty files, calls under way
 *   metrics       counters, in the Prometheus text format
 *   config        the cluster.json in force
 *   locks         JSON: holders and waiters
 *   activity      JSON: the busiest processes, and the open files
 *   replicas/KEY  the same as GET /replicas/KEY at a node. KEY is written as the path of its file:
 *                 names mean what they mean in the mount. The key need not exist.
 *   snapshots/    see snapfs.h, whose own functions open what is there
 *   trash/        likewise
 *
 * Its inode ids have the highest bit set. The core never sees them, except that it refuses with
 * -EROFS to create anything in such a directory. A file's text is made when the file is opened.
 */
#ifndef KVFS_FS_VFS_CONTROL_H
#define KVFS_FS_VFS_CONTROL_H

#include "fs/vfs/report.h"
#include "fs/vfs/snapfs.h"

struct control;

struct control_opts { /* all borrowed */
    struct report_source source;
    void (*report_locks)(void *locks, bool shows_names, struct buf *out);
    void *locks;
};
int control_new(const struct control_opts *opts, struct control **out);
void control_free(struct control *c);
struct snapfs *control_snapshots(struct control *c); /* borrowed */
bool control_is_top(uint64_t id);                    /* true for .kvfs itself */
/* As inodes_restore(), for all that is below .kvfs. */
int control_restore(struct control *c);
/* Appends the text of the file `metrics`. Any thread. */
void control_metrics(void *control, struct buf *out);

/* These do what the functions of the same names in fs.h do. */
int control_lookup(struct control *c, struct caller *who, uint64_t parent, const char *name,
                   struct fs_entry *out);
void control_forget(struct control *c, uint64_t id, uint64_t nlookup);
int control_getattr(struct control *c, uint64_t id, struct stat *out);
int control_access(struct control *c, uint64_t id, int mask);
/* flags: of open(2). *out: the text of the file, owned by the caller. */
int control_open(struct control *c, struct caller *who, uint64_t id, int flags, struct buf *out);
/* -ESTALE: the kernel is to look the name up again, see control.c. */
int control_opendir(struct control *c, struct caller *who, uint64_t id, int flags);
/* Returns 1 and the entry at off, or 0 at the end. Nothing below replicas/ is listed. */
int control_readdir(struct control *c, uint64_t id, uint64_t off, struct fs_dirent *out);

#endif
