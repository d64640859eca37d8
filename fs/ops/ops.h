/* ops.h - the FUSE handlers: each unpacks a request, calls the core, and replies once. */
#ifndef KVFS_FS_OPS_OPS_H
#define KVFS_FS_OPS_OPS_H

#define FUSE_USE_VERSION 312
#include <fuse_lowlevel.h>
#include <signal.h>

#include "fs/lock/locks.h"
#include "fs/vfs/control.h"
#include "fs/vfs/fs.h"

#define TMPFILE_NAME "/" /* what the kernel calls a file from O_TMPFILE */
#define REQUEST_LEN_MAX (FILE_WRITE_MAX + 4096U) /* the largest write, with its headers */
#define WAKE_SIGNAL SIGUSR1 /* only interrupts a wait */
#define HAVE_LIBFUSE_3_17 (FUSE_VERSION >= FUSE_MAKE_VERSION(3, 17))

/* The session's userdata, which every request finds. */
struct mount {
    struct fs *fs;
    struct control *control;
    struct open_table *opened;
    struct pump *pump;
    struct locks *locks; /* NULL: the kernel keeps them, see local_lock */
    struct callers *callers;
    struct metrics *metrics;
    struct notifier *notifier;
    const char *path;            /* absolute */
    dev_t device;                /* set once it is mounted */
    double attr_timeout_s;       /* for attributes known to hold, see fs_attrs_hold() */
    unsigned max_threads;        /* threads that serve calls */
    unsigned max_outage_threads; /* the same for parked calls, see pump.h */
    struct kernel_ops kernel;    /* the notifications that INIT allows */
    int (*on_reload)(void *arg, bool begins, struct reload_status *out); /* of a worker */
    void *callback_arg;
    enum { IDMAP_OFF, IDMAP_WANTED, IDMAP_ON } idmap; /* INIT turns it on, if the kernel can */
    bool has_setxattr_flags; /* INIT has agreed on SETXATTR_EXT */
    bool noacl;           /* see on_getxattr() */
    bool async_dio;       /* the kernel may send the pieces of a direct read or write together */
    bool sync;            /* mounted with -o sync */
};

extern const struct fuse_lowlevel_ops ops_table;

/* Every handler begins and ends with these. request_end() returns 0 or the errno for the kernel. */
void request_begin(fuse_req_t req, enum fs_call call, struct caller *who);
int request_end(fuse_req_t req, struct caller *who, int err);
/* request_end(), and the reply if it has failed. Otherwise the caller replies. */
bool request_succeeds(fuse_req_t req, struct caller *who, int err);
void reply_status(fuse_req_t req, struct caller *who, int err); /* request_end(), and the reply */
/* Replies with the entry or the error. If the kernel did not get the entry, the core forgets it. */
void reply_entry(fuse_req_t req, struct caller *who, int err, const struct fs_entry *e);
void fill_entry(const struct mount *m, const struct fs_entry *e, struct fuse_entry_param *out);

static inline struct mount *mount_of(fuse_req_t req)
{
    return fuse_req_userdata(req);
}

/* NULL only for a release that is repeated after a crash. */
static inline struct opened *opened_of(fuse_req_t req, const struct fuse_file_info *fi)
{
    return opened_find(mount_of(req)->opened, fi->fh);
}

/* The open file through which the request came; NULL if there is none, or it is in .kvfs. */
static inline struct handle *handle_of(fuse_req_t req, const struct fuse_file_info *fi)
{
    return fi != NULL ? opened_handle(opened_of(req, fi)) : NULL;
}

/* For ids with snapfs_has(). */
/* Translates the kernel's id. Only that of the root can differ. */
static inline uint64_t id_of(fuse_req_t req, fuse_ino_t ino)
{
    return ino == INODE_ROOT && mount_of(req)->fs->shows_snapshot ? SNAPFS_ROOT : ino;
}

static inline struct snapfs *snapfs_of(fuse_req_t req)
{
    return control_snapshots(mount_of(req)->control);
}

/* ops_init.c */
void on_init(void *userdata, struct fuse_conn_info *conn);
/*
 * A session begins with one of these, while no other thread uses its descriptor. The first reads
 * the request and replies; the second sends nothing. 0 or -errno.
 */
int ops_answer_init(struct mount *m, struct fuse_session *session, struct buf *request);
int ops_replay_init(struct mount *m, struct fuse_session *session, struct buf *request);

/* ops_notify.c: revokes what the kernel has cached. The steps of its life, in order: */
struct notifier;
/* Borrows the mount until notifier_stop(). NULL: out of memory. */
struct notifier *notifier_new(struct fuse_session *session, const struct mount *m);
int notifier_start(struct notifier *n); /* after mounting */
struct kernel_ops notifier_ops(struct notifier *n, const struct fuse_conn_info *conn);
/* Begins none in the background until notifier_resume(). True if none of any kind is under way. */
bool notifier_pause(struct notifier *n);
void notifier_resume(struct notifier *n);
/* Begins no more notifications. Until it returns true, requests must still be served. */
bool notifier_leave(struct notifier *n);
/* If so, a call that relies on a notification must fail: the kernel may have kept old pages. */
bool notifier_has_left(const struct notifier *n);
void notifier_stop(struct notifier *n);
void notifier_free(struct notifier *n); /* accepts NULL; nobody may notify any more */
/* True if threads may have descriptor tables of their own. For a process with one thread. */
bool notifier_can_isolate(void);

/* ops_file.c */
void on_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
               struct fuse_file_info *fi);
void on_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void on_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi);
void on_write(fuse_req_t req, fuse_ino_t ino, const char *data, size_t size, off_t off,
              struct fuse_file_info *fi);
void on_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void on_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi);
void on_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void on_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t off, off_t len,
                  struct fuse_file_info *fi);
void on_lseek(fuse_req_t req, fuse_ino_t ino, off_t off, int whence, struct fuse_file_info *fi);
void on_copy_file_range(fuse_req_t req, fuse_ino_t ino_in, off_t off_in,
                        struct fuse_file_info *fi_in, fuse_ino_t ino_out, off_t off_out,
                        struct fuse_file_info *fi_out, size_t len, int flags);

/* ops_lock.c */
void on_getlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *fl);
void on_setlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *fl,
              int wait);
void on_flock(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, int op);

/* ops_dir.c */
void on_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode);
void on_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t rdev);
void on_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name);
void on_link(fuse_req_t req, fuse_ino_t ino, fuse_ino_t parent, const char *name);
void on_unlink(fuse_req_t req, fuse_ino_t parent, const char *name);
void on_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name);
void on_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t new_parent,
               const char *new_name, unsigned flags);
void on_opendir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void on_readdir(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi);
void on_readdirplus(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
                    struct fuse_file_info *fi);
void on_releasedir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void on_fsyncdir(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi);

#endif
