/* worker.h - kvfs --worker: serves a mount for a supervisor (supervisor.h, ipc.h). */
#ifndef KVFS_FS_PROCESS_WORKER_H
#define KVFS_FS_PROCESS_WORKER_H

#include "fs/process/options.h"

/*
 * Blocks until the mount has ended or is handed over. The caller must have blocked signals. Returns
 * 0 or -errno. *why is empty if the reason was sent to the supervisor.
 */
int worker_run(struct options *opts, struct err *why);

#endif
