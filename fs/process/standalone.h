/* standalone.h - without `-o restart`, a single process mounts and serves requests. */
#ifndef KVFS_FS_PROCESS_STANDALONE_H
#define KVFS_FS_PROCESS_STANDALONE_H

#include "common/ring/config.h"
#include "fs/process/options.h"

/*
 * Blocks until the mount has ended. The caller must have blocked signals. ready_fd is passed to
 * daemon_announce(). Returns 0, or -errno with *why.
 */
int standalone_run(struct options *opts, const struct config *cfg, int ready_fd, struct err *why);

#endif
