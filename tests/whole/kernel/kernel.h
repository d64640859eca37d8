/*
 * kernel.h - a model of Linux's side of one FUSE mount, and the system calls of programs on it.
 *
 * It speaks the FUSE protocol to the real libfuse and handlers. Like Linux, it locks inodes and
 * pages, and repeats a path walk after ESTALE. It keeps names, attributes and pages for as long as
 * the mount's replies and notifications allow. Its rules name the functions of Linux 6.1 that they
 * follow. It checks modes and owners, but knows no ACLs, and maps no files.
 *
 * Calls block, and return -errno, which is -ENOTCONN once the mount has gone. They fail by
 * themselves where Linux does, as with EISDIR, ENOTDIR or EBADF. Paths are relative to the mount's
 * root, or to the task's `at`. Symbolic links are never followed: a call acts on the link, or fails
 * with ELOOP.
 */
#ifndef KVFS_TESTS_WHOLE_KERNEL_KERNEL_H
#define KVFS_TESTS_WHOLE_KERNEL_KERNEL_H

#include <sys/statvfs.h>

#include "fs/base/inspect.h"
#include "tests/whole/sched/vt.h"

struct kernel;
struct open_file;

/* A process with one thread. Set `kernel`, and call task_init(). */
struct task {
    struct kernel *kernel;
    pid_t pid;
    /* The program may change these between its calls: */
    uint32_t uid, gid;
    uint32_t umask;    /* at first 022; new files ask for 0666, and directories for 0777 */
    uint64_t alarm_us; /* from this time on, a caught signal interrupts its requests; 0: never */
    uint64_t piece_pause_us; /* it is preempted for so long between the requests of one write */
    struct open_file *at;    /* the directory of its paths, as for unlinkat(2); NULL: the root */
    /* What /proc would show: */
    uint64_t started_us;
    enum syscall_class call;
    uint64_t open_call, n_writes;
    bool opens_exclusively;
    unsigned n_buffers; /* of its latest write */
    struct list files;
};

struct kernel_opts {
    bool hides_callers; /* as from a mount in its own pid namespace */
    unsigned evictions; /* per mille of the calls by path, after which the caches shrink */
    unsigned delays;    /* per mille of the requests, around which their task sleeps a little */
    /* Called after each reply. May be NULL. */
    void (*on_reply)(struct task *t, const char *request, uint64_t sent_us, int err);
};

struct file_info {
    uint64_t ino, size, n_blocks;
    uint32_t mode, n_links, uid, gid, rdev;
    int64_t atime_ns, mtime_ns, ctime_ns;
};

/* Never freed. *fd is the descriptor for kvfs to serve. */
struct kernel *kernel_new(const struct kernel_opts *opts, int *fd);
/* Fails all calls from now on, and tells kvfs of an unmount. */
void kernel_disconnect(struct kernel *k);
/* The same after the process has ended. Also closes its descriptor. */
void kernel_close(struct kernel *k);
/* Gets an inode's size. False: the kernel lacks it, or a call may be changing it. */
bool kernel_peek_size(const struct kernel *k, uint64_t id, uint64_t *out);
bool kernel_expires_names(const struct kernel *k); /* as from Linux 6.2 on */
/* Looks the path up as mountpoint_visit() does, for the calling thread of kvfs. */
void kernel_serve_visit(struct kernel *k, const char *path);
void task_init(struct task *t); /* it must stay in place for good */

/* --- names (names.c) --- */

int sys_mkdir(struct task *t, const char *path);
int sys_mknod(struct task *t, const char *path, uint32_t mode, uint32_t rdev); /* with S_IF* */
int sys_symlink(struct task *t, const char *target, const char *path);
int sys_link(struct task *t, const char *from, const char *to);
int sys_flink(struct open_file *f, const char *to); /* linkat(2) with AT_EMPTY_PATH */
int sys_rmdir(struct task *t, const char *path);
int sys_unlink(struct task *t, const char *path);
/* flags: 0, RENAME_NOREPLACE or RENAME_EXCHANGE. */
int sys_rename(struct task *t, const char *from, const char *to, unsigned flags);

/* --- attributes (attributes.c) --- */

/* What a call acts on: BY_PATH(t, "a/b") for chmod(2), and BY_FILE(f) for fchmod(2). */
struct subject {
    struct task *task;
    const char *path;
    struct open_file *file;
};
#define BY_PATH(t, text) ((struct subject){.task = (t), .path = (text)})
#define BY_FILE(f) ((struct subject){.file = (f)})

#define ID_UNCHANGED UINT32_MAX
#define TIME_UNCHANGED INT64_MIN
#define TIME_NOW (INT64_MIN + 1)

