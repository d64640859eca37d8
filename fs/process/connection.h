/*
 * connection.h - the mount's FUSE connection to the kernel: mounting, aborting and unmounting.
 * For the main thread. Errors are -errno, with *why.
 */
#ifndef KVFS_FS_PROCESS_CONNECTION_H
#define KVFS_FS_PROCESS_CONNECTION_H

#include "fs/ops/ops.h"
#include "fs/process/options.h"

/* Starts zeroed. */
struct connection {
    struct fuse_session *session;
    dev_t device;           /* the mount's st_dev; 0: not known */
    const char *mountpoint; /* NULL unless this process is to unmount it */
    int abort_fd;           /* valid once there is a session; -1: aborting is not permitted */
};

/* m: borrowed for the handlers; NULL in a process that only mounts. */
int connection_open(struct connection *c, const struct options *opts, bool is_read_only,
                    struct mount *m, struct err *why);
int connection_mount(struct connection *c, const struct options *opts,
                     struct err *why); /* blocks */
/* Takes a descriptor instead of mounting. Until requests are read, it may be a placeholder. */
int connection_attach(struct connection *c, int fd, struct err *why);
/* Fails all calls. The mount point stays covered, so that no program writes below it. */
void connection_abort(struct connection *c);
/* Unmounts what connection_mount() has mounted, unless it was aborted, and frees the session. */
void connection_close(struct connection *c);

/*
 * Starts a child process that aborts the connection if the calling thread dies. The kernel does
 * that only once all threads have ended, and a thread that revokes pages or a name may be waiting
 * uninterruptibly for a request that nobody answers any more. Returns the pid, or -errno.
 */
pid_t connection_start_watchdog(const struct connection *c);
/* Ends that child and waits for it. Accepts an error, and 0. */
void connection_stop_watchdog(pid_t child);

#endif
