/*
 * supervisor.h - the process that keeps a mount with `-o restart` alive. The supervisor runs one
 * worker after another, and holds the FUSE connection and two memory files for them: the state
 * table and the request log. It reads none of these itself (docs/internals/restart.md).
 */
#ifndef KVFS_FS_PROCESS_SUPERVISOR_H
#define KVFS_FS_PROCESS_SUPERVISOR_H

#include "common/ring/config.h"
#include "fs/process/options.h"

/*
 * Mounts, and blocks until the mount has ended. The caller must have blocked signals, and be the
 * only thread. ready_fd is passed to daemon_announce(). Returns the last worker's exit code, or
 * -errno with *why.
 */
int supervise(const struct options *opts, const struct config *cfg, int ready_fd, struct err *why);

#endif