int sys_stat(struct task *t, const char *path, struct file_info *out);
int sys_fstat(struct open_file *f, struct file_info *out);
int sys_truncate(struct subject s, uint64_t size);
int sys_chmod(struct subject s, uint32_t mode);
int sys_chown(struct subject s, uint32_t uid, uint32_t gid);
int sys_utimens(struct subject s, int64_t atime_ns, int64_t mtime_ns);
int sys_access(struct task *t, const char *path, unsigned mask);
int sys_statfs(struct subject s, struct statvfs *out);
int sys_readlink(struct task *t, const char *path, struct buf *out); /* appends, without a NUL */

int sys_setxattr(struct subject s, const char *name, struct span value, unsigned flags);
int sys_removexattr(struct subject s, const char *name);
/* These append at most cap bytes, and return how many. With cap 0, they only return the length. */
int sys_getxattr(struct subject s, const char *name, size_t cap, struct buf *out);
int sys_listxattr(struct subject s, size_t cap, struct buf *out);

/* --- opening and closing (files.c) --- */

/* Also opens directories, and knows O_TMPFILE, O_DIRECT and O_SYNC. Special files give ENXIO. */
int sys_open(struct task *t, const char *path, int flags, struct open_file **out);
/* O_PATH, an open of such a descriptor through /proc/self/fd, and its close, which accepts NULL. */
struct dentry;
int sys_open_path(struct task *t, const char *path, struct dentry **out);
int sys_reopen(struct task *t, struct dentry *path, int flags, struct open_file **out);
void sys_close_path(struct dentry *path);
/* Returns when a revocation has last taken effect in the directory of that descriptor's name. */
uint64_t path_revoked_us(const struct dentry *path);
/* Adds a descriptor, and returns f, which now takes one more sys_close(). */
struct open_file *sys_dup(struct open_file *f);
void sys_set_append(struct open_file *f, bool appends); /* F_SETFL */
int sys_fsync(struct open_file *f);
int sys_fdatasync(struct open_file *f);
/* For a command without input. Appends its output. */
int sys_ioctl(struct open_file *f, uint32_t command, struct buf *out);
/* The last one frees f. The mount gets RELEASE in the background, unless awaits_release is set. */
int sys_close(struct open_file *f, bool awaits_release);

/* --- listing (directories.c) --- */

/*
 * Appends the names of one reply, but at most n_max, and returns how many; 0 at the end. Each has
 * its NUL, and a directory's ends in '/'. Leaves out "." and "..". sys_seek(f, 0) rewinds.
 */
int sys_readdir(struct open_file *f, unsigned n_max, struct buf *out);
/*
 * Locks the directory for so long, as a getdents(2) of another thread does while its buffer is
 * paged in. Returns once that has the lock. The descriptor may then be closed.
 */
void kernel_stall_listing(struct open_file *f, uint64_t stall_us);
/* These open the directory, read all of it or sync it, and close it. */
int sys_list(struct task *t, const char *path, struct buf *out);
int sys_sync_directory(struct task *t, const char *path);

/* --- contents (contents.c) --- */

/* These append up to len bytes to *out, and return how many. */
int sys_read(struct open_file *f, size_t len, struct buf *out);
int sys_pread(struct open_file *f, uint64_t offset, size_t len, struct buf *out);
/* These return 0 if they wrote everything. After an error, a prefix may have been written. */
int sys_write(struct open_file *f, struct span data);
int sys_writev(struct open_file *f, const struct span *parts, unsigned n_parts);
int sys_pwrite(struct open_file *f, uint64_t offset, struct span data); /* O_APPEND overrides */
void sys_seek(struct open_file *f, uint64_t offset);
uint64_t sys_tell(const struct open_file *f);
/* whence: SEEK_END, SEEK_DATA or SEEK_HOLE. sys_tell() then has the result. */
int sys_lseek(struct open_file *f, uint64_t offset, int whence);
int sys_fallocate(struct open_file *f, unsigned mode, uint64_t offset, uint64_t len);
/* Returns how many bytes it copied, which may be fewer than there are. Moves no position. */
int sys_copy_range(struct open_file *from, uint64_t from_offset, struct open_file *to,
                   uint64_t to_offset, size_t len);

/* --- locks (locks.c) --- */

enum lock_kind { BY_FLOCK, BY_FCNTL, BY_OFD };

struct lock_range {
    unsigned type;       /* F_RDLCK, F_WRLCK or F_UNLCK */
    uint64_t start, end; /* inclusive; INT64_MAX: to the end of the file */
    pid_t pid;           /* of the holder that sys_test_lock() found */
};

int sys_lock(struct open_file *f, enum lock_kind kind, unsigned type, bool waits); /* all of it */
int sys_lock_range(struct open_file *f, enum lock_kind kind, struct lock_range range, bool waits);
/* F_GETLK: replaces *range by a lock that conflicts with it, or sets its type to F_UNLCK. */
int sys_test_lock(struct open_file *f, enum lock_kind kind, struct lock_range *range);

#endif
