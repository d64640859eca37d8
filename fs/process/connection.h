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
    const char *mountpoint; /* NULL unless this process must unmount */
    int abort_fd;           /* valid once there is a session; -1: aborting is not permitted */
};

/* Creates the FUSE session, whose handlers borrow m. A process that only mounts passes NULL. */
int connection_open(struct connection *c, const struct options *opts, bool is_read_only,
                    struct mount *m, struct err *why);
int connection_mount(struct connection *c, const struct options *opts,
                     struct err *why); /* blocks */
/* Uses an existing mount's descriptor. Until requests are read, fd may be a placeholder. */
int connection_attach(struct connection *c, int fd, struct err *why);
/* Makes all calls on the mount fail. It stays mounted, so that no program writes underneath. */
void connection_abort(struct connection *c);
/* Unmounts what connection_mount() has mounted, unless it was aborted, and frees the session. */
void connection_close(struct connection *c);

/*
 * Starts a child process that aborts the connection if the calling thread dies, or when it gets
 * WATCHDOG_SIGNAL. The kernel itself aborts only once all threads have ended, but a thread that
 * invalidates pages or a name may wait uninterruptibly for a request that will never be answered.
 * Returns the pid, or -errno.
 */
pid_t connection_start_watchdog(const struct connection *c);
/* Kills and reaps the watchdog. Does nothing if `child` is 0 or an error. */
void connection_stop_watchdog(pid_t child);

#endif
