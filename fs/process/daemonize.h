/* daemonize.h - goes into the background once the mount works. */
#ifndef KVFS_FS_PROCESS_DAEMONIZE_H
#define KVFS_FS_PROCESS_DAEMONIZE_H

/*
 * Forks. Call it before any thread exists. Only the child returns, with *ready_fd. The parent
 * waits: it exits with 0 once the child has called daemon_announce(), or with fail_code if it
 * ends without doing so. Until then both share stderr, where the child says why. -errno: the fork
 * failed.
 */
int daemon_start(int fail_code, int *ready_fd);
/* Detaches from terminal, session and working directory, and logs to syslog from now on. */
void daemon_detach(void);
/* Reports that the mount works. Unless ready_fd is -1, detaches and lets the parent exit. */
void daemon_announce(int ready_fd, const char *config, const char *mountpoint);

#endif
