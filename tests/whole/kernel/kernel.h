/*
 * kernel.h - a model of Linux's side of one FUSE mount, and the system calls of programs on it.
 *
 * It speaks the FUSE protocol to the real libfuse and handlers. Like Linux, it locks inodes, tracks
 * their sizes, and repeats a path walk after ESTALE. But all of its timeouts have always run out,
 * and it keeps no pages, so every step asks the mount.
 *
 * Calls return -errno, which is -ENOTCONN once the mount has gone. Paths are relative to its root.
 */
#ifndef KVFS_TESTS_WHOLE_KERNEL_KERNEL_H
#define KVFS_TESTS_WHOLE_KERNEL_KERNEL_H

#include "fs/base/inspect.h"
#include "tests/whole/sched/vt.h"

struct kernel;
struct open_file;

/* A process with one thread. Set `kernel`, and call task_init(). */
struct task {
    struct kernel *kernel;
    pid_t pid;
    /* What /proc would show: */
    enum syscall_class call;
    uint64_t open_call, n_writes;
    struct list files;
};

struct kernel_opts {
    bool hides_callers; /* as from a mount in its own pid namespace */
    unsigned evictions; /* per mille of the system calls, after which unused names are forgotten */
    unsigned delays;    /* per mille of the requests, before which their task sleeps a little */
    /* Called after each reply. May be NULL. */
    void (*on_reply)(struct task *t, const char *request, uint64_t sent_us, int err);
};

struct file_info {
    uint64_t ino, size;
    uint32_t mode, n_links;
    int64_t ctime_ns;
};

enum lock_kind { BY_FLOCK, BY_FCNTL };

/* Never freed. *fd is the descriptor for kvfs to serve. */
struct kernel *kernel_new(const struct kernel_opts *opts, int *fd);
/* Fails all calls from now on, and tells kvfs of an unmount. */
void kernel_disconnect(struct kernel *k);
/* The same after the process has ended. Also closes its descriptor. */
void kernel_close(struct kernel *k);
void task_init(struct task *t); /* it must stay in place for good */

/* --- names (names.c) --- */

int sys_stat(struct task *t, const char *path, struct file_info *out);
int sys_mkdir(struct task *t, const char *path);
int sys_rmdir(struct task *t, const char *path);
int sys_unlink(struct task *t, const char *path);
int sys_link(struct task *t, const char *from, const char *to);
int sys_rename(struct task *t, const char *from, const char *to, unsigned flags);
/* Appends each name with its NUL, but not "." and "..". A directory's name ends in '/'. */
int sys_list(struct task *t, const char *path, struct buf *out);
int sys_sync_directory(struct task *t, const char *path);

/* --- open files (files.c) --- */

int sys_open(struct task *t, const char *path, int flags, struct open_file **out);
/* Appends up to len bytes to *out, and returns how many. */
int sys_read(struct open_file *f, size_t len, struct buf *out);
int sys_write(struct open_file *f, struct span data); /* all of it, or an error */
void sys_seek(struct open_file *f, uint64_t offset);
int sys_fsync(struct open_file *f);
/* Locks the whole file. type: F_RDLCK, F_WRLCK or F_UNLCK. */
int sys_lock(struct open_file *f, enum lock_kind kind, unsigned type, bool waits);
/* Frees f. As in Linux, the mount gets RELEASE in the background, unless awaits_release is set. */
int sys_close(struct open_file *f, bool awaits_release);

#endif
