/*
 * watchdog.h - aborts the FUSE connection if kvfs is killed.
 *
 * The kernel does that itself once all threads have ended. But a thread that revokes pages or a
 * name waits uninterruptibly for requests in flight, which nobody answers any more. A child process
 * breaks that cycle through the FUSE control file system.
 */
#ifndef KVFS_FS_WATCHDOG_H
#define KVFS_FS_WATCHDOG_H

#include <sys/types.h>

/* Opens the file that aborts a connection, or returns -1. Later the number may be another's. */
int watchdog_open_abort(dev_t device);
/* Watches the calling thread. Returns the child's pid, or -errno. */
pid_t watchdog_start(dev_t device);
/* Ends the child and waits for it. Accepts an error of watchdog_start(), and 0. */
void watchdog_stop(pid_t child);

#endif
