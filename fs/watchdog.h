/*
 * watchdog.h - aborts the FUSE connection if kvfs is killed.
 *
 * The kernel does that itself once all threads have ended. But a thread that invalidates pages
 * waits uninterruptibly for reads in flight, which nobody answers any more. A child process breaks
 * that cycle through /sys/fs/fuse/connections.
 */
#ifndef KVFS_FS_WATCHDOG_H
#define KVFS_FS_WATCHDOG_H

#include <sys/types.h>

/* Watches the calling thread. Returns the child's pid, or -errno; -ENOENT: fusectl is missing. */
pid_t watchdog_start(dev_t device);
/* Ends the child and waits for it. Accepts an error of watchdog_start(), and 0. */
void watchdog_stop(pid_t child);

#endif
