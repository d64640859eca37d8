/* daemon.h - goes into the background once the mount works. */
#ifndef KVFS_FS_DAEMON_H
#define KVFS_FS_DAEMON_H

/*
 * Forks. Call it before any thread exists. Only the child returns, with *ready_fd. The parent
 * waits: it exits with 0 once the child has called daemon_ready(), or with fail_code if the child
 * ends without doing so. Until then both share stderr, where the child says why. -errno: the fork
 * failed.
 */
int daemon_start(int fail_code, int *ready_fd);
/* Detaches from terminal, session and working directory, then lets the parent exit. */
void daemon_ready(int ready_fd);

#endif
