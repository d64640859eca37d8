/* process.h - start-up and shutdown steps that all daemons share. Nothing here blocks. */
#ifndef KVFS_COMMON_HOST_PROCESS_H
#define KVFS_COMMON_HOST_PROCESS_H

#include <signal.h>
#include <sys/resource.h>

/* sd_notify(3): sends "READY=1", "STOPPING=1", ... to the service manager, if there is one. */
void process_notify(const char *state);
/* Raises the limit of open files as far as allowed. Returns the new limit. */
rlim_t process_raise_nofile(void);
/* The signals that stop a daemon: SIGTERM, SIGINT, and SIGHUP unless it is ignored. */
void process_stop_signals(sigset_t *set);
/* Whether one of them is pending: for the start, when no thread waits for them yet. */
bool process_is_told_to_stop(void);
/*
 * Blocks the stop signals and SIGUSR1, returns them in *set, and ignores SIGPIPE. Call it before
 * any thread starts, so that all inherit the mask.
 */
void process_block_signals(sigset_t *set);

#endif
