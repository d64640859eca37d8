/*
 * supervisor.h - the process that keeps a mount with the option restart alive. It holds the FUSE
 * connection and the memory files, and runs one worker after another. It serves no request, and
 * reads neither file (docs/internals/restart.md).
 */
#ifndef KVFS_FS_PROCESS_SUPERVISOR_H
#define KVFS_FS_PROCESS_SUPERVISOR_H

#include "common/ring/config.h"
#include "fs/process/options.h"

/*
 * Mounts, and blocks until the mount has ended. Call it with blocked signals and no other thread.
 * ready_fd: as for daemon_announce(). Returns the last worker's exit code, or -errno with *why.
 */
int supervise(const struct options *opts, const struct config *cfg, int ready_fd, struct err *why);

#endif
