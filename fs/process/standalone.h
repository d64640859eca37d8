/* standalone.h - a mount without the option restart, which one process mounts and serves. */
#ifndef KVFS_FS_PROCESS_STANDALONE_H
#define KVFS_FS_PROCESS_STANDALONE_H

#include "common/ring/config.h"
#include "fs/process/options.h"

/*
 * Blocks until the mount has ended. Call it with blocked signals. ready_fd: as for
 * daemon_announce(). Returns 0, or -errno with *why.
 */
int standalone_run(struct options *opts, const struct config *cfg, int ready_fd, struct err *why);

#endif
